"""Node labels, annotations, taints and cordons follow the machine configuration without affecting other owners."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

from fakes.talos_site import call, shared_bundle, start_talos_site, until, with_kubernetes
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.talos.node_apply import CONTROL_PLANE_ROLE_KEY, NodeSpec, apply_node_spec
from meshlab.live.kubernetes import KubernetesApi, KubernetesError, connect
from meshlab.live.secret import Secret
from meshlab.live.talos.patch import apply_patches
from support.clock import WAIT_TIMEOUT_S


def make_node(labels: dict[str, str], *taints: dict[str, str]) -> dict[str, Any]:
    return {"metadata": {"name": "n", "labels": labels}, "spec": {"taints": list(taints)}}


def test_only_owned_keys_are_changed_or_removed() -> None:
    foreign_taint = {"key": "k", "effect": "NoExecute"}
    spec = NodeSpec(
        {"own": "1", "theirs": "1"}, {"note": "x"}, {"t": ("v", "NoSchedule"), "k": ("", "NoSchedule")}
    )
    first = apply_node_spec(make_node({"theirs": "2", "free": "3"}, foreign_taint), spec)
    assert first["metadata"]["labels"] == {"theirs": "2", "free": "3", "own": "1"}
    assert first["metadata"]["annotations"] == {
        "note": "x",
        "talos.dev/owned-labels": '["own"]',
        "talos.dev/owned-annotations": '["note"]',
        "talos.dev/owned-taints": '["t"]',
    }
    assert first["spec"]["taints"] == [foreign_taint, {"key": "t", "value": "v", "effect": "NoSchedule"}]
    assert apply_node_spec(first, spec) == first
    changed = apply_node_spec(first, NodeSpec({"own": "4"}, {}, {"t": ("", "NoExecute")}))
    assert changed["metadata"]["labels"]["own"] == "4"
    assert changed["spec"]["taints"] == [foreign_taint, {"key": "t", "effect": "NoExecute"}]
    last = apply_node_spec(changed, NodeSpec({}, {}, {}))
    assert last["metadata"] == {"name": "n", "labels": {"theirs": "2", "free": "3"}}
    assert last["spec"]["taints"] == [foreign_taint]


async def wait_for_node(api: KubernetesApi, name: str, label: str, value: str | None, *taints: str) -> None:
    """Wait until a node has this label value (None for absent) and exactly these taint keys."""

    def node_matches() -> bool:
        try:
            current = api.get("v1", "Node", name)
        except KubernetesError:  # the Node or API server does not exist yet
            return False
        keys = [taint["key"] for taint in current["spec"].get("taints") or []]
        return current["metadata"]["labels"].get(label) == value and keys == list(taints)

    async with asyncio.timeout(WAIT_TIMEOUT_S):
        while not await call(node_matches):  # noqa: ASYNC110 (polls other processes)
            await asyncio.sleep(0.05)


def test_node_follows_config_except_worker_taints(tmp_path: Path) -> None:
    """NodeRestriction forbids a worker to change its taints, which also blocks its label updates."""

    async def scenario() -> None:
        async with (
            start_talos_site(tmp_path, shared_bundle(), 72) as site,
            with_kubernetes(site, {"master-1": site.address(11), "worker-1": site.address(21)}),
        ):

            async def configure(host: int, text: Secret[str], *patches: str) -> None:
                changed = Secret(apply_patches(text.reveal(), list(patches)), name="changed")
                await call(site.client(host).apply_configuration, changed)

            (control_plane,) = await site.control_planes(1)
            await until(lambda: (s := control_plane.services.get("apid")) and s.state == "Running", "apid")
            await call(site.client(11).bootstrap)
            worker = await site.worker(labels={"disk": "fast"})
            with connect(await call(site.client(11).kubeconfig), dial=loopback) as api:
                await wait_for_node(api, "worker-1", "disk", "fast")
                await wait_for_node(api, "master-1", CONTROL_PLANE_ROLE_KEY, "", CONTROL_PLANE_ROLE_KEY)
                allow_scheduling = "cluster: {allowSchedulingOnControlPlanes: true}"
                await configure(
                    11,
                    site.config("master-1"),
                    allow_scheduling,
                    "machine: {nodeTaints: {a: 'b:NoSchedule'}}",
                )
                await wait_for_node(api, "master-1", CONTROL_PLANE_ROLE_KEY, "", "a")
                await configure(21, site.config("worker-1", "worker"))
                await wait_for_node(api, "worker-1", "disk", None)
                slow = site.config("worker-1", "worker", labels={"disk": "slow"})
                await configure(21, slow, "machine: {nodeTaints: {a: NoSchedule}}")
                error_message = 'node "worker-1" is not allowed to modify taints'
                await until(lambda: any(error_message in line for line in worker.kernel.lines), error_message)
                await wait_for_node(api, "worker-1", "disk", None)
                await configure(21, slow)
                await wait_for_node(api, "worker-1", "disk", "slow")

    asyncio.run(scenario())


def test_talos_lifts_only_its_own_cordon() -> None:
    up = NodeSpec({}, {}, {})
    leaving = NodeSpec({}, {}, {}, cordoned=True)
    cordoned = apply_node_spec(make_node({}), leaving)
    assert cordoned["spec"] == {"unschedulable": True}
    assert apply_node_spec(cordoned, up)["spec"] == {}
    manually_cordoned = {**make_node({}), "spec": {"unschedulable": True}}
    assert apply_node_spec(apply_node_spec(manually_cordoned, leaving), up)["spec"] == {"unschedulable": True}
