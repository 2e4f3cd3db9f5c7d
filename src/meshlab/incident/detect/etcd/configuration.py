"""Reconstruct etcd membership from member lists and Raft logs, and describe its fault tolerance."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from meshlab.incident.detect.formatting import counted
from meshlab.incident.detect.interface import Evidence
from meshlab.incident.store.rows import Row
from meshlab.incident.store.topology import ORIGIN

_BEFORE = re.compile(r"(?<![a-z])(?:before|old|prev|previous|earlier)(?![a-z])")


@dataclass(frozen=True)
class Members:
    """The member ids at one point in time, and the rows that list them."""

    voters: frozenset[str]
    learners: frozenset[str]
    rows: tuple[Row, ...]


def configurations(evidence: Evidence) -> list[Members]:
    """Return all known memberships, oldest first.

    A member list has no timestamp. Operators capture one during an incident, so it is assumed to be newer than
    the logs unless its file name marks it as earlier.
    """
    rows = [row for row in evidence.of("membership", by="etcd") if "status" in row.keys]
    rows.sort(key=lambda row: (row.source, row.line))
    lists = [_listed(listing) for listing in member_lists(rows, lambda row: row.keys["member"])]
    raft = [
        Members(frozenset(row.keys["voters"]), frozenset(row.keys.get("learners", ())), (row,))
        for row in evidence.of("membership")
        if row.actor == "etcd" and row.keys.get("voters")
    ]
    early = [listing for listing in lists if is_early(listing)]
    return [*early, *raft, *(listing for listing in lists if listing not in early)]


def voters(evidence: Evidence) -> int:
    """Return the number of voters in the latest membership, else in the spec, else 0."""
    memberships = configurations(evidence)
    if memberships:
        return len(memberships[-1].voters)
    in_spec = "etcd" in evidence.topology and evidence.topology.origin != ORIGIN
    return len(evidence.topology.raft_group("etcd").voters) if in_spec else 0


def is_early(members: Members) -> bool:
    """Return whether the file name of a member list contains a word such as ``before`` or ``old``."""
    return bool(_BEFORE.search(members.rows[0].source.lower()))


def member_lists(rows: Iterable[Row], member: Callable[[Row], str]) -> list[dict[str, Row]]:
    """Split table rows into member lists. A new file or a repeated member starts the next list."""
    lists: list[dict[str, Row]] = []
    for row in rows:
        if not lists or member(row) in lists[-1] or row.source != next(iter(lists[-1].values())).source:
            lists.append({})
        lists[-1][member(row)] = row
    return lists


def _listed(rows: dict[str, Row]) -> Members:
    learners = frozenset(member for member, row in rows.items() if row.keys["learner"])
    return Members(frozenset(rows) - learners, learners, tuple(rows.values()))


def margin(count: int, away: int = 0) -> str:
    """Return a clause with the number of available voters and how many more may fail."""
    available = count - away
    needed = count // 2 + 1
    voters_text = f"{available} of {counted(count, 'voter')}" if away else counted(count, "voter")
    if available == needed > 1:
        voters_text += f", and {'both' if available == 2 else 'all of them'} are needed"
    return f"etcd has {voters_text}: {spare(count, away)}"


def spare(count: int, away: int = 0) -> str:
    """Describe how many more voters may fail. Quorum is a majority of all voters, including dead ones."""
    tolerated = count - away - (count // 2 + 1)
    if tolerated < 0:
        return f"{count // 2 + 1} are needed, so there is no quorum"
    return f"{tolerated} more may fail" if tolerated else "one more failure loses quorum"
