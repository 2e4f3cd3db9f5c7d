"""Guard, advisor and the margin of a watch count voters by one rule: that of majorities counted as sets."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from itertools import combinations, combinations_with_replacement, product

import pytest

from fakes.fake_world import World
from fakes.watching import REFUSES, SILENT, UP, Answer, asked, written
from meshlab.incident.advise.condition import DEAD, Condition, advised, watched
from meshlab.incident.collect.observe.margin import margins
from meshlab.incident.collect.observe.observed import observed
from meshlab.model import Timeline, Topology
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.membership import Members
from support.provision.guard_oracle import decides, only_etcd, taking
from support.provision.guard_plans import five_masters

STATES = ("serves", "dark", "no-etcd", "idle-etcd", "learner", "removed")
BEGINS = 2.0
END = 10.0


class Case:
    """How each master stands, and how many voters have no machine."""

    def __init__(self, states: dict[str, str], dead: int) -> None:
        self.states = states
        self.dead = frozenset(f"gone-{number}" for number in range(dead))
        self.up = self.that("serves")
        self.voters = self.that("serves", "dark", "no-etcd", "idle-etcd") | self.dead

    def that(self, *states: str) -> frozenset[str]:
        return frozenset(name for name, state in self.states.items() if state in states)

    def spare(self) -> int:
        """The most voters that may go, whichever they are; below zero, the fewest that have to come back."""
        if not decides(self.voters, self.up):
            away = sorted(self.voters - self.up)
            return -next(n for n in range(len(away) + 1) if decides(self.voters, self.up.union(away[:n])))
        return max(
            n
            for n in range(len(self.up))
            if all(decides(self.voters, self.up.difference(gone)) for gone in combinations(self.up, n))
        )

    def told(self) -> Condition:
        unwell = [one for one in self.states.items() if one[1] not in ("serves", "dark")]
        return Condition.of(sorted(self.that("dark")), [*unwell, *[("etcd", DEAD)] * len(self.dead)])

    def guard(self, cluster: Topology) -> Guard:
        members = Members(self.voters - self.dead, self.that("no-etcd", "idle-etcd"), self.dead)
        return Guard(cluster, lambda: self.that("dark"), lambda _: members)

    def seen(self, cluster: Topology) -> Timeline:
        runs = (
            asked(probe, name, END, lambda time, name=name, says=says: says(name, time))
            for probe, says in (("machine", self._machine), ("etcd", self._member))
            for name in self.states
        )
        return observed(written(*runs, end=END), cluster)

    def _machine(self, name: str, time: float) -> Answer:
        state = self.states[name] if time > BEGINS else "serves"
        without = {"stage": "running", "ready": False, "unmet": ["services: etcd not running"]}
        return {"dark": SILENT, "no-etcd": ("answered", without, 0.01)}.get(state, UP)

    def _member(self, name: str, time: float) -> Answer:
        state = self.states[name] if time > BEGINS else "serves"
        if state not in ("serves", "learner"):
            return SILENT if state in ("dark", "idle-etcd") else REFUSES
        said = {
            "member_id": f"id-{name}",
            "leader": f"id-{min(self.up)}",
            "term": 2,
            "index": int(10 * time),
            "learner": state == "learner",
            "voters": [f"id-{one}" for one in (self.voters if time > BEGINS else self.states)],
            "learners": [f"id-{one}" for one in self.that("learner") if time > BEGINS],
        }
        return "answered", said, 0.01


def cases(cluster: Topology) -> Iterator[Case]:
    """Masters are alike but for their zone; one of them serves, for somebody has to list the members."""
    first, *others = cluster.raft_group("etcd").voters
    for states in combinations_with_replacement(STATES, len(others)):
        for dead in range(4):
            yield Case({first: "serves", **dict(zip(others, states, strict=True))}, dead)


@pytest.mark.parametrize("masters", [3, pytest.param(5, marks=[pytest.mark.long, pytest.mark.nightly])])
def test_guard_advisor_and_margin_count_alike(cluster: Topology, world: World, masters: int) -> None:
    design = five_masters(only_etcd(cluster)) if masters == 5 else only_etcd(cluster)
    for case in cases(design):
        spare = case.spare()
        seen = case.seen(design)
        which = vars(case)
        last = max(margins(design, seen), key=lambda one: one.stretches[-1])
        assert last.spare == spare, which
        for told in (case.told(), watched(seen, design)):
            _, (advice,) = advised(told, design)
            assert advice.now.margin == spare, (which, told)
            forbidden = any(one.what.startswith("reboot") for one in advice.prohibitions)
            assert forbidden == (spare == 0), which
            assert spare < 0 or all(action.kind != "rebuild" for action in advice.actions), which
        # Of five or more the guard keeps one more in hand: it is never the more daring one.
        needed = 2 if len(case.voters) >= 5 else 1
        refused = case.guard(design).judge(taking(world, frozenset({min(case.up)}), wipes=False))
        assert (refused is None) == (spare >= needed), (which, refused)


PODS: dict[str, Answer] = {
    "serves": ("answered", {"sealed": False, "standby": True}, 0.01),
    "sealed": ("answered", {"sealed": True}, 0.01),
    "ended": REFUSES,
    "hangs": SILENT,
    "dark": SILENT,
}


@pytest.mark.parametrize("others", list(product(PODS, repeat=2)), ids="-".join)
def test_guard_advisor_and_margin_count_the_voters_of_vault_alike(
    cluster: Topology, world: World, others: tuple[str, str]
) -> None:
    etcd = cluster.raft_group("etcd")
    design = replace(cluster, components=tuple(one for one in cluster.components if one != etcd))
    states = dict(zip(etcd.voters, ("serves", *others), strict=True))
    case = Case({name: one if one in ("serves", "dark") else "no-etcd" for name, one in states.items()}, 0)

    def pod(name: str, time: float) -> Answer:
        active = "answered", {"sealed": False, "standby": False}, 0.01
        return active if name == etcd.voters[0] else PODS[states[name] if time > BEGINS else "serves"]

    def machine(name: str, time: float) -> Answer:
        return SILENT if states[name] == "dark" and time > BEGINS else UP

    probes = (("machine", machine), ("vault", pod))
    runs = (asked(probe, name, END, partial(says, name)) for probe, says in probes for name in states)
    seen = observed(written(*runs, end=END), design)
    _, (advice,) = advised(watched(seen, design), design)
    last = max(margins(design, seen), key=lambda one: one.stretches[-1])
    assert advice.now.margin == last.spare == case.spare()
    refused = case.guard(design).judge(taking(world, frozenset(etcd.voters[:1]), wipes=False))
    assert (refused is None) == (case.spare() >= 1)
