"""Tests of ranking from logs: root causes outrank consequences, and an unknown cause stays possible."""

from __future__ import annotations

import math
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.detect.interface import UNKNOWN_TIME, Evidence, IncidentFinding
from meshlab.incident.parse.kinds import KINDS
from meshlab.incident.rank.ranking import Ranking, rank
from meshlab.model import Topology
from meshlab.model.states import State

EMPTY_EVIDENCE = Evidence((), Topology("nothing drawn", ()))


def make_finding(
    kind: str, component: str, start: float, lasts: float | None = None, **fields: str
) -> IncidentFinding:
    end = None if lasts is None else (start + lasts, start + lasts)
    return IncidentFinding(
        kind, component, f"{kind} of {component}", (start, start), end, State.DEGRADED, **fields
    )


def rank_findings(*findings: IncidentFinding) -> Ranking:
    return rank(findings, EMPTY_EVIDENCE)


def test_root_cause_outranks_consequences() -> None:
    termination = make_finding("terminated-by-asg", "m-2", 0.0)
    outage = make_finding("instance", "m-2", 30.0)
    elected = make_finding("election", "etcd", 34.0, 1.0)
    best = rank_findings(elected, outage, termination).causes[0]
    assert best.finding is termination and set(best.explains) == {outage, elected}
    assert best.probability > 0.9


def test_earlier_or_remote_finding_is_not_a_consequence() -> None:
    killed = make_finding("oom-kill", "m-1", 100.0, 1.0)
    earlier = make_finding("sealed", "m-1", 10.0)
    elsewhere = make_finding("sealed", "m-2", 101.0)
    (best,) = (cause for cause in rank_findings(killed, earlier, elsewhere).causes if cause.finding is killed)
    assert best.explains == () and len(best.leaves) == 2


def test_lost_peer_alone_is_inconclusive() -> None:
    ranking = rank_findings(make_finding("peer-lost", "m-3", 0.0))
    assert ranking.causes[0].probability < 0.7 < ranking.causes[0].probability + ranking.none_of_these


def test_no_findings_is_inconclusive() -> None:
    ranking = rank_findings()
    assert ranking.quiet and ranking.none_of_these == ranking.nothing_failed == 0.5


def test_errors_and_harmless_lines_shift_no_fault_odds() -> None:
    assert rank((), EMPTY_EVIDENCE, complaints=True).none_of_these > 0.7
    checked = IncidentFinding("probe", "m-1", "a check", proof=("m-1.log:7",))
    assert rank((checked,), EMPTY_EVIDENCE).nothing_failed > 0.7
    assert rank((checked,), EMPTY_EVIDENCE, complaints=True).none_of_these > 0.7


def test_hundreds_of_findings_stay_normalized() -> None:
    ranking = rank_findings(
        *(make_finding("slow-disk", f"m-{number}", 60.0 * number) for number in range(500))
    )
    assert math.isclose(
        ranking.none_of_these + sum(cause.probability for cause in ranking.causes), 1.0, rel_tol=1e-3
    )


FINDING_KINDS = st.sampled_from(sorted({*FAULTS, "election", "change"} & KINDS.keys()))
FINDINGS = st.builds(
    make_finding,
    FINDING_KINDS,
    st.sampled_from(["m-1", "m-2", "m-1--m-2", "etcd", "changes"]),
    st.floats(0, 1e5),
    st.none() | st.floats(0, 1e5),
)


@given(st.lists(FINDINGS, max_size=8), st.booleans())
def test_ranking_is_normalized_and_never_dismisses_outage(
    findings: list[IncidentFinding], dated: bool
) -> None:
    inputs = findings if dated else [replace(item, start=UNKNOWN_TIME, end=None) for item in findings]
    ranking = rank_findings(*inputs)
    probabilities = [cause.probability for cause in ranking.causes]
    total = sum(probabilities) + ranking.none_of_these + ranking.nothing_failed
    assert math.isclose(total, 1.0)
    if not ranking.quiet:
        assert ranking.nothing_failed < max(ranking.none_of_these, *probabilities, 0.0)


@pytest.mark.parametrize("lasts", [60.0, 7200.0])
def test_fault_duration_does_not_change_top_cause(lasts: float) -> None:
    slow = make_finding("slow-disk", "m-1", 0.0, lasts)
    assert rank_findings(slow, make_finding("election", "etcd", 5.0, 1.0)).causes[0].finding is slow
