"""Detect etcd leader changes and periods without a leader.

The messages come from etcd-io/raft (raft.go, node.go). Terms only increase, so they order leaders without clocks.
"""

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from meshlab.incident.catalogue.interface import BURST_GAP_S
from meshlab.incident.detect.bursts import (
    build_finding,
    get_subject,
    group_bursts,
    group_concurrent,
    group_overlapping,
    merge_bursts,
)
from meshlab.incident.detect.formatting import (
    format_count,
    format_duration_range,
    format_time_suffix,
    join_names,
    summarize_names,
)
from meshlab.incident.detect.interface import (
    Evidence,
    IncidentFinding,
    collect_values,
    get_time_bounds,
    measure_gap,
)
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model.states import State

MAX_LISTED_ELECTIONS = 8
"""A burst with more elections is reported as one finding."""
LEADER_LOSS_WINDOW_S = 30.0
"""An election follows the loss of a leader within seconds, so an older loss is unrelated."""

TRANSFER_WINDOW_S = 5.0
"""A leadership transfer completes within one election timeout or is aborted."""


@dataclass
class LeaderTerm:
    """A Raft term that had a leader. `previous_leader` is empty if the logs do not name it."""

    number: int
    leader: str
    start_row: EvidenceRow
    """The row that dates the election: the earliest from the leader's log, or else from any log."""
    previous_leader: str = ""
    rows: list[EvidenceRow] = field(default_factory=list)


def list_leader_terms(evidence: Evidence) -> list[LeaderTerm]:
    """Return the terms that had a leader, in ascending order."""
    by_number: dict[int, LeaderTerm] = {}
    for row in evidence.select(*_LEADER_KINDS, by="etcd"):
        number = row.keys.get("term")
        leader = row.keys.get("leader", row.keys.get("member"))
        if not row.dated or not isinstance(number, int) or not leader:
            continue
        term = by_number.setdefault(number, LeaderTerm(number, evidence.resolve_name(leader), row))
        term.rows.append(row)
        term.start_row = min(term.start_row, row, key=lambda one: (not _is_logged_by_leader(one), one.time))
        if row.keys.get("old"):
            term.previous_leader = evidence.resolve_name(row.keys["old"])
    for row in evidence.select("leader-lost", by="etcd", having="old"):
        old_leader = evidence.resolve_name(row.keys["old"])
        number = row.keys.get("term", 0)
        # With pre-vote (etcd 3.5), the loss is logged in the old leader's term. Without it, in the next term.
        terms = filter(None, map(by_number.get, (number, number + 1)))
        if successor := next((term for term in terms if term.leader != old_leader), None):
            successor.previous_leader = successor.previous_leader or old_leader
    ordered = [by_number[number] for number in sorted(by_number)]
    for term, next_term in pairwise(ordered):
        if next_term.number == term.number + 1:
            next_term.previous_leader = next_term.previous_leader or term.leader
    return ordered


def detect_leader_changes(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect each etcd leader change, with the old and new leader and the time without one.

    Nothing commits without a leader, so all API requests wait. The duration is measured within one member's log
    if possible, which avoids clock skew.
    """
    new_terms = [
        term
        for term in list_leader_terms(evidence)
        if _is_logged_by_leader(term.start_row)
        or (term.previous_leader and term.previous_leader != term.leader)
    ]
    for burst in group_overlapping(
        new_terms, lambda term: (term.start_row.time, term.start_row.time + BURST_GAP_S)
    ):
        yield from _report_elections(evidence, sorted(burst, key=lambda term: term.number))


def _report_elections(evidence: Evidence, new_terms: Sequence[LeaderTerm]) -> Iterator[IncidentFinding]:
    if len(new_terms) > MAX_LISTED_ELECTIONS:
        yield _summarize_elections(new_terms)
        return
    for term in new_terms:
        election_row = term.start_row
        loss = _find_leader_loss(evidence, term)
        text = f"{term.leader} became etcd leader in term {term.number}"
        if term.previous_leader and term.previous_leader != term.leader:
            text += f", replacing {term.previous_leader}"
            text += " by leadership transfer" * _was_transferred(evidence, election_row)
        elif not term.previous_leader and (peers := _list_lost_peers(evidence, election_row)):
            text += f", after losing contact with {join_names(peers)}"
        if loss is None:
            yield build_finding("election", "etcd", text, [election_row], election_row, *term.rows)
            continue
        text += f"; there was no leader for {format_duration_range(*measure_gap(loss, election_row))}"
        state = State.NO_LEADER
        if loss.kind == "no-quorum":
            text += f": {evidence.resolve_name(loss.keys.get('member', loss.component))} lost quorum and stepped down"
            state = State.NO_QUORUM
        yield build_finding(
            "election", "etcd", text, [loss, election_row], loss, election_row, *term.rows, state=state
        )


def detect_leaderless_members(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect members that had no leader for minutes, or until their logs end.

    A single member may just be partitioned. etcd as a whole counts as leaderless only if all members with logs are.
    """
    leadership_rows = [
        row for row in evidence.select(*_LEADERLESS_KINDS, *_LEADER_KINDS, by="etcd") if row.dated
    ]
    members = set(map(get_subject, leadership_rows))
    bursts = group_bursts(leadership_rows, get_subject, math.inf, _LEADER_KINDS)
    for periods in group_concurrent(rows for _, rows in bursts if not rows.transient):
        names = sorted({get_subject(period[0]) for period in periods})
        rows = merge_bursts(periods)
        how_long = format_time_suffix(rows.recovery, "until") if rows.recovery else " at the end of the log"
        lost_quorum = any(period[0].kind == "no-quorum" for period in periods)
        text = f"{summarize_names(names)} had no etcd leader{how_long}{': too few members responded' * lost_quorum}"
        # A past outage is proven only while all of these members lacked a leader.
        onsets = [get_time_bounds(period[0]) for period in periods]
        start = max(onsets) if rows.recovery else get_time_bounds(rows[0])
        end = min(filter(None, (period.open_end for period in periods)), default=None)
        all_leaderless = len(names) == len(members) > 1 and (end is None or start < end)
        state = None
        if all_leaderless:
            state = State.NO_QUORUM if lost_quorum else State.NO_LEADER
        component = names[0] if len(names) == 1 else "etcd"
        yield build_finding(
            "no-leader", component, text, rows, state=state, start=min(start, end or start), end=end
        )


_LEADERLESS_KINDS = ("leader-lost", "no-leader", "no-quorum")
_LEADER_KINDS = ("election", "leader-known")


def _was_transferred(evidence: Evidence, election_row: EvidenceRow) -> bool:
    """Return whether an election was a leadership transfer, such as before a restart."""
    window_s = TRANSFER_WINDOW_S + election_row.uncertainty
    return bool(evidence.select_near(election_row.time, window_s, window_s, "leader-transfer", by="etcd"))


def _find_leader_loss(evidence: Evidence, term: LeaderTerm) -> EvidenceRow | None:
    """Return the first report of losing the previous leader, preferring the new leader's log."""
    election_row = term.start_row
    kinds = ("leader-lost", "no-quorum")
    losses = [
        row
        for row in evidence.select_near(
            election_row.time, LEADER_LOSS_WINDOW_S, 2 * election_row.uncertainty, *kinds, by="etcd"
        )
        if (row.source != term.start_row.source or row.time <= term.start_row.time)
        and row.keys.get("term", term.number) in (term.number, term.number - 1)
        and (row.kind == "no-quorum" or evidence.resolve_name(row.keys.get("old")) != term.leader)
    ]
    return min(losses, key=lambda row: (row.source != term.start_row.source, row.time), default=None)


def _list_lost_peers(evidence: Evidence, election_row: EvidenceRow) -> list[str]:
    """Return the peers that a new leader lost just before its election."""
    nearby = evidence.select_near(election_row.time, LEADER_LOSS_WINDOW_S, 0.0, "peer-lost")
    peer_losses = (row for row in nearby if row.source == election_row.source)
    return sorted(set(map(evidence.resolve_name, collect_values(peer_losses, "peer"))))


def _is_logged_by_leader(row: EvidenceRow) -> bool:
    """Return whether the leader itself logged a row. Followers may learn of an election much later."""
    return row.kind == "election" or row.keys.get("member") == row.keys.get("leader")


def _summarize_elections(new_terms: Sequence[LeaderTerm]) -> IncidentFinding:
    ((top_winner, wins),) = Counter(sorted(term.leader for term in new_terms)).most_common(1)
    first_term = new_terms[0]
    last_term = new_terms[-1]
    text = (
        f"etcd had {format_count(len(new_terms), 'election')}, from term {first_term.number} to {last_term.number}: "
        f"{top_winner} won {wins} of them, {last_term.leader} the last"
    )
    rows = [term.start_row for term in (first_term, last_term, *new_terms)]
    return build_finding("election", "etcd", text, rows, state=State.DEGRADED)
