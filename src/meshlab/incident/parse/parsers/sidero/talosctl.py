"""Parse talosctl tables and service details (Talos 1.0 to 1.14, cmd/talosctl/cmd/talos/*.go)."""

import re
from collections.abc import Iterator, Mapping
from typing import Any

from meshlab.importers.snapshot.files.talos import service_record
from meshlab.incident.parse.parsers.etcd import normalize_member_id
from meshlab.incident.parse.parsers.interface import Item, LogRecord, omit_keys
from meshlab.incident.parse.parsers.sidero.machine import (
    LEARNER_ERROR,
    classify_service_state,
    format_plain,
    make_machine_event,
)
from meshlab.incident.parse.parsers.sidero.resources import parse_resource_row
from meshlab.incident.parse.parsers.state import with_state
from meshlab.incident.parse.timestamps import parse_iso_timestamp, parse_log_duration

_AGE_SUFFIX_PATTERN = re.compile(r"(?:\((\S+) ago\)|(\S+) ago)$")
_SERVICE_EVENT = re.compile(r"\[(\w+)\]: (.*)")
_ROW_TYPE_BY_HEADING = {
    "cpu-time": "process",
    "memory(mb)": "container",
    "percent used": "mount",
    "buffers": "memory",
    "usage": "volume",
    "response": "answer",
    "ack": "upgrade",
}
"""Plain state tables, each identified by a heading that no other program uses."""


def parse_talosctl_row(cells: Mapping[str, str]) -> LogRecord | None:
    """Parse a row of any talosctl table."""
    if cells.keys() >= {"namespace", "type", "id", "version"} and ("node" in cells or "*" in cells):
        return parse_resource_row(cells, "talos")
    if cells.keys() >= {"service", "state", "health", "last event"}:
        return _parse_service_row(cells)
    if "ntp-server-time" in cells:
        return _parse_time_row(cells)
    if "event" in cells and "source" in cells:
        return _parse_event_row(cells)
    if cells.keys() == {"node", "member", "alarm"}:
        return _parse_alarm_row(cells)
    if cells.keys() >= {"node", "namespace", "id", "image", "pid"}:
        return _make_state_record("container", cells)
    row_type = next((row_type for heading, row_type in _ROW_TYPE_BY_HEADING.items() if heading in cells), "")
    return _make_state_record(row_type, cells) if row_type else None


def parse_service_details(item: Item) -> Iterator[LogRecord]:
    """Yield the state and event history from ``talosctl service NAME``."""
    name = str(item["ID"])
    node = str(item.get("NODE", ""))
    state = str(item.get("STATE", ""))
    health = {"OK": "OK", "Fail": "Fail"}.get(str(item.get("HEALTH", "")), "?")
    last_message = str(item.get("LAST HEALTH MESSAGE", ""))
    if state:
        yield _make_service_state(node, name, state, health, last_message, None)
    for line in str(item.get("EVENTS", "")).split("\n"):
        match = _SERVICE_EVENT.match(line)
        if match:
            message = _AGE_SUFFIX_PATTERN.sub("", match[2]).rstrip()
            kind, level, fields = classify_service_state(name, match[1], message)
            text = f"{name} is {match[1]}: {match[2]}"
            yield LogRecord(
                text, None, level, "talos", node, kind=kind, fields={**fields, "ago": _parse_age(line)}
            )


def _parse_service_row(cells: Mapping[str, str]) -> LogRecord:
    age_s = _parse_age(cells.get("last change", ""))
    return _make_service_state(
        cells.get("node", ""), cells["service"], cells["state"], cells["health"], cells["last event"], age_s
    )


def _make_service_state(
    node: str, name: str, state: str, health: str, last_message: str, age_s: float | None
) -> LogRecord:
    """Describe a service's state. `age_s` is relative to the unknown time of the command."""
    kind = {"OK": "healthy", "Fail": "unhealthy"}.get(health, "state")
    fields = {"service": name, "state": state, "health": health, "last": last_message, "ago": age_s}
    if last_message.endswith(LEARNER_ERROR):
        fields["learner"] = True
    text = f"{name} is {state}, health {health}" + (f": {last_message}" if last_message else "")
    level = "error" if health == "Fail" or state == "Failed" else "info"
    record = service_record(name, state, health, "", node=node, message=last_message)
    return with_state(LogRecord(text, None, level, "talos", node, kind, fields), record)


def _parse_time_row(cells: Mapping[str, str]) -> LogRecord | None:
    """Parse a node's offset from its NTP server. The node measures it, so it has microsecond precision."""
    node_time = parse_iso_timestamp(cells.get("node-time", ""))
    server_time = parse_iso_timestamp(cells["ntp-server-time"])
    if node_time is None or server_time is None:
        return None
    offset_s = round(node_time.seconds - server_time.seconds, 6)
    server = cells.get("ntp-server", "")
    fields = {
        "node_time": node_time.seconds,
        "server_time": server_time.seconds,
        "difference": offset_s,
        "server": server,
    }
    direction = "ahead of" if offset_s > 0 else "behind"
    text = f"the clock is {abs(offset_s):.6g} s {direction} {server or 'the time server'}"
    level = "warning" if abs(offset_s) >= 1 else "info"
    return LogRecord(text, node_time, level, "talos", cells.get("node", ""), kind="clock", fields=fields)


def _parse_event_row(cells: Mapping[str, str]) -> LogRecord:
    """Rebuild an event's fields from a row of ``talosctl events``."""
    kind = cells["event"]
    source = cells["source"]
    message = cells.get("message", "")
    data: dict[str, Any] = {"source": source, "message": message}
    if kind.endswith("ServiceStateEvent"):
        action, _, message = message.partition(": ")
        data = {"service": source, "action": action, "message": message}
    elif kind.endswith("SequenceEvent"):
        error = message.removeprefix("error: ") if message.startswith("error: ") else ""
        data = {"sequence": source, "action": "" if error else message, "error": error}
    elif kind.endswith("MachineStatusEvent"):
        ready, _, unmet = message.partition(", unmet conditions: ")
        data = {
            "stage": source,
            "status": {"ready": ready == "ready: true", "unmet_conditions": unmet.strip("[]")},
        }
    elif kind.endswith("ErrorEvent"):
        data = {"error": message}
    elif kind.endswith("AddressEvent"):
        data = {"hostname": source, "addresses": message.removeprefix("ADDRESSES: ").split(",")}
    return make_machine_event(cells.get("node", ""), cells["id"], kind, cells.get("actor", ""), data)


def _parse_alarm_row(cells: Mapping[str, str]) -> LogRecord:
    alarm = cells["alarm"]
    member = normalize_member_id(cells["member"])
    kind = {"NOSPACE": "nospace", "CORRUPT": "corrupt"}.get(alarm, "state")
    fields = {"member": member, "alarm": alarm}
    level = "info" if kind == "state" else "critical"
    return LogRecord(
        f"alarm {alarm} of etcd member {member}", None, level, "etcd", cells["node"], kind, fields
    )


def _make_state_record(row_type: str, cells: Mapping[str, str]) -> LogRecord:
    details = format_plain(omit_keys(cells, "node"))
    return LogRecord(
        f"{row_type}: {details}", None, "info", "talos", cells.get("node", ""), "state", dict(cells)
    )


def _parse_age(text: str) -> float | None:
    match = _AGE_SUFFIX_PATTERN.search(text)
    return parse_log_duration(match[1] or match[2]) if match else None
