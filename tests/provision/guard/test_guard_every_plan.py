"""The guard checks bring-up, repair, destroy and maintenance plans, at the start and before each change."""

from __future__ import annotations

from dataclasses import replace

import pytest

from fakes.fake_operations import FakeCloud, make_plan, make_step
from meshlab.live.target import Target
from meshlab.model import RaftGroup, State, Topology
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.membership import RaftMembers
from meshlab.provision.guard.plan_evaluation import find_bootstrapped_groups, find_teardown_groups
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.run.executor import Executor
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.state.workspace import Workspace
from support.provision.operation_context import make_context, open_journal


@pytest.fixture(scope="module")
def initial_plan(cluster: Topology, tmp_path_factory: pytest.TempPathFactory) -> Plan:
    target = Target.for_loopback(tmp_path_factory.mktemp("state"))
    return plan_bringup(cluster, target, compare_live=False)


def build_repair_plan(initial_plan: Plan, **actions: Action) -> Plan:
    """Return the bring-up of a running cluster in which only the given steps have work to do."""
    unchanged = {s.id: Action.CHECK if s.intent == "check" else Action.UNCHANGED for s in initial_plan}
    return replace(initial_plan, actions=unchanged | actions)


def fail_if_queried() -> tuple[str, ...]:
    raise AssertionError("nobody needs to be asked")


def test_first_bringup_needs_no_live_query(initial_plan: Plan, cluster: Topology) -> None:
    verdicts = {verdict.step: verdict for verdict in Guard(cluster, fail_if_queried).verdicts(initial_plan)}
    assert {verdict.ruling for verdict in verdicts.values()} == {"untouched", "not-founded"}
    assert verdicts["talos/master-2-config"].ruling == "not-founded"
    assert "etcd and vault" in verdicts["talos/master-2-config"].text


def test_group_exists_after_bootstrap_step(initial_plan: Plan, cluster: Topology) -> None:
    assert find_bootstrapped_groups(initial_plan, cluster) == set()
    assert find_bootstrapped_groups(initial_plan, cluster, {"talos/bootstrap"}) == {"etcd"}
    assert find_bootstrapped_groups(build_repair_plan(initial_plan), cluster) == {"etcd", "vault"}


def test_repair_reboot_is_refused_during_outage(initial_plan: Plan, cluster: Topology) -> None:
    plan = build_repair_plan(initial_plan, **{"talos/master-2-config": Action.CHANGE})
    assert Guard(cluster).refusals(plan) == ()
    (refusal,) = Guard(cluster, lambda: ["master-1"]).refusals(plan)
    assert refusal.step == "talos/master-2-config"
    assert "while master-1 is already down" in refusal.reason


def test_replacing_lost_voter_is_never_refused(initial_plan: Plan, cluster: Topology) -> None:
    lost = dict.fromkeys(("aws/master-2", "talos/master-2-waits", "talos/master-2-config"), Action.CREATE)
    plan = build_repair_plan(initial_plan, **lost)
    assert Guard(cluster, lambda: ["master-2"]).refusals(plan) == ()
    assert Guard(cluster, lambda: ["master-2", "master-1"]).refusals(plan) == ()


def test_full_destroy_is_teardown_and_shows_quorum_loss(cluster: Topology, target: Target) -> None:
    plan = destroy(cluster, target, compare_live=False)
    verdicts = {verdict.step: verdict for verdict in Guard(cluster, fail_if_queried).verdicts(plan)}
    assert find_teardown_groups(plan, cluster) == {"etcd", "vault"}
    assert {verdict.ruling for verdict in verdicts.values()} == {"untouched", "declared"}
    lost = [name for name, verdict in verdicts.items() if "loses quorum" in verdict.text]
    assert lost == ["remove/aws/master-1", "remove/aws/master-2", "remove/aws/master-3"]


def test_a_destroy_of_two_voters_of_three_is_refused(cluster: Topology, target: Target) -> None:
    full_plan = destroy(cluster, target, compare_live=False)
    removals = [s for s in full_plan if s.id in ("remove/aws/master-1", "remove/aws/master-2")]
    chained = (replace(removals[0], needs=()), replace(removals[1], needs=(removals[0].id,)))
    (refusal,) = Guard(cluster).refusals(replace(full_plan, steps=chained))
    assert refusal.step == "remove/aws/master-2" and "no quorum" in refusal.reason


def test_sealed_voter_affects_only_vault(cluster: Topology, target: Target) -> None:
    def read_members(group: RaftGroup) -> RaftMembers:
        idle = frozenset({"master-1"} if group.engine == "hashicorp" else ())
        return replace(RaftMembers.from_spec(group), idle=idle)

    (refusal,) = Guard(cluster, read_members=read_members).refusals(
        plan_reboot(cluster, target, ["master-2"], drain=False)
    )
    assert refusal.group == "vault"
    assert "master-1 is up but not participating in vault" in refusal.reason


def test_next_reboot_waits_for_etcd_and_vault(cluster: Topology, target: Target) -> None:
    plan = plan_reboot(cluster, target, ["master-1", "master-2"])
    later = plan.descendants("vault/voters-after-master-1")
    assert "talos/reboot-master-2" in later
    assert "talos/reboot-master-2" in plan.descendants("talos/etcd-after-master-1")


def execute_plan(plan: Plan, target: Target, cluster: Topology, guard: Guard) -> Outcome:
    with Lease(Workspace.ensure(target, "hybrid")) as journal:
        if journal.run(plan.run) is None:
            journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
        return Executor(plan, make_context(target, journal), journal, topology=cluster, guard=guard).run()


def test_voter_lost_during_run_blocks_step(fake_cloud: FakeCloud, target: Target, cluster: Topology) -> None:
    down: list[str] = []
    guard = Guard(cluster, lambda: down)
    effects = (Effect("master-2", during=State.BOOTING),)
    plan = make_plan(make_step(fake_cloud.path, "reboot", "named", effects=effects), purpose="maintenance")
    guard.require_safe(plan)
    down.append("master-1")
    assert execute_plan(plan, target, cluster, guard) is Outcome.REFUSED
    assert fake_cloud.count_creations("reboot") == 0
    with open_journal(target) as journal:
        assert [r.kind for r in journal.records()] == [RecordKind.REFUSED]
    down.clear()
    assert execute_plan(plan, target, cluster, guard) is Outcome.DONE


def test_unchanged_step_bypasses_guard(fake_cloud: FakeCloud, target: Target, cluster: Topology) -> None:
    fake_cloud.create("config")
    effects = (Effect("master-2", during=State.BOOTING),)
    plan = make_plan(make_step(fake_cloud.path, "config", "named", effects=effects), purpose="maintenance")
    assert execute_plan(plan, target, cluster, Guard(cluster, lambda: ["master-1"])) is Outcome.DONE


def test_conflicting_steps_are_serialized(fake_cloud: FakeCloud, target: Target, cluster: Topology) -> None:
    names = ("master-1", "master-2", "master-3")
    steps = [
        make_step(fake_cloud.path, n, "named", effects=(Effect(n, during=State.BOOTING),)) for n in names
    ]
    assert execute_plan(make_plan(*steps), target, cluster, Guard(cluster)) is Outcome.DONE
    in_flight: set[str] = set()
    with open_journal(target) as journal:
        for row in journal.records():
            if row.kind is RecordKind.INTENT:
                in_flight.add(row.step)
            elif row.kind is RecordKind.RESULT:
                in_flight.discard(row.step)
            assert len(in_flight) <= 1
