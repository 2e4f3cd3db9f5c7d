"""CA rotation on running machines keeps access throughout and invalidates the old credentials."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from fakes.talos_site import TalosTestSite, call, shared_bundle, start_talos_site, until, with_kubernetes
from meshlab.emulate.network.addresses import loopback
from meshlab.live.kubernetes import KubernetesError, connect
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.secrets_bundle import advance_rotation
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import parse
from meshlab.provision.maintenance.rotation.ca import CaComponent, plan_rotation
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import Absent, Found
from meshlab.provision.plan.step import Step
from meshlab.provision.state.connections import KUBECONFIG, TALOS_SECRETS, TALOSCONFIG
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.session import open_context
from support import clock


def make_small_cluster(site: TalosTestSite) -> Topology:
    return parse(
        f"""
meshlab: v1
name: small
sites: [{{name: dc, network: {site.network}.0/24}}]
machines:
  - {{name: master-1, role: control-plane, site: dc, address: {site.address(11)}}}
  - {{name: worker-1, role: worker, site: dc, address: {site.address(21)}}}
"""
    )


async def perform_steps(steps: Sequence[Step], context: OperationContext) -> None:
    """Perform the steps in order, probing the last one before and after."""
    operation = None
    for step in steps:
        operation = create_operation(step)
        if step is steps[-1]:
            assert isinstance(await call(operation.probe, context), Absent)
        await call(operation.perform, context)
    assert operation and isinstance(await call(operation.probe, context), Found)


async def plan_steps(site: TalosTestSite, target: Target, ca_name: CaComponent) -> list[Step]:
    return list(await call(plan_rotation, make_small_cluster(site), target, ca_name))


@pytest.mark.long
def test_talos_ca_rotation_revokes_old_credentials(tmp_path: Path, target: Target) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, shared_bundle(), 83) as site:
            (master,) = await site.control_planes(1)
            await until(
                lambda: (service := master.services.get("apid")) and service.state == "Running", "apid"
            )
            with open_context(target, "small") as context:
                keys = {TALOS_SECRETS: shared_bundle().to_yaml(), TALOSCONFIG: site.talosconfig.to_yaml()}
                context.secret_store.update(keys)
                with pytest.raises(CannotPlan, match=r"^worker-1: Talos API unreachable"):
                    await plan_steps(site, target, "talos")
                await site.worker()
                steps = await plan_steps(site, target, "talos")
                assert [step.id.partition("/talos-")[2] for step in steps] == [
                    *("accepted", "accepted-master-1", "accepted-worker-1"),
                    *("issuing", "issuing-master-1", "issuing-worker-1"),
                    *("alone", "alone-worker-1", "alone-master-1"),
                ]
                await perform_steps(steps[:5], context)
                assert await call(site.client(21).talos_version)  # the old credentials still work
                replanned = await plan_steps(site, target, "talos")  # as after an abandoned run
                assert [step.id for step in replanned] == [step.id for step in steps[3:]]
                await perform_steps(steps[5:], context)
                for host in (11, 21):
                    with pytest.raises(TalosError) as caught:
                        await call(site.client(host).talos_version)
                    assert caught.value.certificate_rejected
                    with context.connections.talos(site.address(host)) as client:
                        assert "acceptedCAs" not in (await call(client.machine_configuration)).reveal()

    asyncio.run(scenario())


def list_nodes(context: OperationContext) -> list[str]:
    """Return the node names; empty while the API is unreachable."""
    try:
        return [node["metadata"]["name"] for node in context.connections.kubernetes.list("v1", "Node")]
    except KubernetesError:
        return []


@pytest.mark.long
def test_kubernetes_ca_rotation_reaches_all_nodes(tmp_path: Path, target: Target) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, shared_bundle(), 84) as site:
            places = {"master-1": site.address(11), "worker-1": site.address(21)}
            async with with_kubernetes(site, places):
                (master,) = await site.control_planes(1)
                await until(
                    lambda: (service := master.services.get("apid")) and service.state == "Running", "apid"
                )
                await call(site.client(11).bootstrap)
                await site.worker()
                old = await call(site.client(11).kubeconfig)
                with open_context(target, "small") as context:
                    secrets = {
                        TALOS_SECRETS: shared_bundle().to_yaml(),
                        TALOSCONFIG: site.talosconfig.to_yaml(),
                    }
                    context.secret_store.update({**secrets, KUBECONFIG: old})
                    await call(clock.until, lambda: len(list_nodes(context)) == 2, "both nodes")
                    steps = await plan_steps(site, target, "kubernetes")
                    await perform_steps(steps, context)
                    assert await call(list_nodes, context) == ["master-1", "worker-1"]
                    with connect(old, dial=loopback) as api, pytest.raises(KubernetesError):
                        await call(api.list, "v1", "Node")

    asyncio.run(scenario())


class FakeRolloutApi:
    """A Kubernetes API that rolls a DaemonSet and a Deployment out as soon as their templates change."""

    def __init__(self, ca_certificate: str) -> None:
        self.ca_certificate = ca_certificate
        self.statuses = {
            "DaemonSet": {
                "kube-proxy": {"desiredNumberScheduled": 3, "updatedNumberScheduled": 3, "numberAvailable": 3}
            },
            "Deployment": {"coredns": {"updatedReplicas": 2, "availableReplicas": 2}},
        }
        self.templates: dict[str, dict[str, Any]] = {"kube-proxy": {}, "coredns": {}}

    def get(self, *_: str) -> dict[str, Any]:
        return {"data": {"ca.crt": self.ca_certificate}}

    def list(self, _: str, kind: str, namespace: str) -> list[dict[str, Any]]:
        return [
            {
                "metadata": {"name": name, "namespace": namespace, "generation": 1},
                "spec": {"replicas": 2, "template": {"metadata": self.templates[name]}},
                "status": {"observedGeneration": 1, **status},
            }
            for name, status in self.statuses[kind].items()
        ]

    def merge(self, item: dict[str, Any], change: dict[str, Any]) -> None:
        assert item["apiVersion"] == "apps/v1" and item["kind"] in self.statuses
        self.templates[item["metadata"]["name"]] = change["spec"]["template"]["metadata"]


def test_system_pods_restart_once_per_ca(target: Target) -> None:
    bundle = shared_bundle()
    operation = create_operation(
        Step(id="a", system="kubernetes", title="This", why="", operation="kubernetes.system-pods")
    )
    api = FakeRolloutApi(bundle.kubernetes.certificate)
    with open_context(target, "small") as context:
        context.secret_store.put(TALOS_SECRETS, bundle.to_yaml())
        live = context.with_changes(connections=SimpleNamespace(kubernetes=api, talos_secrets=bundle))  # type: ignore[arg-type]
        assert operation.probe(live) == Absent("rollout pending: coredns, kube-proxy")
        operation.perform(live)
        assert operation.probe(live) == Found()
        rotated = advance_rotation(
            advance_rotation(bundle, "kubernetes", "accepted"), "kubernetes", "issuing"
        )
        live.connections.talos_secrets = rotated  # type: ignore[misc]
        assert isinstance(operation.probe(live), Absent)
