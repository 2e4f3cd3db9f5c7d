"""What metrics say outright: of etcd, disks and Vault, and of machines and programs that Prometheus cannot read."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from meshlab.incident.catalogue.interface import BURST_GAP_S
from meshlab.incident.detect.bursts import finding, grouped, overlapping, subject
from meshlab.incident.detect.formatting import first, joined
from meshlab.incident.detect.interface import UNKNOWN, Evidence, Finding, lasted
from meshlab.incident.store.rows import Row, ordered
from meshlab.model.states import State

_STATES = {
    "no-leader": State.NO_LEADER,
    "slow-disk": State.DEGRADED,
    "learner-stuck": State.DEGRADED,
    "sealed": State.SEALED,
    "nospace": State.DEGRADED,
    "throttled": State.DEGRADED,
}
"""Kinds of trouble that one series decides by itself, and how what it is of stands then."""


def troubles(evidence: Evidence) -> Iterator[Finding]:
    """Trouble that a metric measures: a gauge that says no leader, a sync of the disk that took half a second."""
    measured = (row for row in evidence.of(*_STATES, by="prometheus") if row.keys.get("metric"))
    for (kind, component), own in grouped(measured, lambda row: (row.kind, row.component)).items():
        dated = [row for row in own if row.dated]
        for rows in overlapping(dated, lambda row: (row.time, row.time + row.took + BURST_GAP_S)) or [own]:
            start, end = lasted(rows) if dated else (UNKNOWN, None)
            fault = "full-disk" if kind == "nospace" else kind
            text = f"metrics show: {rows[0].text}"
            yield finding(fault, component, text, rows, start=start, end=end, state=_STATES[kind])


def unread(evidence: Evidence) -> Iterator[Finding]:
    """Machines of which Prometheus reads nothing any more, and programs of which it never read anything.

    Of a machine that answered before, and of which then no target answers, something happened to the machine or the way
    there. Where all targets of a job are away from the first sample on, while others of the same machines are read, it
    is how Prometheus asks that is wrong: many programs offer their metrics on 127.0.0.1 only.
    """
    jobs = _scrapes(evidence)
    up = [row for rows in jobs.values() for row in rows]
    machines = grouped(up, subject)
    read = {row.component for row in up if row.keys.get("high")}
    for job, rows in sorted(jobs.items()):
        places_ = {row.component for row in rows}
        if job and not any(row.keys.get("high") for row in rows) and places_ & read:
            text = (
                f"Prometheus never scraped {job} on {first(sorted(places_))}, although other jobs there work:"
            )
            text += f" check the scrape configuration; this does not show whether {job} is running"
            alerts = (row for row in evidence.of("unhealthy") if row.keys.get("alert") and job in row.text)
            yield finding("observation-gap", job, text, rows, *rows, *alerts, state=None)
    gone = {name: rows for name, rows in machines.items() if name in read and _stopped(rows)}
    if gone and len(gone) < len(machines):
        rows = [row for name in gone for row in _last(gone[name]).values()]
        text = f"all scrapes of {joined(sorted(gone))} fail, while other nodes are still scraped"
        name = next(iter(gone)) if len(gone) == 1 else "machines"
        yield finding("machine-lost", name, text, rows, kind="unhealthy", state=State.UNREACHABLE)


def false_alarms(evidence: Evidence) -> Iterator[Finding]:
    """Alerts that say that something is away while Prometheus reads all of it: their expression is to be looked at.

    A job under another name than the rule asks for, or an ``absent()`` over labels that nobody has, is enough
    (prometheus-operator/prometheus-operator#1418, #1766).
    """
    targets = _scrapes(evidence)
    for row in evidence.of("unhealthy"):
        name = str(row.keys.get("alert", ""))
        job = str(row.keys.get("job", ""))
        if _AWAY.search(name) and targets.get(job) and all(one.keys.get("low") for one in targets[job]):
            text = f"the alert {name} fires although all {len(targets[job])} targets of {job} are up"
            yield finding(FALSE, job, f"{text}: check its expression", [row], row, *targets[job])


FALSE = "false-alarm"
_AWAY = re.compile(r"Down|Insufficient|Absent|Missing|Unreachable|Disappeared")


def _last(rows: list[Row]) -> Mapping[str, Row]:
    """Gives the last that was seen of each target."""
    return {str(row.keys.get("target")): row for row in ordered(rows) if row.dated}


def _stopped(rows: list[Row]) -> bool:
    """Tells whether no target of a machine is read at the end, and more than one was."""
    last = _last(rows)
    return len(last) > 1 and not any(row.keys.get("value") for row in last.values())


def _scrapes(evidence: Evidence) -> dict[str, list[Row]]:
    up = (row for row in evidence.of("unhealthy", "sample") if row.keys.get("metric") == "up")
    return grouped(up, lambda row: str(row.keys.get("job", "")))
