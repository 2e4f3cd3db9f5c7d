"""Who was a member of etcd, as lists and raft's own configuration say it, and how many of them may fail."""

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
    """The members at one time, by their ids, with the lines that say them."""

    voters: frozenset[str]
    learners: frozenset[str]
    rows: tuple[Row, ...]


def configurations(evidence: Evidence) -> list[Members]:
    """Gives what is known of the members, the latest last.

    A list has no time of its own. People make one when something is wrong: it is later than what logs say, unless its
    file says that it was before.
    """
    rows = [row for row in evidence.of("membership", by="etcd") if "status" in row.keys]
    rows.sort(key=lambda row: (row.source, row.line))
    lists = [_listed(one) for one in member_lists(rows, lambda row: row.keys["member"])]
    raft = [
        Members(frozenset(row.keys["voters"]), frozenset(row.keys.get("learners", ())), (row,))
        for row in evidence.of("membership")
        if row.actor == "etcd" and row.keys.get("voters")
    ]
    early = [one for one in lists if is_early(one)]
    return [*early, *raft, *(one for one in lists if one not in early)]


def voters(evidence: Evidence) -> int:
    """Gives how many voters etcd has: as last said, else as designed; 0 where nobody says."""
    known = configurations(evidence)
    if known:
        return len(known[-1].voters)
    designed = "etcd" in evidence.topology and evidence.topology.origin != ORIGIN
    return len(evidence.topology.raft_group("etcd").voters) if designed else 0


def is_early(members: Members) -> bool:
    """Tells whether the file of a list says that it was made before."""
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
    """Gives how many voters etcd has, and how many of them may still fail, as a part of a sentence."""
    left = count - away
    needed = count // 2 + 1
    who = f"{left} of {counted(count, 'voter')}" if away else counted(count, "voter")
    if left == needed > 1:
        who += f", and {'both' if left == 2 else 'all of them'} are needed"
    return f"etcd has {who}: {spare(count, away)}"


def spare(count: int, away: int = 0) -> str:
    """Gives how many voters may still fail: more than half must answer, whether the others ever will or not."""
    more = count - away - (count // 2 + 1)
    if more < 0:
        return f"{count // 2 + 1} are needed, so there is no quorum"
    return f"{more} more may fail" if more else "one more failure loses quorum"
