"""An independent brute-force version of the quorum guard's rules, to compare the guard with."""

from __future__ import annotations

from dataclasses import replace
from functools import cache
from itertools import chain, combinations

from fakes.fake_operations import FakeCloud, make_step
from meshlab.model import RaftGroup, State, Topology
from meshlab.provision.plan.step import Effect, Step

STALE_VOTER = "master-0"
"""A voter that was replaced and never removed."""


@cache
def list_majorities(voters: frozenset[str]) -> tuple[frozenset[str], ...]:
    """Every set of more than half of the voters."""
    sizes = range(len(voters) // 2 + 1, len(voters) + 1)
    return tuple(map(frozenset, chain.from_iterable(combinations(sorted(voters), n) for n in sizes)))


def has_quorum(voters: frozenset[str], up: frozenset[str]) -> bool:
    return any(majority <= up for majority in list_majorities(voters))


def is_allowed(states: dict[str, str], voters: frozenset[str], taken: frozenset[str], wipes: bool) -> bool:
    """Return whether the machines in `taken` may be rebooted or, with `wipes`, wiped.

    Quorum must survive, with one spare voter if the group can tolerate two failures. At least one member with
    data must stay up.
    """
    serving = frozenset(name for name, state in states.items() if state == "serves")
    data_holders = frozenset(name for name, state in states.items() if state in ("serves", "idle"))
    remaining = serving - taken
    if taken & serving:
        if not has_quorum(voters, remaining):
            return False
        tolerates_two = all(
            has_quorum(voters, voters - {first, second}) for first in voters for second in voters
        )
        if tolerates_two and not all(has_quorum(voters, remaining - {voter}) for voter in remaining):
            return False
    if wipes and taken & voters and not has_quorum(voters, remaining):
        return False
    return not (taken & data_holders and data_holders <= taken)


def make_disruptive_step(
    fake_cloud: FakeCloud, taken: frozenset[str], wipes: bool, *needs: str, name: str = "step"
) -> Step:
    change = {"after": State.DOWN} if wipes else {"during": State.BOOTING}
    effects = tuple(Effect(machine, **change) for machine in sorted(taken))
    return make_step(fake_cloud.path, name, "named", *needs, effects=effects)


def without_vault_group(cluster: Topology) -> Topology:
    return replace(
        cluster,
        components=tuple(
            component
            for component in cluster.components
            if component.name != "vault" or not isinstance(component, RaftGroup)
        ),
    )
