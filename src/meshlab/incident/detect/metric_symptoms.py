"""Detect symptoms in Prometheus metrics: etcd, disk and Vault problems, failed scrapes and false alerts.

Each row summarizes a run of samples that lasts `took` seconds. Its keys ``low``, ``high`` and ``value`` are the
minimum, maximum and last value.
"""

import re
from collections.abc import Iterator, Mapping
from itertools import zip_longest

from meshlab.base.units import humanize_bytes, humanize_duration
from meshlab.incident.catalogue.interface import BURST_GAP_S
from meshlab.incident.detect.bursts import RowBurst, build_finding, get_subject, group_by, group_overlapping
from meshlab.incident.detect.chains.nodes import identify_target_chain
from meshlab.incident.detect.formatting import format_time_suffix, join_names, summarize_names
from meshlab.incident.detect.interface import Evidence, IncidentFinding, get_time_span
from meshlab.incident.store.rows import EvidenceRow, sort_rows
from meshlab.model.states import State
from meshlab.model.tables.metrics import MIN_FREE_FRACTION, identify_metric

MIN_DOWN_S = 300.0
"""A target can be away for this long during a reboot."""
FULL_BYTES = 1 << 30
"""geth shuts down at about this much free space."""
FILL_HORIZON_S = 6 * 3600.0
_CLAIM_PATTERN = re.compile(r'\b(namespace|persistentvolumeclaim)="([^"]*)"')
_STATE_BY_KIND = {
    "no-leader": State.NO_LEADER,
    "slow-disk": State.DEGRADED,
    "learner-stuck": State.DEGRADED,
    "sealed": State.SEALED,
    "nospace": State.DEGRADED,
}
"""The symptoms that a single series can show, and the component state that each implies."""


def detect_metric_symptoms(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect symptoms that a metric shows directly, such as a missing leader or a slow fsync."""
    metric_rows = evidence.select(*_STATE_BY_KIND, by="prometheus", having="metric")
    for (kind, component), group in group_by(metric_rows, lambda row: (row.kind, row.component)).items():
        dated = [row for row in group if row.dated]
        periods = group_overlapping(dated, lambda row: (row.time, row.time + row.took + BURST_GAP_S))
        for rows in periods or [group]:
            start, end = get_time_span(rows)
            fault = "full-disk" if kind == "nospace" else kind
            text = f"metrics show: {rows[0].text}{format_time_suffix(rows[0], 'since')}"
            before = rows[0].keys.get("first")
            if before is not None and before < rows[0].keys["low"] < rows[0].keys["high"]:
                text += f"; it was {before:.3g} before"
            yield build_finding(
                fault, component, text, rows, start=start, end=end, state=_STATE_BY_KIND[kind]
            )


def detect_full_volumes(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect claims that end with little free space. If the size is unknown, the rate of filling decides."""
    claims: dict[tuple[str, str], dict[str, EvidenceRow]] = {}
    for row in evidence.select("sample"):
        metric = identify_metric(str(row.keys.get("metric")))
        if metric.system == "volume" and row.keys.get("value") is not None:
            labels = dict(_CLAIM_PATTERN.findall(row.keys["series"]))
            claim = labels.get("namespace", ""), labels.get("persistentvolumeclaim", row.component)
            claims.setdefault(claim, {})[metric.quantity] = row
    for (namespace, name), rows in claims.items():
        values = {quantity: row.keys["value"] for quantity, row in rows.items()}
        size = values.get("capacity", 0)
        if "free-bytes" in rows:
            row, free = rows["free-bytes"], values["free-bytes"]
        elif size and "used-bytes" in rows:
            row, free = rows["used-bytes"], max(size - values["used-bytes"], 0)
        else:
            continue
        fills_soon = (row.keys["first"] - free) * FILL_HORIZON_S > free * row.took >= free * MIN_DOWN_S
        if free < MIN_FREE_FRACTION * size or (not size and (fills_soon or not free)):
            fault = "full-disk" if free < min(FULL_BYTES, size / 100 or 1) else "volume-nearly-full"
            amount = f"{humanize_bytes(free)} of {humanize_bytes(size)}" if size else humanize_bytes(free)
            text = f"{name} has {amount} free, according to {row.keys['metric']}"
            last = get_time_span([row])[1]
            details = {"namespace": namespace} if namespace else {}
            yield build_finding(fault, name, text, [row], start=last, details=details)


def detect_scrape_failures(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect targets and machines that Prometheus can no longer scrape, and jobs that it never scraped.

    If all targets of a machine stop responding, the machine or the network path to it has failed. If a job is
    down from the first sample while other jobs on the same machines work, the scrape configuration is wrong:
    many programs serve metrics only on 127.0.0.1.
    """
    jobs = _group_scrapes_by_job(evidence)
    scrapes = [row for rows in jobs.values() for row in rows]
    machines = group_by(scrapes, get_subject)
    scraped_machines = {row.component for row in scrapes if row.keys.get("high")}
    for job, rows in sorted(jobs.items()):
        job_machines = {row.component for row in rows}
        if job and not any(row.keys.get("high") for row in rows) and job_machines & scraped_machines:
            text = f"Prometheus never scraped {job} on {summarize_names(sorted(job_machines))}"
            text += ", although other jobs there work: check the scrape configuration"
            text += f"; this does not show whether {job} is running"
            alerts = (row for row in evidence.select("unhealthy", having="alert") if job in row.text)
            yield build_finding("observation-gap", job, text, rows, *rows, *alerts, state=None)
            del jobs[job]
    unreachable = {
        name: rows
        for name, rows in machines.items()
        if name in scraped_machines and _are_all_targets_down(rows)
    }
    if unreachable and len(unreachable) < len(machines):
        rows = [row for name in unreachable for row in _get_latest_by_target(unreachable[name]).values()]
        text = f"all scrapes of {join_names(sorted(unreachable))} fail, while other nodes are still scraped"
        name = next(iter(unreachable)) if len(unreachable) == 1 else "machines"
        yield build_finding("machine-lost", name, text, rows, kind="unhealthy", state=State.UNREACHABLE)
        scrapes = [row for row in scrapes if get_subject(row) not in unreachable]
    yield from _find_down_targets([row for row in scrapes if str(row.keys.get("job", "")) in jobs])


def _find_down_targets(scrapes: list[EvidenceRow]) -> Iterator[IncidentFinding]:
    """Yield the long failures of single targets. Those of a chain's target are among its replica's states."""
    for rows in group_by(scrapes, lambda row: row.keys["series"]).values():
        for row, after in zip_longest(rows, rows[1:]):
            if row.keys.get("high") == 0 and row.took >= MIN_DOWN_S and not identify_target_chain(row):
                text = f"{row.text} for {humanize_duration(row.took)}{format_time_suffix(row, 'from')}"
                burst = RowBurst([row])
                burst.recovery = after if after and after.keys.get("low") else None
                yield build_finding("target-down", get_subject(row), text, burst)


def detect_false_alerts(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect alerts that report a job as down although all its targets are up.

    Typical causes are a wrong job name in the rule, or ``absent()`` over labels that no series has
    (prometheus-operator/prometheus-operator#1418, #1766).
    """
    targets = _group_scrapes_by_job(evidence)
    for row in evidence.select("unhealthy"):
        name = str(row.keys.get("alert", ""))
        job = str(row.keys.get("job", ""))
        scrapes = targets.get(job)
        if _DOWN_ALERT_PATTERN.search(name) and scrapes and all(one.keys.get("low") for one in scrapes):
            text = f"the alert {name} fires although all {len(scrapes)} targets of {job} are up"
            text += ": check its expression"
            cited_rows = (row, *scrapes)
            yield build_finding(FALSE_ALARM_KIND, job, text, [row], *cited_rows)


FALSE_ALARM_KIND = "false-alarm"
_DOWN_ALERT_PATTERN = re.compile(r"Down|Insufficient|Absent|Missing|Unreachable|Disappeared")


def _get_latest_by_target(rows: list[EvidenceRow]) -> Mapping[str, EvidenceRow]:
    return {str(row.keys.get("target")): row for row in sort_rows(rows) if row.dated}


def _are_all_targets_down(rows: list[EvidenceRow]) -> bool:
    """Return whether a machine has several targets, and the latest scrape of each failed."""
    latest_by_target = _get_latest_by_target(rows)
    return len(latest_by_target) > 1 and not any(row.keys.get("value") for row in latest_by_target.values())


def _group_scrapes_by_job(evidence: Evidence) -> dict[str, list[EvidenceRow]]:
    scrape_rows = (row for row in evidence.select("unhealthy", "sample") if row.keys.get("metric") == "up")
    return group_by(scrape_rows, lambda row: str(row.keys.get("job", "")))
