"""What kernels and programs say of a machine itself: disks that are full or broken, processors that stand still."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping

from meshlab.incident.detect.chains.nodes import chain, program
from meshlab.incident.detect.interface import Evidence, Finding, distinct, machine_of, places, span
from meshlab.incident.detect.words import first, short, times
from meshlab.incident.store.rows import Row
from meshlab.model.states import State
from meshlab.model.units import duration

_DAMAGED = re.compile(r"(?:XFS|EXT4-fs|BTRFS)\b(?!.*I/O error).*(?:[Cc]orrupt|xfs_repair|fsck)", re.S)
"""A file system that is not as it should be, by a hard end as a rule: the disk itself may be well."""
_BAD = ("error", "critical")


def full(evidence: Evidence) -> Iterator[Finding]:
    """A disk without room under any program but etcd and the nodes of chains, which have rules of their own."""
    for machine, rows in _by_machine(evidence, "nospace").items():
        rows = [
            row
            for row in rows
            if row.actor != "etcd" and not row.keys.get("database") and not chain(program(row))
        ]
        if rows:
            text = f"a disk of {machine} is full{_devices(rows)} ({times(len(rows))})"
            if all(row.keys.get("freed") for row in rows):
                text = f"a disk of {machine} is nearly full, and deleting images did not make enough room: it"
                text += f" {rows[-1].keys['freed']} ({times(len(rows))})"
            start, _ = span(rows)
            yield Finding("nospace", machine, text, start, None, State.DEGRADED, places(rows), "full-disk")


def broken(evidence: Evidence) -> Iterator[Finding]:
    """A disk, its file system, memory or a processor that reports errors; what was corrected by itself is none."""
    for machine, rows in _by_machine(evidence, "hardware").items():
        text = f"{machine} reports errors of its hardware{_devices(rows)} ({times(len(rows))}): {rows[0].text[:160]}"
        start, _ = span(rows)
        fault = "filesystem" if all(_DAMAGED.search(row.text) for row in rows) else ""
        yield Finding("hardware", machine, text, start, None, State.DEGRADED, places(rows), fault)


def failed(evidence: Evidence) -> Iterator[Finding]:
    """A kernel that met an error of its own, or gave up: what ran on the machine ends with it, or soon after.

    One error is told in many lines; the first says what it is.
    """
    for machine, rows in _by_machine(evidence, "crash").items():
        rows = [row for row in rows if row.actor == "kernel" and row.severity == "critical"]
        if rows:
            text = f"the kernel of {machine} failed: {short(rows[0].text)}"
            start, end = span(rows)
            yield Finding("crash", machine, text, start, end, State.DEGRADED, places(rows), "kernel-failed")


def stood_still(evidence: Evidence) -> Iterator[Finding]:
    """A machine whose processors or tasks stood still for many seconds: to the others it was away meanwhile.

    A virtual machine does so when its host takes the processor away, or while its memory is moved (kernel/watchdog.c,
    kernel/hung_task.c).
    """
    for machine, rows in _by_machine(evidence, "stalled").items():
        longest = max(row.took for row in rows)
        text = f"{machine} stood still {times(len(rows))}"
        text += f", for up to {duration(longest)}" if longest else ""
        start, end = span(rows)
        yield Finding("stalled", machine, text, start, end, State.DEGRADED, places(rows))


def slow(evidence: Evidence) -> Iterator[Finding]:
    """A disk that the kernel waited for in vain: each request is sent again after 30 s (``nvme_core.io_timeout``)."""
    for machine, rows in _by_machine(evidence, "slow-disk").items():
        rows = [row for row in rows if row.actor == "kernel"]
        if rows:
            text = (
                f"a disk of {machine} does not answer its kernel in time{_devices(rows)} ({times(len(rows))})"
            )
            start, end = span(rows)
            yield Finding("slow-disk", machine, text, start, end, State.DEGRADED, places(rows))


def crowded(evidence: Evidence) -> Iterator[Finding]:
    """A kernel whose table of connections or of neighbours is full: what is new is dropped, what is open goes on."""
    for machine, rows in _by_machine(evidence, "overload").items():
        rows = [
            row for row in rows if row.actor == "kernel" and (row.keys.get("table") or row.keys.get("table_"))
        ]
        if rows:
            text = f"the kernel of {machine} drops packets ({times(len(rows))}): {rows[0].text}"
            start, end = span(rows)
            yield Finding(
                "overload", machine, text, start, end, State.DEGRADED, places(rows), "connections-full"
            )


def files(evidence: Evidence) -> Iterator[Finding]:
    """Programs that may open no more files, or watch no more (inotify): the limit is the machine's, or their own."""
    for machine, rows in _by_machine(evidence, "overload", "crash").items():
        rows = [row for row in rows if row.keys.get("files") and not chain(program(row))]
        if rows:
            text = f"a program of {machine} may open no more files or watches ({times(len(rows))})"
            text += f": {short(rows[0].text)}"
            start, end = span(rows)
            yield Finding("limit", machine, text, start, end, State.DEGRADED, places(rows), "open-files")


def ports(evidence: Evidence) -> Iterator[Finding]:
    """Programs that get no local port for a new connection (connect(2), EADDRNOTAVAIL); what is open goes on."""
    for machine, rows in _by_machine(evidence, "overload", "lease").items():
        if rows := [row for row in rows if row.keys.get("ports")]:
            text = f"a program of {machine} gets no port for a new connection ({times(len(rows))})"
            start, end = span(rows)
            yield Finding("limit", machine, text, start, end, State.DEGRADED, places(rows), "ports-used-up")


def _by_machine(evidence: Evidence, *kinds: str) -> Mapping[str, list[Row]]:
    of: dict[str, list[Row]] = defaultdict(list)
    for row in distinct(evidence.of(*kinds)):
        if row.severity in _BAD:
            of[machine_of(row)].append(row)
    return dict(sorted(of.items()))


def _devices(rows: list[Row]) -> str:
    names = sorted({str(row.keys["device"]) for row in rows if row.keys.get("device")})
    return f" ({first(names)})" if names else ""
