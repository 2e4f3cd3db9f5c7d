"""Parse alerts from Alertmanager's webhooks and API, from Prometheus's API, and from the ``ALERTS`` series.

A record lasts from the alert's start until its end, or until it was last known to be active. The sources date the
start differently. Alertmanager gives the time at which the alert fired. Prometheus gives the time at which its
condition began to hold, which is earlier by the rule's ``for``. The field ``is_delayed`` marks the former.
"""

from collections.abc import Mapping
from typing import Any

from meshlab.base.messages.sanitize import sanitize_text
from meshlab.base.parsing.coercion import as_mapping, as_mappings
from meshlab.incident.parse.parsers.interface import Item, LogRecord
from meshlab.incident.parse.timestamps import ParsedTimestamp, parse_iso_timestamp

SUBJECT_LABELS = ("instance", "node", "pod", "server", "destination_workload")
_KEPT_LABELS = ("job", "workload", "replica", "site")


def get_subject(labels: Mapping[str, Any]) -> str:
    """Return the first of the `SUBJECT_LABELS` that a series or alert has."""
    return str(next((labels[name] for name in SUBJECT_LABELS if labels.get(name)), ""))


def parse_alerts(item: Item) -> list[LogRecord] | None:
    """Parse an alert, a group of Alertmanager's API, or a response of Prometheus's ``/alerts`` or ``/rules``."""
    if isinstance(item.get("labels"), dict):
        entries = [item, *as_mappings(item.get("alerts"))]
        if records := [_parse_alertmanager(entry) for entry in entries if "startsAt" in entry]:
            return records
    if "ruleName" in item and "evalMatches" in item:  # Grafana's legacy alerting sends no time.
        state = "resolved" if item.get("state") == "ok" else "firing"
        return [make_alert_record({"alertname": item["ruleName"]}, state, None)]
    data = as_mapping(item.get("data") if item.get("status") == "success" else None)
    rules = [rule for group in as_mappings(data.get("groups")) for rule in as_mappings(group.get("rules"))]
    if "alerts" not in data and not rules:
        return None
    return [
        make_alert_record(
            as_mapping(entry.get("labels")), str(entry.get("state")), _parse_time(entry, "activeAt")
        )
        for parent in (data, *rules)
        for entry in as_mappings(parent.get("alerts"))
    ]


def make_alert_record(
    labels: Mapping[str, Any], state: str, end: ParsedTimestamp | None, duration_s: float = 0.0, **fields: Any
) -> LogRecord:
    """Build a record for an alert, which may be a false alarm."""
    name, subject = (
        sanitize_text(str(labels.get("alertname") or "?"), single_line=True).strip(),
        get_subject(labels),
    )
    fields |= {"alert": name, "state": state, "severity": labels.get("severity", ""), "target": subject}
    # Prometheus renames a label if the scrape target has one of that name.
    values = {key: labels.get(f"exported_{key}") or labels.get(key) for key in _KEPT_LABELS}
    fields |= {key: str(value) for key, value in values.items() if value}
    is_firing = state in ("firing", "active")
    text = f"the alert {name} {'fires' if is_firing else 'is ' + (state or 'there')}"
    kind, level = ("unhealthy", "warning") if is_firing else ("sample", "info")
    return LogRecord(text, end, level, "prometheus", subject, kind, fields, duration_s)


def _parse_alertmanager(entry: Item) -> LogRecord:
    """The ``endsAt`` of an alert that still fires is the year 1, or a time at which it would expire."""
    start, end, updated = (_parse_time(entry, key) for key in ("startsAt", "endsAt", "updatedAt"))
    status = entry.get("status")
    is_from_api = isinstance(status, dict)
    status = str(status).strip().lower()
    has_expired = end and (end <= updated if updated else not is_from_api)
    is_resolved = status == "resolved" or (status != "firing" and has_expired)
    last = end if is_resolved and end else updated
    duration_s = max(last.seconds - start.seconds, 0.0) if start and last else 0.0
    state = "resolved" if is_resolved else "firing"
    return make_alert_record(
        as_mapping(entry.get("labels")), state, last if duration_s else start, duration_s, is_delayed=True
    )


def _parse_time(entry: Item, key: str) -> ParsedTimestamp | None:
    time = parse_iso_timestamp(str(entry.get(key)))
    return time if time and time.seconds > 0 else None
