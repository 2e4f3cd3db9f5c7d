"""Tests of ranking by simulation, on incidents generated with seeds that `explain` does not use."""

from __future__ import annotations

import math
from itertools import cycle, pairwise

import pytest
from staged import incident_of

from fakes.watching import SILENT, asked, master_1_dies, member, written
from meshlab.incident.advise import condition
from meshlab.incident.collect.observe.margin import margins
from meshlab.incident.collect.observe.observed import observed
from meshlab.incident.rank.simulation.candidates import NOTHING, candidates
from meshlab.incident.rank.simulation.explain import explain
from meshlab.incident.rank.simulation.replay import replay
from meshlab.incident.rank.simulation.window import without_stalls
from meshlab.incident.report import sections
from meshlab.incident.report.formatting import UNKNOWN_CAUSE, answer_line
from meshlab.model import Interval, State, Timeline
from meshlab.parameters import Parameters
from meshlab.reporting.blocks import Table
from meshlab.simulate.scenario.kinds.table import KINDS
from meshlab.views import tables


@pytest.fixture(scope="module")
def memory():
    return {}


@pytest.fixture(scope="module")
def night(cluster):
    return observed(master_1_dies(at=20.0, end=60.0), cluster)


@pytest.fixture(scope="module")
def explanation(cluster, night):
    return explain(cluster, night, parameters=Parameters.embedded())


def by_name(cluster, *names):
    candidate_by_name = {candidate.name: candidate for candidate in candidates(cluster)}
    return [candidate_by_name[name] for name in names]


def test_the_reference_cluster_has_well_over_ten_candidates_with_sources(cluster):
    all_candidates = candidates(cluster)
    assert len(all_candidates) > 30
    assert len({candidate.name for candidate in all_candidates}) == len(all_candidates)
    assert all(
        candidate.rate > 0 and candidate.source for candidate in all_candidates if candidate.fault is not None
    )
    kinds = {candidate.fault.kind for candidate in all_candidates if candidate.fault is not None}
    assert KINDS.keys() - kinds == {"block-audit", "refuse-pods", "rewind"}  # invisible to probes


def test_the_machine_that_died_is_named_with_the_time_of_its_death(explanation):
    best = explanation.best
    assert best.name == "master-1 lost"
    assert best.components == ("master-1",)
    assert best.probability > 0.9
    assert best.fault.at == pytest.approx(20.0, abs=1.0)
    assert math.isinf(best.fault.lasts)


def test_the_zone_of_one_machine_cannot_be_told_from_the_machine_and_this_is_said(explanation):
    assert "us-east-1a lost" in explanation.cannot_tell
    assert explanation.best.name in explanation.cannot_tell


def test_a_restart_that_would_be_over_is_told_from_a_loss(explanation):
    assert "master-1 restarted" not in explanation.cannot_tell
    restarted = next(
        candidate
        for candidate in explanation.causes
        if "master-1 restarted" in (candidate.name, *candidate.alike)
    )
    assert any("master-1 unreachable" in text for text in restarted.why.misses)


def test_the_reasons_name_what_was_seen(explanation):
    reasons = explanation.best.why
    assert any(text.startswith("master-1 unreachable") for text in reasons.explains)
    assert any(text.startswith("vault no-leader") for text in reasons.explains)
    assert not reasons.misses


def test_probabilities_add_up_to_one(explanation):
    assert sum(
        candidate.probability for candidate in explanation.causes
    ) + explanation.none_of_these == pytest.approx(1.0)
    named = [
        name
        for candidate in explanation.causes
        if not candidate.parts
        for name in (candidate.name, *candidate.alike)
    ]
    named += [name for name, _ in explanation.discarded]
    assert len(named) == len(set(named)) == explanation.candidates


@pytest.mark.long
def test_the_same_seed_gives_the_same_explanation(cluster, night, explanation):
    repeated = explain(cluster, night, parameters=Parameters.embedded())
    assert repeated.to_dict() | {"seconds": 0} == explanation.to_dict() | {"seconds": 0}


def test_a_quiet_watch_needs_no_cause(cluster):
    quiet = Timeline(
        "observed", 60.0, (Interval("etcd", State.UP, 0, 60.0), Interval("master-1", State.UP, 0, 60.0))
    )
    result = explain(cluster, quiet)
    assert result.best.name == NOTHING.name
    assert result.first_deviation is None


@pytest.mark.parametrize(
    ("truth", "also"),
    [
        ("master-2 lost", ()),
        pytest.param("dc-1 lost", (), marks=pytest.mark.long),
        ("worker-3 hangs", ("worker-3 lost",)),
        ("solana's process crashed", ("data disk of worker-1 lost",)),
    ],
)
def test_simulated_incidents_are_traced_to_their_cause(cluster, memory, truth, also):
    (cause,) = by_name(cluster, truth)
    timeline = incident_of(cluster, cause, seed=3)
    best = explain(cluster, timeline, memory=memory).best
    assert {truth, *also} & {best.name, *best.alike}


def test_unanswered_questions_alone_are_no_fault(cluster):
    """Three healthy recordings in which 1 % of the probes time out."""
    for seed in range(100, 103):
        result = explain(cluster, incident_of(cluster, [], seed))
        assert result.known and result.best.fault is None


def test_two_questions_missed_in_a_row_are_a_fault_only_to_an_observer_that_misses_no_others(cluster):
    def make_intervals(name, *silences):
        times = [0.0, *(time for span in silences for time in span), 90.0]
        states = cycle((State.UP, State.UNREACHABLE))
        return [Interval(name, next(states), start, end) for start, end in pairwise(times)]

    twice = make_intervals("master-1", (40.0, 44.0))
    single = make_intervals("tron", (10.0, 12.0), (25.0, 27.0), (70.0, 72.0))
    for others, is_retained in (([], True), (single, False)):
        timeline = without_stalls(Timeline("observed", 90.0, (*twice, *others)), cluster)
        assert (timeline.state_at("master-1", 42.0) is State.UNREACHABLE) is is_retained


def test_a_service_that_ends_everywhere_is_not_taken_for_some_of_its_members(cluster, memory):
    (cause,) = by_name(cluster, "etcd exited on all its machines")
    assert explain(cluster, incident_of(cluster, cause, seed=3), memory=memory).best.name == cause.name


def test_a_voter_that_never_runs_is_seen_in_the_list_and_takes_the_margin(cluster, memory):
    (cause,) = by_name(cluster, "etcd has a voter that never started")
    timeline = incident_of(cluster, cause, seed=3, missed=0.0)
    result = explain(cluster, timeline, memory=memory)
    assert result.known and result.best.name == cause.name
    assert {margin.spare for margin in margins(cluster, timeline) if margin.group == "etcd"} == {0, 1}


def test_a_voter_that_never_runs_is_still_away_when_the_leader_who_listed_it_is_gone(cluster):
    def make_responder(name):
        outcome, status, took = member(name, "id-master-1", 2, 1)
        listing = outcome, status | {"voters": [*(f"id-{voter}" for voter in voters), "id-nobody"]}, took
        return lambda time: SILENT if name == "master-1" and time > 10.0 else listing

    voters = cluster.raft_group("etcd").voters
    timeline = observed(
        written(*(asked("etcd", voter, 30.0, make_responder(voter)) for voter in voters), end=30.0), cluster
    )
    spare = {margin.spare: margin.seconds for margin in margins(cluster, timeline) if margin.group == "etcd"}
    assert spare.get(-1, 0.0) > 15.0


def test_beside_a_voter_that_never_runs_no_member_may_be_restarted(cluster):
    (cause,) = by_name(cluster, "etcd has a voter that never started")
    timeline = incident_of(cluster, cause, seed=3, missed=0.0, horizon=30.0)
    (part,), (etcd, vault) = condition.advised(condition.watched(timeline, cluster), cluster)
    assert part["do"].startswith("remove members")
    assert (etcd.now.margin, etcd.actions, vault.now.margin) == (0, (), 1)
    assert etcd.prohibitions


def test_three_faults_at_once_are_none_of_the_entries_and_the_nearest_has_two_of_them(cluster, memory):
    three = by_name(cluster, "tron's process crashed", "solana's process crashed", "kubelet on master-1 down")
    result = explain(cluster, incident_of(cluster, three, seed=3), memory=memory)
    assert not result.known
    assert len({cause.name for cause in result.best.parts} & {cause.name for cause in three}) == 2


def test_what_was_thrown_away_is_named_with_the_reason(explanation):
    reasons = dict(explanation.discarded)
    assert "tron" in reasons["tron's network halts"]
    assert reasons["discovery down"] == "it would not affect any probed component"
    assert "worker-2" in reasons["worker-2 lost"]


def test_a_replay_holds_what_was_seen_against_what_would_be_seen(cluster):
    """The chain nodes keep serving their clients, but cannot be probed through the cluster."""
    (partition,) = by_name(cluster, "us-east-1 and dc-1 partitioned")
    timeline = watched(cluster, dict.fromkeys(("solana", "tron", "ethereum"), State.UNREACHABLE), 30.0, 180.0)
    solana = next(
        outage
        for outage in replay(cluster, timeline, partition, at=30.0, replicates=5).outages
        if outage.service == "solana"
    )
    assert (solana.predicted.high, solana.observed, solana.inside) == (0.0, 150.0, True)


def test_a_replay_starts_with_the_leaders_that_were_seen_and_judges_each_service(cluster, night, explanation):
    replayed = replay(cluster, night, explanation.best, replicates=60, parameters=Parameters.embedded())
    assert replayed.scenario.initial == {"etcd": "master-1", "vault": "master-1"}
    assert replayed.scenario.horizon == night.horizon
    table = {outage.service: outage for outage in replayed.outages}
    assert table["etcd"].inside and table["solana"].inside
    assert table["mesh"].observed is None and table["mesh"].inside is None
    assert replayed.predicted.state_at("master-1", 40.0) is State.DOWN


def watched(cluster, away, since, until):
    """Return a 3-minute timeline that is healthy except for `outages` from `since` to `until`."""
    names = [*cluster.service_names, *(machine.name for machine in cluster.machines)]
    intervals = []
    for name in names:
        if name in away:
            intervals += [Interval(name, State.UP, 0.0, since), Interval(name, away[name], since, until)]
        start = until if name in away else 0.0
        intervals += [Interval(name, State.UP, start, 180.0)] if start < 180.0 else []
    return Timeline("observed", 180.0, tuple(intervals))


@pytest.mark.parametrize(
    "outages",
    [
        pytest.param({"kubernetes-api": State.DOWN, "vault": State.DOWN}, marks=pytest.mark.long),
        pytest.param({"etcd": State.NO_QUORUM}, marks=pytest.mark.long),
        {"vault": State.NO_LEADER},
    ],
    ids=lambda outages: "+".join(outages),
)
def test_unexplained_outage_is_an_unknown_cause(cluster, outages):
    """No candidate explains a lasting service outage while every machine responds."""
    result = explain(cluster, watched(cluster, outages, 30.0, 150.0))
    assert not result.known
    assert sum(cause.probability for cause in result.causes if cause.fault is None) < 0.01
    assert result.none_of_these + sum(cause.probability for cause in result.causes) == pytest.approx(1.0)
    assert UNKNOWN_CAUSE in answer_line(result)
    table = sections.causes(result).blocks[0]
    assert isinstance(table, Table) and table.rows[-1][1] == UNKNOWN_CAUSE
    assert UNKNOWN_CAUSE in tables.causes(result).index


@pytest.mark.long
def test_a_second_of_silence_is_no_unknown_fault(cluster):
    result = explain(cluster, watched(cluster, {"kubernetes-api": State.DOWN}, 30.0, 31.0))
    assert result.best.fault is None and result.known
