"""Compare the guard with a brute-force quorum check, across group states and plan execution orders."""

from __future__ import annotations

import random
from collections.abc import Iterator
from itertools import chain, combinations, product

import pytest

from fakes.fake_operations import FakeCloud, make_plan
from meshlab.model import RaftGroup, State, Topology
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.membership import RaftMembers
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from support.provision.guard_oracle import (
    STALE_VOTER,
    has_quorum,
    is_allowed,
    make_disruptive_step,
    without_vault_group,
)
from support.provision.guard_plans import with_five_voters

STATES = ("serves", "idle", "dark", "no-voter")


def enumerate_cases(
    masters: list[str],
) -> Iterator[tuple[dict[str, str], frozenset[str], frozenset[str], bool]]:
    """Yield every combination of node states, unknown voter, affected nodes, and reboot or wipe."""
    sets = [frozenset(s) for n in range(1, len(masters) + 1) for s in combinations(masters, n)]
    for assignment in product(STATES, repeat=len(masters)):
        states = dict(zip(masters, assignment, strict=True))
        voters = frozenset(name for name, state in states.items() if state != "no-voter")
        for others, taken, wipes in product(
            (frozenset[str](), frozenset({STALE_VOTER})), sets, (False, True)
        ):
            if voters:
                yield states, voters | others, taken, wipes


def build_guard(cluster: Topology, states: dict[str, str], voters: frozenset[str]) -> Guard:
    def members(group: RaftGroup) -> RaftMembers:
        idle = {name for name, state in states.items() if state == "idle"}
        return RaftMembers(voters - {STALE_VOTER}, frozenset(idle), voters & {STALE_VOTER})

    return Guard(cluster, lambda: [name for name, state in states.items() if state == "dark"], members)


def assert_guard_matches_oracle(
    cluster: Topology,
    fake_cloud: FakeCloud,
    case: tuple[dict[str, str], frozenset[str], frozenset[str], bool],
) -> None:
    states, voters, taken, wipes = case
    guard = build_guard(cluster, states, voters)
    refused = guard.check_step(make_disruptive_step(fake_cloud, taken, wipes))
    assert (refused is None) == is_allowed(states, voters, taken, wipes), (case, refused)


@pytest.fixture(scope="module")
def etcd(cluster: Topology) -> Topology:
    return without_vault_group(cluster)


def test_every_state_of_three_masters(etcd: Topology, fake_cloud: FakeCloud) -> None:
    all_cases = list(enumerate_cases(["master-1", "master-2", "master-3"]))
    assert len(all_cases) > 1500
    for case in all_cases:
        assert_guard_matches_oracle(etcd, fake_cloud, case)


def test_many_states_of_five_masters(etcd: Topology, fake_cloud: FakeCloud) -> None:
    five = with_five_voters(etcd)
    all_cases = list(enumerate_cases([f"master-{n}" for n in range(1, 6)]))
    for case in random.Random(5).sample(all_cases, 3000):
        assert_guard_matches_oracle(five, fake_cloud, case)


def enumerate_orders(plan: Plan) -> Iterator[tuple[Step, ...]]:
    """Every order that the plan allows."""

    def extend_order(done: tuple[Step, ...]) -> Iterator[tuple[Step, ...]]:
        names = {s.id for s in done}
        if len(done) == len(plan):
            yield done
        for s in plan:
            if s.id not in names and set(s.needs) <= names:
                yield from extend_order((*done, s))

    return extend_order(())


@pytest.mark.parametrize("masters", [3, 5])
def test_accepted_plan_keeps_quorum_in_every_order(
    etcd: Topology, fake_cloud: FakeCloud, masters: int
) -> None:
    """Steps of a plan may be in flight together unless it puts one before the other."""
    rng = random.Random(masters)
    names = [f"master-{n}" for n in range(1, masters + 1)]
    cluster = with_five_voters(etcd) if masters == 5 else etcd
    passed = 0
    for _ in range(150):
        steps: list[Step] = []
        for number in range(rng.randint(2, 5)):
            needs = [s.id for s in steps if rng.random() < 0.7]
            taken = frozenset({rng.choice(names)})
            steps.append(
                make_disruptive_step(fake_cloud, taken, rng.random() < 0.25, *needs, name=f"s{number}")
            )
        plan = make_plan(*steps, purpose="maintenance")
        dark = frozenset(name for name in names if rng.random() < 0.1)
        if Guard(cluster, lambda dark=dark: dark).refusals(plan):  # type: ignore[misc]
            continue
        passed += 1
        for order in enumerate_orders(plan):
            up = frozenset(names) - dark
            for number, current in enumerate(order):
                concurrent = [s for s in order[number:] if set(s.needs) <= {d.id for d in order[:number]}]
                for others in chain.from_iterable(
                    combinations(concurrent, n) for n in range(len(concurrent) + 1)
                ):
                    disrupted = frozenset(e.component for s in (current, *others) for e in s.effects)
                    assert has_quorum(frozenset(names), up - disrupted) or not disrupted & up, (
                        plan,
                        order,
                        dark,
                    )
                up -= frozenset(e.component for e in current.effects if e.after is State.DOWN)
    assert passed > 20
