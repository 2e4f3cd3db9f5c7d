"""etcd's disk: syncs that took too long, and what the leader could not do meanwhile."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.incident.detect.bursts import bursts, finding, split, subject
from meshlab.incident.detect.etcd.leaders import terms
from meshlab.incident.detect.formatting import counted, times
from meshlab.incident.detect.interface import UNKNOWN, Evidence, Finding, distinct, lasted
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
    led = terms(evidence)
    for machine, rows in bursts(evidence.of("slow-disk", by="etcd"), subject):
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
        slow = syncs or [row for row in rows if row.keys.get("late")]
        start, end = lasted(row for row in slow if row.dated) if slow[0].dated else (UNKNOWN, None)
        followed = [
            term
            for term in led
            if end
            and term.before == machine != term.leader
            and start[0] < term.since.time < end[1] + FOLLOWS_S
        ]
        if followed:
            text += f"; {followed[0].leader} was elected in its place (term {followed[0].number})"
            if len(followed) > 1:
                text += f", the first of {counted(len(followed), 'such election')}"
        cited = [*sorted(slow, key=lambda row: -row.took), *(term.since for term in followed)]
        fault = "slow-disk" if syncs else "late-heartbeats"
        yield finding(fault, machine, text, cited, start=start, end=end, count=len(slow))


def slow_answers(evidence: Evidence) -> Iterator[Finding]:
    """Requests that etcd took long for, where it says nothing of its disk: that, its processor, or large requests."""
    for machine, rows in bursts(distinct(evidence.of("slow", by="etcd")), subject):
        # A busy member logs requests over 100 ms all day; only the slowest ones delimit a burst.
        for slow in split(row for row in rows if row.took >= SLOW_S):
            if len(rows) > 1 and not evidence.around(slow, "slow-disk", by="etcd"):
                slow.sort(key=lambda row: -row.took)
                where = "" if machine == "etcd" else f" on {machine}"
                text = f"etcd requests{where} took up to {duration(slow[0].took)}"
                text += f" (over {duration(SLOW_S)} {times(len(slow))})"
                yield finding("slow-answers", machine, text, slow, count=len(slow))
