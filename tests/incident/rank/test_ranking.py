"""Tests of ranking from logs: root causes outrank consequences, and an unknown cause stays possible."""

from __future__ import annotations

import math
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.detect.interface import UNKNOWN, Evidence, Finding
from meshlab.incident.parse.kinds import KINDS
from meshlab.incident.rank.ranking import Ranking, rank
from meshlab.model import Topology
from meshlab.model.states import State

SEEN = Evidence((), Topology("nothing drawn", ()))


def finding(kind: str, component: str, start: float, lasts: float | None = None, **more: str) -> Finding:
    end = None if lasts is None else (start + lasts, start + lasts)
    return Finding(kind, component, f"{kind} of {component}", (start, start), end, State.DEGRADED, **more)


def ranked(*found: Finding) -> Ranking:
    return rank(found, SEEN)


def test_what_follows_from_another_is_not_the_cause() -> None:
    termination = finding("terminated-by-asg", "m-2", 0.0)
    outage = finding("instance", "m-2", 30.0)
    elected = finding("election", "etcd", 34.0, 1.0)
    best = ranked(elected, outage, termination).causes[0]
    assert best.finding is termination and set(best.explains) == {outage, elected}
    assert best.probability > 0.9


def test_what_was_before_did_not_follow_and_neither_did_another_machine() -> None:
    killed = finding("oom-kill", "m-1", 100.0, 1.0)
    earlier = finding("sealed", "m-1", 10.0)
    elsewhere = finding("sealed", "m-2", 101.0)
    (best,) = (cause for cause in ranked(killed, earlier, elsewhere).causes if cause.finding is killed)
    assert best.explains == () and len(best.leaves) == 2


def test_a_member_that_is_away_may_be_so_for_many_reasons() -> None:
    ranking = ranked(finding("peer-lost", "m-3", 0.0))
    assert ranking.causes[0].probability < 0.7 < ranking.causes[0].probability + ranking.none_of_these


def test_where_nothing_was_found_nobody_knows() -> None:
    ranking = ranked()
    assert ranking.quiet and ranking.none_of_these == ranking.nothing_failed == 0.5


def test_errors_that_no_rule_knows_speak_against_nothing_and_harmless_lines_for_it() -> None:
    assert rank((), SEEN, complaints=True).none_of_these > 0.7
    checked = Finding("probe", "m-1", "a check", proof=("m-1.log:7",))
    assert rank((checked,), SEEN).nothing_failed > 0.7
    assert rank((checked,), SEEN, complaints=True).none_of_these > 0.7


def test_a_long_night_has_hundreds_of_signs() -> None:
    ranking = ranked(*(finding("slow-disk", f"m-{number}", 60.0 * number) for number in range(500)))
    assert math.isclose(
        ranking.none_of_these + sum(cause.probability for cause in ranking.causes), 1.0, rel_tol=1e-3
    )


KINDS_OF_FAULTS = st.sampled_from(sorted({*FAULTS, "election", "change"} & KINDS.keys()))
FOUND = st.builds(
    finding,
    KINDS_OF_FAULTS,
    st.sampled_from(["m-1", "m-2", "m-1--m-2", "etcd", "changes"]),
    st.floats(0, 1e5),
    st.none() | st.floats(0, 1e5),
)


@given(st.lists(FOUND, max_size=8), st.booleans())
def test_ranking_is_normalized_and_never_dismisses_outage(findings: list[Finding], dated: bool) -> None:
    inputs = findings if dated else [replace(item, start=UNKNOWN, end=None) for item in findings]
    ranking = ranked(*inputs)
    probabilities = [cause.probability for cause in ranking.causes]
    total = sum(probabilities) + ranking.none_of_these + ranking.nothing_failed
    assert math.isclose(total, 1.0)
    if not ranking.quiet:
        assert ranking.nothing_failed < max(ranking.none_of_these, *probabilities, 0.0)


@pytest.mark.parametrize("lasts", [60.0, 7200.0])
def test_a_long_watch_changes_nothing(lasts: float) -> None:
    slow = finding("slow-disk", "m-1", 0.0, lasts)
    assert ranked(slow, finding("election", "etcd", 5.0, 1.0)).causes[0].finding is slow
