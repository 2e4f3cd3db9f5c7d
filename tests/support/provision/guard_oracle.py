"""Helpers that test_brute_force.py shares with other tests."""

from __future__ import annotations

from dataclasses import replace
from functools import cache
from itertools import chain, combinations

from fakes.fake_world import World, step
from meshlab.model import RaftGroup, State, Topology
from meshlab.provision.plan.step import Effect, Step

STRANGER = "master-0"
"""A voter that was replaced and never removed."""


@cache
def majorities(voters: frozenset[str]) -> tuple[frozenset[str], ...]:
    """Every set of more than half of the voters."""
    sizes = range(len(voters) // 2 + 1, len(voters) + 1)
    return tuple(map(frozenset, chain.from_iterable(combinations(sorted(voters), n) for n in sizes)))


def decides(voters: frozenset[str], up: frozenset[str]) -> bool:
    return any(majority <= up for majority in majorities(voters))


def allowed(states: dict[str, str], voters: frozenset[str], taken: frozenset[str], wipes: bool) -> bool:
    """The rule said with sets: what is lost is compared with what every gentler way would lose."""
    serving = frozenset(name for name, state in states.items() if state == "serves")
    holders = frozenset(name for name, state in states.items() if state in ("serves", "idle"))
    left = serving - taken
    if taken & serving:
        if not decides(voters, left):
            return False
        spare = all(decides(voters, voters - {one, other}) for one in voters for other in voters)
        if spare and not all(decides(voters, left - {another}) for another in left):
            return False
    if wipes and taken & voters and not decides(voters, left):
        return False
    return not (taken & holders and holders <= taken)


def taking(world: World, taken: frozenset[str], wipes: bool, *needs: str, name: str = "step") -> Step:
    change = {"after": State.DOWN} if wipes else {"during": State.BOOTING}
    effects = tuple(Effect(machine, **change) for machine in sorted(taken))
    return step(world.path, name, "named", *needs, effects=effects)


def only_etcd(cluster: Topology) -> Topology:
    return replace(
        cluster,
        components=tuple(c for c in cluster.components if c.name != "vault" or not isinstance(c, RaftGroup)),
    )
