"""The guard refuses steps that endanger quorum, and explains the reason and how to override it."""

from __future__ import annotations

from itertools import combinations

import pytest

from fakes.fake_world import World, step
from meshlab.model import State, Topology
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.rule import Refused
from meshlab.provision.plan.step import Effect
from support.provision.guard_plans import five_masters, maintenance, reboot


def test_taking_master_2_down_while_master_1_is_down_is_refused_with_the_reason(
    world: World, cluster: Topology
) -> None:
    guard = Guard(cluster, lambda: ["master-1"])
    refusal = guard.judge(reboot(world.path, "master-2"))
    assert refusal is not None
    assert "master-2 down while master-1 is already down" in refusal.reason
    assert "no quorum" in refusal.reason


def test_one_master_of_three_may_be_rebooted_because_nothing_gentler_exists(
    world: World, cluster: Topology
) -> None:
    assert Guard(cluster).judge(reboot(world.path, "master-2")) is None


def test_a_zone_that_is_down_counts_as_its_machines(world: World, cluster: Topology) -> None:
    assert Guard(cluster, lambda: ["us-east-1a"]).judge(reboot(world.path, "master-2"))


def test_two_of_five_at_once_are_refused_because_one_after_the_other_is_gentler(
    world: World, cluster: Topology
) -> None:
    guard = Guard(five_masters(cluster))
    refusal = guard.judge(reboot(world.path, "master-1", "master-2"))
    assert refusal and "one at a time" in refusal.reason
    assert guard.judge(reboot(world.path, "master-1")) is None


def test_steps_that_may_run_side_by_side_are_judged_together(world: World, cluster: Topology) -> None:
    first = reboot(world.path, "master-1")
    second = reboot(world.path, "master-2")
    assert len(Guard(cluster).refusals(maintenance(first, second))) == 2
    after = reboot(world.path, "master-2", needs=(first.id,))
    assert Guard(cluster).refusals(maintenance(first, after)) == ()


def test_a_machine_taken_away_for_good_counts_for_every_later_step(world: World, cluster: Topology) -> None:
    removal = step(world.path, "remove master-1", "named", effects=(Effect("master-1", after=State.DOWN),))
    later = reboot(world.path, "master-2", needs=(removal.id,))
    refusals = Guard(cluster).refusals(maintenance(removal, later))
    assert [refusal.step for refusal in refusals] == [later.id]


def test_a_worker_is_no_voter(world: World, cluster: Topology) -> None:
    assert Guard(cluster, lambda: ["master-1"]).judge(reboot(world.path, "worker-2")) is None


def test_the_refusal_says_what_to_type(world: World, cluster: Topology) -> None:
    plan = maintenance(reboot(world.path, "master-1", "master-2"))
    with pytest.raises(Refused, match=f"override {plan.short}"):
        Guard(cluster).insist(plan)


def test_the_guard_agrees_with_the_simulator_on_every_set_of_machines(
    world: World, cluster: Topology
) -> None:
    """Compare the guard's voter count with the simulator's steady state."""
    from meshlab.simulate import standing

    masters = [machine.name for machine in cluster.control_plane]
    for size in range(1, 4):
        for taken in combinations(masters, size):
            lost = standing(cluster, set(taken))["etcd"] is State.NO_QUORUM
            assert bool(Guard(cluster).judge(reboot(world.path, *taken))) == lost, taken


@pytest.mark.parametrize(("needs", "ruling"), [(("back",), "safe"), ((), "refused")])
def test_a_master_that_a_step_brings_back_counts_only_for_those_that_wait_for_it(
    world: World, cluster: Topology, needs: tuple[str, ...], ruling: str
) -> None:
    back = step(world.path, "back", "named", effects=(Effect("master-1", after=State.UP),))
    plan = maintenance(back, reboot(world.path, "master-2", needs=needs))
    assert Guard(cluster, lambda: ["master-1"]).verdicts(plan)[1].ruling == ruling


def test_only_a_group_that_is_founded_and_not_given_up_refuses_a_step(
    world: World, cluster: Topology
) -> None:
    guard = Guard(cluster, lambda: ["master-1"])
    candidate = reboot(world.path, "master-2")
    refusal = guard.judge(candidate, exist={"vault"})
    assert refusal is not None and refusal.group == "vault"
    assert guard.judge(candidate, exist={"vault"}, declared={"vault"}) is None
