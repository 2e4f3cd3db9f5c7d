"""Parse Kubernetes component logs: klog text and JSON, controller-runtime, CoreDNS and Go's log package.

Formats follow kubernetes/klog v2 (internal/buffer, internal/serialize), component-base/logs/json, and the
go.uber.org/zap console encoder as controller-runtime uses it.
"""

import json
import re
from collections.abc import Mapping
from typing import Any

import orjson

from meshlab.incident.parse.parsers.classifier import (
    GENERIC_ERROR_CLASSIFIER,
    UNCLASSIFIED,
    MessageClassification,
    normalize_level,
)
from meshlab.incident.parse.parsers.interface import (
    IDENTITY_FIELDS,
    NO_FIELDS,
    Item,
    LogRecord,
    omit_keys,
    parse_json_object,
)
from meshlab.incident.parse.parsers.kubernetes import events
from meshlab.incident.parse.parsers.kubernetes.drains import parse_drain
from meshlab.incident.parse.parsers.kubernetes.fields import format_subject
from meshlab.incident.parse.parsers.kubernetes.messages import MESSAGE_CLASSIFIER, PROGRAM_BY_SOURCE_FILE
from meshlab.incident.parse.parsers.shapes import LineShape
from meshlab.incident.parse.parsers.sidero.machine import SERVICE_LOG
from meshlab.incident.parse.patterns import lazy_regex
from meshlab.incident.parse.timestamps import (
    ParsedTimestamp,
    make_yearless_timestamp,
    parse_iso_timestamp,
    parse_log_duration,
    parse_slashed_timestamp,
)

_KLOG_LINE_PATTERN = lazy_regex(r"([IWEF])\d{4} \d\d:\d\d:\d\d\.\d{6} +\d+ ([^\s:\]]+):\d+\] ?(.*)", re.S)
_KLOG_WITHOUT_TIME = lazy_regex(r"([IWEF])\d{4} ([\w-]+\.go):\d+\] ?(.*)", re.S)
_ZAP_CONSOLE_PATTERN = lazy_regex(
    r"(?P<timestamp>\d{4}-\d\d-\d\dT\S+|\d\.\d{1,20}e\+09)(?:\t| {4})"
    r"(?P<level>DEBUG|INFO|WARN|ERROR|DPANIC|PANIC|FATAL)(?:\t| {4})(?P<rest>.*)",
    re.S,
)
_GO_LOG = lazy_regex(
    r"(?:(?P<level>INFO|WARNING|ERROR|FATAL): )?"
    r"(?P<timestamp>\d{4}/\d\d/\d\d \d\d:\d\d:\d\d(?:\.\d{6})?) (?P<text>.*)",
    re.S,
)
_GO_LEVEL = lazy_regex(r" ?(DEBUG|DBG|INFO|INF|WARN|WRN|ERROR|ERR|FTL) +(?=\S)")
"""The level after the timestamp, as log/slog and zerolog write it."""
_COREDNS_LINE_PATTERN = lazy_regex(
    r"(?:(\d{4}[-/]\d\d[-/]\d\d[T ]\d\d:\d\d:\d\d\S*) )?\[(INFO|WARNING|ERROR|FATAL|DEBUG)\] "
    r"((?:plugin/|CoreDNS-|linux/|[\d.]+:\d+ - |\[[\da-f:]+\]:\d+ - ).*)",
    re.S,
)
_DNS_BANNER = lazy_regex(r"CoreDNS-\d[\w.-]*$|linux/\w+, go\d[\w.]*, ?\w*$")
_GO_TIME = lazy_regex(
    r"(?P<timestamp>\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(?:\.\d{1,9})? [+-]\d{4} \w+)(?: m=[+-]\d+\.\d+)?[ :\t]+(?P<text>.*)",
    re.S,
)
_QUOTED_STRING_PATTERN = lazy_regex(r'"(?>[^"\\]++|\\.)*+"', re.S)
_FIELD_KEY_PATTERN = lazy_regex(r"\s*([A-Za-z_][\w./-]*)=")
_NEXT_KEY = lazy_regex(r"\s[A-Za-z_][\w./-]*=|$")
_MEMBER_REMOVAL = lazy_regex(r"[Rr]emov(?:ing|ed) .{0,40}\bmember\b")
_PLAIN_PAIRS = lazy_regex(
    r'(?> (?!(?:event|reason|object|took)=)[A-Za-z_][\w./-]*=(?:"(?>[^"\\]++|\\.)*+"|[^\s"{\[<][^\s=]*(?= |$)))*'
)
_STACK_TRACE_START_PATTERN = lazy_regex(r"\n(?:goroutine \d|\t/|panic: |\[signal |stack backtrace)")
_PANIC_MESSAGE_PATTERN = lazy_regex(r"\npanic: ([^\n]+)")
_MAX_PAIRS = 200
_DECODER = json.JSONDecoder()
_DETAIL_KEYS = ("err", "error", "containerMessage", "newState", "detail")
"""Fields that are appended to the message before it is classified."""
_EVENT_OR_DURATION = lazy_regex(r'\] ?"?Event\(|total time: ')
_POD_FIELD_PATTERN = lazy_regex(r'.* pod="?(?:[^\s"]*/)?([^\s"/]+)')
_LOGGER_KEYS = ("ts", "caller", "msg", "v", "logger", "level", "stacktrace")


def parse_text_line(text: str) -> LogRecord | None:
    """Parse a klog line: ``Lmmdd hh:mm:ss.ffffff thread file:line] message``."""
    match = _KLOG_LINE_PATTERN.match(text)
    timestamp = _parse_timestamp(text) if match else None
    match = match if timestamp else _KLOG_WITHOUT_TIME.match(text)
    if match is None:
        return None
    level, file, message = match.groups()
    program = PROGRAM_BY_SOURCE_FILE.get(file, "")
    fields: Mapping[str, Any] = NO_FIELDS
    if "\n" in message:
        # A panic was joined to the last log line as a continuation.
        if panic := _PANIC_MESSAGE_PATTERN.search(message):
            return _make_record(f"panic: {panic[1]}", NO_FIELDS, timestamp, "critical", program)
        message = _STACK_TRACE_START_PATTERN.split(message, 1)[0]
    if message[:1] == '"' and (quoted_match := _QUOTED_STRING_PATTERN.match(message)):
        fields = parse_pairs(message, quoted_match.end())
        message = _unquote(quoted_match[0])
    return _make_record(message, fields, timestamp, normalize_level(level), program)


def detect_shape(text: str, reader: str) -> LineShape | None:
    """Return the shape of a klog line, unless it holds an event, a duration, a node or a structured value."""
    match = _KLOG_LINE_PATTERN.match(text)
    if match is None or "\\u" in text or _EVENT_OR_DURATION.search(text):
        return None
    quoted_match = _QUOTED_STRING_PATTERN.match(match[3])
    if quoted_match and not _PLAIN_PAIRS.fullmatch(match[3], quoted_match.end()):
        return None
    record = parse_text_line(text)
    if not (record and record.text and IDENTITY_FIELDS.isdisjoint(record.fields)):
        return None
    # The first 21 characters are the level and timestamp: "Lmmdd hh:mm:ss.ffffff".
    shape = LineShape(reader, record.program, record.level, record.kind, slice(0, 21), _parse_timestamp)
    if record.subject:
        pod = _POD_FIELD_PATTERN.match(text)
        if pod is None or record.subject != f"pod/{pod[1]}":
            return None
        shape.subject_prefix, shape.name = "pod/", slice(*pod.span(1))
    return shape


def _parse_timestamp(text: str) -> ParsedTimestamp | None:
    """Parse the timestamp at the start of a klog line."""
    return make_yearless_timestamp(
        text[1:3], text[3:5], text[6:8], text[9:11], text[12:14], fraction=text[15:21]
    )


def parse_console_line(text: str) -> LogRecord | None:
    """Parse a controller-runtime line: tab-separated timestamp, level, logger, message and fields."""
    match = _ZAP_CONSOLE_PATTERN.match(text)
    if match is None:
        return None
    timestamp = match["timestamp"]
    parsed_time = (
        parse_iso_timestamp(timestamp) if "T" in timestamp else ParsedTimestamp(float(timestamp), 1e-3)
    )
    columns = re.split(r"\t| {4}", match["rest"].split("\n", 1)[0])
    fields: Mapping[str, Any] = {}
    if (values := parse_json_object(columns[-1])) is not None:
        fields = values
        columns = columns[:-1]
    message = columns[-1] if columns else ""
    if len(columns) > 1:
        fields = {**fields, "controller": columns[-2].rpartition(".")[2]}
    if isinstance(fields.get("id"), int) and "member" in fields and _MEMBER_REMOVAL.match(message):
        fields = {**fields, "name": fields["member"], "member": f"{fields['id']:x}", "change": "removed"}
    level = normalize_level(match["level"], "critical")
    return _make_record(message, fields, parsed_time, level, "controller-runtime")


def parse_coredns_line(text: str) -> LogRecord | None:
    """Parse a CoreDNS line. Newer versions log no timestamp."""
    match = _COREDNS_LINE_PATTERN.match(text)
    if match is None:
        return LogRecord(text, None, "info", "coredns") if _DNS_BANNER.match(text) else None
    raw_time, level, message = match.groups()
    level = normalize_level(level)
    if level == "info" and "/reflector.go:" in message and ": failed to " in message:
        level = "warning"  # CoreDNS logs client-go warnings as INFO (plugin/kubernetes/logger.go)
    if "plugin/loop: " in message and level == "critical":
        classification = MessageClassification("dns", "critical", {"loop": True})
    elif " SERVFAIL " in message:
        classification = MessageClassification("dns", "error")
    else:
        classification = GENERIC_ERROR_CLASSIFIER.classify(message) if level != "info" else UNCLASSIFIED
    timestamp = parse_slashed_timestamp(raw_time) if raw_time else None
    return classification.to_record(message, timestamp, level, "coredns")


def parse_go_line(text: str) -> LogRecord | None:
    """Parse a line of Go's log package, or one that starts with a Go time. The program is left empty."""
    match = _GO_TIME.match(text)
    if match:
        return LogRecord(match["text"], parse_iso_timestamp(match["timestamp"]), wrapped_line=match["text"])
    match = _GO_LOG.match(text)
    timestamp = match and parse_slashed_timestamp(match["timestamp"])
    if match is None or timestamp is None or (not match["level"] and SERVICE_LOG.match(match["text"])):
        return None
    level = match["level"] or ""
    text = match["text"]
    if level_match := _GO_LEVEL.match(text):
        level = level_match[1]
        text = text[level_match.end() :]
    return parse_drain(text, timestamp) or _make_record(text, {}, timestamp, normalize_level(level), "")


def parse_json_line(item: Item) -> LogRecord:
    """Parse klog's JSON format. Times are in milliseconds, and errors are the entries without ``v``."""
    timestamp = item["ts"]
    parsed_time = parse_iso_timestamp(str(timestamp))
    if isinstance(timestamp, (int, float)) and 0 < timestamp < 1e15:
        parsed_time = ParsedTimestamp(timestamp / 1000 if timestamp > 1e11 else float(timestamp), 1e-6)
    fields = omit_keys(item, *_LOGGER_KEYS)
    file = str(item.get("caller", "")).rsplit("/", 1)[-1].split(":")[0]
    level = "info" if "v" in item else "error"
    return _make_record(str(item["msg"]), fields, parsed_time, level, PROGRAM_BY_SOURCE_FILE.get(file, ""))


def parse_controller_item(item: Item) -> LogRecord:
    """Parse the JSON log of a controller that includes a level, such as Karpenter."""
    fields = omit_keys(item, *_LOGGER_KEYS, "time", "message", "commit")
    level = normalize_level(str(item["level"]), "critical")
    return _make_record(
        str(item["message"]), fields, parse_iso_timestamp(str(item["time"])), level, "controller-runtime"
    )


def _make_record(
    message: str, fields: Mapping[str, Any], timestamp: ParsedTimestamp | None, level: str, program: str
) -> LogRecord:
    """Classify a message and its fields. A logged Kubernetes Event is treated as that Event."""
    if message[:6] == "Event(" and (event := events.parse_logged_event(message)):
        return event._replace(timestamp=timestamp, program=event.program or program)
    if "reason" in fields and "object" in fields:
        return _convert_event_fields(message, fields, timestamp, program)
    full_text = message
    for key in _DETAIL_KEYS:
        if fields.get(key):
            full_text += f": {fields[key]}"
    classification = _classify(full_text, fields, level)
    for key, value in fields.items():
        if key not in _DETAIL_KEYS and value not in ("", None):
            full_text += f", {key} {value}"
    if not classification.kind:
        return LogRecord(full_text, timestamp, level, program, _get_subject(fields), "", fields)
    values = {**fields, **classification.fields}
    duration_s = parse_log_duration(str(values.pop("took", ""))) or 0.0
    kind, level = classification.kind, classification.severity or level
    return LogRecord(
        full_text,
        timestamp,
        level,
        program,
        _get_subject(values),
        kind=kind,
        fields=values,
        duration_s=duration_s,
    )


def _classify(full_text: str, fields: Mapping[str, Any], level: str) -> MessageClassification:
    classification = MESSAGE_CLASSIFIER.classify(full_text)
    event = fields.get("event") or classification.fields.get("event")
    reason = str(event.get("Type") if isinstance(event, Mapping) else event or "")
    # A node condition or container state changed.
    if reason in events.CLASSIFICATION_BY_REASON or reason.startswith("Node"):
        return MessageClassification(
            *events.CLASSIFICATION_BY_REASON.get(reason, ("", "")), classification.fields
        )
    if not classification.kind and level not in ("info", "debug"):
        classification = GENERIC_ERROR_CLASSIFIER.classify(full_text)
    elif classification.kind == "lease" and (failure := GENERIC_ERROR_CLASSIFIER.classify(full_text)).kind:
        classification = classification._replace(
            fields={**classification.fields, **failure.to_cause_fields()}
        )
    # The process exits after a fatal line.
    if level == "critical" and classification.kind != "lease":
        return MessageClassification(
            "crash", "critical", {**classification.fields, "cause": classification.kind}
        )
    return classification


def _convert_event_fields(
    message: str, fields: Mapping[str, Any], timestamp: ParsedTimestamp | None, program: str
) -> LogRecord:
    object_ref = fields["object"]
    kind = str(fields.get("kind", ""))
    name = str(object_ref)
    if isinstance(object_ref, Mapping):
        kind = str(object_ref.get("kind", ""))
        name = str(object_ref.get("name", ""))
    text = str(fields.get("message") or fields.get("note") or message)
    name, warning = name.rsplit("/", 1)[-1], fields.get("type") == "Warning"
    record = events.make_event_record(str(fields["reason"]), text, kind, name, timestamp, warning=warning)
    return record._replace(program=program)


def _get_subject(fields: Mapping[str, Any]) -> str:
    """Return the pod or node that the fields name."""
    if not fields:
        return ""
    for key in ("pod", "node"):
        value = fields.get(key)
        if isinstance(value, Mapping):
            value = value.get("name")
        if value:
            return format_subject(key, str(value).rsplit("/", 1)[-1])
    return ""


def parse_pairs(text: str, position: int) -> dict[str, Any]:
    """Parse ``key=value`` pairs from `position` on. Values may be bare, quoted, JSON or multi-line."""
    values: dict[str, Any] = {}
    for _ in range(_MAX_PAIRS):
        match = _FIELD_KEY_PATTERN.match(text, position)
        if match is None:
            break
        position = match.end()
        first_character = text[position : position + 1]
        if first_character == '"' and (quoted_match := _QUOTED_STRING_PATTERN.match(text, position)):
            values[match[1]], position = _unquote(quoted_match[0]), quoted_match.end()
            continue
        if text.startswith("<\n", position) and (end := text.find("\n >", position)) > 0:
            values[match[1]] = text[position + 2 : end].replace("\n\t", "\n").strip()
            position = end + 3
            continue
        if first_character in ("{", "["):
            try:
                values[match[1]], position = _DECODER.raw_decode(text, position)
                continue
            except ValueError, RecursionError:
                pass
        next_key = _NEXT_KEY.search(text, position)
        end = next_key.start() if next_key else len(text)
        values[match[1]] = text[position:end]
        position = end
    if remainder := text[position:].rstrip():  # after an unescaped quote, or free text
        last_key = next(reversed(values), "")
        if isinstance(values.get(last_key), str) and not remainder[0].isspace():
            values[last_key] += '"' + remainder.removesuffix('"')
        else:
            values["detail"] = remainder.lstrip()
    return values


def _unquote(text: str) -> str:
    """Decode a Go string literal."""
    if "\\" not in text:
        return text[1:-1]
    try:
        return str(orjson.loads(text))
    except ValueError:
        return text[1:-1].replace('\\"', '"').replace("\\n", "\n").replace("\\t", "\t")
