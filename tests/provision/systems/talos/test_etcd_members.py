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
from meshlab.commands.bringup.asked import Asked
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.maintenance import members
from meshlab.provision.maintenance.members import plan_members
from meshlab.provision.plan.draft import CannotPlan
from meshlab.provision.plan.step import Step
from meshlab.provision.state.connections import TALOSCONFIG, Connections
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import Absent, Found, StepFailed
from meshlab.provision.systems.session import opened
from meshlab.provision.systems.talos import calls, cluster_operations
from meshlab.provision.systems.talos.calls import Stranger, roll
from support import clock
from support.clock import PATIENCE_S

SUBNET = 97
MASTERS = [
    ("master-1", "10.20.1.11", False),
    ("master-2", "10.20.2.11", False),
    ("master-3", "10.20.3.11", False),
]


def listed(
    monkeypatch: pytest.MonkeyPatch,
    there: list[tuple[str, str, bool]],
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
        for number, (name, address, learner) in enumerate(there, first)
    ]
    monkeypatch.setattr(calls, "etcd_members", lambda *_: fake_members)
    monkeypatch.setattr(cluster_operations, "etcd_members", lambda *_: fake_members)
    monkeypatch.setattr(Connections, "machines_down", lambda *_: [silent] if silent else [])
    monkeypatch.setattr(members, "insist_on_nothing_to_lose", lambda *_: None)
    monkeypatch.setattr(members, "answers", lambda *_, **__: lives)


def test_who_is_no_master_leaves_before_a_master_without_a_vote_joins(
    cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    listed(monkeypatch, [*MASTERS[:2], ("", "10.20.9.9", True)])
    plan = plan_members(cluster, target)
    assert [step.id for step in plan][:4] == [
        "etcd/save",
        f"etcd/stranger-{3:016x}",
        "kubernetes/workloads-before-master-3",
        "etcd/rejoin-master-3",
    ]
    assert "vault/voters-after-master-3" in plan.descendants("etcd/rejoin-master-3")
    assert Asked.of(plan, cluster).command("a.yaml") == "meshlab apply a.yaml --repair-members"


def test_the_former_self_of_a_master_is_a_stranger_and_one_at_another_address_is_not(
    cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    listed(monkeypatch, [("master-1", "10.20.1.99", False), *MASTERS[:2], ("master-3", "10.77.0.3", False)])
    plan = plan_members(cluster, target)
    assert [step.id for step in plan] == ["etcd/save", f"etcd/stranger-{1:016x}", "talos/etcd-voters"]


def asked_of_talos(step: Step, how: str) -> list[tuple[str, tuple[object, ...]]]:
    """Run a step's `perform` or `undo`, and return its mutating Talos calls."""
    context = MagicMock()
    context.connections.talos.return_value.__exit__.return_value = False
    getattr(operation_for(step), how)(context)
    client = context.connections.talos.return_value.__enter__.return_value
    return [(name, arguments) for name, arguments, _ in client.method_calls if name != "service_list"]


@pytest.mark.parametrize("meets_at", ["10.20.3.11", "10.77.0.3"])
def test_a_learner_is_removed_and_wiped_but_not_once_it_has_its_vote(
    meets_at: str, cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    listed(monkeypatch, [*MASTERS[:2], ("master-3", meets_at, True)])
    step = plan_members(cluster, target)["etcd/rejoin-master-3"]
    assert asked_of_talos(step, "perform") == [("etcd_remove_member", (3,)), ("reset", ())]
    listed(monkeypatch, [*MASTERS[:2], ("master-3", meets_at, False)])
    assert asked_of_talos(step, "perform") == []


def test_a_stranger_at_a_masters_address_leaves_and_the_master_stays(
    cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    listed(monkeypatch, [("", "10.20.1.11", True), *MASTERS])
    (step,) = (
        candidate
        for candidate in plan_members(cluster, target)
        if candidate.operation in ("talos.member", "talos.rejoin")
    )
    assert asked_of_talos(step, "undo") == [("etcd_remove_member", (1,))]
    listed(monkeypatch, [("master-9", "10.20.9.9", False), *MASTERS], first=7)
    assert asked_of_talos(step, "undo") == []


@pytest.mark.parametrize(
    ("entries", "options", "message"),
    [
        (MASTERS, {}, "all vote"),
        ([], {}, "--recover etcd"),
        (MASTERS[:2], {"silent": "master-3"}, "master-3: unreachable"),
        (
            [*MASTERS, ("master-4", "10.20.1.12", False)],
            {"lives": True},
            "master-4 at 10.20.1.12 is a running etcd voter",
        ),
    ],
)
def test_where_it_would_not_help_the_plan_says_what_does(
    entries: list[tuple[str, str, bool]],
    options: dict[str, object],
    message: str,
    cluster: Topology,
    target: Target,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    listed(monkeypatch, entries, **options)  # type: ignore[arg-type]
    with pytest.raises(CannotPlan, match=message):
        plan_members(cluster, target)


def test_omni_keeps_the_members_itself(
    cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    listed(monkeypatch, MASTERS[:2])
    with pytest.raises(CannotPlan, match="Omni manages"):
        plan_members(cluster, replace(target, mode="omni"))


@pytest.mark.long
def test_a_master_that_was_removed_votes_again_once_a_stuck_learner_is_out_of_its_way(
    tmp_path: Path, target: Target
) -> None:
    async def scenario() -> None:
        async with talos_site.cluster(tmp_path / "site", shared_bundle(), SUBNET) as site:
            nodes = await site.control_planes(3)
            await until(
                lambda: (service := nodes[0].services.get("etcd")) and service.state == "Preparing",
                "etcd waits",
            )
            await call(site.client(11).bootstrap)
            for machine in nodes:
                await machine.wait_for("running", PATIENCE_S)
            addresses = {machine.name: machine.hardware.address for machine in nodes}
            *others, last = addresses.values()

            def make_step(name: str, address: str) -> Step:
                settings = {"address": address, "control_plane": others}
                return Step(id="a", system="talos", title="This", why="", operation=name, settings=settings)

            def try_remove(address: str) -> bool:
                with suppress(StepFailed):  # etcd rejects changes within five seconds of a peer connecting
                    return not operation_for(make_step("talos.member", address)).undo(context)
                return False

            with opened(target, "hybrid") as context:
                context.strongbox.put(TALOSCONFIG, site.talosconfig.to_yaml())
                await call(clock.until, lambda: try_remove(last), "it to be out", pause_s=0.2)
                assert nodes[0].etcd is not None
                stuck_learner = (
                    await nodes[0]
                    .etcd.client()
                    .member_add([f"https://{site.address(99)}:2380"], learner=True)
                )
                broken = await call(roll, context, addresses)
                assert broken is not None and broken.voters == tuple(others)
                learner_id = f"{stuck_learner.id:016x}"
                assert broken.strangers == (Stranger(learner_id, learner_id, site.address(99), learner=True),)
                rejoin = operation_for(make_step("talos.rejoin", last))
                assert await call(rejoin.probe, context) == Absent("not an etcd member")

                await call(clock.until, lambda: try_remove(site.address(99)), "it to be out", pause_s=0.2)
                await call(rejoin.perform, context)

                assert isinstance(await call(rejoin.probe, context), Found)
                repaired = await call(roll, context, addresses)
                assert repaired is not None and (repaired.voters, repaired.strangers) == ((*others, last), ())

    asyncio.run(scenario())
