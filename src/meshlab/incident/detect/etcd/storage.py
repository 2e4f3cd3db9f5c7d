"""etcd's storage: a database that is full, and whether of data or of holes; a disk that is; copies that differ."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence

from meshlab.incident.catalogue.interface import BURST_GAP_S
from meshlab.incident.detect.bursts import RowBurst, bursts, finding, split, subject
from meshlab.incident.detect.formatting import joined
from meshlab.incident.detect.interface import Evidence, Finding, distinct
from meshlab.incident.detect.values import values
from meshlab.incident.store.rows import Row, ordered
from meshlab.model.units import UnitError, parse

HOLES = 3.0
"""How many times as large as its data a database is where it is mostly holes."""
START_S = 60.0
"""From reading its log until a member first hears the leader, at most; an estimate."""


def nospace(evidence: Evidence) -> Iterator[Finding]:
    """An alarm NOSPACE: one member raises it, all refuse writes, and only people end it.

    etcd goes on with leader and reads (etcd 3.5, server/etcdserver/apply.go, ``applierV3Capped``). Where a database is
    many times as large as what is in use, or as another member's of the same data, the space is holes: compacting frees
    none of it, defragmenting does.
    """
    own = [row for row in evidence.of("nospace", by="etcd") if not row.keys.get("device")]
    clients = [row for row in evidence.of("nospace") if row.actor != "etcd" and row.keys.get("database")]
    for members, rows in _alarms(evidence, "NOSPACE", own + clients):
        who = f" on {joined(members)}" if members else ""
        text = f"etcd rejects writes: alarm NOSPACE{who}; reads and elections still work"
        if holes := _holes(evidence, [*evidence.of("state"), *rows]):
            text += f"; {holes}; defragment one member at a time, then disarm the alarm"
        yield finding("nospace", "etcd", text, rows, *rows, rows.recovery)


def corrupt(evidence: Evidence) -> Iterator[Finding]:
    """Copies of the data that differ: etcd compares their hashes, and raises an alarm CORRUPT.

    All members refuse writes and reads then (``applierV3Corrupt``). Which copy is right no hash tells; with three
    members the two that agree are taken to be.
    """
    differing = [row for row in evidence.of("corrupt", by="etcd") if not _own(row)]
    for members, rows in _alarms(evidence, "CORRUPT", differing):
        text = "the members of etcd hold different data"
        if members:
            text += f": alarm CORRUPT on {joined(members)} blocks all requests until it is disarmed"
        yield finding(
            "corrupt", members[0] if len(members) == 1 else "etcd", text, rows, *rows, rows.recovery
        )


def damaged(evidence: Evidence) -> Iterator[Finding]:
    """A member whose own files are damaged or incomplete: it ends when it reads them, and the others are well.

    That comes of a disk that lies or was restored in part, not of etcd's other members. A record that cannot be
    read is taken for a torn write, and the log is cut there (etcd 3.5, server/wal/repair.go): where that took entries
    which were acknowledged, the log was damaged and not merely old.
    """
    for machine, rows in bursts(filter(_own, distinct(evidence.of("corrupt", by="etcd"))), subject):
        lost = [row for row in rows if row.keys.get("counted")]
        before = evidence.near(lost[0].time, START_S, 0.0, "state") if lost and lost[0].dated else []
        cut = [row for row in before if row.keys.get("cut") and row.component == machine]
        if lost:
            counted = lost[0].keys["counted"]
            last = lost[0].keys.get("last", 0)
            text = f"the etcd log on {machine} ends at entry {last}, but it had acknowledged entry {counted}"
            text += (
                ": it could not read the next record and truncated its log there"
                if cut
                else ": its data was lost, deleted or replaced while it remained a member"
            )
        else:
            text = f"the etcd data on {machine} is corrupt or incomplete ({rows[0].keys['damage']})"
            text += ", so the member cannot start"
        fault = "lost-log" if lost and not cut else "corrupt"
        crashes = evidence.around(rows, "crash")
        exits = [row for row in crashes if row.component == machine and row.keys.get("service") == "etcd"]
        yield finding(fault, machine, text, rows, *rows[:3], *cut[-1:], *exits[-1:])


def _own(row: Row) -> bool:
    """Tells whether a line is about the member's own files, and not about how they compare with those of others."""
    return bool(row.keys.get("damage") or row.keys.get("counted"))


def _alarms(evidence: Evidence, alarm: str, rows: list[Row]) -> Iterator[tuple[list[str], RowBurst]]:
    """Yield each period of an alarm with its members. If the logs show no disarming, silence ends a period."""
    ends = [row for row in evidence.of("healthy", by="etcd") if row.dated and row.keys.get("alarm") == alarm]
    for burst in split(ordered(rows + ends), math.inf if ends else BURST_GAP_S, ("healthy",)):
        in_flight = any(0 <= burst[0].time + burst.seconds - end.time < START_S for end in ends)
        if values(burst, "alarm") or not in_flight:
            yield sorted(set(map(evidence.name, values(burst, "member"))) - {"0"}), burst


def _holes(evidence: Evidence, rows: Sequence[Row]) -> str:
    """Gives how much of which database is in use, in the numbers of the table; nothing where it is mostly data."""
    sizes: dict[str, Mapping[str, object]] = {
        evidence.name(row.keys.get("member", row.component)): row.keys
        for row in rows
        if row.keys.get("db size")
    }
    if not sizes:
        return ""
    size = {name: size_of(str(keys["db size"])) for name, keys in sizes.items()}
    fullest = max(size, key=size.__getitem__)
    leanest = min(size, key=size.__getitem__)
    whole = str(sizes[fullest]["db size"])
    used = str(sizes[fullest].get("in use", "")).partition(" (")[0]
    if used and size[fullest] > HOLES * size_of(used) > 0:
        return f"{used} of {whole} is in use on {fullest}: the rest is fragmentation"
    if size[fullest] > HOLES * size[leanest] > 0:
        data = sizes[leanest]["db size"]
        return f"{fullest} uses {whole} for data that takes {data} on {leanest}: the rest is fragmentation"
    return ""


def size_of(text: str) -> float:
    """Gives the bytes of a size as tables write it (``2.1 GB``); 0 where it is none."""
    try:
        return parse(text, "size")
    except UnitError:
        return 0.0
