"""What metrics say outright: of etcd, disks and Vault, and of machines and programs that Prometheus cannot read."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping

from meshlab.incident.detect.interface import UNKNOWN, Evidence, Finding, lasted, places, span
from meshlab.incident.detect.words import first, joined
from meshlab.incident.store.rows import Row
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
    for kind, state in _STATES.items():
        of: dict[str, list[Row]] = defaultdict(list)
        for row in evidence.of(kind):
            if row.actor == "prometheus" and row.keys.get("metric"):
                of[row.component].append(row)
        for component, rows in sorted(of.items()):
            dated = [row for row in rows if row.dated]
            start, end = lasted(dated) if dated else (UNKNOWN, None)
            text = f"metrics show: {rows[0].text}"
            fault = "full-disk" if kind == "nospace" else ""
            yield Finding(kind, component, text, start, end, state, places(rows), fault)


def unread(evidence: Evidence) -> Iterator[Finding]:
    """Machines of which Prometheus reads nothing any more, and programs of which it never read anything.

    Of a machine that answered before, and of which then no target answers, something happened to the machine or the way
    there. Where all targets of a job are away from the first sample on, while others of the same machines are read, it
    is how Prometheus asks that is wrong: many programs offer their metrics on 127.0.0.1 only.
    """
    up = [row for row in evidence.of("unhealthy", "sample") if row.keys.get("metric") == "up"]
    machines: dict[str, list[Row]] = defaultdict(list)
    jobs: dict[str, list[Row]] = defaultdict(list)
    for row in up:
        machines[row.component].append(row)
        jobs[str(row.keys.get("job", ""))].append(row)
    read = {row.component for row in up if row.keys.get("high")}
    for job, rows in sorted(jobs.items()):
        places_ = {row.component for row in rows}
        if job and not any(row.keys.get("high") for row in rows) and places_ & read:
            text = (
                f"Prometheus never scraped {job} on {first(sorted(places_))}, although other jobs there work:"
            )
            text += f" check the scrape configuration; this does not show whether {job} is running"
            start, end = span(rows)
            yield Finding(
                "observation-gap", job, text, start, end, None, places([*rows, *_alerts(evidence, job)])
            )
    gone = {name: rows for name, rows in machines.items() if name in read and _stopped(rows)}
    if gone and len(gone) < len(machines):
        rows = [row for name in gone for row in _last(gone[name]).values()]
        text = f"all scrapes of {joined(sorted(gone))} fail, while other nodes are still scraped"
        start, _ = span(rows)
        name = next(iter(gone)) if len(gone) == 1 else "machines"
        yield Finding("unhealthy", name, text, start, None, State.UNREACHABLE, places(rows), "machine-lost")


def false_alarms(evidence: Evidence) -> Iterator[Finding]:
    """Alerts that say that something is away while Prometheus reads all of it: their expression is to be looked at.

    A job under another name than the rule asks for, or an ``absent()`` over labels that nobody has, is enough
    (prometheus-operator/prometheus-operator#1418, #1766).
    """
    targets: dict[str, list[Row]] = defaultdict(list)
    for row in evidence.of("unhealthy", "sample"):
        if row.keys.get("metric") == "up":
            targets[str(row.keys.get("job", ""))].append(row)
    for row in evidence.of("unhealthy"):
        name, job = str(row.keys.get("alert", "")), str(row.keys.get("job", ""))
        if _AWAY.search(name) and targets.get(job) and all(one.keys.get("low") for one in targets[job]):
            text = f"the alert {name} fires although all {len(targets[job])} targets of {job} are up"
            text += ": check its expression"
            start, end = span([row])
            yield Finding(FALSE, job, text, start, end, None, places([row, *targets[job]]))


FALSE = "false-alarm"
_AWAY = re.compile(r"Down|Insufficient|Absent|Missing|Unreachable|Disappeared")


def _last(rows: list[Row]) -> Mapping[str, Row]:
    """Gives the last that was seen of each target."""
    found: dict[str, Row] = {}
    for row in sorted((row for row in rows if row.dated), key=lambda row: row.time):
        found[str(row.keys.get("target"))] = row
    return found


def _stopped(rows: list[Row]) -> bool:
    """Tells whether no target of a machine is read at the end, and more than one was."""
    last = _last(rows)
    return len(last) > 1 and not any(row.keys.get("value") for row in last.values())


def _alerts(evidence: Evidence, job: str) -> list[Row]:
    return [row for row in evidence.of("unhealthy") if row.keys.get("alert") and job in row.text]
