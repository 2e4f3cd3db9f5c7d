"""etcd's storage: a database that is full, and whether of data or of holes; a disk that is; copies that differ."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

from meshlab.incident.detect.interface import Evidence, Finding, Moment, distinct, places, span
from meshlab.incident.detect.words import joined
from meshlab.incident.store.rows import Row
from meshlab.model.states import State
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
    rows = [
        row
        for row in evidence.of("nospace")
        if (row.actor == "etcd" and not row.keys.get("device")) or row.keys.get("database")
    ]
    if not rows:
        return
    members = sorted({evidence.name(row.keys["member"]) for row in rows if row.keys.get("member")})
    who = f" on {joined(members)}" if members else ""
    text = f"etcd rejects writes: alarm NOSPACE{who}; reads and elections still work"
    if holes := _holes(evidence, [*evidence.of("state"), *rows]):
        text += f"; {holes}; defragment one member at a time, then disarm the alarm"
    start, _ = span(rows)
    end, ended = _disarmed(evidence, "NOSPACE")
    yield Finding("nospace", "etcd", text, start, end, State.DEGRADED, places([*rows, *ended]))


def corrupt(evidence: Evidence) -> Iterator[Finding]:
    """Copies of the data that differ: etcd compares their hashes, and raises an alarm CORRUPT.

    All members refuse writes and reads then (``applierV3Corrupt``). Which copy is right no hash tells; with three
    members the two that agree are taken to be.
    """
    rows = [row for row in evidence.of("corrupt") if row.actor == "etcd" and not _own(row)]
    if not rows:
        return
    alarmed = sorted({evidence.name(row.keys["member"]) for row in rows if row.keys.get("member")} - {"0"})
    text = "the members of etcd hold different data"
    if alarmed:
        text += f": alarm CORRUPT on {joined(alarmed)} blocks all requests until it is disarmed"
    end, ended = _disarmed(evidence, "CORRUPT")
    component = alarmed[0] if len(alarmed) == 1 else "etcd"
    yield Finding("corrupt", component, text, span(rows)[0], end, State.DEGRADED, places([*rows, *ended]))


def damaged(evidence: Evidence) -> Iterator[Finding]:
    """A member whose own files are damaged or incomplete: it ends when it reads them, and the others are well.

    That comes of a disk that lies or was restored in part, not of etcd's other members. A record that cannot be
    read is taken for a torn write, and the log is cut there (etcd 3.5, server/wal/repair.go): where that took entries
    which were acknowledged, the log was damaged and not merely old.
    """
    of: dict[str, list[Row]] = defaultdict(list)
    for row in distinct(evidence.of("corrupt")):
        if row.actor == "etcd" and _own(row):
            of[row.component].append(row)
    for machine, rows in sorted(of.items()):
        lost = [row for row in rows if row.keys.get("counted")]
        cut = [row for row in evidence.of("state") if row.keys.get("cut") and _just_before(row, lost)]
        if lost:
            counted, last = lost[0].keys["counted"], lost[0].keys.get("last", 0)
            text = f"the etcd log on {machine} ends at entry {last}, but it had acknowledged entry {counted}"
            text += (
                ": it could not read the next record and truncated its log there"
                if cut
                else ": its data was lost, deleted or replaced while it remained a member"
            )
        else:
            text = f"the etcd data on {machine} is corrupt or incomplete ({rows[0].keys['damage']})"
            text += ", so the member cannot start"
        fault = "lost-log" if lost and not cut else ""
        exits = [
            row
            for row in evidence.about(machine)
            if row.kind == "crash" and row.keys.get("service") == "etcd"
        ]
        proof = places([*rows[:3], *cut[-1:], *exits[-1:], *rows])
        yield Finding("corrupt", machine, text, span(rows)[0], None, State.DEGRADED, proof, fault)


def _just_before(row: Row, others: Sequence[Row]) -> bool:
    """Tells whether a line is of the same start of a member as the first dated one of some others."""
    first = next((one for one in others if one.dated), None)
    if first is None or not row.dated or row.component != first.component:
        return False
    return 0 <= first.time - row.time <= START_S


def _own(row: Row) -> bool:
    """Tells whether a line is about the member's own files, and not about how they compare with those of others."""
    return bool(row.keys.get("damage") or row.keys.get("counted"))


def _disarmed(evidence: Evidence, alarm: str) -> tuple[Moment | None, list[Row]]:
    """Gives when the last alarm of a kind was disarmed; None where none was, or where it is not known which."""
    rows = [row for row in evidence.of("healthy") if row.actor == "etcd" and row.keys.get("alarm") == alarm]
    raised = [
        row.time for row in evidence.of("nospace", "corrupt") if row.dated and row.keys.get("alarm") == alarm
    ]
    rows = [row for row in rows if not row.dated or row.time > max(raised, default=row.time - 1)]
    return span(rows)[1], rows[-1:]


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
    fullest, leanest = max(size, key=size.__getitem__), min(size, key=size.__getitem__)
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
