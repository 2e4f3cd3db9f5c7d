"""Defragmentation plans, and recovery of a real etcd that has reached its quota."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from fakes.talos_site import Cluster, call
from meshlab.commands.bringup.asked import Asked
from meshlab.emulate.etcd.wire import Alarm, EtcdError
from meshlab.live.talos.errors import TalosError
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.guard.guard import Guard
from meshlab.provision.maintenance import defragment
from meshlab.provision.maintenance.defragment import plan_defragmentation
from meshlab.provision.plan.draft import CannotPlan
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import Absent, Found
from meshlab.provision.systems.talos.maintenance.space import Room, room
from support.clock import PATIENCE_S, until
from support.single_control_plane import told

ANOTHER = Alarm(1, "NOSPACE")
QUOTA = 16 * 2**20


def test_a_full_etcd_writes_again(tmp_path: Path, target: Target, cluster: Topology) -> None:
    etcd = next(group for group in cluster.raft_groups if group.engine == "etcd")
    small = cluster.with_component(replace(etcd, quota=float(QUOTA)))
    configure = plan_bringup(small, target, looked=False)["talos/master-2-config"]

    async def scenario(site: Cluster, context: Context, step: Step) -> None:
        address = step.settings["address"]

        def make_operation(name: str) -> Any:
            settings = {"address": address}
            return operation_for(
                Step(id="a", system="talos", title="This", why="", operation=name, settings=settings)
            )

        def try_bootstrap() -> bool:
            try:
                with context.connections.talos(address) as client:
                    client.bootstrap()
            except TalosError:
                return False
            return True

        await call(until, try_bootstrap, "the machine to found etcd")
        etcd = site.site.machines["master-2"].etcd
        assert etcd is not None
        await etcd.voting.wait()
        client = etcd.client()
        revision = 0
        with pytest.raises(EtcdError, match="database space exceeded"):
            for number in range(100):
                revision = await client.put(b"/a", bytes([number]) * 2**19)
        assert (await client.range(b"/a")).kvs  # reads still work
        await client.compact(revision)  # a full etcd accepts this, and compacts asynchronously
        async with asyncio.timeout(PATIENCE_S):
            while not (await call(room, context, address)).worth_it:
                # Pages are freed only by a later write, and alarms are the only writes that a full etcd accepts.
                await client.arm(ANOTHER)
                await client.disarm(ANOTHER)

        full = await call(room, context, address)
        assert full.full and full.worth_it and full.file > QUOTA / 2
        assert isinstance(await call(make_operation("talos.defragment").probe, context), Absent)
        await call(make_operation("talos.defragment").perform, context)
        assert isinstance(await call(make_operation("talos.defragment").probe, context), Found)
        with pytest.raises(EtcdError, match="database space exceeded"):
            await client.put(b"/a", b"the alarm stays")
        await call(make_operation("talos.disarm").perform, context)
        await client.put(b"/a", b"it writes")
        assert (await call(room, context, address)).file < full.file / 4

    told(tmp_path, target, configure, scenario)


def plan_for(monkeypatch: pytest.MonkeyPatch, cluster: Topology, target: Target, *rooms: Room | None) -> Any:
    names = [machine.name for machine in cluster.control_plane]
    monkeypatch.setattr(defragment, "_asked", lambda *_: dict(zip(names, rooms, strict=True)))
    return plan_defragmentation(cluster, target)


def test_members_stand_still_one_after_the_other_and_none_while_it_leads(
    monkeypatch: pytest.MonkeyPatch, cluster: Topology, target: Target
) -> None:
    full = Room(2 * 2**30, 2**28, full=True)
    plan = plan_for(monkeypatch, cluster, target, full, full, full)
    assert [step.id.rpartition("-master")[0] or step.id for step in plan] == [
        *["talos/forfeit", "etcd/defragment", "etcd/voters-after"] * 3,
        "etcd/disarm",
        "kubernetes/writes",
    ]
    assert "2 GiB with 256 MiB in use" in plan["etcd/defragment-master-1"].why
    assert {verdict.ruling for verdict in Guard(cluster).verdicts(plan)} == {"untouched", "safe"}
    assert {refusal.group for refusal in Guard(cluster, lambda: ["master-3"]).refusals(plan)} == {"etcd"}
    assert Asked.of(plan, cluster).command("a.yaml") == "meshlab apply a.yaml --defragment"


def test_an_alarm_that_has_outlived_its_cause_is_taken_back_and_nobody_stands_still(
    monkeypatch: pytest.MonkeyPatch, cluster: Topology, target: Target
) -> None:
    etcd = next(group for group in cluster.raft_groups if group.engine == "etcd")
    raised = cluster.with_component(replace(etcd, quota=4.0 * 2**30))
    full = Room(2**31, 2**31 - 9, full=True)
    plan = plan_for(monkeypatch, raised, target, full, full, full)
    assert [step.id for step in plan] == ["etcd/disarm", "kubernetes/writes"]
    assert Asked.of(plan, cluster).defragment


@pytest.mark.parametrize(
    ("usages", "message"),
    [
        ((None, Room(100, 10), Room(100, 10)), "unreachable on master-1"),
        ((Room(100, 90), Room(100, 95), Room(100, 90)), "^nothing to defragment"),
        ((Room(2**31, 2**31 - 9, True),) * 3, "raise `quota`"),
    ],
)
def test_where_it_would_not_help_the_plan_says_what_does(
    monkeypatch: pytest.MonkeyPatch,
    cluster: Topology,
    target: Target,
    usages: tuple[Room | None, ...],
    message: str,
) -> None:
    with pytest.raises(CannotPlan, match=message):
        plan_for(monkeypatch, cluster, target, *usages)
