"""Tests of live analysis: the current status, blackouts and settled causes."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from fakes.probe_samples import record_leader_failure, write_leader_failure
from meshlab.commands.incidents.live_display import describe_cause, find_changes, render_screen
from meshlab.incident.collect.observe.samples import ProbeSample, WatchSamples
from meshlab.incident.live_analysis.analysis import LiveAnalysis
from meshlab.incident.live_analysis.blackouts import build_timeline_without_blackouts, find_blackouts
from meshlab.incident.live_analysis.status import SETTLED_S, RankingTracker, merge_status, summarize_state
from meshlab.incident.rank.simulation.explain import Explanation, explain
from meshlab.incident.record import begin_recording
from meshlab.model import Topology
from support.clock import until

RANKING = {
    "quiet": False,
    "settled": False,
    "causes": [],
    "none_of_these": 0.9,
    "nothing_failed": 0.1,
    "decide_by": [],
    "advice": [],
}


def add_blackout(samples: WatchSamples, start: float, end: float) -> WatchSamples:
    """Make every probe between `start` and `end` time out, as if the observer had lost its connection."""

    def drop_response(sample: ProbeSample) -> ProbeSample:
        in_blackout = start <= sample.sent_at < end
        return (
            replace(sample, outcome="silent", answer={}, received_at=sample.sent_at + 2.0)
            if in_blackout
            else sample
        )

    return replace(samples, items=tuple(map(drop_response, samples.items)))


def compute_status(samples: WatchSamples, topology: Topology) -> dict:
    return merge_status(
        summarize_state(samples, build_timeline_without_blackouts(samples, topology), topology), None
    )


def test_advice_restores_lost_machine_and_protects_others(cluster: Topology) -> None:
    status = compute_status(record_leader_failure(), cluster)
    assert set(status["not_well"]) == {"master-1", "etcd", "vault"}
    assert [entry["do"] for entry in status["do"]] == ["bring back master-1"]
    assert status["never"][0]["never"] == "do not reboot, upgrade, drain or reset master-2, master-3"
    assert any("master-2 leads" in entry["text"] for entry in status["happened"])


def test_ongoing_blackout_keeps_previous_state(cluster: Topology) -> None:
    """If the observer's own network is down, advice to bring back every machine would be wrong."""
    status = compute_status(add_blackout(record_leader_failure(at=99.0, end=40.0), 20.0, 99.0), cluster)
    assert status["silent_since"] is not None
    assert (status["not_well"], status["do"]) == ({}, [])


def test_finished_blackout_leaves_no_trace(cluster: Topology) -> None:
    samples = add_blackout(record_leader_failure(at=99.0, end=60.0), 20.0, 35.0)
    ((start, end),) = find_blackouts(samples)
    assert (start, end) == (pytest.approx(20.0, abs=0.6), pytest.approx(35.0, abs=0.6))
    status = compute_status(samples, cluster)
    assert (status["silent_since"], status["not_well"], status["happened"]) == (None, {}, [])


def test_horizon_is_computed_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Computing it per sample is quadratic, and takes minutes for a one-hour recording."""
    calls = []
    horizon = WatchSamples.horizon.fget
    assert horizon is not None
    monkeypatch.setattr(WatchSamples, "horizon", property(lambda self: calls.append(self) or horizon(self)))
    find_blackouts(record_leader_failure())
    assert len(calls) == 1


def test_no_responses_yield_no_state_or_advice(cluster: Topology) -> None:
    status = compute_status(add_blackout(record_leader_failure(end=20.0), 0.0, 99.0), cluster)
    assert status["silent_since"] is not None
    assert (status["not_well"], status["do"], status["never"]) == ({}, [], [])


def replace_top_cause(
    explanation: Explanation, first: str, alike: tuple[str, ...] = (), probability: float = 0.9
) -> Explanation:
    from meshlab.simulate.scenario.scenario import Fault

    best = replace(
        explanation.best, name=first, alike=alike, probability=probability, fault=Fault.fail(first, 0.0)
    )
    return replace(explanation, causes=(best,), none_of_these=1 - probability)


def test_cause_settles_only_after_staying_first(cluster: Topology) -> None:
    explanation = explain(cluster, build_timeline_without_blackouts(record_leader_failure(at=99.0), cluster))
    tracker = RankingTracker()
    assert not tracker.update(explanation, 5.0), "nothing deviates"
    assert not tracker.update(replace_top_cause(explanation, "master-1"), 10.0)
    assert not tracker.update(replace_top_cause(explanation, "master-2"), 10.0 + SETTLED_S), (
        "another one comes first"
    )
    assert not tracker.update(replace_top_cause(explanation, "us-east-1b", ("master-2",)), 20.0 + SETTLED_S)
    assert tracker.update(replace_top_cause(explanation, "master-2", ("us-east-1b",)), 10.0 + 2 * SETTLED_S)
    assert not tracker.update(
        replace_top_cause(explanation, "master-2", probability=0.3), 20.0 + 2 * SETTLED_S
    )


def test_unsettled_cause_is_shown_as_unknown() -> None:
    unsettled = {**RANKING, "causes": [{"name": "master-1 lost", "probability": 0.97, "alike": []}]}
    assert "not known yet" in next(describe_cause(unsettled))
    assert next(describe_cause({**unsettled, "settled": True})) == "master-1 lost (97 %)"
    assert "unknown cause" in " ".join(describe_cause(RANKING))


def test_each_change_is_emitted_once(cluster: Topology) -> None:
    status = compute_status(record_leader_failure(), cluster)
    first = [entry["change"] for entry in find_changes(None, status)]
    assert first == ["state", "state", "state", "do", "never"]
    assert list(find_changes(status, status)) == []
    (ranking,) = find_changes(status, {**status, "ranking": RANKING})
    assert (ranking["change"], ranking["settled"]) == ("causes", False)
    healthy = {**status, "not_well": {}}
    assert {entry["state"] for entry in find_changes(status, healthy)} == {"up"}


def test_settled_cause_advice_comes_first(cluster: Topology) -> None:
    samples = record_leader_failure()
    status = summarize_state(samples, build_timeline_without_blackouts(samples, cluster), cluster)
    advice = [{"do": "look at the console", "why": "it tells", "never": "do not wipe it"}]
    merged = merge_status(status, {**RANKING, "settled": True, "advice": advice})
    assert [entry["do"] for entry in merged["do"]] == ["look at the console", "bring back master-1"]
    assert merged["never"][0]["never"] == "do not wipe it"


def test_a_large_outage_fits_the_terminal(cluster: Topology, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "120")
    monkeypatch.setenv("LINES", "25")
    status = compute_status(record_leader_failure(), cluster)
    status["not_well"] |= {f"node-{number}": status["not_well"]["master-1"] for number in range(60)}
    shown = render_screen(status, 42.0, "")
    assert len(shown.splitlines()) < 25 and status["do"][0]["do"] in shown


def test_screen_shows_age_and_unresponsive_machines(cluster: Topology) -> None:
    shown = render_screen(compute_status(record_leader_failure(), cluster), 42.0, "machine of master-1")
    assert "analysed 12 s ago" in shown and "no response machine of master-1" in shown
    assert "no results yet" in render_screen(None, 1.0, "")
    assert "causes stopped" in render_screen(None, 1.0, "", ("causes",))


def test_workers_analyse_recording_folder(cluster: Topology, tmp_path: Path) -> None:
    folder = write_leader_failure(tmp_path / "now")
    begin_recording(folder, cluster, "now", {"profile": "embedded"})
    with LiveAnalysis(folder) as analysis:
        until(lambda: analysis.latest is not None, "the first status is available")
        assert analysis.exited_workers == ()
    assert analysis.exited_workers == ("state", "causes") and analysis.latest is not None
    assert "master-1" in analysis.latest["not_well"]


def test_duplicate_advice_is_merged() -> None:
    do = {"do": "read its log", "why": "it ended"}
    never = {"never": "do not drain", "why": "it ended"}
    merged = merge_status({"do": [do], "never": [never]}, {**RANKING, "advice": [do | never]})
    assert (merged["do"], merged["never"]) == ([do], [never])
