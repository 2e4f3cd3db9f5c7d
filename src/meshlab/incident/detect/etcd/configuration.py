"""Reconstruct etcd membership from member lists and Raft logs, and describe its fault tolerance."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from meshlab.incident.detect.formatting import format_count
from meshlab.incident.detect.interface import Evidence
from meshlab.incident.store.rows import EvidenceRow
from meshlab.incident.store.topology import ORIGIN

_EARLIER_FILE_PATTERN = re.compile(r"(?<![a-z])(?:before|old|prev|previous|earlier)(?![a-z])")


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
        for row in evidence.select("membership")
        if row.actor == "etcd" and row.keys.get("voters")
    ]
    pre_incident_lists = [listing for listing in lists if is_from_before_incident(listing)]
    return [
        *pre_incident_lists,
        *logged_memberships,
        *(listing for listing in lists if listing not in pre_incident_lists),
    ]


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
