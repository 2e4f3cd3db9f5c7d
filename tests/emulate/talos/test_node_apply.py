"""What a configuration says of a Kubernetes node follows it, and what others say of the node stays."""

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
    others = {"key": "k", "effect": "NoExecute"}
    spec = NodeSpec(
        {"own": "1", "theirs": "1"}, {"note": "x"}, {"t": ("v", "NoSchedule"), "k": ("", "NoSchedule")}
    )
    first = applied(node({"theirs": "2", "free": "3"}, others), spec)
    assert first["metadata"]["labels"] == {"theirs": "2", "free": "3", "own": "1"}
    assert first["metadata"]["annotations"] == {
        "note": "x",
        "talos.dev/owned-labels": '["own"]',
        "talos.dev/owned-annotations": '["note"]',
        "talos.dev/owned-taints": '["t"]',
    }
    assert first["spec"]["taints"] == [others, {"key": "t", "value": "v", "effect": "NoSchedule"}]
    assert applied(first, spec) == first
    changed = applied(first, NodeSpec({"own": "4"}, {}, {"t": ("", "NoExecute")}))
    assert changed["metadata"]["labels"]["own"] == "4"
    assert changed["spec"]["taints"] == [others, {"key": "t", "effect": "NoExecute"}]
    last = applied(changed, NodeSpec({}, {}, {}))
    assert last["metadata"] == {"name": "n", "labels": {"theirs": "2", "free": "3"}}
    assert last["spec"]["taints"] == [others]


async def becomes(api: KubernetesApi, name: str, label: str, value: str | None, *taints: str) -> None:
    """Waits until a node has a label of that value (None: not at all), and taints of just these keys."""

    def is_so() -> bool:
        try:
            found = api.get("v1", "Node", name)
        except KubernetesError:  # not there yet, or no API server is
            return False
        keys = [taint["key"] for taint in found["spec"].get("taints") or []]
        return found["metadata"]["labels"].get(label) == value and keys == list(taints)

    async with asyncio.timeout(PATIENCE_S):
        while not await call(is_so):  # noqa: ASYNC110 (a state of other processes)
            await asyncio.sleep(0.05)


def test_a_node_follows_its_machines_configuration_but_for_a_workers_taints(tmp_path: Path) -> None:
    """A worker may not change its own taints (NodeRestriction), and gets no label either while it tries to."""

    async def story() -> None:
        async with (
            cluster(tmp_path, shared_bundle(), 72) as site,
            with_kubernetes(site, {"master-1": site.address(11), "worker-1": site.address(21)}),
        ):

            async def configure(host: int, text: Secret[str], *patches: str) -> None:
                changed = Secret(patched(text.reveal(), list(patches)), name="changed")
                await call(site.client(host).apply_configuration, changed)

            (master,) = await site.control_planes(1)
            await until(lambda: (s := master.services.get("apid")) and s.state == "Running", "apid")
            await call(site.client(11).bootstrap)
            worker = await site.worker(labels={"disk": "fast"})
            with connect(await call(site.client(11).kubeconfig), dial=loopback) as api:
                await becomes(api, "worker-1", "disk", "fast")
                await becomes(api, "master-1", CONTROL_PLANE, "", CONTROL_PLANE)
                busy = "cluster: {allowSchedulingOnControlPlanes: true}"
                await configure(
                    11, site.config("master-1"), busy, "machine: {nodeTaints: {a: 'b:NoSchedule'}}"
                )
                await becomes(api, "master-1", CONTROL_PLANE, "", "a")
                await configure(21, site.config("worker-1", "worker"))
                await becomes(api, "worker-1", "disk", None)
                slow = site.config("worker-1", "worker", labels={"disk": "slow"})
                await configure(21, slow, "machine: {nodeTaints: {a: NoSchedule}}")
                refused = 'node "worker-1" is not allowed to modify taints'
                await until(lambda: any(refused in line for line in worker.kernel.lines), refused)
                await becomes(api, "worker-1", "disk", None)
                await configure(21, slow)
                await becomes(api, "worker-1", "disk", "slow")

    asyncio.run(story())


def test_talos_cordons_a_node_that_it_switches_off_and_takes_back_no_other_cordon() -> None:
    up = NodeSpec({}, {}, {})
    leaving = NodeSpec({}, {}, {}, cordoned=True)
    closed = applied(node({}), leaving)
    assert closed["spec"] == {"unschedulable": True}
    assert applied(closed, up)["spec"] == {}
    by_a_person = {**node({}), "spec": {"unschedulable": True}}
    assert applied(applied(by_a_person, leaving), up)["spec"] == {"unschedulable": True}
