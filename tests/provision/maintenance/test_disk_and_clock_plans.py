"""EPHEMERAL wipes and clock fixes are planned only if they help, and name the data that they lose."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.guard import data
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.request import PlanRequest
from meshlab.provision.state.connections import Connections
from meshlab.provision.systems.talos.calls import EtcdMembership
from meshlab.provision.systems.talos.maintenance.node_health import NodeHealthReport
from meshlab.provision.systems.talos.maintenance.stored_files import StoredFiles

CONTROL_PLANE = ("10.20.1.11", "10.20.2.11", "10.20.3.11")
FULL = NodeHealthReport({"/var": 0.95, "/var/mnt/vault": 0.1}, 0.0)
WIPE_REQUEST = PlanRequest(wipe_ephemeral="master-1")
CLOCK_REQUEST = PlanRequest(sync_clocks=True)


def make_volume(path: str, node: str = "") -> dict[str, Any]:
    selector = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}]}
    pinned = {"nodeAffinity": {"required": {"nodeSelectorTerms": [selector]}}} if node else {}
    return {"metadata": {"name": "data"}, "spec": {"local" if node else "hostPath": {"path": path}, **pinned}}


def stub_observed_state(
    monkeypatch: pytest.MonkeyPatch,
    health: NodeHealthReport | None,
    volumes: Any = (),
    voters: tuple[str, ...] = CONTROL_PLANE,
) -> None:
    monkeypatch.setattr(ObservedState, "node_health", {"master-1": health} if health else {})
    monkeypatch.setattr(ObservedState, "unreachable_machines", frozenset())
    monkeypatch.setattr(ObservedState, "etcd", EtcdMembership(CONTROL_PLANE[1], voters, voters, ()))
    monkeypatch.setattr(ObservedState, "drain_blockers", {})
    objects = {"PersistentVolume": volumes, "Node": [{"metadata": {"name": "master-1"}}]}
    api = SimpleNamespace(list=lambda _, kind: objects.get(kind, ()), pages=lambda *_: (), ready=lambda: True)
    monkeypatch.setattr(Connections, "kubernetes", api)
    monkeypatch.setattr(
        data._Inventory, "_read_files", lambda *_: StoredFiles(other_mounts=("/var/mnt/vault",))
    )


def test_control_plane_wipe_follows_snapshot_from_peer(
    cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    stub_observed_state(
        monkeypatch,
        FULL,
        [make_volume("/var/mnt/vault", "master-1"), make_volume("/var/local/db", "master-2")],
    )
    plan = WIPE_REQUEST.plan(cluster, target)
    save, _, drain, wipe = plan.steps[:4]
    assert drain.operation == "kubernetes.drain" and not plan.losses
    assert save.settings["address"] == CONTROL_PLANE[1] and save.id in plan.ancestors(wipe.id)
    assert list(wipe.settings["control_plane"]) == list(CONTROL_PLANE[1:])
    assert (
        "vault/voters-after-master-1" in plan.descendants(wipe.id)
        and PlanRequest.from_plan(plan, cluster) == WIPE_REQUEST
    )


def test_clock_is_checked_right_after_reboot(
    cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    stub_observed_state(monkeypatch, NodeHealthReport({}, -573.0))
    plan = CLOCK_REQUEST.plan(cluster, target)
    assert [step.operation for step in plan][1:5] == [
        "kubernetes.drain",
        "talos.reboot",
        "talos.clock",
        "talos.etcd-voters",
    ]
    assert PlanRequest.from_plan(plan, cluster) == CLOCK_REQUEST


@pytest.mark.parametrize(
    ("plan_request", "state", "message"),
    [
        (WIPE_REQUEST, (None,), "master-1 is unreachable"),
        (WIPE_REQUEST, (NodeHealthReport({}, 0.0),), "master-1 is unknown"),
        (WIPE_REQUEST, (NodeHealthReport({"/var": 0.4}, 0.0),), "no wipe .* master-1 .* 40%"),
        (
            WIPE_REQUEST,
            (NodeHealthReport({"/var": 0.4, "/var/mnt/vault": 1.0}, 0.0),),
            "/var/mnt/vault is full",
        ),
        (WIPE_REQUEST, (FULL, (), CONTROL_PLANE[:2]), "fewer than two other voters"),
        (CLOCK_REQUEST, (NodeHealthReport({}, None),), "NTP is unreachable.* UDP 123"),
        (CLOCK_REQUEST, (NodeHealthReport({}, 0.2),), "nothing to fix.* unreachable: master-2, "),
    ],
)
def test_unhelpful_or_unsafe_plan_is_refused(
    plan_request: PlanRequest,
    state: Any,
    message: str,
    cluster: Topology,
    target: Target,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    stub_observed_state(monkeypatch, *state)
    with pytest.raises(CannotPlan, match=message):
        plan_request.plan(cluster, target)


@pytest.mark.parametrize(
    ("plan_request", "state"),
    [
        (WIPE_REQUEST, ([make_volume("/var/mnt/vault-2", "master-1")],)),
        (WIPE_REQUEST, ([make_volume("/var/anywhere")],)),
        (PlanRequest(repair_members=True), ([make_volume("/var/db", "master-1")], CONTROL_PLANE[1:])),
    ],
)
def test_volume_on_ephemeral_needs_consent(
    plan_request: PlanRequest, state: Any, cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    stub_observed_state(monkeypatch, FULL, *state)
    assert plan_request.plan(cluster, target).last_copies == ("data",)


def test_wipe_with_omni_suggests_retire_only_where_that_is_allowed(
    cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = cluster.with_component(replace(cluster.machine("worker-1"), name="spare", address="10.40.0.99"))
    monkeypatch.setattr(ObservedState, "node_health", {"master-1": FULL, "spare": FULL})
    for name in ("master-1", "spare"):
        with pytest.raises(CannotPlan) as refusal:
            PlanRequest(wipe_ephemeral=name).plan(cluster, replace(target, mode="omni"))
        assert ("--retire" in str(refusal.value)) == (name == "spare")
