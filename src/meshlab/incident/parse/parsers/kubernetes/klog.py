"""Parse Kubernetes component logs: klog text and JSON, controller-runtime, CoreDNS and Go's log package.

Formats follow kubernetes/klog v2 (internal/buffer, internal/serialize), component-base/logs/json, and the
go.uber.org/zap console encoder as controller-runtime uses it.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Any

import orjson

from meshlab.incident.parse.parsers.classifier import FAILURES, NO_MEANING, Meaning, level_of
from meshlab.incident.parse.parsers.interface import NAMES, NOTHING, Item, LogRecord, json_object
from meshlab.incident.parse.parsers.kubernetes import events
from meshlab.incident.parse.parsers.kubernetes.drains import drained
from meshlab.incident.parse.parsers.kubernetes.fields import about
from meshlab.incident.parse.parsers.kubernetes.messages import MESSAGES, PROGRAMS
from meshlab.incident.parse.parsers.shapes import Shape
from meshlab.incident.parse.parsers.sidero.machine import SERVICE_LOG
from meshlab.incident.parse.timestamps import Stamp, full, slashed, span, time_of_day, yearless

_KLOG = re.compile(r"([IWEF])\d{4} \d\d:\d\d:\d\d\.\d{6} +\d+ ([^\s:\]]+):\d+\] ?(.*)", re.S)
_KLOG_CUT = re.compile(r"([IWEF])\d{4} ([\w-]+\.go):\d+\] ?(.*)", re.S)
_CONSOLE = re.compile(
    r"(?P<stamp>\d{4}-\d\d-\d\dT\S+|\d\.\d{1,20}e\+09)(?:\t| {4})"
    r"(?P<level>DEBUG|INFO|WARN|ERROR|DPANIC|PANIC|FATAL)(?:\t| {4})(?P<rest>.*)",
    re.S,
)
_GO_LOG = re.compile(
    r"(?:(?P<level>INFO|WARNING|ERROR|FATAL): )?"
    r"(?P<stamp>\d{4}/\d\d/\d\d \d\d:\d\d:\d\d(?:\.\d{6})?) (?P<text>.*)",
    re.S,
)
_GO_LEVEL = re.compile(r" ?(DEBUG|DBG|INFO|INF|WARN|WRN|ERROR|ERR|FTL) +(?=\S)")
"""The level after the timestamp, as log/slog and zerolog write it."""
_DNS = re.compile(
    r"(?:(\d{4}[-/]\d\d[-/]\d\d[T ]\d\d:\d\d:\d\d\S*) )?\[(INFO|WARNING|ERROR|FATAL|DEBUG)\] "
    r"((?:plugin/|CoreDNS-|linux/|[\d.]+:\d+ - |\[[\da-f:]+\]:\d+ - ).*)",
    re.S,
)
_DNS_BEGINS = re.compile(r"CoreDNS-\d[\w.-]*$|linux/\w+, go\d[\w.]*, ?\w*$")
_GO_TIME = re.compile(
    r"(?P<stamp>\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(?:\.\d{1,9})? [+-]\d{4} \w+)(?: m=[+-]\d+\.\d+)?[ :\t]+(?P<text>.*)",
    re.S,
)
_QUOTED = re.compile(r'"(?>[^"\\]++|\\.)*+"', re.S)
_KEY = re.compile(r"\s*([A-Za-z_][\w./-]*)=")
_NEXT = re.compile(r"\s[A-Za-z_][\w./-]*=|$")
_REMOVES = re.compile(r"[Rr]emov(?:ing|ed) .{0,40}\bmember\b")
_PLAIN_PAIRS = re.compile(
    r'(?> (?!(?:event|reason|object|took)=)[A-Za-z_][\w./-]*=(?:"(?>[^"\\]++|\\.)*+"|[^\s"{\[<][^\s=]*(?= |$)))*'
)
_STACK = re.compile(r"\n(?:goroutine \d|\t/|panic: |\[signal |stack backtrace)")
_PANIC = re.compile(r"\npanic: ([^\n]+)")
_MOST_PAIRS = 200
_DECODER = json.JSONDecoder()
_TELL = ("err", "error", "containerMessage", "newState", "detail")
"""Fields that are appended to the message before it is classified."""
_EVENT_OR_DURATION = re.compile(r'\] ?"?Event\(|total time: ')
_POD = re.compile(r'.* pod="?(?:[^\s"]*/)?([^\s"/]+)')
_OWN = ("ts", "caller", "msg", "v", "logger", "level", "stacktrace")


def text_line(text: str) -> LogRecord | None:
    """Parse a klog line: ``Lmmdd hh:mm:ss.ffffff thread file:line] message``."""
    match = _KLOG.match(text)
    stamp = _stamp(text) if match else None
    match = match if stamp else _KLOG_CUT.match(text)
    if match is None:
        return None
    level = match[1]
    file = match[2]
    message = match[3]
    fields: Mapping[str, Any] = NOTHING
    if "\n" in message:
        message, panic = _STACK.split(message, 1)[0], _PANIC.search(message)
        if panic:  # a panic was joined to the last log line as a continuation
            return _said(f"panic: {panic[1]}", NOTHING, stamp, "critical", PROGRAMS.get(file, ""))
    if message[:1] == '"' and (quoted := _QUOTED.match(message)):
        fields = pairs(message, quoted.end())
        message = _unquoted(quoted[0])
    return _said(message, fields, stamp, level_of(level), PROGRAMS.get(file, ""))


def glance(text: str, reader: str) -> Shape | None:
    """Return the shape of a klog line, unless it holds an event, a duration, a node or a structured value."""
    match = _KLOG.match(text)
    if match is None or "\\u" in text or _EVENT_OR_DURATION.search(text):
        return None
    if (quoted := _QUOTED.match(match[3])) and not _PLAIN_PAIRS.fullmatch(match[3], quoted.end()):
        return None
    record = text_line(text)
    if not (record and record.text and NAMES.isdisjoint(record.fields)):
        return None
    shape = Shape(reader, record.program, record.level, record.kind, slice(0, 21), _stamp)
    if record.of:
        pod = _POD.match(text)
        if pod is None or record.of != f"pod/{pod[1]}":
            return None
        shape.of, shape.name = "pod/", slice(*pod.span(1))
    return shape


def _stamp(text: str) -> Stamp | None:
    """Parse the timestamp at the start of a klog line."""
    return yearless(
        text[1:3], text[3:5], time_of_day(text[6:8], text[9:11], text[12:14], text[15:21]), text[15:21]
    )


def console_line(text: str) -> LogRecord | None:
    """Parse a controller-runtime line: tab-separated timestamp, level, logger, message and fields."""
    match = _CONSOLE.match(text)
    if match is None:
        return None
    timestamp = match["stamp"]
    stamp = full(timestamp) if "T" in timestamp else Stamp(float(timestamp), 1e-3)
    columns = re.split(r"\t| {4}", match["rest"].split("\n", 1)[0])
    fields: Mapping[str, Any] = {}
    if (values := json_object(columns[-1])) is not None:
        fields = values
        columns = columns[:-1]
    message = columns[-1] if columns else ""
    if len(columns) > 1:
        fields = {**fields, "controller": columns[-2].rpartition(".")[2]}
    if isinstance(fields.get("id"), int) and "member" in fields and _REMOVES.match(message):
        fields = {**fields, "name": fields["member"], "member": f"{fields['id']:x}", "change": "removed"}
    level = level_of(match["level"], "critical")
    return _said(message, fields, stamp, level, "controller-runtime")


def dns_line(text: str) -> LogRecord | None:
    """Parse a CoreDNS line. Newer versions log no timestamp."""
    match = _DNS.match(text)
    if match is None:
        return LogRecord(text, None, "info", "coredns") if _DNS_BEGINS.match(text) else None
    stamp, level, message = match.groups()
    level = level_of(level)
    if level == "info" and "/reflector.go:" in message and ": failed to " in message:
        level = "warning"  # CoreDNS logs client-go warnings as INFO (plugin/kubernetes/logger.go)
    if "plugin/loop: " in message and level == "critical":
        meaning = Meaning("dns", "critical", {"loop": True})
    elif " SERVFAIL " in message:
        meaning = Meaning("dns", "error")
    else:
        meaning = FAILURES.of(message) if level != "info" else NO_MEANING
    timestamp = slashed(stamp) if stamp else None
    return LogRecord(
        message, timestamp, meaning.severity or level, "coredns", "", meaning.kind, meaning.fields
    )


def go_line(text: str) -> LogRecord | None:
    """Parse a line of Go's log package, or one that starts with a Go time. The program is left empty."""
    match = _GO_TIME.match(text)
    if match:
        return LogRecord(match["text"], full(match["stamp"]), inner=match["text"])
    match = _GO_LOG.match(text)
    stamp = match and slashed(match["stamp"])
    if match is None or stamp is None or (not match["level"] and SERVICE_LOG.match(match["text"])):
        return None
    level = match["level"] or ""
    text = match["text"]
    if level_match := _GO_LEVEL.match(text):
        level = level_match[1]
        text = text[level_match.end() :]
    return drained(text, stamp) or _said(text, {}, stamp, level_of(level), "")


def json_line(item: Item) -> LogRecord:
    """Parse klog's JSON format. Times are in milliseconds, and errors are the entries without ``v``."""
    timestamp = item["ts"]
    stamp = full(str(timestamp))
    if isinstance(timestamp, (int, float)) and 0 < timestamp < 1e15:
        stamp = Stamp(timestamp / 1000 if timestamp > 1e11 else float(timestamp), 1e-6)
    fields = {key: value for key, value in item.items() if key not in _OWN}
    file = str(item.get("caller", "")).rsplit("/", 1)[-1].split(":")[0]
    level = "info" if "v" in item else "error"
    return _said(str(item["msg"]), fields, stamp, level, PROGRAMS.get(file, ""))


def controller_item(item: Item) -> LogRecord:
    """Parse the JSON log of a controller that includes a level, such as Karpenter."""
    fields = {key: value for key, value in item.items() if key not in (*_OWN, "time", "message", "commit")}
    level = level_of(str(item["level"]), "critical")
    return _said(str(item["message"]), fields, full(str(item["time"])), level, "controller-runtime")


def _said(
    message: str, fields: Mapping[str, Any], stamp: Stamp | None, level: str, program: str
) -> LogRecord:
    """Classify a message and its fields. A logged Kubernetes Event is treated as that Event."""
    if message[:6] == "Event(" and (event := events.logged(message)):
        return event._replace(stamp=stamp, program=event.program or program)
    if "reason" in fields and "object" in fields:
        return _event(message, fields, stamp, program)
    full_text = message
    for key in _TELL:
        if fields.get(key):
            full_text += f": {fields[key]}"
    meaning = _meaning(full_text, fields, level)
    for key, value in fields.items():
        if key not in _TELL and value not in ("", None):
            full_text += f", {key} {value}"
    if not meaning.kind:
        return LogRecord(full_text, stamp, level, program, _of(fields), "", fields)
    values = {**fields, **meaning.fields}
    duration_s = span(str(values.pop("took", ""))) or 0.0
    return LogRecord(
        full_text, stamp, meaning.severity or level, program, _of(values), meaning.kind, values, duration_s
    )


def _meaning(whole: str, fields: Mapping[str, Any], level: str) -> Meaning:
    meaning = MESSAGES.of(whole)
    event = fields.get("event") or meaning.fields.get("event")
    reason = str(event.get("Type") if isinstance(event, Mapping) else event or "")
    # A node condition or container state changed.
    if reason in events.REASONS or reason.startswith("Node"):
        return Meaning(*events.REASONS.get(reason, ("", "")), meaning.fields)
    if not meaning.kind and level not in ("info", "debug"):
        meaning = FAILURES.of(whole)
    elif meaning.kind == "lease" and (failure := FAILURES.of(whole)).kind:
        failure_fields = {"dialled" if key == "peer" else key: value for key, value in failure.fields.items()}
        meaning = Meaning(
            meaning.kind, meaning.severity, {**meaning.fields, "failure": failure.kind, **failure_fields}
        )
    # The process exits after a fatal line.
    if level == "critical" and meaning.kind != "lease":
        return Meaning("crash", "critical", {**meaning.fields, "cause": meaning.kind})
    return meaning


def _event(message: str, fields: Mapping[str, Any], stamp: Stamp | None, program: str) -> LogRecord:
    object_ref = fields["object"]
    kind = str(fields.get("kind", ""))
    name = str(object_ref)
    if isinstance(object_ref, Mapping):
        kind = str(object_ref.get("kind", ""))
        name = str(object_ref.get("name", ""))
    text = str(fields.get("message") or fields.get("note") or message)
    record = events.told(
        str(fields["reason"]),
        text,
        kind,
        name.rsplit("/", 1)[-1],
        stamp,
        warning=fields.get("type") == "Warning",
    )
    return record._replace(program=program)


def _of(fields: Mapping[str, Any]) -> str:
    """Return the pod or node that the fields name."""
    if not fields:
        return ""
    for key in ("pod", "node"):
        value = fields.get(key)
        if isinstance(value, Mapping):
            value = value.get("name")
        if value:
            return about(key, str(value).rsplit("/", 1)[-1])
    return ""


def pairs(text: str, at: int) -> dict[str, Any]:
    """Parse ``key=value`` pairs from `position` on. Values may be bare, quoted, JSON or multi-line."""
    values: dict[str, Any] = {}
    for _ in range(_MOST_PAIRS):
        match = _KEY.match(text, at)
        if match is None:
            break
        at = match.end()
        first = text[at : at + 1]
        if first == '"' and (quoted := _QUOTED.match(text, at)):
            values[match[1]], at = _unquoted(quoted[0]), quoted.end()
            continue
        if text.startswith("<\n", at) and (end := text.find("\n >", at)) > 0:
            values[match[1]] = text[at + 2 : end].replace("\n\t", "\n").strip()
            at = end + 3
            continue
        if first in ("{", "["):
            try:
                values[match[1]], at = _DECODER.raw_decode(text, at)
                continue
            except (ValueError, RecursionError):
                pass
        after = _NEXT.search(text, at)
        end = after.start() if after else len(text)
        values[match[1]] = text[at:end]
        at = end
    if remainder := text[at:].rstrip():  # after an unescaped quote, or free text
        last = next(reversed(values), "")
        if isinstance(values.get(last), str) and not remainder[0].isspace():
            values[last] += '"' + remainder.removesuffix('"')
        else:
            values["detail"] = remainder.lstrip()
    return values


def _unquoted(text: str) -> str:
    """Decode a Go string literal."""
    if "\\" not in text:
        return text[1:-1]
    try:
        return str(orjson.loads(text))
    except ValueError:
        return text[1:-1].replace('\\"', '"').replace("\\n", "\n").replace("\\t", "\t")
