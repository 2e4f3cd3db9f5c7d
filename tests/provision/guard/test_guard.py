"""The guard refuses steps that endanger quorum, and explains the reason and how to override it."""

from __future__ import annotations

from itertools import combinations

import pytest

from fakes.fake_operations import FakeCloud, make_step
from meshlab.model import State, Topology
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.rule import Refused
from meshlab.provision.plan.step import Effect
from support.provision.guard_plans import make_maintenance_plan, make_reboot_step, with_five_voters


def test_second_voter_outage_is_refused_with_reason(fake_cloud: FakeCloud, cluster: Topology) -> None:
    guard = Guard(cluster, lambda: ["master-1"])
    refusal = guard.check_step(make_reboot_step(fake_cloud.path, "master-2"))
    assert refusal is not None
    assert "master-2 down while master-1 is already down" in refusal.reason
    assert "no quorum" in refusal.reason


def test_one_of_three_voters_may_reboot(fake_cloud: FakeCloud, cluster: Topology) -> None:
    assert Guard(cluster).check_step(make_reboot_step(fake_cloud.path, "master-2")) is None


def test_zone_outage_counts_as_machine_outage(fake_cloud: FakeCloud, cluster: Topology) -> None:
    assert Guard(cluster, lambda: ["us-east-1a"]).check_step(make_reboot_step(fake_cloud.path, "master-2"))


def test_two_of_five_voters_at_once_are_refused(fake_cloud: FakeCloud, cluster: Topology) -> None:
    guard = Guard(with_five_voters(cluster))
    refusal = guard.check_step(make_reboot_step(fake_cloud.path, "master-1", "master-2"))
    assert refusal and "one at a time" in refusal.reason
    assert guard.check_step(make_reboot_step(fake_cloud.path, "master-1")) is None


def test_concurrent_steps_are_evaluated_together(fake_cloud: FakeCloud, cluster: Topology) -> None:
    first = make_reboot_step(fake_cloud.path, "master-1")
    second = make_reboot_step(fake_cloud.path, "master-2")
    assert len(Guard(cluster).refusals(make_maintenance_plan(first, second))) == 2
    after = make_reboot_step(fake_cloud.path, "master-2", needs=(first.id,))
    assert Guard(cluster).refusals(make_maintenance_plan(first, after)) == ()


def test_removed_machine_stays_down_for_later_steps(fake_cloud: FakeCloud, cluster: Topology) -> None:
    removal = make_step(
        fake_cloud.path, "remove master-1", "named", effects=(Effect("master-1", after=State.DOWN),)
    )
    later = make_reboot_step(fake_cloud.path, "master-2", needs=(removal.id,))
    refusals = Guard(cluster).refusals(make_maintenance_plan(removal, later))
    assert [refusal.step for refusal in refusals] == [later.id]


def test_a_voter_is_not_wiped_without_quorum(fake_cloud: FakeCloud, cluster: Topology) -> None:
    guard = Guard(cluster, lambda: ["master-1", "master-2"])
    wipe = make_step(fake_cloud.path, "wipe", "named", effects=(Effect("master-1", after=State.DOWN),))
    assert guard.check_step(make_reboot_step(fake_cloud.path, "master-1")) is None
    assert guard.check_step(wipe) is not None


def test_worker_reboot_is_allowed(fake_cloud: FakeCloud, cluster: Topology) -> None:
    assert (
        Guard(cluster, lambda: ["master-1"]).check_step(make_reboot_step(fake_cloud.path, "worker-2")) is None
    )


def test_refusal_includes_override_phrase(fake_cloud: FakeCloud, cluster: Topology) -> None:
    plan = make_maintenance_plan(make_reboot_step(fake_cloud.path, "master-1", "master-2"))
    with pytest.raises(Refused, match=f"override {plan.short}"):
        Guard(cluster).require_safe(plan)


def test_guard_agrees_with_simulator(fake_cloud: FakeCloud, cluster: Topology) -> None:
    """Compare the guard's voter count with the simulator's steady state."""
    from meshlab.simulate.run.steady_state import compute_steady_state

    masters = [machine.name for machine in cluster.control_plane]
    for size in range(1, 4):
        for taken in combinations(masters, size):
            lost = compute_steady_state(cluster, set(taken))["etcd"] is State.NO_QUORUM
            assert bool(Guard(cluster).check_step(make_reboot_step(fake_cloud.path, *taken))) == lost, taken


@pytest.mark.parametrize(("needs", "ruling"), [(("back",), "safe"), ((), "refused")])
def test_restored_voter_counts_only_for_dependent_steps(
    fake_cloud: FakeCloud, cluster: Topology, needs: tuple[str, ...], ruling: str
) -> None:
    back = make_step(fake_cloud.path, "back", "named", effects=(Effect("master-1", after=State.UP),))
    plan = make_maintenance_plan(back, make_reboot_step(fake_cloud.path, "master-2", needs=needs))
    assert Guard(cluster, lambda: ["master-1"]).verdicts(plan)[1].ruling == ruling


def test_new_and_teardown_groups_are_not_guarded(fake_cloud: FakeCloud, cluster: Topology) -> None:
    guard = Guard(cluster, lambda: ["master-1"])
    candidate = make_reboot_step(fake_cloud.path, "master-2")
    refusal = guard.check_step(candidate, bootstrapped={"vault"})
    assert refusal is not None and refusal.group == "vault"
    assert guard.check_step(candidate, bootstrapped={"vault"}, teardown={"vault"}) is None
