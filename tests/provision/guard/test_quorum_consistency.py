"""The guard, the advisor and the watch margins all agree with a brute-force quorum check."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from itertools import combinations, combinations_with_replacement, product

import pytest

from fakes.fake_operations import FakeCloud
from fakes.probe_samples import REFUSED, TIMED_OUT, UP, ProbeResponse, merge_samples, sample_probe
from meshlab.incident.advise.condition import (
    DEAD_VOTER,
    ClusterCondition,
    advise_on_condition,
    infer_condition_from_recording,
)
from meshlab.incident.collect.observe.margin import compute_quorum_margins
from meshlab.incident.collect.observe.timeline_builder import samples_to_timeline
from meshlab.model import Timeline, Topology
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.membership import RaftMembers
from support.provision.guard_oracle import has_quorum, make_disruptive_step, without_vault_group
from support.provision.guard_plans import with_five_voters

STATES = ("serves", "dark", "no-etcd", "idle-etcd", "learner", "removed")
FAULT_START_S = 2.0
END_S = 10.0


class VoterScenario:
    """The state of each control-plane node, and the number of voters without a machine."""

    def __init__(self, states: dict[str, str], dead: int) -> None:
        self.states = states
        self.dead = frozenset(f"gone-{number}" for number in range(dead))
        self.up = self.select_nodes("serves")
        self.voters = self.select_nodes("serves", "dark", "no-etcd", "idle-etcd") | self.dead

    def select_nodes(self, *states: str) -> frozenset[str]:
        return frozenset(name for name, state in self.states.items() if state in states)

    def compute_tolerance(self) -> int:
        """Return how many arbitrary voters may fail. If negative, that many must recover to regain quorum."""
        if not has_quorum(self.voters, self.up):
            unavailable = sorted(self.voters - self.up)
            return -next(
                n
                for n in range(len(unavailable) + 1)
                if has_quorum(self.voters, self.up.union(unavailable[:n]))
            )
        return max(
            n
            for n in range(len(self.up))
            if all(has_quorum(self.voters, self.up.difference(failed)) for failed in combinations(self.up, n))
        )

    def build_condition(self) -> ClusterCondition:
        unhealthy = [entry for entry in self.states.items() if entry[1] not in ("serves", "dark")]
        return ClusterCondition.from_states(
            sorted(self.select_nodes("dark")), [*unhealthy, *[("etcd", DEAD_VOTER)] * len(self.dead)]
        )

    def build_guard(self, cluster: Topology) -> Guard:
        members = RaftMembers(self.voters - self.dead, self.select_nodes("no-etcd", "idle-etcd"), self.dead)
        return Guard(cluster, lambda: self.select_nodes("dark"), lambda _: members)

    def build_timeline(self, cluster: Topology) -> Timeline:
        runs = (
            sample_probe(probe, name, END_S, lambda time, name=name, respond=respond: respond(name, time))
            for probe, respond in (("machine", self._probe_machine), ("etcd", self._probe_member))
            for name in self.states
        )
        return samples_to_timeline(merge_samples(*runs, end=END_S), cluster)

    def _probe_machine(self, name: str, time: float) -> ProbeResponse:
        state = self.states[name] if time > FAULT_START_S else "serves"
        without = {"stage": "running", "ready": False, "unmet": ["services: etcd not running"]}
        return {"dark": TIMED_OUT, "no-etcd": ("answered", without, 0.01)}.get(state, UP)

    def _probe_member(self, name: str, time: float) -> ProbeResponse:
        state = self.states[name] if time > FAULT_START_S else "serves"
        if state not in ("serves", "learner"):
            return TIMED_OUT if state in ("dark", "idle-etcd") else REFUSED
        status = {
            "member_id": f"id-{name}",
            "leader": f"id-{min(self.up)}",
            "term": 2,
            "index": int(10 * time),
            "learner": state == "learner",
            "voters": [f"id-{member}" for member in (self.voters if time > FAULT_START_S else self.states)],
            "learners": [f"id-{member}" for member in self.select_nodes("learner") if time > FAULT_START_S],
        }
        return "answered", status, 0.01


def enumerate_scenarios(cluster: Topology) -> Iterator[VoterScenario]:
    """Yield scenarios up to symmetry. The first node always serves, so that it can list the members."""
    first, *others = cluster.raft_group("etcd").voters
    for states in combinations_with_replacement(STATES, len(others)):
        for dead in range(4):
            yield VoterScenario({first: "serves", **dict(zip(others, states, strict=True))}, dead)


@pytest.mark.parametrize("masters", [3, pytest.param(5, marks=[pytest.mark.long, pytest.mark.nightly])])
def test_etcd_tolerance_is_consistent(cluster: Topology, fake_cloud: FakeCloud, masters: int) -> None:
    design = with_five_voters(without_vault_group(cluster)) if masters == 5 else without_vault_group(cluster)
    for case in enumerate_scenarios(design):
        spare = case.compute_tolerance()
        timeline = case.build_timeline(design)
        details = vars(case)
        last = max(compute_quorum_margins(design, timeline), key=lambda entry: entry.periods[-1])
        assert last.spare == spare, details
        for condition in (case.build_condition(), infer_condition_from_recording(timeline, design)):
            _, (advice,) = advise_on_condition(condition, design)
            assert advice.now.margin == spare, (details, condition)
            forbidden = any(entry.what.startswith("reboot") for entry in advice.prohibitions)
            assert forbidden == (spare == 0), details
            assert spare < 0 or all(action.kind != "rebuild" for action in advice.actions), details
        # With five or more voters, the guard is stricter and keeps one in reserve.
        needed = 2 if len(case.voters) >= 5 else 1
        refused = case.build_guard(design).check_step(
            make_disruptive_step(fake_cloud, frozenset({min(case.up)}), wipes=False)
        )
        assert (refused is None) == (spare >= needed), (details, refused)


PODS: dict[str, ProbeResponse] = {
    "serves": ("answered", {"sealed": False, "standby": True}, 0.01),
    "sealed": ("answered", {"sealed": True}, 0.01),
    "ended": REFUSED,
    "hangs": TIMED_OUT,
    "dark": TIMED_OUT,
}


@pytest.mark.parametrize("others", list(product(PODS, repeat=2)), ids="-".join)
def test_vault_tolerance_is_consistent(
    cluster: Topology, fake_cloud: FakeCloud, others: tuple[str, str]
) -> None:
    etcd = cluster.raft_group("etcd")
    design = replace(cluster, components=tuple(entry for entry in cluster.components if entry != etcd))
    states = dict(zip(etcd.voters, ("serves", *others), strict=True))
    case = VoterScenario(
        {name: entry if entry in ("serves", "dark") else "no-etcd" for name, entry in states.items()}, 0
    )

    def pod(name: str, time: float) -> ProbeResponse:
        active = "answered", {"sealed": False, "standby": False}, 0.01
        return active if name == etcd.voters[0] else PODS[states[name] if time > FAULT_START_S else "serves"]

    def machine(name: str, time: float) -> ProbeResponse:
        return TIMED_OUT if states[name] == "dark" and time > FAULT_START_S else UP

    probes = (("machine", machine), ("vault", pod))
    runs = (
        sample_probe(probe, name, END_S, partial(respond, name))
        for probe, respond in probes
        for name in states
    )
    timeline = samples_to_timeline(merge_samples(*runs, end=END_S), design)
    _, (advice,) = advise_on_condition(infer_condition_from_recording(timeline, design), design)
    last = max(compute_quorum_margins(design, timeline), key=lambda entry: entry.periods[-1])
    assert advice.now.margin == last.spare == case.compute_tolerance()
    refused = case.build_guard(design).check_step(
        make_disruptive_step(fake_cloud, frozenset(etcd.voters[:1]), wipes=False)
    )
    assert (refused is None) == (case.compute_tolerance() >= 1)
