"""Defragmentation plans, and recovery of a real etcd that has reached its quota."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from fakes.talos_site import TalosTestSite, call
from meshlab.emulate.etcd.wire import Alarm, EtcdError
from meshlab.live.talos.errors import TalosError
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.guard.guard import Guard
from meshlab.provision.maintenance import defragment
from meshlab.provision.maintenance.defragment import plan_defragmentation
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import Absent, Found
from meshlab.provision.plan.step import Step
from meshlab.provision.request import PlanRequest
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.talos.maintenance.etcd_space import EtcdDatabaseUsage, read_etcd_usage
from support.clock import WAIT_TIMEOUT_S, until
from support.single_control_plane import run_on_control_plane

DUMMY_ALARM = Alarm(1, "NOSPACE")
QUOTA = 16 * 2**20


def test_a_full_etcd_writes_again(tmp_path: Path, target: Target, cluster: Topology) -> None:
    etcd = next(group for group in cluster.raft_groups if group.engine == "etcd")
    small = cluster.with_component(replace(etcd, quota=float(QUOTA)))
    configure = plan_bringup(small, target, compare_live=False)["talos/master-2-config"]

    async def scenario(site: TalosTestSite, context: OperationContext, step: Step) -> None:
        address = step.settings["address"]

        def make_operation(name: str) -> Any:
            settings = {"address": address}
            return create_operation(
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
        async with asyncio.timeout(WAIT_TIMEOUT_S):
            while not (await call(read_etcd_usage, context, address)).is_fragmented:
                # Pages are freed only by a later write, and alarms are the only writes that a full etcd accepts.
                await client.arm(DUMMY_ALARM)
                await client.disarm(DUMMY_ALARM)

        full = await call(read_etcd_usage, context, address)
        assert full.nospace_alarm and full.is_fragmented and full.file_bytes > QUOTA / 2
        assert isinstance(await call(make_operation("talos.defragment").probe, context), Absent)
        await call(make_operation("talos.defragment").perform, context)
        assert isinstance(await call(make_operation("talos.defragment").probe, context), Found)
        with pytest.raises(EtcdError, match="database space exceeded"):
            await client.put(b"/a", b"the alarm stays")
        await call(make_operation("talos.disarm").perform, context)
        await client.put(b"/a", b"it writes")
        assert (await call(read_etcd_usage, context, address)).file_bytes < full.file_bytes / 4

    run_on_control_plane(tmp_path, target, configure, scenario)


def plan_with_usages(
    monkeypatch: pytest.MonkeyPatch, cluster: Topology, target: Target, *usages: EtcdDatabaseUsage | None
) -> Any:
    names = [machine.name for machine in cluster.control_plane]
    monkeypatch.setattr(defragment, "_read_usages", lambda *_: dict(zip(names, usages, strict=True)))
    return plan_defragmentation(cluster, target)


def test_members_are_defragmented_serially_as_followers(
    monkeypatch: pytest.MonkeyPatch, cluster: Topology, target: Target
) -> None:
    full = EtcdDatabaseUsage(2 * 2**30, 2**28, nospace_alarm=True)
    plan = plan_with_usages(monkeypatch, cluster, target, full, full, full)
    assert [step.id.rpartition("-master")[0] or step.id for step in plan] == [
        *["talos/forfeit", "etcd/defragment", "etcd/voters-after"] * 3,
        "etcd/disarm",
        "kubernetes/writes",
    ]
    assert "2 GiB with 256 MiB in use" in plan["etcd/defragment-master-1"].why
    assert {verdict.ruling for verdict in Guard(cluster).verdicts(plan)} == {"untouched", "safe"}
    assert {refusal.group for refusal in Guard(cluster, lambda: ["master-3"]).refusals(plan)} == {"etcd"}
    assert (
        PlanRequest.from_plan(plan, cluster).format_command("a.yaml") == "meshlab apply a.yaml --defragment"
    )


def test_stale_alarm_is_cleared_without_defragmenting(
    monkeypatch: pytest.MonkeyPatch, cluster: Topology, target: Target
) -> None:
    etcd = next(group for group in cluster.raft_groups if group.engine == "etcd")
    raised = cluster.with_component(replace(etcd, quota=4.0 * 2**30))
    full = EtcdDatabaseUsage(2**31, 2**31 - 9, nospace_alarm=True)
    plan = plan_with_usages(monkeypatch, raised, target, full, full, full)
    assert [step.id for step in plan] == ["etcd/disarm", "kubernetes/writes"]
    assert PlanRequest.from_plan(plan, cluster).defragment


@pytest.mark.parametrize(
    ("usages", "message"),
    [
        ((None, EtcdDatabaseUsage(100, 10), EtcdDatabaseUsage(100, 10)), "unreachable on master-1"),
        (
            (EtcdDatabaseUsage(100, 90), EtcdDatabaseUsage(100, 95), EtcdDatabaseUsage(100, 90)),
            "^nothing to defragment",
        ),
        ((EtcdDatabaseUsage(2**31, 2**31 - 9, True),) * 3, "raise `quota`"),
    ],
)
def test_unhelpful_defragmentation_is_refused(
    monkeypatch: pytest.MonkeyPatch,
    cluster: Topology,
    target: Target,
    usages: tuple[EtcdDatabaseUsage | None, ...],
    message: str,
) -> None:
    with pytest.raises(CannotPlan, match=message):
        plan_with_usages(monkeypatch, cluster, target, *usages)
