"""An emulated Omni with two registered machines, for tests of Omni clients."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from fakes.talos_site import TalosTestSite, call, shared_bundle, start_talos_site, until
from meshlab.emulate.omni.clusters.nodes import NodeOperationError
from meshlab.emulate.omni.joining import join
from meshlab.emulate.omni.service import Omni
from meshlab.live import private_file
from meshlab.live.omni import clusters
from meshlab.live.omni import resources as types
from meshlab.live.omni.accounts import KEY_FILE
from meshlab.live.omni.client import OmniClient
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.systems.omni.joining import _list_valid_tokens
from support import clock
from support.omni_templates import diff_template

TEMPLATE = """
kind: Cluster
name: reference
kubernetes: {{version: v1.36.3}}
talos: {{version: v1.13.9}}
patches:
- name: mesh
  inline: {{apiVersion: v1alpha1, kind: KubeSpanConfig, enabled: true}}
---
kind: ControlPlane
machines: [{master}]
---
kind: Workers
machines: [{worker}]
---
kind: Machine
name: {worker}
install: {{disk: /dev/nvme0n1}}
patches:
- name: labels
  inline: {{machine: {{nodeLabels: {{topology.kubernetes.io/zone: dc-1}}}}}}
"""


def wait_for_cleanup(list_remaining: Callable[[], list[str]]) -> None:
    """Wait until Omni has no resources left to remove."""
    clock.until(lambda: not list_remaining(), "Omni to clean up")


def list_valid_token_ids(omni: OmniClient, cluster: str) -> list[str]:
    """Return the valid join tokens that any meshlab state created for a cluster of this name."""
    return [token.id for token in _list_valid_tokens(omni, cluster)]


def with_machine_class(topology: Topology) -> Topology:
    """Return the topology with its workers in a machine class."""
    return topology.with_component(replace(topology["workers"], technology="machine-class"))


class FakeNodes:
    """A fake Kubernetes node API that records Omni's cordon and drain calls in order."""

    def __init__(self, site: TalosTestSite) -> None:
        self._site = site
        self.calls: list[tuple[str, str]] = []
        self.undrainable: set[str] = set()
        """Nodes whose drain is blocked by a PodDisruptionBudget."""

    async def versions(self) -> dict[str, str]:
        configured = [
            machine
            for machine in self._site.site.machines.values()
            if machine.config is not None and machine.ready
        ]
        return {
            machine.hostname: str(machine.config.kubernetes_version)
            for machine in configured
            if machine.config is not None
        }

    async def cordon(self, node: str, on: bool = True) -> None:
        self.calls.append(("cordon" if on else "uncordon", node))

    async def drain(self, node: str, seconds: float) -> None:
        self.calls.append(("drain", node))
        if node in self.undrainable:
            raise NodeOperationError(f'failed to drain node "{node}"')


class OmniSite:
    """An Omni, its client, and two registered machines: a control-plane node and a worker."""

    def __init__(self, site: TalosTestSite, omni: Omni, account: ServiceAccount) -> None:
        self.site = site
        self.omni = omni
        self.account = account
        kernel_arguments = (f"siderolink.api={omni.url}?jointoken={omni.join_token.reveal()}",)
        self.master = site.machine("master-1", 11, installed=True, kernel_arguments=kernel_arguments)
        self.worker = site.machine("worker-1", 21, kernel_arguments=kernel_arguments)
        self.client = OmniClient(omni.url, account)
        self.nodes = FakeNodes(site)
        omni.nodes = lambda proxy, cluster: self.nodes  # type: ignore[assignment, return-value]

    def configure_target(self, target: Target) -> Target:
        """Point a target at this Omni and write the service account key to its directory."""
        target.directory.mkdir(exist_ok=True)
        private_file.write(target.directory / KEY_FILE, self.account.environment_value().reveal())
        return replace(target, omni_endpoint=self.omni.url)

    @property
    def template(self) -> str:
        return TEMPLATE.format(master=self.master.hardware.uuid, worker=self.worker.hardware.uuid)

    async def bring_up(self) -> None:
        """Sync the template and wait until Omni reports the cluster ready."""
        await call(
            clusters.sync,
            self.client,
            await call(diff_template, self.client, self.template),
            wait_for_cleanup,
        )
        await until(lambda: self.master.ready and self.worker.ready, "both are ready")
        await until(lambda: self._status().ready, "Omni says so")

    def _status(self) -> Any:
        return self.omni.store.spec(types.CLUSTER_STATUS, "reference")


@asynccontextmanager
async def start_omni_site(folder: Path, subnet: int) -> AsyncIterator[OmniSite]:
    """Start an Omni and register both machines, without creating a cluster."""
    account = ServiceAccount.generate("meshlab")
    async with start_talos_site(folder, shared_bundle(), subnet) as site:
        site.site.join = join
        omni = Omni(site.site, [account])
        await omni.start()
        omni_site = OmniSite(site, omni, account)
        try:
            for machine in (omni_site.master, omni_site.worker):
                await machine.power_on()
            await until(
                lambda: omni_site.master.siderolink_address and omni_site.worker.siderolink_address,
                "both have joined",
            )
            await until(lambda: omni_site.worker.stage == "maintenance", "the worker waits")
            statuses = partial(omni.store.specs, types.MACHINE_STATUS)
            await until(
                lambda: all(status.connected for status in statuses().values()), "Omni has heard of both"
            )
            yield omni_site
        finally:
            omni_site.client.close()
            await omni.stop()
