"""Reconstruct etcd membership from member lists and Raft logs, and describe its fault tolerance."""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass

from meshlab.incident.detect.bursts import get_subject, group_by, split_bursts
from meshlab.incident.detect.formatting import format_count
from meshlab.incident.detect.interface import Evidence
from meshlab.incident.store.rows import EvidenceRow
from meshlab.incident.store.topology import ORIGIN

_EARLIER_FILE_PATTERN = re.compile(r"(?<![a-z])(?:before|old|prev|previous|earlier)(?![a-z])")
_MAX_LISTING_GAP_S = 2.0
"""A starting member logs its stored members at once, and Talos waits 5 s before a restart."""


@dataclass(frozen=True)
class EtcdMembership:
    """The member ids at one point in time, and the rows that list them."""

    voters: frozenset[str]
    learners: frozenset[str]
    rows: tuple[EvidenceRow, ...]


def list_memberships(evidence: Evidence) -> list[EtcdMembership]:
    """Return all known memberships, oldest first.

    A member list has no timestamp. Operators capture one during an incident, so it is assumed to be newer than
    the logs unless its file name marks it as earlier.
    """
    rows = [row for row in evidence.select("membership", by="etcd") if "status" in row.keys]
    rows.sort(key=lambda row: (row.source, row.line))
    lists = [
        _build_membership(listing) for listing in split_member_lists(rows, lambda row: row.keys["member"])
    ]
    logged_memberships = [
        EtcdMembership(frozenset(row.keys["voters"]), frozenset(row.keys.get("learners", ())), (row,))
        for row in evidence.select("membership", by="etcd", having="voters")
    ]
    pre_incident_lists = [listing for listing in lists if is_from_before_incident(listing)]
    later_lists = [listing for listing in lists if listing not in pre_incident_lists]
    return [*pre_incident_lists, *logged_memberships, *later_lists]


def select_membership_changes(evidence: Evidence, change: str = "") -> list[EvidenceRow]:
    """Return the rows that report membership changes, optionally of only one kind.

    A ``returned`` member counts only if it can be one that had been removed.
    """
    rows = evidence.select("membership", having="change")
    rows = [row for row in rows if row.keys.get("member") and change in ("", row.keys["change"])]
    returned_rows = (row for row in rows if row.keys["change"] == "returned")
    live_members = {
        row.evidence
        for machine, machine_rows in group_by(returned_rows, get_subject).items()
        for row in _find_live_members(evidence, machine, machine_rows)
    }
    return [row for row in rows if row.evidence not in live_members]


def _find_live_members(
    evidence: Evidence, machine: str, rows: Sequence[EvidenceRow]
) -> Iterator[EvidenceRow]:
    """Yield the rows in which a machine reports a live member as being "only in v3store".

    At startup, etcd 3.6 logs this for each member that its v2 store lacks. That store comes from the latest snapshot,
    so it lacks members that joined later, and before the first snapshot it lacks all of them.
    """
    memberships = list_memberships(evidence)
    peer_rows = evidence.select("peer-lost", "peer-back", by="etcd")
    last_peer_rows = {row.keys.get("peer"): row for row in peer_rows if row.component == machine}
    passes_health_check = any(
        row.keys.get("capture") == "service" and row.keys.get("name") == "etcd" and row.keys.get("healthy")
        for row in evidence.select_component(machine)
    )
    for listing in split_bursts(rows, _MAX_LISTING_GAP_S):
        ids = {str(row.keys["member"]) for row in listing}
        lists_itself = machine in map(evidence.resolve_name, ids)
        if lists_itself or (memberships and memberships[-1].voters <= ids):
            yield from listing
            continue
        for row in listing:
            peer_row = last_peer_rows.get(str(row.keys["member"]))
            if peer_row is None or peer_row.t_hi < row.t_lo:
                is_live = passes_health_check
            else:
                is_live = peer_row.kind == "peer-back"
            if is_live:
                yield row


def count_voters(evidence: Evidence) -> int:
    """Return the number of voters in the latest membership, else in the spec, else 0."""
    memberships = list_memberships(evidence)
    if memberships:
        return len(memberships[-1].voters)
    in_spec = "etcd" in evidence.topology and evidence.topology.origin != ORIGIN
    return len(evidence.topology.raft_group("etcd").voters) if in_spec else 0


def is_from_before_incident(members: EtcdMembership) -> bool:
    """Return whether the file name of a member list contains a word such as ``before`` or ``old``."""
    return bool(_EARLIER_FILE_PATTERN.search(members.rows[0].source.lower()))


def split_member_lists(
    rows: Iterable[EvidenceRow], member: Callable[[EvidenceRow], str]
) -> list[dict[str, EvidenceRow]]:
    """Split table rows into member lists. A new file or a repeated member starts the next list."""
    lists: list[dict[str, EvidenceRow]] = []
    for row in rows:
        if not lists or member(row) in lists[-1] or row.source != next(iter(lists[-1].values())).source:
            lists.append({})
        lists[-1][member(row)] = row
    return lists


def _build_membership(rows: dict[str, EvidenceRow]) -> EtcdMembership:
    learners = frozenset(member for member, row in rows.items() if row.keys["learner"])
    return EtcdMembership(frozenset(rows) - learners, learners, tuple(rows.values()))


def describe_quorum(count: int, down_count: int = 0) -> str:
    """Return a clause with the number of available voters and how many more may fail."""
    available = count - down_count
    needed = count // 2 + 1
    voters_text = (
        f"{available} of {format_count(count, 'voter')}" if down_count else format_count(count, "voter")
    )
    if available == needed > 1:
        voters_text += f", and {'both' if available == 2 else 'all of them'} are needed"
    return f"etcd has {voters_text}: {describe_tolerance(count, down_count)}"


def describe_tolerance(count: int, down_count: int = 0) -> str:
    """Describe how many more voters may fail. Quorum is a majority of all voters, including dead ones."""
    tolerated = count - down_count - (count // 2 + 1)
    if tolerated < 0:
        return f"{count // 2 + 1} are needed, so there is no quorum"
    return f"{tolerated} more may fail" if tolerated else "one more failure loses quorum"
