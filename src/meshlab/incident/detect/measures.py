"""Detect symptoms in Prometheus metrics: etcd, disk and Vault problems, failed scrapes and false alerts."""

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
"""The symptoms that a single series can show, and the component state that each implies."""


def troubles(evidence: Evidence) -> Iterator[Finding]:
    """Detect symptoms that a metric shows directly, such as a missing leader or a slow fsync."""
    measured = (row for row in evidence.of(*_STATES, by="prometheus") if row.keys.get("metric"))
    for (kind, component), group in grouped(measured, lambda row: (row.kind, row.component)).items():
        dated = [row for row in group if row.dated]
        for rows in overlapping(dated, lambda row: (row.time, row.time + row.took + BURST_GAP_S)) or [group]:
            start, end = lasted(rows) if dated else (UNKNOWN, None)
            fault = "full-disk" if kind == "nospace" else kind
            text = f"metrics show: {rows[0].text}"
            yield finding(fault, component, text, rows, start=start, end=end, state=_STATES[kind])


def unread(evidence: Evidence) -> Iterator[Finding]:
    """Detect machines that Prometheus can no longer scrape, and jobs that it never scraped.

    If all targets of a machine stop responding, the machine or the network path to it has failed. If a job is
    down from the first sample while other jobs on the same machines work, the scrape configuration is wrong:
    many programs serve metrics only on 127.0.0.1.
    """
    jobs = _scrapes(evidence)
    scrapes = [row for rows in jobs.values() for row in rows]
    machines = grouped(scrapes, subject)
    scraped = {row.component for row in scrapes if row.keys.get("high")}
    for job, rows in sorted(jobs.items()):
        job_machines = {row.component for row in rows}
        if job and not any(row.keys.get("high") for row in rows) and job_machines & scraped:
            text = (
                f"Prometheus never scraped {job} on {first(sorted(job_machines))}, "
                "although other jobs there work:"
            )
            text += f" check the scrape configuration; this does not show whether {job} is running"
            alerts = (row for row in evidence.of("unhealthy") if row.keys.get("alert") and job in row.text)
            yield finding("observation-gap", job, text, rows, *rows, *alerts, state=None)
    unreachable = {name: rows for name, rows in machines.items() if name in scraped and _stopped(rows)}
    if unreachable and len(unreachable) < len(machines):
        rows = [row for name in unreachable for row in _last(unreachable[name]).values()]
        text = f"all scrapes of {joined(sorted(unreachable))} fail, while other nodes are still scraped"
        name = next(iter(unreachable)) if len(unreachable) == 1 else "machines"
        yield finding("machine-lost", name, text, rows, kind="unhealthy", state=State.UNREACHABLE)


def false_alarms(evidence: Evidence) -> Iterator[Finding]:
    """Detect alerts that report a job as down although all its targets are up.

    Typical causes are a wrong job name in the rule, or ``absent()`` over labels that no series has
    (prometheus-operator/prometheus-operator#1418, #1766).
    """
    targets = _scrapes(evidence)
    for row in evidence.of("unhealthy"):
        name = str(row.keys.get("alert", ""))
        job = str(row.keys.get("job", ""))
        if _AWAY.search(name) and targets.get(job) and all(target.keys.get("low") for target in targets[job]):
            text = f"the alert {name} fires although all {len(targets[job])} targets of {job} are up"
            yield finding(FALSE, job, f"{text}: check its expression", [row], row, *targets[job])


FALSE = "false-alarm"
_AWAY = re.compile(r"Down|Insufficient|Absent|Missing|Unreachable|Disappeared")


def _last(rows: list[Row]) -> Mapping[str, Row]:
    return {str(row.keys.get("target")): row for row in ordered(rows) if row.dated}


def _stopped(rows: list[Row]) -> bool:
    """Return whether a machine has several targets, and the latest scrape of each failed."""
    last = _last(rows)
    return len(last) > 1 and not any(row.keys.get("value") for row in last.values())


def _scrapes(evidence: Evidence) -> dict[str, list[Row]]:
    up = (row for row in evidence.of("unhealthy", "sample") if row.keys.get("metric") == "up")
    return grouped(up, lambda row: str(row.keys.get("job", "")))
