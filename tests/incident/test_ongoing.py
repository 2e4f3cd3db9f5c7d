"""Tests of live analysis: the current status, blackouts and settled causes."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from fakes.watching import master_1_dies, raw_folder
from meshlab.commands.incidents.ongoing import cause, changes, screen
from meshlab.incident.collect.observe.samples import Sample, Samples
from meshlab.incident.live_analysis.analysis import LiveAnalysis
from meshlab.incident.live_analysis.outlook import SETTLED_S, Course, joined, state
from meshlab.incident.live_analysis.silence import heard, silences
from meshlab.incident.rank.simulation.explain import Explanation, explain
from meshlab.incident.record import begin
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


def cut_off(samples: Samples, start: float, end: float) -> Samples:
    """Make every probe between `start` and `end` time out, as if the observer had lost its connection."""

    def drop_response(one: Sample) -> Sample:
        in_blackout = start <= one.sent < end
        return replace(one, outcome="silent", answer={}, got=one.sent + 2.0) if in_blackout else one

    return replace(samples, items=tuple(map(drop_response, samples.items)))


def told(samples: Samples, topology: Topology) -> dict:
    return joined(state(samples, heard(samples, topology), topology), None)


def test_who_is_away_is_to_be_brought_back_and_no_other_to_be_restarted(cluster: Topology) -> None:
    status = told(master_1_dies(), cluster)
    assert set(status["not_well"]) == {"master-1", "etcd", "vault"}
    assert [entry["do"] for entry in status["do"]] == ["bring back master-1"]
    assert status["never"][0]["never"] == "do not reboot, upgrade, drain or reset master-2, master-3"
    assert any("master-2 leads" in entry["text"] for entry in status["happened"])


def test_while_nothing_answers_what_was_known_before_counts(cluster: Topology) -> None:
    """If the observer's own network is down, advice to bring back every machine would be wrong."""
    status = told(cut_off(master_1_dies(at=99.0, end=40.0), 20.0, 99.0), cluster)
    assert status["silent_since"] is not None
    assert (status["not_well"], status["do"]) == ({}, [])


def test_a_silence_that_is_over_leaves_no_trace(cluster: Topology) -> None:
    samples = cut_off(master_1_dies(at=99.0, end=60.0), 20.0, 35.0)
    ((start, end),) = silences(samples)
    assert (start, end) == (pytest.approx(20.0, abs=0.6), pytest.approx(35.0, abs=0.6))
    status = told(samples, cluster)
    assert (status["silent_since"], status["not_well"], status["happened"]) == (None, {}, [])


def test_the_end_of_a_watch_that_goes_on_is_looked_for_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Computing it per sample is quadratic, and takes minutes for a one-hour recording."""
    calls = []
    horizon = Samples.horizon.fget
    assert horizon is not None
    monkeypatch.setattr(Samples, "horizon", property(lambda self: calls.append(self) or horizon(self)))
    silences(master_1_dies())
    assert len(calls) == 1


def test_where_nothing_ever_answered_nothing_is_known(cluster: Topology) -> None:
    status = told(cut_off(master_1_dies(end=20.0), 0.0, 99.0), cluster)
    assert status["silent_since"] is not None
    assert (status["not_well"], status["do"], status["never"]) == ({}, [], [])


def ranked(
    found: Explanation, first: str, alike: tuple[str, ...] = (), probability: float = 0.9
) -> Explanation:
    from meshlab.simulate import Fault

    best = replace(found.best, name=first, alike=alike, probability=probability, fault=Fault.fail(first, 0.0))
    return replace(found, causes=(best,), none_of_these=1 - probability)


def test_a_cause_is_one_only_when_it_has_stayed_the_first(cluster: Topology) -> None:
    explanation = explain(cluster, heard(master_1_dies(at=99.0), cluster))
    tracker = Course()
    assert not tracker.settled(explanation, 5.0), "nothing deviates"
    assert not tracker.settled(ranked(explanation, "master-1"), 10.0)
    assert not tracker.settled(ranked(explanation, "master-2"), 10.0 + SETTLED_S), "another one comes first"
    assert not tracker.settled(ranked(explanation, "us-east-1b", ("master-2",)), 20.0 + SETTLED_S)
    assert tracker.settled(ranked(explanation, "master-2", ("us-east-1b",)), 10.0 + 2 * SETTLED_S)
    assert not tracker.settled(ranked(explanation, "master-2", probability=0.3), 20.0 + 2 * SETTLED_S)


def test_a_ranking_that_moves_is_not_said_to_be_the_cause() -> None:
    unsettled = {**RANKING, "causes": [{"name": "master-1 lost", "probability": 0.97, "alike": []}]}
    assert "not known yet" in next(cause(unsettled))
    assert next(cause({**unsettled, "settled": True})) == "master-1 lost (97 %)"
    assert "unknown cause" in " ".join(cause(RANKING))


def test_a_program_gets_each_change_once(cluster: Topology) -> None:
    status = told(master_1_dies(), cluster)
    first = [entry["change"] for entry in changes(None, status)]
    assert first == ["state", "state", "state", "do", "never"]
    assert list(changes(status, status)) == []
    (ranking,) = changes(status, {**status, "ranking": RANKING})
    assert (ranking["change"], ranking["settled"]) == ("causes", False)
    healthy = {**status, "not_well": {}}
    assert {entry["state"] for entry in changes(status, healthy)} == {"up"}


def test_what_a_settled_cause_asks_for_comes_before_all_else(cluster: Topology) -> None:
    samples = master_1_dies()
    status = state(samples, heard(samples, cluster), cluster)
    advice = [{"do": "look at the console", "why": "it tells", "never": "do not wipe it"}]
    merged = joined(status, {**RANKING, "settled": True, "advice": advice})
    assert [entry["do"] for entry in merged["do"]] == ["look at the console", "bring back master-1"]
    assert merged["never"][0]["never"] == "do not wipe it"


def test_a_screen_says_how_old_it_is_and_who_is_silent_now(cluster: Topology) -> None:
    shown = screen(told(master_1_dies(), cluster), 42.0, "machine of master-1")
    assert "analysed 12 s ago" in shown and "no response machine of master-1" in shown
    assert "no results yet" in screen(None, 1.0, "")
    assert "causes stopped" in screen(None, 1.0, "", ("causes",))


def test_an_incident_is_judged_beside_its_watch_by_the_files_alone(cluster: Topology, tmp_path: Path) -> None:
    folder = raw_folder(tmp_path / "now")
    begin(folder, cluster, "now", {"profile": "embedded"})
    with LiveAnalysis(folder) as analysis:
        until(lambda: analysis.latest is not None, "the first status is available")
        assert analysis.gone == ()
    assert analysis.gone == ("state", "causes") and analysis.latest is not None
    assert "master-1" in analysis.latest["not_well"]


def test_what_the_cause_and_the_state_both_ask_for_is_said_once() -> None:
    do = {"do": "read its log", "why": "it ended"}
    never = {"never": "do not drain", "why": "it ended"}
    merged = joined({"do": [do], "never": [never]}, {**RANKING, "advice": [do | never]})
    assert (merged["do"], merged["never"]) == ([do], [never])
