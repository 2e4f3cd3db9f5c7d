"""Parse Omni's server and audit logs, machine logs copied from its web UI, and omnictl output.

Formats follow Omni 0.30 to 1.10: cmd/omni (zap, seconds as a float), runtime/omni/audit,
MachineLogsContainer.vue (``dd/MM/yyyy HH:mm:ss`` in the browser's time zone; ``[level] message key=value``) and
omnictl/output. Messages of Omni's embedded etcd (component ``embedded_etcd``) are not attributed to the
cluster's etcd.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Any

import orjson

from meshlab.base.parsing.coercion import as_mapping
from meshlab.incident.parse.parsers.classifier import (
    GENERIC_ERROR_CLASSIFIER,
    MessageClassifier,
    normalize_level,
)
from meshlab.incident.parse.parsers.interface import Item, LogParser, LogRecord, omit_keys, parse_json_object
from meshlab.incident.parse.parsers.sidero.machine import MUTATING_API_METHOD, format_plain
from meshlab.incident.parse.parsers.sidero.resources import parse_resource, parse_resource_row
from meshlab.incident.parse.timestamps import (
    ParsedTimestamp,
    make_dateless_timestamp,
    parse_iso_timestamp,
    parse_zap_timestamp,
)

_CLASSIFIER = MessageClassifier("omni.server")
_EMBEDDED_ETCD_CLASSIFIER = MessageClassifier("omni.embedded-etcd")
_CALLERS = ("omni/", "cmd/", "app/", "siderolink/", "device/")
_ZAP_KEYS = ("level", "ts", "caller", "msg", "component", "stacktrace")
_COMPOSE_PREFIX_PATTERN = re.compile(r"([\w.-]*omni[\w.-]*) *\| (.*)", re.S)
_UI_LINE_PATTERN = re.compile(
    r"(?:(\d{4}-\d\d-\d\dT\S+) )?\[(debug|info|warn|warning|error|fatal|panic)\] (.*)", re.S
)
_CONTEXT_FIELD_PATTERN = re.compile(r" (?:caller=\S+\.go:\d+|controller=[\w.]+|time=\d{4}-)")
_FIELD_KEY_PATTERN = re.compile(r" ([\w.-]+)=")
# Captures the timestamp, level, caller, message and JSON fields.
_TEXT_LOG_PATTERN = re.compile(
    r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}(?:Z|[+-]\d{4}))\t(\w+)\t([\w./@-]+\.go:\d+)\t(.*?)\t(\{.*\})$",
    re.S,
)
_DATED_LINE_PATTERN = re.compile(r"(\d\d)/(\d\d)/(\d{4}),? (\d\d):(\d\d):(\d\d)(?: (.*))?$", re.S)
"""Captures the day and month (in either order), year, hour, minute, second and text."""
_STATUS_TREE_PATTERN = re.compile(
    r"Cluster \"([^\"]+)\" (\w+) (.*\(healthy/total\))$"
    r"|[│ ]*[├└]── (?:(?:Kubernetes Upgrade|Talos Upgrade|Load Balancer|Status Checks) |[A-Z][\w ]* \")"
)
_LOGIN_RESOURCES = frozenset(("PublicKeys.omni.sidero.dev", "Identities.omni.sidero.dev"))
"""Resources that every login writes."""


class OmniParser(LogParser):
    """Parses Omni logs, text from its web UI, and omnictl output."""

    name = "omni"

    def parse_line(self, text: str) -> LogRecord | None:
        first_character = text[:1]
        if first_character == "[":
            return _parse_ui_line(text)
        if first_character.isdigit():
            if text[2:3] == "/":
                match = _DATED_LINE_PATTERN.match(text)
                return _parse_dated_line(match) if match and match[7] else None
            if text[4:5] == "-":
                return _parse_ui_line(text) if "] " in text[20:50] else _parse_text_log(text)
            return None
        if first_character in "│├└ C" and (match := _STATUS_TREE_PATTERN.match(text)):
            unhealthy = "Not Ready" in text or "Failed" in text or "disconnected" in text.lower()
            fields = {"cluster": match[1], "phase": match[2]} if match[1] else {}
            level = "warning" if unhealthy else "info"
            return LogRecord(text.strip("│├└─ "), None, level, "omni", "", "state", fields)
        if " | " in text[:64] and (match := _COMPOSE_PREFIX_PATTERN.match(text)):
            return LogRecord(match[2], None, "", match[1], wrapped_line=match[2])
        return None

    def parse_item(self, item: Item) -> Iterable[LogRecord] | None:
        if "msg" in item and "level" in item:
            caller = str(item.get("caller", ""))
            return (_parse_json_log(item),) if "component" in item or caller.startswith(_CALLERS) else None
        if "event_type" in item and ("event_ts" in item or "event_data" in item):
            return (_parse_audit_event(item),)
        record = parse_resource(item, "sidero.dev") if "metadata" in item else None
        return (record,) if record else None

    def parse_row(self, cells: Mapping[str, str]) -> LogRecord | None:
        if "dated" in cells:
            match = _DATED_LINE_PATTERN.match(f"{cells['date']} {cells['dated']}")
            return _parse_dated_line(match) if match else None
        if cells.keys() >= {"namespace", "type", "id", "version"}:
            return parse_resource_row(cells, "omni")
        return None


def _parse_json_log(item: Item) -> LogRecord:
    """Parse a line of Omni's log. For a repeated key such as ``component``, the last value wins."""
    text = str(item["msg"])
    component = str(item.get("component", ""))
    timestamp = parse_zap_timestamp(item.get("ts"))
    extra_fields = omit_keys(item, *_ZAP_KEYS)
    error = str(extra_fields.get("error", ""))
    classification = (_EMBEDDED_ETCD_CLASSIFIER if "etcd" in component else _CLASSIFIER).classify(
        f"{text}: {error}" if error else text
    )
    kind = classification.kind or (GENERIC_ERROR_CLASSIFIER.classify(error).kind if error else "")
    if text.startswith("etcd audit: removed") and "id" in extra_fields:
        extra_fields |= {"member": str(extra_fields["id"]).lstrip("0"), "change": "removed"}
    level = str(item["level"])
    details = format_plain(omit_keys(extra_fields, "error", "member", "change"))
    full_text = text + (f": {error}" if error else "") + (f", {details}" if details else "")
    subject = str(
        extra_fields.get("machine") or extra_fields.get("machine_id") or extra_fields.get("node") or ""
    )
    fields = {"component": component, **extra_fields, **classification.fields}
    return LogRecord(
        full_text, timestamp, classification.severity or normalize_level(level), "omni", subject, kind, fields
    )


def _parse_text_log(text: str) -> LogRecord | None:
    """Parse a line of Omni's tab-separated text log."""
    match = _TEXT_LOG_PATTERN.match(text)
    if match is None or '"component"' not in match[5] or not (extra_fields := parse_json_object(match[5])):
        return None
    return _parse_json_log(
        {**extra_fields, "ts": match[1], "level": match[2].lower(), "caller": match[3], "msg": match[4]}
    )


def _parse_ui_line(text: str) -> LogRecord | None:
    """Reconstruct a service's original log line from the form that Omni's web UI shows."""
    match = _UI_LINE_PATTERN.match(text)
    if match is None or not _CONTEXT_FIELD_PATTERN.search(match[3]):
        return None
    tokens = _FIELD_KEY_PATTERN.split(match[3])
    message = tokens[0]
    pairs: dict[str, Any] = dict(zip(tokens[1::2], tokens[2::2], strict=True))
    raw_time = match[1] or pairs.get("time", "")
    level = normalize_level(match[2])
    if "controller" in pairs:
        inner = f"[talos] {message} {orjson.dumps(pairs).decode()}"
    else:
        inner = orjson.dumps({"level": match[2], "ts": raw_time, "msg": message, **pairs}).decode()
    details = format_plain(pairs)
    return LogRecord(f"{message}, {details}", parse_iso_timestamp(raw_time), level, "", wrapped_line=inner)


def _parse_dated_line(match: re.Match[str]) -> LogRecord:
    """Parse a line with a web UI date, which is in the browser's time zone.

    The UI puts the day first, but pasted logs may put the month first. If the date is ambiguous, only the time
    is kept. A date in 1970 means that the machine's clock was not yet set.
    """
    first_number = int(match[1])
    second_number = int(match[2])
    year = match[3]
    text = match[7] or ""
    timestamp = None
    if year != "1970":
        time_of_day = f"{match[4]}:{match[5]}:{match[6]}"
        if first_number <= 12 and second_number <= 12 and first_number != second_number:
            timestamp = make_dateless_timestamp(*match.group(4, 5, 6))
        else:
            day, month = (
                (second_number, first_number) if second_number > 12 else (first_number, second_number)
            )
            timestamp = parse_iso_timestamp(f"{year}-{month:02}-{day:02}T{time_of_day}")
    shown_date = f"{match[1]}/{match[2]}/{year}"
    return LogRecord(text, timestamp, "", "", fields={"shown_date": shown_date}, wrapped_line=text)


def _parse_audit_event(item: Item) -> LogRecord:
    """Parse an audit event, omitting keys, patches and configurations."""
    kind = str(item["event_type"])
    data = as_mapping(item.get("event_data"))
    session = as_mapping(data.get("session"))
    actor = str(session.get("email") or session.get("user_id") or "Omni itself")
    resource_type = str(item.get("resource_type", ""))
    name = str(item.get("resource_id", ""))
    raw_time = item.get("event_ts")
    timestamp = ParsedTimestamp(raw_time / 1e3, 1e-3) if isinstance(raw_time, (int, float)) else None
    access = as_mapping(data.get("talos_access") or data.get("k8s_access"))
    method = str(access.get("full_method_name", ""))
    command = str(access.get("command", ""))
    cluster = str(access.get("cluster_name") or item.get("cluster_id") or "")
    fields = {
        "who": actor,
        "role": str(session.get("role", "")),
        "action": kind,
        "resource": resource_type,
        "id": name,
        "method": method,
        "cluster": cluster,
    }
    if kind.endswith("_access"):
        subject = str(access.get("machine_ip", ""))
        # Omni audits only mutating Kubernetes requests, such as "DELETE /api/v1/nodes/master-2".
        mutating = kind == "k8s_access" or MUTATING_API_METHOD.fullmatch(method.rsplit("/", 1)[-1])
        access_kind = "change" if mutating else ""
        if method.startswith("DELETE "):
            access_kind = "deleted"
        text = f"{actor} called {' '.join(filter(None, (command, method))) or kind}"
        text += f" of {subject or cluster}" if subject or cluster else ""
        return LogRecord(
            text, timestamp, "notice" if access_kind else "info", "omni-audit", subject, access_kind, fields
        )
    change_kind = ""
    if resource_type not in _LOGIN_RESOURCES:
        change_kind = "deleted" if kind in ("destroy", "teardown") else "change"
    text = f"{actor}: {kind} {resource_type.split('.')[0]} {name}"
    level = "warning" if change_kind == "deleted" else "info"
    return LogRecord(text, timestamp, level, "omni-audit", kind=change_kind, fields=fields)
