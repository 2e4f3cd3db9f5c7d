"""Repairing etcd membership: stale members, stuck learners and removed control-plane nodes."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from fakes import talos_site
from fakes.talos_site import call, shared_bundle, until
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.maintenance import etcd_members
from meshlab.provision.maintenance.etcd_members import plan_member_repair
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import Absent, Found, StepFailed
from meshlab.provision.plan.step import Step
from meshlab.provision.request import PlanRequest
from meshlab.provision.state.connections import TALOSCONFIG, Connections
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos import calls, cluster_operations
from meshlab.provision.systems.talos.calls import UnknownEtcdMember, read_etcd_membership
from support import clock
from support.clock import WAIT_TIMEOUT_S

SUBNET = 97
CONTROL_PLANE = [
    ("master-1", "10.20.1.11", False),
    ("master-2", "10.20.2.11", False),
    ("master-3", "10.20.3.11", False),
]


def stub_members(
    monkeypatch: pytest.MonkeyPatch,
    entries: list[tuple[str, str, bool]],
    *,
    silent: str = "",
    lives: bool = False,
    first: int = 1,
) -> None:
    """Make etcd list these (name, address, is learner) entries.

    `silent` names an unreachable node. With `lives`, unknown members respond to the Talos API.
    """
    fake_members = [
        SimpleNamespace(id=number, hostname=name, peer_urls=[f"https://{address}:2380"], is_learner=learner)
        for number, (name, address, learner) in enumerate(entries, first)
    ]
    monkeypatch.setattr(calls, "list_etcd_members", lambda *_: fake_members)
    monkeypatch.setattr(cluster_operations, "list_etcd_members", lambda *_: fake_members)
    monkeypatch.setattr(Connections, "find_unreachable_machines", lambda *_: [silent] if silent else [])
    monkeypatch.setattr(etcd_members, "query_version", lambda *_, **__: lives)


def test_unknown_member_is_removed_before_rejoin(
    cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    stub_members(monkeypatch, [*CONTROL_PLANE[:2], ("", "10.20.9.9", True)])
    plan = plan_member_repair(cluster, target)
    assert [step.id for step in plan][:5] == [
        "etcd/save",
        f"etcd/stranger-{3:016x}",
        "kubernetes/workloads-before-master-3",
        "kubernetes/drain-master-3",
        "etcd/rejoin-master-3",
    ]
    assert "vault/voters-after-master-3" in plan.descendants("etcd/rejoin-master-3")
    assert (
        PlanRequest.from_plan(plan, cluster).format_command("a.yaml")
        == "meshlab apply a.yaml --repair-members"
    )


def test_duplicate_is_removed_but_readdressed_member_stays(
    cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    stub_members(
        monkeypatch, [("master-1", "10.20.1.99", False), *CONTROL_PLANE[:2], ("master-3", "10.77.0.3", False)]
    )
    plan = plan_member_repair(cluster, target)
    assert [step.id for step in plan] == ["etcd/save", f"etcd/stranger-{1:016x}", "talos/etcd-voters"]


def record_talos_writes(step: Step, method: str) -> list[tuple[str, tuple[object, ...]]]:
    """Run a step's `perform` or `undo`, and return its mutating Talos calls."""
    context = MagicMock()
    context.connections.talos.return_value.__exit__.return_value = False
    getattr(create_operation(step), method)(context)
    client = context.connections.talos.return_value.__enter__.return_value
    return [(name, arguments) for name, arguments, _ in client.method_calls if not name.endswith("list")]


@pytest.mark.parametrize("meets_at", ["10.20.3.11", "10.77.0.3"])
def test_learner_is_wiped_unless_promoted_meanwhile(
    meets_at: str, cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    stub_members(monkeypatch, [*CONTROL_PLANE[:2], ("master-3", meets_at, True)])
    step = plan_member_repair(cluster, target)["etcd/rejoin-master-3"]
    assert record_talos_writes(step, "perform") == [("etcd_remove_member", (3,)), ("reset", ())]
    stub_members(monkeypatch, [*CONTROL_PLANE[:2], ("master-3", meets_at, False)])
    assert record_talos_writes(step, "perform") == []


def test_unknown_member_at_node_address_is_removed_by_id(
    cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    stub_members(monkeypatch, [("", "10.20.1.11", True), *CONTROL_PLANE])
    (step,) = (
        candidate
        for candidate in plan_member_repair(cluster, target)
        if candidate.operation in ("talos.member", "talos.rejoin")
    )
    assert record_talos_writes(step, "undo") == [("etcd_remove_member", (1,))]
    stub_members(monkeypatch, [("master-9", "10.20.9.9", False), *CONTROL_PLANE], first=7)
    assert record_talos_writes(step, "undo") == []


@pytest.mark.parametrize(
    ("entries", "options", "message"),
    [
        (CONTROL_PLANE, {}, "all vote"),
        ([], {}, "--recover etcd"),
        (CONTROL_PLANE[:2], {"silent": "master-3"}, "master-3: unreachable"),
        (
            [*CONTROL_PLANE, ("master-4", "10.20.1.12", False)],
            {"lives": True},
            "master-4 at 10.20.1.12 is a running etcd voter",
        ),
    ],
)
def test_unhelpful_repair_is_refused_with_advice(
    entries: list[tuple[str, str, bool]],
    options: dict[str, object],
    message: str,
    cluster: Topology,
    target: Target,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    stub_members(monkeypatch, entries, **options)  # type: ignore[arg-type]
    with pytest.raises(CannotPlan, match=message):
        plan_member_repair(cluster, target)


def test_repair_is_refused_with_omni(
    cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    stub_members(monkeypatch, CONTROL_PLANE[:2])
    with pytest.raises(CannotPlan, match="Omni manages"):
        plan_member_repair(cluster, replace(target, mode="omni"))


@pytest.mark.long
def test_node_rejoins_after_stuck_learner_is_removed(tmp_path: Path, target: Target) -> None:
    async def scenario() -> None:
        async with talos_site.start_talos_site(tmp_path / "site", shared_bundle(), SUBNET) as site:
            nodes = await site.control_planes(3)
            await until(
                lambda: (service := nodes[0].services.get("etcd")) and service.state == "Preparing",
                "etcd waits",
            )
            await call(site.client(11).bootstrap)
            for machine in nodes:
                await machine.wait_for("running", WAIT_TIMEOUT_S)
            addresses = {machine.name: machine.hardware.address for machine in nodes}
            *others, last = addresses.values()

            def make_step(name: str, address: str) -> Step:
                settings = {"address": address, "control_plane": others}
                return Step(id="a", system="talos", title="This", why="", operation=name, settings=settings)

            def try_remove(address: str) -> bool:
                with suppress(StepFailed):  # etcd rejects changes within five seconds of a peer connecting
                    create_operation(make_step("talos.member", address)).undo(context)
                    return True
                return False

            with open_context(target, "hybrid") as context:
                context.secret_store.put(TALOSCONFIG, site.talosconfig.to_yaml())
                await call(clock.until, lambda: try_remove(last), "it to be out", pause_s=0.2)
                assert nodes[0].etcd is not None
                stuck_learner = (
                    await nodes[0]
                    .etcd.client()
                    .member_add([f"https://{site.address(99)}:2380"], learner=True)
                )
                broken = await call(read_etcd_membership, context, addresses)
                assert broken is not None and broken.voters == tuple(others)
                learner_id = f"{stuck_learner.id:016x}"
                assert broken.unknown_members == (
                    UnknownEtcdMember(learner_id, learner_id, site.address(99), learner=True),
                )
                rejoin = create_operation(make_step("talos.rejoin", last))
                assert await call(rejoin.probe, context) == Absent("not an etcd member")

                await call(clock.until, lambda: try_remove(site.address(99)), "it to be out", pause_s=0.2)
                await call(rejoin.perform, context)

                assert isinstance(await call(rejoin.probe, context), Found)
                repaired = await call(read_etcd_membership, context, addresses)
                assert repaired is not None and (repaired.voters, repaired.unknown_members) == (
                    (*others, last),
                    (),
                )

    asyncio.run(scenario())
