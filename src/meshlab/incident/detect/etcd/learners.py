"""Detect etcd learners that are not promoted, and the machines that they block from joining."""

import math
from collections.abc import Iterator, Sequence
from dataclasses import replace

from meshlab.base.units import humanize_duration
from meshlab.incident.detect.bursts import RowBurst, build_finding, get_subject, group_bursts
from meshlab.incident.detect.etcd.configuration import describe_tolerance, list_memberships
from meshlab.incident.detect.formatting import format_count, format_time_suffix, join_names
from meshlab.incident.detect.interface import (
    UNKNOWN_TIME,
    Evidence,
    IncidentFinding,
    cite_rows,
    get_float,
    get_time_span,
    sort_in_log_order,
)
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model.states import State

NORMAL_PROMOTION_S = 30.0
"""In a normal join, promotion is rejected a few times until the learner has caught up."""


def detect_stuck_learners(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect learners that replicate the data but never become voters.

    etcd allows one learner at a time (``--max-learners`` 1). No other member can join until that learner is
    promoted or removed, so the number of voters cannot grow.
    """
    memberships = list_memberships(evidence)
    learners = {}
    waiting_machines = {}
    for name, burst in group_bursts(_extract_role_changes(evidence), get_subject, math.inf, ("promoted",)):
        if burst.recovery and not burst.transient:
            text = f"{name} was a learner{format_time_suffix(burst.recovery, 'until')}"
            yield build_finding("learner-stuck", name, text, burst)
        elif not burst.recovery and not (
            memberships and name in map(evidence.resolve_name, memberships[-1].voters)
        ):
            learners[name] = burst
    for machine, burst in _find_blocked_joins(evidence):
        if learners and not burst.recovery:
            waiting_machines[machine] = burst
        elif not burst.transient:
            text = f"{machine} waits to join etcd: another member is a learner and was not promoted yet"
            yield build_finding("learner-stuck", machine, f'{text} ("too many learner members")', burst)
    if not learners:
        return
    refusals = evidence.select("learner-stuck")
    rows = [row for learner_rows in learners.values() for row in learner_rows]
    duration_s = _measure_learner_duration_s(evidence, set(learners), rows, refusals)
    # "blocked" marks a join that was refused with "too many learner members".
    blocked_rows = [row for row in refusals if row.keys.get("blocked")]
    start, _ = get_time_span(rows)
    if not blocked_rows and duration_s < NORMAL_PROMOTION_S and start != UNKNOWN_TIME:
        return
    names = sorted(learners)
    text = f"{join_names(names)} {'is a learner' if len(names) == 1 else 'are learners'} without a vote"
    if duration_s > 0:
        text += (
            f", and was not promoted in the {humanize_duration(round(duration_s))} covered by the evidence"
        )
    waiting_names = sorted(waiting_machines.keys() - learners.keys())
    if waiting_names:
        text += f"; {join_names(waiting_names)} {'waits' if len(waiting_names) == 1 else 'wait'} for it"
    if blocked_rows:
        text += '; etcd accepts no further learner ("too many learner members")'
    if memberships and memberships[-1].voters:
        voters = len(memberships[-1].voters)
        text += f"; etcd has {format_count(voters, 'voter')}, {format_count(len(names), 'learner')}"
        text += f": {describe_tolerance(voters)}"
    kind = "learner-stuck" if refusals or duration_s >= NORMAL_PROMOTION_S else "membership"
    proof = cite_rows([*rows[:1], *blocked_rows[:2], *refusals[:1], *rows[1:]])
    yield IncidentFinding(kind, names[0], text, start, None, State.DEGRADED, proof)


def _extract_role_changes(evidence: Evidence) -> Iterator[EvidenceRow]:
    """Yield a row of kind ``learner`` for each mention of a learner, and ``promoted`` when it stops being one."""
    for row in sort_in_log_order(evidence.select("membership", "state", "unhealthy")):
        is_learner = row.keys.get("learner", row.keys.get("is learner")) in (True, "true")
        row_member = (
            row.component if (row.kind, row.actor) == ("unhealthy", "talos") else row.keys.get("member")
        )
        for member in filter(None, row.keys.get("learners") or [row_member] * is_learner):
            yield replace(row, kind="learner", component=evidence.resolve_name(member))
        if row.keys.get("promoted") or (row_member and row.keys.get("change") in ("promoted", "removed")):
            yield replace(row, kind="promoted", component=evidence.resolve_name(row_member or row.component))


def _measure_learner_duration_s(
    evidence: Evidence, learners: set[str], rows: Sequence[EvidenceRow], refusals: Sequence[EvidenceRow]
) -> float:
    """Return a lower bound on the time as a learner, from timestamps or the ages that talosctl reports."""
    start, _ = get_time_span(rows)
    _, end = get_time_span(refusals)
    logged_s = end[0] - start[1] if end and start != UNKNOWN_TIME else 0.0
    checks = (row for row in evidence.select("unhealthy", having="learner") if row.component in learners)
    return max([logged_s, *(get_float(row, "ago") for row in checks)])


def _find_blocked_joins(evidence: Evidence) -> list[tuple[str, RowBurst]]:
    """Return the periods in which a node was refused as a further learner, until its etcd became healthy."""
    relevant = (
        row
        for row in evidence.select("learner-stuck", "healthy", by="talos")
        if row.keys.get("blocked") or (row.kind, row.keys.get("service")) == ("healthy", "etcd")
    )
    return group_bursts(sort_in_log_order(relevant), get_subject, math.inf, ("healthy",))
