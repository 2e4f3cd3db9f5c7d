"""Detect slow disk syncs, late heartbeats and slow requests in etcd logs."""

from collections.abc import Iterator

from meshlab.base.units import humanize_duration
from meshlab.incident.detect.bursts import build_finding, get_subject, group_bursts, split_bursts
from meshlab.incident.detect.etcd.leaders import list_leader_terms
from meshlab.incident.detect.formatting import format_count, format_occurrences
from meshlab.incident.detect.interface import Evidence, IncidentFinding, deduplicate_rows, get_time_span

ELECTION_WINDOW_S = 10.0
"""An election caused by a stalled leader completes within a few election timeouts (1 s each on Talos)."""
SLOW_REQUEST_S = 1.0
"""Clients notice requests that take this long. etcd logs those over 100 ms."""
LATE_HEARTBEAT_S = 0.1
"""One full heartbeat interval. Shorter delays are noise on a busy machine."""


def detect_slow_disks(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect WAL syncs that took over 1 s, and late heartbeats.

    etcd logs its slow syncs (wal/wal.go, ``warnSyncDuration``). It acknowledges nothing until the WAL is on
    disk. A blocked leader sends no heartbeats, so the followers elect a new one although the network is
    healthy.
    """
    leader_terms = list_leader_terms(evidence)
    for machine, rows in group_bursts(evidence.select("slow-disk", by="etcd"), get_subject):
        syncs = deduplicate_rows(row for row in rows if row.took)
        # "late" is the delay of a leader's heartbeat, in seconds.
        delay_s = max((float(row.keys["late"]) for row in rows if row.keys.get("late")), default=0.0)
        if syncs:
            longest = humanize_duration(max(row.took for row in syncs))
            waited = f"{longest} for it"
            if len(syncs) > 1:
                waited = f"for it {format_occurrences(len(syncs))}, up to {longest}"
            text = f"the disk of {machine} is slow: etcd waited {waited}"
        elif delay_s >= LATE_HEARTBEAT_S:
            text = f"etcd on {machine} was delayed by a slow disk or a busy CPU"
        else:
            continue
        if delay_s:
            text += f"; as leader, it sent heartbeats up to {humanize_duration(delay_s)} late"
        slow_rows = syncs or [row for row in rows if row.keys.get("late")]
        start, end = get_time_span(slow_rows)
        elections = [
            term
            for term in leader_terms
            if end
            and term.previous_leader == machine != term.leader
            and start[0] < term.start_row.time < end[1] + ELECTION_WINDOW_S
        ]
        if elections:
            text += f"; {elections[0].leader} was elected in its place (term {elections[0].number})"
            if len(elections) > 1:
                text += f", the first of {format_count(len(elections), 'such election')}"
        cited_rows = [*sorted(slow_rows, key=lambda row: -row.took), *(term.start_row for term in elections)]
        fault = "slow-disk" if syncs else "late-heartbeats"
        yield build_finding(fault, machine, text, cited_rows, start=start, end=end, count=len(slow_rows))


def detect_slow_requests(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect slow requests without a slow-sync warning. The cause may be the disk, the CPU or large requests."""
    for machine, rows in group_bursts(deduplicate_rows(evidence.select("slow", by="etcd")), get_subject):
        # A busy member logs requests over 100 ms all day; only the slowest ones delimit a burst.
        for slow_rows in split_bursts(row for row in rows if row.took >= SLOW_REQUEST_S):
            if len(rows) > 1 and not evidence.select_around(slow_rows, "slow-disk", by="etcd"):
                slow_rows.sort(key=lambda row: -row.took)
                location_suffix = "" if machine == "etcd" else f" on {machine}"
                text = f"etcd requests{location_suffix} took up to {humanize_duration(slow_rows[0].took)}"
                text += f" (over {humanize_duration(SLOW_REQUEST_S)} {format_occurrences(len(slow_rows))})"
                yield build_finding("slow-answers", machine, text, slow_rows, count=len(slow_rows))
