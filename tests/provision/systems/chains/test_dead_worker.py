"""Rollouts while the machine of one replica is down."""

from __future__ import annotations

import pytest

import meshlab
from fakes.chain_objects import deploy, plan_chains

BASE = meshlab.load("hardened").remove("solana").remove("tron")
NEW_IMAGE = "ethereum/client-go:v1.17.13"
SURVIVOR, ABSENT = "kubernetes/ethereum-0-statefulset", "kubernetes/ethereum-1-statefulset"


def plan_upgrade(cluster, down_machines=("worker-5",)):
    running = deploy(cluster.topology, ["worker-5"], down_machines=frozenset(down_machines))
    return plan_chains(cluster.update("ethereum", image=NEW_IMAGE).topology, running)


@pytest.fixture(scope="module")
def plan():
    return plan_upgrade(BASE)


def test_the_survivor_restarts_with_a_stated_outage(plan):
    declared = plan[SURVIVOR].declaration
    assert declared.replica.outage.seconds > 0 and declared.replica.guard.spares == ()
    assert not [step for step in plan.ancestors(SURVIVOR) if step.startswith("chains/")]


def test_the_absent_replica_keeps_its_data_and_is_updated_last(plan):
    assert (
        plan[ABSENT].settings["manifest"]["spec"]["template"]["spec"]["containers"][0]["image"] == NEW_IMAGE
    )
    assert plan[ABSENT].read_operation().machine_is_down and not plan.losses
    assert "chains/head-ethereum-0" in plan.ancestors(ABSENT)
    assert set(plan.descendants(ABSENT)) == {"chains/ethereum-1"}


def test_an_unready_replica_on_a_running_machine_still_holds_the_rollout_back():
    plan = plan_upgrade(BASE, down_machines=())
    assert "chains/head-ethereum-1" in plan.ancestors(SURVIVOR)
    assert plan[SURVIVOR].declaration.replica.outage.seconds == 0


def test_no_two_pods_are_replaced_at_once_even_if_both_are_unready():
    running = deploy(BASE.topology, ["worker-2", "worker-5"])
    plan = plan_chains(BASE.update("ethereum", image=NEW_IMAGE).topology, running)
    assert SURVIVOR in plan.ancestors(ABSENT)


def test_two_survivors_take_turns_without_an_outage():
    three = BASE.update("ethereum", machines=["worker-2", "worker-5", "worker-3"], replicas=3)
    turns = [step.declaration for step in plan_upgrade(three) if step.declaration.replica.outage]
    assert [(turn.replica.outage.seconds, turn.replica.guard.needed) for turn in turns] == [(0, 1), (0, 1)]


def test_an_absent_replica_is_no_copy_for_a_survivor_that_prunes():
    running = deploy(BASE.topology, ["worker-5"], down_machines=frozenset({"worker-5"}))
    plan = plan_chains(BASE.update("ethereum", args={"--history.transactions": "9"}).topology, running)
    assert "ethereum:last-copy" in plan.last_copies
