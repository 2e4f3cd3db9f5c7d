"""Tests of live analysis: the current status, blackouts and causes."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from fakes.probe_samples import record_leader_failure, write_leader_failure
from meshlab.commands.incidents.watching import find_changes, render_screen
from meshlab.incident.collect.observe.samples import ProbeSample, WatchSamples
from meshlab.incident.live_analysis.analysis import LiveAnalysis
from meshlab.incident.live_analysis.blackouts import build_timeline_without_blackouts, find_blackouts
from meshlab.incident.live_analysis.status import summarize_state
from meshlab.incident.record import begin_recording
from meshlab.model import Topology
from support.clock import until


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
    return summarize_state(samples, build_timeline_without_blackouts(samples, topology), topology)


def test_advice_restores_lost_machine_and_protects_others(cluster: Topology) -> None:
    status = compute_status(record_leader_failure(), cluster)
    assert set(status["not_well"]) == {"master-1", "etcd", "vault"}
    assert status["causes"] == [{"name": "master-1 is down", "confidence": "medium"}]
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


def test_each_change_is_emitted_once(cluster: Topology) -> None:
    status = compute_status(record_leader_failure(), cluster)
    first = [entry["change"] for entry in find_changes(None, status)]
    assert first == ["state", "state", "state", "causes", "do", "never"]
    assert list(find_changes(status, status)) == []
    healthy = {**status, "not_well": {}}
    assert {entry["state"] for entry in find_changes(status, healthy)} == {"up"}


def test_a_large_outage_fits_the_terminal(cluster: Topology, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "120")
    monkeypatch.setenv("LINES", "25")
    status = compute_status(record_leader_failure(), cluster)
    status["not_well"] |= {f"node-{number}": status["not_well"]["master-1"] for number in range(60)}
    shown = render_screen(status, 42.0, "")
    assert len(shown.splitlines()) < 25 and status["do"][0]["do"] in shown


def test_screen_shows_age_and_unresponsive_machines(cluster: Topology) -> None:
    shown = render_screen(compute_status(record_leader_failure(), cluster), 42.0, "machine of master-1")
    assert "analysed 12 s ago" in shown and "silent   machine of master-1" in shown
    assert "no results yet" in render_screen(None, 1.0, "")
    assert "analysis stopped" in render_screen(None, 1.0, "", has_stopped=True)


def test_subprocess_analyses_recording_folder(cluster: Topology, tmp_path: Path) -> None:
    folder = write_leader_failure(tmp_path / "now")
    begin_recording(folder, cluster, "now", {"profile": "embedded"})
    with LiveAnalysis(folder) as analysis:
        until(lambda: analysis.latest is not None, "the first status is available")
        assert not analysis.has_exited
    assert analysis.has_exited and analysis.latest is not None
    assert "master-1" in analysis.latest["not_well"]
