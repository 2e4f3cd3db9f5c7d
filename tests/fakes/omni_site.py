"""Two machines that have joined an emulated Omni, for tests of what people and programs ask of it."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from fakes.talos_site import Cluster, call, cluster, shared_bundle, until
from meshlab.emulate.omni.clusters.nodes import NotDone
from meshlab.emulate.omni.joining import join
from meshlab.emulate.omni.service import Omni
from meshlab.live import private_file
from meshlab.live.omni import clusters
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient
from meshlab.live.omni.reach import KEY_FILE
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.target import Target
from meshlab.model import Topology
from support import clock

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


def patiently(still: Callable[[], list[str]]) -> None:
    """Waits until nothing is left."""
    clock.until(lambda: not still(), "Omni to clean up")


def in_a_class(topology: Topology) -> Topology:
    """Gives the reference cluster with its workers in a machine class."""
    return topology.with_component(replace(topology["workers"], technology="machine-class"))


class FakeNodes:
    """The machines of a site in a Kubernetes that there is not: what Omni asks of it, in order."""

    def __init__(self, site: Cluster) -> None:
        self._site = site
        self.asked: list[tuple[str, str]] = []
        self.held: set[str] = set()
        """Nodes whose pods a disruption budget keeps."""

    async def versions(self) -> dict[str, str]:
        there = [one for one in self._site.site.machines.values() if one.config is not None and one.ready]
        return {one.hostname: str(one.config.kubernetes_version) for one in there if one.config is not None}

    async def cordon(self, node: str, on: bool = True) -> None:
        self.asked.append(("cordon" if on else "uncordon", node))

    async def drain(self, node: str, seconds: float) -> None:
        self.asked.append(("drain", node))
        if node in self.held:
            raise NotDone(f'failed to drain node "{node}"')


class Joined:
    """An Omni with a control plane and a worker that have joined it, and a client of it."""

    def __init__(self, site: Cluster, omni: Omni, account: ServiceAccount) -> None:
        self.site = site
        self.omni = omni
        self.account = account
        boots_with = (f"siderolink.api={omni.url}?jointoken={omni.join_token.reveal()}",)
        self.master = site.machine("master-1", 11, installed=True, kernel_arguments=boots_with)
        self.worker = site.machine("worker-1", 21, kernel_arguments=boots_with)
        self.client = OmniClient(omni.url, account)
        self.nodes = FakeNodes(site)
        omni.nodes = lambda door, cluster: self.nodes  # type: ignore[assignment, return-value]

    def led_to(self, target: Target) -> Target:
        """Gives a target that leads to this Omni, with the key to it in its folder."""
        target.directory.mkdir(exist_ok=True)
        private_file.write(target.directory / KEY_FILE, self.account.environment_value().reveal())
        return replace(target, omni_endpoint=self.omni.url)

    @property
    def template(self) -> str:
        return TEMPLATE.format(master=self.master.hardware.uuid, worker=self.worker.hardware.uuid)

    async def bring_up(self) -> None:
        """Syncs the template and waits until Omni calls the cluster ready."""
        await call(
            clusters.sync, self.client, await call(clusters.changes, self.client, self.template), patiently
        )
        await until(lambda: self.master.ready and self.worker.ready, "both are ready")
        await until(lambda: self._status().ready, "Omni says so")

    def _status(self) -> Any:
        return self.omni.store.spec(types.CLUSTER_STATUS, "reference")


@asynccontextmanager
async def joined(folder: Path, subnet: int) -> AsyncIterator[Joined]:
    """Gives machines that have joined an Omni, without a cluster yet."""
    account = ServiceAccount.generate("meshlab")
    async with cluster(folder, shared_bundle(), subnet) as site:
        site.site.join = join
        omni = Omni(site.site, [account])
        await omni.start()
        found = Joined(site, omni, account)
        try:
            for machine in (found.master, found.worker):
                await machine.power_on()
            await until(lambda: found.master.joined and found.worker.joined, "both have joined")
            await until(lambda: found.worker.stage == "maintenance", "the worker waits")
            statuses = partial(omni.store.specs, types.MACHINE_STATUS)
            await until(lambda: all(one.connected for one in statuses().values()), "Omni has heard of both")
            yield found
        finally:
            found.client.close()
            await omni.stop()
