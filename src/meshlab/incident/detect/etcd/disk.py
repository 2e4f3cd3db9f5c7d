"""etcd's disk: syncs that took too long, and what the leader could not do meanwhile."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from meshlab.incident.detect.etcd.leaders import terms
from meshlab.incident.detect.interface import (
    BURST_GAP_S,
    Evidence,
    Finding,
    bursts,
    distinct,
    each_burst,
    lasted,
    places,
    span,
)
from meshlab.incident.detect.words import counted, times
from meshlab.incident.store.rows import Row
from meshlab.model.states import State
from meshlab.model.units import duration

FOLLOWS_S = 10.0
"""An election that a stalled leader caused is over within a few election time-outs (1 s as Talos sets it)."""
SLOW_S = 1.0
"""An answer that takes so long is felt by whoever asked; etcd speaks of those that take a tenth of it."""
LATE_S = 0.1
"""Heartbeats that are later than this missed another whole interval (100 ms); less is noise of a busy machine."""


def slow_disk(evidence: Evidence) -> Iterator[Finding]:
    """A disk that etcd waited for more than a second to write its log.

    etcd says so of its own syncs (wal/wal.go, ``warnSyncDuration``). Nothing is acknowledged before the log is on the
    disk, and a leader that waits sends no heartbeats: the others elect another. The network has no part in it.
    """
    of: dict[str, list[Row]] = defaultdict(list)
    for row in evidence.of("slow-disk"):
        if row.actor == "etcd":
            of[row.component].append(row)
    led = terms(evidence) if of else []
    for machine, rows in each_burst(of):
        syncs = distinct(row for row in rows if row.took)
        late = max((float(row.keys["late"]) for row in rows if row.keys.get("late")), default=0.0)
        if syncs:
            longest = duration(max(row.took for row in syncs))
            waited = (
                f"{longest} for it" if len(syncs) == 1 else f"for it {times(len(syncs))}, up to {longest}"
            )
            text = f"the disk of {machine} is slow: etcd waited {waited}"
        elif late >= LATE_S:
            text = f"etcd on {machine} was delayed by a slow disk or a busy CPU"
        else:
            continue
        if late:
            text += f"; as leader, it sent heartbeats up to {duration(late)} late"
        rows = syncs or [row for row in rows if row.keys.get("late")]
        dated = [row for row in rows if row.dated]
        fault = "" if syncs else "late-heartbeats"
        if not dated:
            yield Finding("slow-disk", machine, text, proof=places(rows), fault=fault)
            continue
        start, end = lasted(dated)
        followed = [
            term
            for term in led
            if term.before == machine != term.leader and start[0] < term.since.time < end[1] + FOLLOWS_S
        ]
        if followed:
            text += f"; {followed[0].leader} was elected in its place (term {followed[0].number})"
            if len(followed) > 1:
                text += f", the first of {counted(len(followed), 'such election')}"
        proof = places([*sorted(rows, key=lambda row: -row.took), *(term.since for term in followed)])
        yield Finding("slow-disk", machine, text, start, end, State.DEGRADED, proof, fault, count=len(rows))


def slow_answers(evidence: Evidence) -> Iterator[Finding]:
    """Requests that etcd took long for, where it says nothing of its disk: that, its processor, or large requests."""
    disk = [row for row in evidence.of("slow-disk") if row.actor == "etcd"]
    of: dict[str, list[Row]] = defaultdict(list)
    for row in distinct(evidence.of("slow")):
        if row.actor == "etcd":
            of[row.component].append(row)
    for machine, rows in each_burst(of):
        # A busy member logs requests over 100 ms all day; only the slowest ones delimit a burst.
        for slow in bursts(row for row in rows if row.took >= SLOW_S) if len(rows) > 1 else ():
            start, end = span(slow)
            if any(
                row.t_hi >= start[0] - BURST_GAP_S and row.t_lo <= (end or start)[1] + BURST_GAP_S
                for row in disk
            ):
                continue
            slow.sort(key=lambda row: -row.took)
            where = "" if machine in ("", "etcd") else f" on {machine}"
            text = f"etcd requests{where} took up to {duration(slow[0].took)}"
            text += f" (over {duration(SLOW_S)} {times(len(slow))})"
            yield Finding(
                "slow",
                machine,
                text,
                start,
                end,
                State.DEGRADED,
                places(slow),
                "slow-answers",
                count=len(slow),
            )
