"""etcd's disk: syncs that took too long, and what the leader could not do meanwhile."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from meshlab.incident.detect.etcd.leaders import terms
from meshlab.incident.detect.interface import Evidence, Finding, distinct, lasted, places, span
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
    for machine, rows in sorted(of.items()):
        syncs = distinct(row for row in rows if row.took)
        late = max((float(row.keys["late"]) for row in rows if row.keys.get("late")), default=0.0)
        if syncs:
            longest = duration(max(row.took for row in syncs))
            waited = (
                f"{longest} for it" if len(syncs) == 1 else f"for it {times(len(syncs))}, up to {longest}"
            )
            text = f"the disk of {machine} is slow: etcd waited {waited}"
        elif late >= LATE_S:
            text = f"{machine} had no time to lead: its disk, which etcd takes for the likeliest, or its processor"
            text += " kept it waiting"
        else:
            continue
        if late:
            text += f"; it led, and its heartbeats went out up to {duration(late)} late"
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
        yield Finding("slow-disk", machine, text, start, end, State.DEGRADED, proof, fault)


def slow_answers(evidence: Evidence) -> Iterator[Finding]:
    """Requests that etcd took long for, where it says nothing of its disk: that, its processor, or large requests."""
    if any(row.actor == "etcd" for row in evidence.of("slow-disk")):
        return
    of: dict[str, list[Row]] = defaultdict(list)
    for row in distinct(evidence.of("slow")):
        if row.actor == "etcd":
            of[row.component].append(row)
    for machine, rows in sorted(of.items()):
        longest = max(row.took for row in rows)
        if len(rows) > 1 and longest >= SLOW_S:
            who = "etcd" if machine in ("", "etcd") else f"etcd of {machine}"
            text = f"{who} answers slowly: it took up to {duration(longest)}"
            text += f" ({times(len(rows))})"
            start, end = span(rows)
            yield Finding("slow", machine, text, start, end, State.DEGRADED, places(rows), "slow-answers")
