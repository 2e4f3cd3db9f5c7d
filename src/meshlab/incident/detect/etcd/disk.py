"""Detect slow disk syncs, late heartbeats and slow requests in etcd logs."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.incident.detect.bursts import bursts, finding, split, subject
from meshlab.incident.detect.etcd.leaders import terms
from meshlab.incident.detect.formatting import counted, times
from meshlab.incident.detect.interface import UNKNOWN, Evidence, Finding, distinct, lasted
from meshlab.model.units import duration

FOLLOWS_S = 10.0
"""An election caused by a stalled leader completes within a few election timeouts (1 s each on Talos)."""
SLOW_S = 1.0
"""Clients notice requests that take this long. etcd logs those over 100 ms."""
LATE_S = 0.1
"""One full heartbeat interval. Shorter delays are noise on a busy machine."""


def slow_disk(evidence: Evidence) -> Iterator[Finding]:
    """Detect WAL syncs that took over 1 s, and late heartbeats.

    etcd logs its slow syncs (wal/wal.go, ``warnSyncDuration``). It acknowledges nothing until the WAL is on
    disk. A blocked leader sends no heartbeats, so the followers elect a new one although the network is
    healthy.
    """
    leader_terms = terms(evidence)
    for machine, rows in bursts(evidence.of("slow-disk", by="etcd"), subject):
        syncs = distinct(row for row in rows if row.took)
        delay_s = max((float(row.keys["late"]) for row in rows if row.keys.get("late")), default=0.0)
        if syncs:
            longest = duration(max(row.took for row in syncs))
            waited = (
                f"{longest} for it" if len(syncs) == 1 else f"for it {times(len(syncs))}, up to {longest}"
            )
            text = f"the disk of {machine} is slow: etcd waited {waited}"
        elif delay_s >= LATE_S:
            text = f"etcd on {machine} was delayed by a slow disk or a busy CPU"
        else:
            continue
        if delay_s:
            text += f"; as leader, it sent heartbeats up to {duration(delay_s)} late"
        slow = syncs or [row for row in rows if row.keys.get("late")]
        start, end = lasted(row for row in slow if row.dated) if slow[0].dated else (UNKNOWN, None)
        elections = [
            term
            for term in leader_terms
            if end
            and term.before == machine != term.leader
            and start[0] < term.since.time < end[1] + FOLLOWS_S
        ]
        if elections:
            text += f"; {elections[0].leader} was elected in its place (term {elections[0].number})"
            if len(elections) > 1:
                text += f", the first of {counted(len(elections), 'such election')}"
        cited = [*sorted(slow, key=lambda row: -row.took), *(term.since for term in elections)]
        fault = "slow-disk" if syncs else "late-heartbeats"
        yield finding(fault, machine, text, cited, start=start, end=end, count=len(slow))


def slow_answers(evidence: Evidence) -> Iterator[Finding]:
    """Detect slow requests without a slow-sync warning. The cause may be the disk, the CPU or large requests."""
    for machine, rows in bursts(distinct(evidence.of("slow", by="etcd")), subject):
        # A busy member logs requests over 100 ms all day; only the slowest ones delimit a burst.
        for slow in split(row for row in rows if row.took >= SLOW_S):
            if len(rows) > 1 and not evidence.around(slow, "slow-disk", by="etcd"):
                slow.sort(key=lambda row: -row.took)
                where = "" if machine == "etcd" else f" on {machine}"
                text = f"etcd requests{where} took up to {duration(slow[0].took)}"
                text += f" (over {duration(SLOW_S)} {times(len(slow))})"
                yield finding("slow-answers", machine, text, slow, count=len(slow))
