"""Who led etcd from when on, and for how long nobody did.

The messages are those of etcd-io/raft (raft.go, node.go). Terms only grow, so they order leaders without any clock.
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
"""Changes of the leader that are told one by one; more of them are one fact."""
NOTICED_S = 30.0
"""A member that lost its leader calls an election within seconds; what it lost long before is another story."""

HANDED_S = 5.0
"""Leadership is handed over within an election time-out, or not at all."""


@dataclass
class Term:
    """A term that somebody led: by whom, since when, who led before as far as a line says it."""

    number: int
    leader: str
    since: Row
    before: str = ""
    rows: list[Row] = field(default_factory=list)


def terms(evidence: Evidence) -> list[Term]:
    """Gives the terms that had a leader, in their order."""
    found: dict[int, Term] = {}
    for row in evidence.of("election", "leader-known"):
        number = row.keys.get("term")
        leader = row.keys.get("leader", row.keys.get("member"))
        if row.actor != "etcd" or not row.dated or not isinstance(number, int) or not leader:
            continue
        term = found.setdefault(number, Term(number, evidence.name(leader), row))
        term.rows.append(row)
        if (not _itself(row), row.time) < (not _itself(term.since), term.since.time):
            term.since = row
        if row.keys.get("old"):
            term.before = evidence.name(row.keys["old"])
    for row in evidence.of("leader-lost"):
        if row.actor == "etcd" and row.keys.get("old"):
            old = evidence.name(row.keys["old"])
            number = row.keys.get("term", 0)
            # With pre-vote (etcd 3.5) a leader is lost in its own term, before it in the next one.
            later = [found[one] for one in (number, number + 1) if one in found and found[one].leader != old]
            if later:
                later[0].before = later[0].before or old
    ordered = [found[number] for number in sorted(found)]
    for term, after in pairwise(ordered):
        if after.number == term.number + 1:
            after.before = after.before or term.leader
    return ordered


def changes(evidence: Evidence) -> Iterator[Finding]:
    """Each change of etcd's leader: who led before and after, and how long nobody did.

    Nothing is committed without a leader: every request of the API waits. How long is taken from one member's log where
    that has both ends, as its own clock measures that exactly.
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
        since = term.since
        lost = _lost(evidence, term)
        text = f"{term.leader} became etcd leader in term {term.number}"
        if term.before and term.before != term.leader:
            text += f", replacing {term.before}{' by leadership transfer' * _handed_over(evidence, since)}"
        elif not term.before and (peers := _peers_lost(evidence, since)):
            text += f", after losing contact with {joined(peers)}"
        if lost is None:
            yield finding("election", "etcd", text, [since], since, *term.rows)
            continue
        text += f"; there was no leader for {between(*gap(lost, since))}"
        state = State.NO_LEADER
        if lost.kind == "no-quorum":
            text += f": {evidence.name(lost.keys.get('member', lost.component))} lost quorum and stepped down"
            state = State.NO_QUORUM
        yield finding("election", "etcd", text, [lost, since], lost, since, *term.rows, state=state)


def leaderless(evidence: Evidence) -> Iterator[Finding]:
    """Members that lost their leader for minutes, or until their logs end.

    One member alone may be cut off while the others go on: only where none of those whose logs are there knows a
    leader, etcd is said to have none.
    """
    logged = [row for row in evidence.of(*_WITHOUT, *_LED, by="etcd") if row.dated]
    members = set(map(subject, logged))
    lost = [rows for _, rows in bursts(logged, subject, math.inf, _LED) if not rows.transient]
    for periods in concurrent(lost):
        names = sorted({subject(one[0]) for one in periods})
        rows = merged(periods)
        how_long = at(rows.recovery, "until") if rows.recovery else " at the end of the log"
        quorum = any(one[0].kind == "no-quorum" for one in periods)
        text = f"{first(names)} had no etcd leader{how_long}{': too few members responded' * quorum}"
        # A past outage is proven only while all of these members lacked a leader.
        start = max(moment(one[0]) for one in periods) if rows.recovery else moment(rows[0])
        end = min(filter(None, (one.open_end for one in periods)), default=None)
        together = len(names) == len(members) > 1 and (end is None or start < end)
        state = None if not together else State.NO_QUORUM if quorum else State.NO_LEADER
        component = names[0] if len(names) == 1 else "etcd"
        yield finding(
            "no-leader", component, text, rows, state=state, start=min(start, end or start), end=end
        )


_WITHOUT = ("leader-lost", "no-leader", "no-quorum")
_LED = ("election", "leader-known")


def _handed_over(evidence: Evidence, since: Row) -> bool:
    """Tells a leader that was asked to hand over, as before a restart, from one that was lost."""
    within = HANDED_S + since.uncertainty
    return any(row.actor == "etcd" for row in evidence.near(since.time, within, within, "leader-transfer"))


def _lost(evidence: Evidence, term: Term) -> Row | None:
    """Gives the line by which the leader before was lost: best the new leader's own, else the first."""
    since = term.since
    kinds = ("leader-lost", "no-quorum")
    found = [
        row
        for row in evidence.near(since.time, NOTICED_S, 2 * since.uncertainty, *kinds, by="etcd")
        if (row.source != term.since.source or row.time <= term.since.time)
        and row.keys.get("term", term.number) in (term.number, term.number - 1)
        and (row.kind == "no-quorum" or evidence.name(row.keys.get("old")) != term.leader)
    ]
    return min(found, key=lambda row: (row.source != term.since.source, row.time), default=None)


def _peers_lost(evidence: Evidence, since: Row) -> list[str]:
    """Gives whom a new leader lost just before it was elected."""
    lost = (
        row for row in evidence.near(since.time, NOTICED_S, 0.0, "peer-lost") if row.source == since.source
    )
    return sorted(set(map(evidence.name, values(lost, "peer"))))


def _itself(row: Row) -> bool:
    """Tells whether a leader says itself that it leads; others may hear of it much later."""
    return row.kind == "election" or row.keys.get("member") == row.keys.get("leader")


def _many(changed: Sequence[Term]) -> Finding:
    ((most, won),) = Counter(sorted(term.leader for term in changed)).most_common(1)
    begin = changed[0]
    end = changed[-1]
    text = (
        f"etcd had {counted(len(changed), 'election')}, from term {begin.number} to {end.number}: "
        f"{most} won {won} of them, {end.leader} the last"
    )
    rows = [term.since for term in (begin, end, *changed)]
    return finding("election", "etcd", text, rows, state=State.DEGRADED)
