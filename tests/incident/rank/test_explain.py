"""Tests of ranking by simulation, on incidents generated with seeds that `explain` does not use."""

from __future__ import annotations

import math
from itertools import cycle, pairwise

import pytest
from simulated_recordings import simulate_recording

from fakes.probe_samples import (
    TIMED_OUT,
    make_etcd_response,
    merge_samples,
    record_leader_failure,
    sample_probe,
)
from meshlab.base.reporting.blocks import Table
from meshlab.incident.advise import condition
from meshlab.incident.collect.observe.margin import compute_quorum_margins
from meshlab.incident.collect.observe.timeline_builder import samples_to_timeline
from meshlab.incident.rank.simulation.candidates import NOTHING, candidates
from meshlab.incident.rank.simulation.explain import explain
from meshlab.incident.rank.simulation.replay import replay
from meshlab.incident.rank.simulation.window import without_stalls
from meshlab.incident.report.episode.recorded import list_ranking_sections
from meshlab.incident.report.formatting import UNKNOWN_CAUSE, answer_line
from meshlab.model import Interval, State, Timeline
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.scenario.kinds.table import KINDS


@pytest.fixture(scope="module")
def simulation_cache():
    return {}


@pytest.fixture(scope="module")
def recording(cluster):
    return samples_to_timeline(record_leader_failure(at=20.0, end=60.0), cluster)


@pytest.fixture(scope="module")
def explanation(cluster, recording):
    return explain(cluster, recording, parameters=Parameters.embedded())


def get_candidates(cluster, *names):
    candidate_by_name = {candidate.name: candidate for candidate in candidates(cluster)}
    return [candidate_by_name[name] for name in names]


def test_candidates_are_unique_and_have_sources(cluster):
    all_candidates = candidates(cluster)
    assert len(all_candidates) > 30
    assert len({candidate.name for candidate in all_candidates}) == len(all_candidates)
    assert all(
        candidate.rate > 0 and candidate.source for candidate in all_candidates if candidate.fault is not None
    )
    kinds = {candidate.fault.kind for candidate in all_candidates if candidate.fault is not None}
    invisible_to_probes = {"block-audit", "refuse-pods", "rewind", "load", "slow", "errors"}
    assert KINDS.keys() - kinds == {*invisible_to_probes, "drain", "rolling-reboot", "rolling-upgrade"}


def test_lost_machine_and_failure_time_are_identified(explanation):
    best = explanation.best
    assert best.name == "master-1 lost"
    assert best.components == ("master-1",)
    assert best.probability > 0.9
    assert best.fault.at == pytest.approx(20.0, abs=1.0)
    assert math.isinf(best.fault.lasts)


def test_single_machine_zone_is_indistinguishable(explanation):
    assert "us-east-1a lost" in explanation.indistinguishable
    assert explanation.best.name in explanation.indistinguishable


def test_restart_is_distinguished_from_loss(explanation):
    assert "master-1 restarted" not in explanation.indistinguishable
    restarted = next(
        candidate
        for candidate in explanation.causes
        if "master-1 restarted" in (candidate.name, *candidate.alike)
    )
    assert any("master-1 unreachable" in text for text in restarted.why.misses)


def test_reasons_list_observed_symptoms(explanation):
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
def test_same_seed_gives_same_explanation(cluster, recording, explanation):
    repeated = explain(cluster, recording, parameters=Parameters.embedded())
    assert repeated.to_dict() | {"seconds": 0} == explanation.to_dict() | {"seconds": 0}


def test_healthy_recording_has_no_cause(cluster):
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
def test_simulated_incidents_are_traced_to_their_cause(cluster, simulation_cache, truth, also):
    (cause,) = get_candidates(cluster, truth)
    timeline = simulate_recording(cluster, cause, seed=3)
    best = explain(cluster, timeline, cache=simulation_cache).best
    assert {truth, *also} & {best.name, *best.alike}


def test_random_probe_loss_is_not_a_fault(cluster):
    """Three healthy recordings in which 1 % of the probes time out."""
    for seed in range(100, 103):
        result = explain(cluster, simulate_recording(cluster, [], seed))
        assert result.known and result.best.fault is None


def test_two_lost_probes_count_only_without_other_loss(cluster):
    def make_intervals(name, *outages):
        times = [0.0, *(time for span in outages for time in span), 90.0]
        states = cycle((State.UP, State.UNREACHABLE))
        return [Interval(name, next(states), start, end) for start, end in pairwise(times)]

    twice = make_intervals("master-1", (40.0, 44.0))
    single = make_intervals("tron", (10.0, 12.0), (25.0, 27.0), (70.0, 72.0))
    for others, is_retained in (([], True), (single, False)):
        timeline = without_stalls(Timeline("observed", 90.0, (*twice, *others)), cluster)
        assert (timeline.state_at("master-1", 42.0) is State.UNREACHABLE) is is_retained


def test_service_exit_on_all_machines_is_one_cause(cluster, simulation_cache):
    (cause,) = get_candidates(cluster, "etcd exited on all its machines")
    assert (
        explain(cluster, simulate_recording(cluster, cause, seed=3), cache=simulation_cache).best.name
        == cause.name
    )


def test_unstarted_voter_is_detected_and_reduces_margin(cluster, simulation_cache):
    (cause,) = get_candidates(cluster, "etcd has a voter that never started")
    timeline = simulate_recording(cluster, cause, seed=3, missed=0.0)
    result = explain(cluster, timeline, cache=simulation_cache)
    assert result.known and result.best.name == cause.name
    assert {
        margin.spare for margin in compute_quorum_margins(cluster, timeline) if margin.group == "etcd"
    } == {0, 1}


def test_unstarted_voter_counts_after_leader_is_lost(cluster):
    def make_responder(name):
        outcome, status, took = make_etcd_response(name, "id-master-1", 2, 1)
        listing = outcome, status | {"voters": [*(f"id-{voter}" for voter in voters), "id-nobody"]}, took
        return lambda time: TIMED_OUT if name == "master-1" and time > 10.0 else listing

    voters = cluster.raft_group("etcd").voters
    timeline = samples_to_timeline(
        merge_samples(
            *(sample_probe("etcd", voter, 30.0, make_responder(voter)) for voter in voters), end=30.0
        ),
        cluster,
    )
    spare = {
        margin.spare: margin.seconds
        for margin in compute_quorum_margins(cluster, timeline)
        if margin.group == "etcd"
    }
    assert spare.get(-1, 0.0) > 15.0


def test_unstarted_voter_prohibits_restarts(cluster):
    (cause,) = get_candidates(cluster, "etcd has a voter that never started")
    timeline = simulate_recording(cluster, cause, seed=3, missed=0.0, horizon=30.0)
    (part,), (etcd, vault) = condition.advise_on_condition(
        condition.infer_condition_from_recording(timeline, cluster), cluster
    )
    assert "remove members" in part["do"]
    assert (etcd.now.margin, etcd.actions, vault.now.margin) == (0, (), 1)
    assert etcd.prohibitions


def test_three_faults_are_unknown_with_two_matched(cluster, simulation_cache):
    three = get_candidates(
        cluster, "tron's process crashed", "solana's process crashed", "kubelet on master-1 down"
    )
    result = explain(cluster, simulate_recording(cluster, three, seed=3), cache=simulation_cache)
    assert not result.known
    assert len({cause.name for cause in result.best.parts} & {cause.name for cause in three}) == 2


def test_discarded_candidates_have_reasons(explanation):
    reasons = dict(explanation.discarded)
    assert "tron" in reasons["tron's network halts"]
    assert reasons["discovery down"] == "it would not affect any probed component"
    assert "worker-2" in reasons["worker-2 lost"]


def test_replay_compares_from_observer_viewpoint(cluster):
    """The chain nodes keep serving their clients, but cannot be probed through the cluster."""
    (partition,) = get_candidates(cluster, "us-east-1 and dc-1 partitioned")
    timeline = make_timeline(
        cluster, dict.fromkeys(("solana", "tron", "ethereum"), State.UNREACHABLE), 30.0, 180.0
    )
    solana = next(
        outage
        for outage in replay(cluster, timeline, partition, at=30.0, replicates=5).outages
        if outage.service == "solana"
    )
    assert (solana.predicted.high, solana.observed, solana.inside) == (0.0, 150.0, True)


def test_replay_uses_observed_leaders(cluster, recording, explanation):
    replayed = replay(cluster, recording, explanation.best, replicates=60, parameters=Parameters.embedded())
    assert replayed.scenario.initial == {"etcd": "master-1", "vault": "master-1"}
    assert replayed.scenario.horizon == recording.horizon
    table = {outage.service: outage for outage in replayed.outages}
    assert table["etcd"].inside and table["solana"].inside
    assert table["mesh"].observed is None and table["mesh"].inside is None
    assert replayed.predicted.state_at("master-1", 40.0) is State.DOWN


def make_timeline(cluster, outages, since, until):
    """Return a 3-minute timeline that is healthy except for `outages` from `since` to `until`."""
    names = [*cluster.service_names, *(machine.name for machine in cluster.machines)]
    intervals = []
    for name in names:
        if name in outages:
            intervals += [Interval(name, State.UP, 0.0, since), Interval(name, outages[name], since, until)]
        start = until if name in outages else 0.0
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
    result = explain(cluster, make_timeline(cluster, outages, 30.0, 150.0))
    assert not result.known
    assert sum(cause.probability for cause in result.causes if cause.fault is None) < 0.01
    assert result.none_of_these + sum(cause.probability for cause in result.causes) == pytest.approx(1.0)
    assert UNKNOWN_CAUSE in answer_line(result)
    table = list_ranking_sections(result)[0].blocks[0]
    assert isinstance(table, Table) and table.rows[-1][0] == UNKNOWN_CAUSE


@pytest.mark.long
def test_one_second_outage_is_not_an_unknown_cause(cluster):
    result = explain(cluster, make_timeline(cluster, {"kubernetes-api": State.DOWN}, 30.0, 31.0))
    assert result.best.fault is None and result.known
