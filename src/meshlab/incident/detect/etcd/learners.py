"""Detect etcd learners that are not promoted, and the machines that they block from joining."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import replace

from meshlab.incident.detect.bursts import RowBurst, bursts, finding, subject
from meshlab.incident.detect.etcd.configuration import configurations, spare
from meshlab.incident.detect.formatting import at, counted, joined
from meshlab.incident.detect.interface import UNKNOWN, Evidence, Finding, as_said, places, span
from meshlab.incident.detect.values import number
from meshlab.incident.store.rows import Row
from meshlab.model.states import State
from meshlab.model.units import duration

SOON_S = 30.0
"""In a normal join, promotion is rejected a few times until the learner has caught up."""


def stuck(evidence: Evidence) -> Iterator[Finding]:
    """Detect learners that replicate the data but never become voters.

    etcd allows one learner at a time (``--max-learners`` 1). No other member can join until that learner is
    promoted or removed, so the number of voters cannot grow.
    """
    memberships = configurations(evidence)
    learners = {}
    waiting = {}
    for name, burst in bursts(_roles(evidence), subject, math.inf, ("promoted",)):
        if burst.recovery and not burst.transient:
            yield finding("learner-stuck", name, f"{name} was a learner{at(burst.recovery, 'until')}", burst)
        elif not burst.recovery and not (memberships and name in map(evidence.name, memberships[-1].voters)):
            learners[name] = burst
    for machine, burst in _waiting(evidence):
        if learners and not burst.recovery:
            waiting[machine] = burst
        elif not burst.transient:
            text = f"{machine} waits to join etcd: another member is a learner and was not promoted yet"
            yield finding("learner-stuck", machine, f'{text} ("too many learner members")', burst)
    if not learners:
        return
    refused = evidence.of("learner-stuck")
    rows = [row for learner_rows in learners.values() for row in learner_rows]
    duration_s = _lasted(evidence, set(learners), rows, refused)
    blocked = [row for row in refused if row.keys.get("blocked")]
    start, _ = span(rows)
    if not blocked and duration_s < SOON_S and start != UNKNOWN:
        return
    names = sorted(learners)
    text = f"{joined(names)} {'is a learner' if len(names) == 1 else 'are learners'} without a vote"
    if duration_s > 0:
        text += f", and was not promoted in the {duration(round(duration_s))} covered by the evidence"
    others = sorted(waiting.keys() - learners.keys())
    if others:
        text += f"; {joined(others)} {'waits' if len(others) == 1 else 'wait'} for it"
    if blocked:
        text += '; etcd accepts no further learner ("too many learner members")'
    if memberships and memberships[-1].voters:
        voters = len(memberships[-1].voters)
        text += (
            f"; etcd has {counted(voters, 'voter')}, "
            f"{counted(len(names), 'learner')}: {spare(voters)}"
        )
    kind = "learner-stuck" if refused or duration_s >= SOON_S else "membership"
    proof = places([*rows[:1], *blocked[:2], *refused[:1], *rows[1:]])
    yield Finding(kind, names[0], text, start, None, State.DEGRADED, proof)


def _roles(evidence: Evidence) -> Iterator[Row]:
    """Yield a row of kind ``learner`` for each mention of a learner, and ``promoted`` when it stops being one."""
    for row in as_said(evidence.of("membership", "state", "unhealthy")):
        is_learner = row.keys.get("learner", row.keys.get("is learner")) in (True, "true")
        row_member = (
            row.component if (row.kind, row.actor) == ("unhealthy", "talos") else row.keys.get("member")
        )
        for member in filter(None, row.keys.get("learners") or [row_member] * is_learner):
            yield replace(row, kind="learner", component=evidence.name(member))
        if row.keys.get("promoted") or (row_member and row.keys.get("change") in ("promoted", "removed")):
            yield replace(row, kind="promoted", component=evidence.name(row_member or row.component))


def _lasted(evidence: Evidence, learners: set[str], rows: Sequence[Row], refused: Sequence[Row]) -> float:
    """Return a lower bound on the time as a learner, from timestamps or the ages that talosctl reports."""
    start, _ = span(rows)
    _, end = span(refused)
    logged_s = end[0] - start[1] if end and start != UNKNOWN else 0.0
    checks = (
        row for row in evidence.of("unhealthy") if row.keys.get("learner") and row.component in learners
    )
    return max([logged_s, *(number(row, "ago") for row in checks)])


def _waiting(evidence: Evidence) -> list[tuple[str, RowBurst]]:
    """Return the periods in which a node was refused as a further learner, until its etcd became healthy."""
    rows = evidence.of("learner-stuck", "healthy", by="talos")
    relevant = (
        row
        for row in rows
        if row.keys.get("blocked") or (row.kind, row.keys.get("service")) == ("healthy", "etcd")
    )
    return bursts(as_said(relevant), subject, math.inf, ("healthy",))
