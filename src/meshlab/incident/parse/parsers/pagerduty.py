"""Parse PagerDuty's incidents: its CSV exports, and its webhook payloads of versions 1 to 3.

A page is an alert with the incident's title. Its trigger, acknowledgement and resolution are records of their own,
which the field ``page`` joins.
"""

import re
from datetime import datetime, timedelta
from typing import NamedTuple

from meshlab.base.parsing import cells
from meshlab.base.parsing.coercion import as_mapping, as_mappings
from meshlab.base.parsing.table import CsvTable, TableRow, parse_table
from meshlab.incident.parse.parsers.alerts import make_alert_record
from meshlab.incident.parse.parsers.interface import Item, LogRecord
from meshlab.incident.parse.timestamps import ParsedTimestamp, parse_iso_timestamp
from meshlab.model import InputError

_STATE_BY_ACTION = {
    **dict.fromkeys(("trigger", "triggered", "reopen", "reopened"), "firing"),
    **dict.fromkeys(("acknowledge", "acknowledged"), "acknowledged"),
    **dict.fromkeys(("resolve", "resolved"), "resolved"),
}
_COLUMNS = {
    "firing": ("created on", "created at", "created", "triggered at", "triggered on", "triggered"),
    "acknowledged": ("acknowledged at", "acknowledged on", "first acknowledged at", "first ack at"),
    "resolved": ("resolved on", "resolved at"),
    "seconds-to-acknowledged": ("seconds to first ack", "tta", "time to acknowledge", "time to first ack"),
    "seconds-to-resolved": ("seconds to resolve", "ttr", "time to resolve"),
    "acknowledged-by": ("acknowledged by user names", "acknowledged user names"),
}
"""The columns of the incidents report, of the analytics export and of the Insights export. Times are named by state."""
_TITLE_COLUMNS = ("title", "description", "summary", "incident-title", "incident")
_TRIGGER_PATTERN = re.compile("created|triggered", re.I)
"""Saves parsing a large table of metrics twice."""
_MAX_ZONE_DIFFERENCE = timedelta(days=1)
_SECONDS_BY_UNIT = {"": 1, "s": 1, "sec": 1, "seconds": 1, "min": 60, "minutes": 60}


class PageEvent(NamedTuple):
    """A change of a page in an export. `time` is naive if the export states no zone.

    If the export has only the time that has passed since the trigger, that is `delay_s`, and `time` is the trigger's.
    """

    line: int
    time: datetime
    delay_s: float | None
    record: LogRecord


def parse_page_payload(item: Item) -> list[LogRecord] | None:
    """Parse a webhook payload of version 3, a message of an earlier one, or an event that was sent to PagerDuty."""
    event = as_mapping(item.get("event")) or item
    if "event_action" in event:
        details = as_mapping(event.get("payload"))
        incident: Item = {"title": details.get("summary"), "id": event.get("dedup_key")}
        return [_make_record(incident, str(event["event_action"]), details.get("timestamp"))]
    resource, _, action = str(event.get("event_type") or event.get("event") or event.get("type")).partition(
        "."
    )
    data = as_mapping(event.get("data"))
    incident = as_mapping(event.get("incident")) or as_mapping(data.get("incident")) or data
    time = event.get("occurred_at") or event.get("created_on")
    if resource != "incident" or not incident or not time:
        return None
    entry = next(iter(as_mappings(event.get("log_entries"))), event)
    return [_make_record(incident, action, time, str(as_mapping(entry.get("agent")).get("summary") or ""))]


def read_page_table(text: str, file: str) -> CsvTable | None:
    """Return a table if it is an export of incidents, and otherwise None. Its `skipped` lists what is invalid."""
    try:
        table = (
            parse_table(text, file, _COLUMNS, skipped=[]) if _TRIGGER_PATTERN.search(text, 0, 8192) else None
        )
    except InputError:
        return None
    if table is None:
        return None
    has_title = not set(_TITLE_COLUMNS).isdisjoint(table.columns)
    has_times = "firing" in table.columns and len(_COLUMNS.keys() & table.columns) > 1
    return table if has_title and has_times else None


def list_page_events(table: CsvTable) -> list[PageEvent]:
    """Return the trigger, the acknowledgement and the resolution of each row, where it has them."""
    states = dict.fromkeys(_STATE_BY_ACTION.values())
    is_day_first = cells.detect_day_first(row[state] for row in table.rows for state in states)
    events = []
    for row in table.rows:
        title = next(filter(None, (row[column] for column in _TITLE_COLUMNS)), "")
        try:
            trigger = cells.parse_written_date(row["firing"], is_day_first)
        except ValueError as error:
            table.reject([table.problem(row, str(error))])
            continue
        # The same page has the same identity in a later export.
        incident = {"title": title, "id": f"{row['id'] or title} {trigger}", "urgency": row["urgency"]}
        reached_by_state: dict[str, tuple[datetime, float | None]] = {"firing": (trigger, None)}
        for state in ("acknowledged", "resolved"):
            try:
                if reached := _read_time(table, row, state, trigger, is_day_first):
                    reached_by_state[state] = reached
            except ValueError as error:
                table.reject([table.problem(row, str(error))])
        offsets = [
            time.replace(tzinfo=None) - trigger.replace(tzinfo=None) for time, _ in reached_by_state.values()
        ]
        if min(offsets) < -_MAX_ZONE_DIFFERENCE or max(offsets) > cells.MISTYPED_YEAR:
            table.reject([table.problem(row, "its dates contradict each other")])
            continue
        for state, reached in reached_by_state.items():
            who = row["acknowledged-by"] if state == "acknowledged" else ""
            events.append(PageEvent(row.line, *reached, _make_page_record(incident, state, None, who)))
    return events


def _read_time(
    table: CsvTable, row: TableRow, state: str, trigger: datetime, is_day_first: bool | None
) -> tuple[datetime, float | None] | None:
    """Return the `time` and `delay_s` of a `PageEvent`, or None if the row did not reach that state."""
    if row[state].lower() not in cells.MISSING:
        return cells.parse_written_date(row[state], is_day_first), None
    column = f"seconds-to-{state}"
    if row[column].lower() in cells.MISSING:
        for text in (row[state], row[column]):
            if text.lower() not in cells.NO_SAMPLE:
                raise ValueError(f"{text!r} does not say when the page was {state}")
        return None
    amount, unit = cells.parse_amount(row[column], table.decimal or ".")
    unit = (unit or table.units.get(column, "")).lower().removeprefix("in ")
    if unit not in _SECONDS_BY_UNIT:
        raise ValueError(f"unknown unit {unit!r}; use seconds")
    return trigger, amount * _SECONDS_BY_UNIT[unit]


def _make_record(incident: Item, action: str, time: object, who: str = "") -> LogRecord:
    timestamp = parse_iso_timestamp(str(time))
    if action not in _STATE_BY_ACTION:
        return LogRecord(f"PagerDuty reports incident.{action}", timestamp, "debug", "pagerduty")
    return _make_page_record(incident, _STATE_BY_ACTION[action], timestamp, who)


def _make_page_record(incident: Item, state: str, timestamp: ParsedTimestamp | None, who: str) -> LogRecord:
    subject = as_mapping(incident.get("trigger_summary_data")).get("subject")
    title = incident.get("title") or incident.get("description") or subject
    labels = {"alertname": title, "severity": incident.get("urgency") or ""}
    fields = {"page": str(incident.get("id") or title), "is_delayed": True} | ({"who": who} if who else {})
    return make_alert_record(labels, state, timestamp, 0.0, **fields)._replace(program="pagerduty")
