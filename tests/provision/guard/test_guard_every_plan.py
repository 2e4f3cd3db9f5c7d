"""The guard checks bring-up, repair, destroy and maintenance plans, at the start and before each change."""

from __future__ import annotations

from dataclasses import replace

import pytest

from fakes.fake_world import World, plan_of, step
from meshlab.live.target import Target
from meshlab.model import RaftGroup, State, Topology
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.guard.course import founded, given_up
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.membership import Members
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.run.executor import Executor
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.records import Kind, Outcome
from meshlab.provision.state.workspace import Workspace
from support.provision.operation_context import context, journal_of


@pytest.fixture(scope="module")
def first(cluster: Topology, tmp_path_factory: pytest.TempPathFactory) -> Plan:
    target = Target.for_loopback(tmp_path_factory.mktemp("state"))
    return plan_bringup(cluster, target, looked=False)


def standing_plan(first: Plan, **actions: Action) -> Plan:
    """Return the bring-up of a running cluster in which only the given steps have work to do."""
    unchanged = {s.id: Action.CHECK if s.intent == "check" else Action.UNCHANGED for s in first}
    return replace(first, actions=unchanged | actions)


def never() -> tuple[str, ...]:
    raise AssertionError("nobody needs to be asked")


def test_the_first_bring_up_endangers_nothing_and_asks_nobody(first: Plan, cluster: Topology) -> None:
    verdicts = {verdict.step: verdict for verdict in Guard(cluster, never).verdicts(first)}
    assert {verdict.ruling for verdict in verdicts.values()} == {"untouched", "not-founded"}
    assert verdicts["talos/master-2-config"].ruling == "not-founded"
    assert "etcd and vault" in verdicts["talos/master-2-config"].text


def test_a_group_exists_once_its_founding_step_is_done(first: Plan, cluster: Topology) -> None:
    assert founded(first, cluster) == set()
    assert founded(first, cluster, {"talos/bootstrap"}) == {"etcd"}
    assert founded(standing_plan(first), cluster) == {"etcd", "vault"}


def test_a_repair_that_reboots_a_master_is_refused_while_another_is_dark(
    first: Plan, cluster: Topology
) -> None:
    plan = standing_plan(first, **{"talos/master-2-config": Action.CHANGE})
    assert Guard(cluster).refusals(plan) == ()
    (refusal,) = Guard(cluster, lambda: ["master-1"]).refusals(plan)
    assert refusal.step == "talos/master-2-config"
    assert "while master-1 is already down" in refusal.reason


def test_bringing_a_lost_master_back_is_never_refused(first: Plan, cluster: Topology) -> None:
    lost = dict.fromkeys(("aws/master-2", "talos/master-2-waits", "talos/master-2-config"), Action.CREATE)
    plan = standing_plan(first, **lost)
    assert Guard(cluster, lambda: ["master-2"]).refusals(plan) == ()
    assert Guard(cluster, lambda: ["master-2", "master-1"]).refusals(plan) == ()


def test_a_destroy_of_everything_is_declared_and_shows_which_steps_may_take_a_quorum(
    cluster: Topology, target: Target
) -> None:
    plan = destroy(cluster, target, looked=False)
    verdicts = {verdict.step: verdict for verdict in Guard(cluster, never).verdicts(plan)}
    assert given_up(plan, cluster) == {"etcd", "vault"}
    assert {verdict.ruling for verdict in verdicts.values()} == {"untouched", "declared"}
    lost = [name for name, verdict in verdicts.items() if "loses quorum" in verdict.text]
    assert lost == ["remove/aws/master-1", "remove/aws/master-2", "remove/aws/master-3"]


def test_a_destroy_of_two_voters_of_three_is_refused(cluster: Topology, target: Target) -> None:
    full_plan = destroy(cluster, target, looked=False)
    removals = [s for s in full_plan if s.id in ("remove/aws/master-1", "remove/aws/master-2")]
    chained = (replace(removals[0], needs=()), replace(removals[1], needs=(removals[0].id,)))
    (refusal,) = Guard(cluster).refusals(replace(full_plan, steps=chained))
    assert refusal.step == "remove/aws/master-2" and "no quorum" in refusal.reason


def test_a_master_that_is_up_but_sealed_counts_for_vault_alone(cluster: Topology, target: Target) -> None:
    def read_members(group: RaftGroup) -> Members:
        idle = frozenset({"master-1"} if group.engine == "hashicorp" else ())
        return replace(Members.as_planned(group), idle=idle)

    (refusal,) = Guard(cluster, members=read_members).refusals(plan_reboot(cluster, target, ["master-2"]))
    assert refusal.group == "vault"
    assert "master-1 is up but not participating in vault" in refusal.reason


def test_the_next_master_waits_for_etcd_and_vault_to_be_whole(cluster: Topology, target: Target) -> None:
    plan = plan_reboot(cluster, target, ["master-1", "master-2"])
    later = plan.descendants("vault/voters-after-master-1")
    assert "talos/reboot-master-2" in later
    assert "talos/reboot-master-2" in plan.descendants("talos/etcd-after-master-1")


def carry(plan: Plan, target: Target, cluster: Topology, guard: Guard) -> Outcome:
    with Lease(Workspace.of(target, "hybrid")) as journal:
        if journal.run(plan.run) is None:
            journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
        return Executor(plan, context(target, journal), journal, topology=cluster, guard=guard).run()


def test_a_master_that_dies_during_the_run_stops_the_step_before_its_effect(
    world: World, target: Target, cluster: Topology
) -> None:
    down: list[str] = []
    guard = Guard(cluster, lambda: down)
    effects = (Effect("master-2", during=State.BOOTING),)
    plan = plan_of(step(world.path, "reboot", "named", effects=effects), purpose="maintenance")
    guard.insist(plan)
    down.append("master-1")
    assert carry(plan, target, cluster, guard) is Outcome.REFUSED
    assert world.created("reboot") == 0
    with journal_of(target) as journal:
        assert [r.kind for r in journal.records()] == [Kind.REFUSED]
    down.clear()
    assert carry(plan, target, cluster, guard) is Outcome.DONE


def test_a_step_that_finds_all_as_it_should_be_needs_no_leave(
    world: World, target: Target, cluster: Topology
) -> None:
    world.create("config")
    effects = (Effect("master-2", during=State.BOOTING),)
    plan = plan_of(step(world.path, "config", "named", effects=effects), purpose="maintenance")
    assert carry(plan, target, cluster, Guard(cluster, lambda: ["master-1"])) is Outcome.DONE


def test_two_effects_that_only_together_cost_a_quorum_go_one_after_the_other(
    world: World, target: Target, cluster: Topology
) -> None:
    names = ("master-1", "master-2", "master-3")
    steps = [step(world.path, n, "named", effects=(Effect(n, during=State.BOOTING),)) for n in names]
    assert carry(plan_of(*steps), target, cluster, Guard(cluster)) is Outcome.DONE
    in_flight: set[str] = set()
    with journal_of(target) as journal:
        for row in journal.records():
            if row.kind is Kind.INTENT:
                in_flight.add(row.step)
            elif row.kind is Kind.RESULT:
                in_flight.discard(row.step)
            assert len(in_flight) <= 1
