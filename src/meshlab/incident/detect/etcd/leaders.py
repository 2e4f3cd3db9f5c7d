"""Detect etcd leader changes and periods without a leader.

The messages come from etcd-io/raft (raft.go, node.go). Terms only increase, so they order leaders without clocks.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from meshlab.incident.catalogue.interface import BURST_GAP_S
from meshlab.incident.detect.bursts import bursts, concurrent, finding, merged, overlapping, subject
from meshlab.incident.detect.formatting import at, between, counted, first, joined
from meshlab.incident.detect.interface import Evidence, Finding, gap, moment
from meshlab.incident.detect.values import values
from meshlab.incident.store.rows import Row
from meshlab.model.states import State

MOST_TOLD = 8
"""A burst with more elections is reported as one finding."""
NOTICED_S = 30.0
"""An election follows the loss of a leader within seconds, so an older loss is unrelated."""

HANDED_S = 5.0
"""A leadership transfer completes within one election timeout or is aborted."""


@dataclass
class Term:
    """A Raft term that had a leader. `previous_leader` is empty if the logs do not name it."""

    number: int
    leader: str
    since: Row
    before: str = ""
    rows: list[Row] = field(default_factory=list)


def terms(evidence: Evidence) -> list[Term]:
    """Return the terms that had a leader, in ascending order."""
    by_number: dict[int, Term] = {}
    for row in evidence.of("election", "leader-known"):
        number = row.keys.get("term")
        leader = row.keys.get("leader", row.keys.get("member"))
        if row.actor != "etcd" or not row.dated or not isinstance(number, int) or not leader:
            continue
        term = by_number.setdefault(number, Term(number, evidence.name(leader), row))
        term.rows.append(row)
        if (not _itself(row), row.time) < (not _itself(term.since), term.since.time):
            term.since = row
        if row.keys.get("old"):
            term.before = evidence.name(row.keys["old"])
    for row in evidence.of("leader-lost"):
        if row.actor == "etcd" and row.keys.get("old"):
            old = evidence.name(row.keys["old"])
            number = row.keys.get("term", 0)
            # With pre-vote (etcd 3.5), the loss is logged in the old leader's term. Without it, in the next term.
            later = [
                by_number[candidate]
                for candidate in (number, number + 1)
                if candidate in by_number and by_number[candidate].leader != old
            ]
            if later:
                later[0].before = later[0].before or old
    ordered = [by_number[number] for number in sorted(by_number)]
    for term, following in pairwise(ordered):
        if following.number == term.number + 1:
            following.before = following.before or term.leader
    return ordered


def changes(evidence: Evidence) -> Iterator[Finding]:
    """Detect each etcd leader change, with the old and new leader and the time without one.

    Nothing commits without a leader, so all API requests wait. The duration is measured within one member's log
    if possible, which avoids clock skew.
    """
    changed = [
        term
        for term in terms(evidence)
        if _itself(term.since) or (term.before and term.before != term.leader)
    ]
    for burst in overlapping(changed, lambda term: (term.since.time, term.since.time + BURST_GAP_S)):
        yield from _elections(evidence, sorted(burst, key=lambda term: term.number))


def _elections(evidence: Evidence, changed: Sequence[Term]) -> Iterator[Finding]:
    if len(changed) > MOST_TOLD:
        yield _many(changed)
        return
    for term in changed:
        elected = term.since
        lost = _lost(evidence, term)
        text = f"{term.leader} became etcd leader in term {term.number}"
        if term.before and term.before != term.leader:
            text += f", replacing {term.before}{' by leadership transfer' * _handed_over(evidence, elected)}"
        elif not term.before and (peers := _peers_lost(evidence, elected)):
            text += f", after losing contact with {joined(peers)}"
        if lost is None:
            yield finding("election", "etcd", text, [elected], elected, *term.rows)
            continue
        text += f"; there was no leader for {between(*gap(lost, elected))}"
        state = State.NO_LEADER
        if lost.kind == "no-quorum":
            text += f": {evidence.name(lost.keys.get('member', lost.component))} lost quorum and stepped down"
            state = State.NO_QUORUM
        yield finding("election", "etcd", text, [lost, elected], lost, elected, *term.rows, state=state)


def leaderless(evidence: Evidence) -> Iterator[Finding]:
    """Detect members that had no leader for minutes, or until their logs end.

    A single member may just be partitioned. etcd as a whole counts as leaderless only if all members with logs are.
    """
    logged = [row for row in evidence.of(*_WITHOUT, *_LED, by="etcd") if row.dated]
    members = set(map(subject, logged))
    lost = [rows for _, rows in bursts(logged, subject, math.inf, _LED) if not rows.transient]
    for periods in concurrent(lost):
        names = sorted({subject(period[0]) for period in periods})
        rows = merged(periods)
        how_long = at(rows.recovery, "until") if rows.recovery else " at the end of the log"
        lost_quorum = any(period[0].kind == "no-quorum" for period in periods)
        text = f"{first(names)} had no etcd leader{how_long}{': too few members responded' * lost_quorum}"
        # A past outage is proven only while all of these members lacked a leader.
        start = max(moment(period[0]) for period in periods) if rows.recovery else moment(rows[0])
        end = min(filter(None, (period.open_end for period in periods)), default=None)
        all_leaderless = len(names) == len(members) > 1 and (end is None or start < end)
        state = None
        if all_leaderless:
            state = State.NO_QUORUM if lost_quorum else State.NO_LEADER
        component = names[0] if len(names) == 1 else "etcd"
        yield finding(
            "no-leader", component, text, rows, state=state, start=min(start, end or start), end=end
        )


_WITHOUT = ("leader-lost", "no-leader", "no-quorum")
_LED = ("election", "leader-known")


def _handed_over(evidence: Evidence, since: Row) -> bool:
    """Return whether an election was a leadership transfer, such as before a restart."""
    window_s = HANDED_S + since.uncertainty
    return any(
        row.actor == "etcd" for row in evidence.near(since.time, window_s, window_s, "leader-transfer")
    )


def _lost(evidence: Evidence, term: Term) -> Row | None:
    """Return the first report of losing the previous leader, preferring the new leader's log."""
    elected = term.since
    kinds = ("leader-lost", "no-quorum")
    losses = [
        row
        for row in evidence.near(elected.time, NOTICED_S, 2 * elected.uncertainty, *kinds, by="etcd")
        if (row.source != term.since.source or row.time <= term.since.time)
        and row.keys.get("term", term.number) in (term.number, term.number - 1)
        and (row.kind == "no-quorum" or evidence.name(row.keys.get("old")) != term.leader)
    ]
    return min(losses, key=lambda row: (row.source != term.since.source, row.time), default=None)


def _peers_lost(evidence: Evidence, since: Row) -> list[str]:
    """Return the peers that a new leader lost just before its election."""
    lost = (
        row for row in evidence.near(since.time, NOTICED_S, 0.0, "peer-lost") if row.source == since.source
    )
    return sorted(set(map(evidence.name, values(lost, "peer"))))


def _itself(row: Row) -> bool:
    """Return whether the leader itself logged a row. Followers may learn of an election much later."""
    return row.kind == "election" or row.keys.get("member") == row.keys.get("leader")


def _many(changed: Sequence[Term]) -> Finding:
    ((top_winner, wins),) = Counter(sorted(term.leader for term in changed)).most_common(1)
    begin = changed[0]
    end = changed[-1]
    text = (
        f"etcd had {counted(len(changed), 'election')}, from term {begin.number} to {end.number}: "
        f"{top_winner} won {wins} of them, {end.leader} the last"
    )
    rows = [term.since for term in (begin, end, *changed)]
    return finding("election", "etcd", text, rows, state=State.DEGRADED)
