"""The guard, the advisor and the watch margins all agree with a brute-force quorum check."""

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
    """The state of each control-plane node, and the number of voters without a machine."""

    def __init__(self, states: dict[str, str], dead: int) -> None:
        self.states = states
        self.dead = frozenset(f"gone-{number}" for number in range(dead))
        self.up = self.that("serves")
        self.voters = self.that("serves", "dark", "no-etcd", "idle-etcd") | self.dead

    def that(self, *states: str) -> frozenset[str]:
        return frozenset(name for name, state in self.states.items() if state in states)

    def spare(self) -> int:
        """Return how many arbitrary voters may fail. If negative, that many must recover to regain quorum."""
        if not decides(self.voters, self.up):
            unavailable = sorted(self.voters - self.up)
            return -next(
                n for n in range(len(unavailable) + 1) if decides(self.voters, self.up.union(unavailable[:n]))
            )
        return max(
            n
            for n in range(len(self.up))
            if all(decides(self.voters, self.up.difference(failed)) for failed in combinations(self.up, n))
        )

    def told(self) -> Condition:
        unhealthy = [entry for entry in self.states.items() if entry[1] not in ("serves", "dark")]
        return Condition.of(sorted(self.that("dark")), [*unhealthy, *[("etcd", DEAD)] * len(self.dead)])

    def guard(self, cluster: Topology) -> Guard:
        members = Members(self.voters - self.dead, self.that("no-etcd", "idle-etcd"), self.dead)
        return Guard(cluster, lambda: self.that("dark"), lambda _: members)

    def seen(self, cluster: Topology) -> Timeline:
        runs = (
            asked(probe, name, END, lambda time, name=name, respond=respond: respond(name, time))
            for probe, respond in (("machine", self._machine), ("etcd", self._member))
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
        status = {
            "member_id": f"id-{name}",
            "leader": f"id-{min(self.up)}",
            "term": 2,
            "index": int(10 * time),
            "learner": state == "learner",
            "voters": [f"id-{member}" for member in (self.voters if time > BEGINS else self.states)],
            "learners": [f"id-{member}" for member in self.that("learner") if time > BEGINS],
        }
        return "answered", status, 0.01


def cases(cluster: Topology) -> Iterator[Case]:
    """Yield scenarios up to symmetry. The first node always serves, so that it can list the members."""
    first, *others = cluster.raft_group("etcd").voters
    for states in combinations_with_replacement(STATES, len(others)):
        for dead in range(4):
            yield Case({first: "serves", **dict(zip(others, states, strict=True))}, dead)


@pytest.mark.parametrize("masters", [3, pytest.param(5, marks=[pytest.mark.long, pytest.mark.nightly])])
def test_guard_advisor_and_margin_count_alike(cluster: Topology, world: World, masters: int) -> None:
    design = five_masters(only_etcd(cluster)) if masters == 5 else only_etcd(cluster)
    for case in cases(design):
        spare = case.spare()
        timeline = case.seen(design)
        details = vars(case)
        last = max(margins(design, timeline), key=lambda entry: entry.stretches[-1])
        assert last.spare == spare, details
        for condition in (case.told(), watched(timeline, design)):
            _, (advice,) = advised(condition, design)
            assert advice.now.margin == spare, (details, condition)
            forbidden = any(entry.what.startswith("reboot") for entry in advice.prohibitions)
            assert forbidden == (spare == 0), details
            assert spare < 0 or all(action.kind != "rebuild" for action in advice.actions), details
        # With five or more voters, the guard is stricter and keeps one in reserve.
        needed = 2 if len(case.voters) >= 5 else 1
        refused = case.guard(design).judge(taking(world, frozenset({min(case.up)}), wipes=False))
        assert (refused is None) == (spare >= needed), (details, refused)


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
    design = replace(cluster, components=tuple(entry for entry in cluster.components if entry != etcd))
    states = dict(zip(etcd.voters, ("serves", *others), strict=True))
    case = Case(
        {name: entry if entry in ("serves", "dark") else "no-etcd" for name, entry in states.items()}, 0
    )

    def pod(name: str, time: float) -> Answer:
        active = "answered", {"sealed": False, "standby": False}, 0.01
        return active if name == etcd.voters[0] else PODS[states[name] if time > BEGINS else "serves"]

    def machine(name: str, time: float) -> Answer:
        return SILENT if states[name] == "dark" and time > BEGINS else UP

    probes = (("machine", machine), ("vault", pod))
    runs = (asked(probe, name, END, partial(respond, name)) for probe, respond in probes for name in states)
    timeline = observed(written(*runs, end=END), design)
    _, (advice,) = advised(watched(timeline, design), design)
    last = max(margins(design, timeline), key=lambda entry: entry.stretches[-1])
    assert advice.now.margin == last.spare == case.spare()
    refused = case.guard(design).judge(taking(world, frozenset(etcd.voters[:1]), wipes=False))
    assert (refused is None) == (case.spare() >= 1)
