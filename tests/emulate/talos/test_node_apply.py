"""Node labels, annotations, taints and cordons follow the machine configuration without affecting other owners."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

from fakes.talos_site import call, cluster, shared_bundle, until, with_kubernetes
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.talos.node_apply import CONTROL_PLANE, NodeSpec, applied
from meshlab.live.kubernetes import KubernetesApi, KubernetesError, connect
from meshlab.live.secret import Secret
from meshlab.live.talos.patch import patched
from support.clock import PATIENCE_S


def node(labels: dict[str, str], *taints: dict[str, str]) -> dict[str, Any]:
    return {"metadata": {"name": "n", "labels": labels}, "spec": {"taints": list(taints)}}


def test_what_leaves_the_configuration_leaves_the_node_and_nothing_else_does() -> None:
    foreign_taint = {"key": "k", "effect": "NoExecute"}
    spec = NodeSpec(
        {"own": "1", "theirs": "1"}, {"note": "x"}, {"t": ("v", "NoSchedule"), "k": ("", "NoSchedule")}
    )
    first = applied(node({"theirs": "2", "free": "3"}, foreign_taint), spec)
    assert first["metadata"]["labels"] == {"theirs": "2", "free": "3", "own": "1"}
    assert first["metadata"]["annotations"] == {
        "note": "x",
        "talos.dev/owned-labels": '["own"]',
        "talos.dev/owned-annotations": '["note"]',
        "talos.dev/owned-taints": '["t"]',
    }
    assert first["spec"]["taints"] == [foreign_taint, {"key": "t", "value": "v", "effect": "NoSchedule"}]
    assert applied(first, spec) == first
    changed = applied(first, NodeSpec({"own": "4"}, {}, {"t": ("", "NoExecute")}))
    assert changed["metadata"]["labels"]["own"] == "4"
    assert changed["spec"]["taints"] == [foreign_taint, {"key": "t", "effect": "NoExecute"}]
    last = applied(changed, NodeSpec({}, {}, {}))
    assert last["metadata"] == {"name": "n", "labels": {"theirs": "2", "free": "3"}}
    assert last["spec"]["taints"] == [foreign_taint]


async def becomes(api: KubernetesApi, name: str, label: str, value: str | None, *taints: str) -> None:
    """Wait until a node has this label value (None for absent) and exactly these taint keys."""

    def node_matches() -> bool:
        try:
            current = api.get("v1", "Node", name)
        except KubernetesError:  # the Node or API server does not exist yet
            return False
        keys = [taint["key"] for taint in current["spec"].get("taints") or []]
        return current["metadata"]["labels"].get(label) == value and keys == list(taints)

    async with asyncio.timeout(PATIENCE_S):
        while not await call(node_matches):  # noqa: ASYNC110 (polls other processes)
            await asyncio.sleep(0.05)


def test_a_node_follows_its_machines_configuration_but_for_a_workers_taints(tmp_path: Path) -> None:
    """NodeRestriction forbids a worker to change its taints, which also blocks its label updates."""

    async def scenario() -> None:
        async with (
            cluster(tmp_path, shared_bundle(), 72) as site,
            with_kubernetes(site, {"master-1": site.address(11), "worker-1": site.address(21)}),
        ):

            async def configure(host: int, text: Secret[str], *patches: str) -> None:
                changed = Secret(patched(text.reveal(), list(patches)), name="changed")
                await call(site.client(host).apply_configuration, changed)

            (control_plane,) = await site.control_planes(1)
            await until(lambda: (s := control_plane.services.get("apid")) and s.state == "Running", "apid")
            await call(site.client(11).bootstrap)
            worker = await site.worker(labels={"disk": "fast"})
            with connect(await call(site.client(11).kubeconfig), dial=loopback) as api:
                await becomes(api, "worker-1", "disk", "fast")
                await becomes(api, "master-1", CONTROL_PLANE, "", CONTROL_PLANE)
                allow_scheduling = "cluster: {allowSchedulingOnControlPlanes: true}"
                await configure(
                    11,
                    site.config("master-1"),
                    allow_scheduling,
                    "machine: {nodeTaints: {a: 'b:NoSchedule'}}",
                )
                await becomes(api, "master-1", CONTROL_PLANE, "", "a")
                await configure(21, site.config("worker-1", "worker"))
                await becomes(api, "worker-1", "disk", None)
                slow = site.config("worker-1", "worker", labels={"disk": "slow"})
                await configure(21, slow, "machine: {nodeTaints: {a: NoSchedule}}")
                error_message = 'node "worker-1" is not allowed to modify taints'
                await until(lambda: any(error_message in line for line in worker.kernel.lines), error_message)
                await becomes(api, "worker-1", "disk", None)
                await configure(21, slow)
                await becomes(api, "worker-1", "disk", "slow")

    asyncio.run(scenario())


def test_talos_cordons_a_node_that_it_switches_off_and_takes_back_no_other_cordon() -> None:
    up = NodeSpec({}, {}, {})
    leaving = NodeSpec({}, {}, {}, cordoned=True)
    cordoned = applied(node({}), leaving)
    assert cordoned["spec"] == {"unschedulable": True}
    assert applied(cordoned, up)["spec"] == {}
    manually_cordoned = {**node({}), "spec": {"unschedulable": True}}
    assert applied(applied(manually_cordoned, leaving), up)["spec"] == {"unschedulable": True}
