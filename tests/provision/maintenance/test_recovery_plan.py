"""An etcd recovery is planned only as a last resort. Otherwise the error names the alternative."""

from __future__ import annotations

import hashlib
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from meshlab.live.target import Target
from meshlab.model import InputError, Topology
from meshlab.provision.guard.guard import Guard
from meshlab.provision.maintenance.recovery import etcd as recover
from meshlab.provision.maintenance.recovery.etcd import EtcdNodeState, plan_recovery
from meshlab.provision.maintenance.snapshots import plan_snapshot
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.request import PlanRequest
from meshlab.provision.state.approval import format_approval_phrase
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos import calls
from meshlab.provision.systems.talos.maintenance.etcd_recovery import open_snapshot_store


@pytest.fixture
def set_states(cluster: Topology, monkeypatch: pytest.MonkeyPatch) -> object:
    """A function that sets each node's etcd state: "silent", "empty", "serves", or an applied index."""

    def stub_states(*states: int | str) -> None:
        nodes = [
            EtcdNodeState(
                machine,
                reachable=state != "silent",
                has_data=state not in ("silent", "empty"),
                applied_index=state if isinstance(state, int) else 0,
                has_quorum=state == "serves",
            )
            for machine, state in zip(cluster.control_plane, states, strict=True)
        ]
        monkeypatch.setattr(recover, "_query_nodes", lambda *_: nodes)

    return stub_states


@pytest.mark.parametrize(
    ("states", "lost", "message"),
    [
        (("serves", "serves", "silent"), ["master-3"], "has quorum"),
        (
            (9, "silent", "silent"),
            [],
            r"restarting .* 2 of 3 .* --lost master-2 --lost master-3",
        ),
        ((9, "silent", "silent"), ["master-2"], r"^master-3: unreachable"),
        ((9, 9, "silent"), ["master-2", "master-3"], "master-2: still reachable"),
        ((9, 9, "silent"), ["master-3"], "^2 of 3 .* quorum"),
        (("empty", "empty", "empty"), [], "--snapshot FILE"),
        (("silent", "silent", "silent"), ["master-1", "master-2", "master-3"], "no control-plane node"),
    ],
)
def test_refusal_names_the_alternative(
    states: tuple[int | str, ...],
    lost: list[str],
    message: str,
    set_states: object,
    cluster: Topology,
    target: Target,
) -> None:
    set_states(*states)  # type: ignore[operator]
    with pytest.raises(CannotPlan, match=message):
        plan_recovery(cluster, target, lost)


def test_newest_data_is_saved_before_any_wipe(set_states: object, cluster: Topology, target: Target) -> None:
    set_states("empty", 391, "silent")  # type: ignore[operator]
    plan = plan_recovery(cluster, target, ["master-3"])
    addresses = {machine.name: machine.address for machine in cluster.machines}
    assert plan["etcd/save"].settings == {"address": addresses["master-2"]}
    assert plan["etcd/recover"].settings["address"] == addresses["master-2"]
    assert all(
        "etcd/save" in plan.ancestors(step.id) for step in plan if step.operation == "talos.empty-etcd"
    )
    workers = [machine.address for machine in cluster.workers]
    assert list(plan["talos/kubelets-after-recovery"].settings["addresses"]) == workers
    rulings = {verdict.step: verdict.ruling for verdict in Guard(cluster).verdicts(plan)}
    assert rulings["etcd/empty-master-1"] == "declared"
    assert format_approval_phrase(plan) == f"recover {plan.short}"
    command = "meshlab apply a.yaml --recover etcd --lost master-3"
    assert PlanRequest.from_plan(plan, cluster).format_command("a.yaml") == command


def test_invalid_snapshot_or_lost_node_is_rejected(
    set_states: object, cluster: Topology, target: Target, tmp_path: Path
) -> None:
    set_states("empty", "empty", "empty")  # type: ignore[operator]
    for name in ("notes.txt", "missing.db"):
        (tmp_path / "notes.txt").write_text("no etcd")
        with pytest.raises(InputError, match=r"not an etcd snapshot|no saved snapshot"):
            plan_recovery(cluster, target, snapshot=tmp_path / name)
    with pytest.raises(InputError, match="worker-1 is not a control-plane"):
        plan_recovery(cluster, target, ["worker-1"])


def test_saved_snapshot_is_selected_by_name(set_states: object, cluster: Topology, target: Target) -> None:
    set_states("empty", "empty", "empty")  # type: ignore[operator]
    database = bytes(16) + bytes.fromhex("edda0ced") + bytes(4076)  # one page with bbolt's magic number
    with open_context(target, cluster.name) as context:
        open_snapshot_store(context).save(
            "etcd-20261220T151216Z", [database, hashlib.sha256(database).digest()]
        )

    plan = plan_recovery(cluster, target, snapshot=Path("etcd-20261220T151216Z"))

    settings = plan["etcd/recover"].settings
    assert (settings["copy"], settings["kind"]) == ("etcd-20261220T151216Z", "snapshot")
    command = "meshlab apply a.yaml --recover etcd --snapshot etcd-20261220T151216Z"
    assert PlanRequest.from_plan(plan, cluster).format_command("a.yaml") == command
    with pytest.raises(InputError, match="file named etcd-2020") as refused:
        plan_recovery(cluster, target, snapshot=Path("etcd-2020"))
    assert "snapshots: etcd-20261220T151216Z" in str(refused.value)


def test_snapshot_is_taken_from_member_with_quorum(
    cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    second = cluster.control_plane[1].address
    member = SimpleNamespace(hostname="", is_learner=False, peer_urls=[f"https://{second}:2380"])
    monkeypatch.setattr(calls, "list_etcd_members", lambda _, address: [member] if address == second else [])
    plan = plan_snapshot(cluster, target, "etcd")
    assert [step.settings for step in plan] == [{"address": second}]
    assert (
        PlanRequest.from_plan(plan, cluster).format_command("a.yaml")
        == "meshlab apply a.yaml --snapshot etcd"
    )
    monkeypatch.setattr(calls, "list_etcd_members", lambda *_: [])
    with pytest.raises(CannotPlan, match="--recover etcd"):
        plan_snapshot(replace(cluster, name="other"), target, "etcd")
