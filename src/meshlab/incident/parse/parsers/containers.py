"""Parse the wrappers around container log lines, and the logs of container runtimes.

Formats follow kubelet's pkg/kubelet/kuberuntime/logs (CRI, Docker's json-file), docker/compose
(cmd/formatter/logs.go, and v1), podman-compose, kubectl logs --prefix and --timestamps, stern (cmd/cmd.go),
Rancher's log viewer, and the logfmt of containerd, dockerd, CRI-O and Prometheus.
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
from meshlab.incident.parse.parsers.interface import (
    IDENTITY_FIELDS,
    NO_FIELDS,
    Item,
    LogParser,
    LogRecord,
    parse_json_object,
)
from meshlab.incident.parse.parsers.shapes import LineShape
from meshlab.incident.parse.patterns import lazy_regex
from meshlab.incident.parse.timestamps import (
    make_dateless_timestamp,
    make_zoneless_timestamp,
    parse_iso_timestamp,
)

_CLASSIFIER = MessageClassifier("kubernetes.runtime")
CRASH_LOOP_ATTEMPTS = 5
"""More restarts than node reboots would explain."""
_FULL_FRAGMENT_LENGTH = 16_000
"""Docker splits lines into fragments of 16 KiB."""

_LOG_LINE_START = (
    r"(?=[{\[]|[IWEF]\d{4} |\d{4}[-/]\d\d[-/]\d\d|"
    r"(?:time|ts|level|t)=|(?:TRACE|DEBUG|INFO|WARN|ERROR|ERRO)\b)"
)
"""A prefix that could be ordinary text counts as a wrapper only if a log line follows it."""
_TIMESTAMP_PREFIX = lazy_regex(
    r"(?P<timestamp>\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.(?P<fraction>\d{1,9}))?(?:Z|[+-]\d\d:\d\d))"
    r"(?: (?P<stream>stdout|stderr) (?P<part>[PF])\S*)?(?:[ \t](?P<text>.*)|$)",
    re.S,
)
_TIMED_LINE_START = lazy_regex(
    r"(?:\[?[A-Z]{4,5}\]? *\[\d\d-\d\d\||[IWEF]\d{4} |[A-Z][a-z]{2} [ \d]\d |\[?\d{4}[-/]\d\d[-/]\d\d[T ])?"
    r'\d\d:\d\d:\d\d\.\d|\{.*"(?:ts|time|@timestamp)":'
)
"""The start of a log line with a timestamp of its own. Another timestamp before it is a wrapper."""
_VIEWER_PREFIX = lazy_regex(
    r"(?:(?P<month>\d{1,2})/(?P<day>\d{1,2})/(?P<year>[12]\d{3}),? )?"
    r"(?P<hour>\d{1,2}):(?P<minute>\d\d):(?P<second>\d\d)(?:\.(?P<fraction>\d{1,9}))?"
    r"[ \u202f](?P<half>[AaPp])\.?[Mm]\.?:?\s*(?P<text>.*)",
    re.S,
)
_POD_PREFIX_PATTERN = lazy_regex(r"\[(?P<of>pod/[\w.-]+)/(?P<container>[\w.-]+)\] ?(?P<text>.*)", re.S)
_COMPOSE_PREFIX_PATTERN = lazy_regex(
    r"(?:\[(?P<podman>[\w.-]+)\] *\||(?P<name>[A-Za-z0-9][\w.-]*)"
    rf"(?: {{2,}}\|(?: |$)|(?<=[_-]\d) \| | \| {_LOG_LINE_START}))(?P<text>.*)",
    re.S,
)
_COMPOSE_EXIT = lazy_regex(
    r"(?P<name>[a-z0-9][\w.-]*) exited with code (?P<code>\d{1,9})(?: \(restarting\))?$"
)
_STERN_LINE_PATTERN = lazy_regex(
    r"(?:(?P<namespace>[a-z0-9][a-z0-9-]*) )?(?P<pod>[a-z0-9.]+-[a-z0-9.-]+) (?P<container>[a-z0-9][a-z0-9-]*) "
    rf"{_LOG_LINE_START}(?P<text>.*)|(?P<sign>[+-]) (?:[\w.-]+ )?(?P<seen>[\w.-]+) › (?P<within>[\w.-]+)$",
    re.S,
)
_LOGFMT_START_PATTERN = lazy_regex(r"(?:time|ts|t|level|lvl)=\S")
_TIME_FIELD_PATTERN = lazy_regex(
    r'(?:(?:level=\w+ )?(?:time|ts)="?|\{.*"time":")([\d-]{10}T[\d:.]+(?:Z|[+-][\d:]{5}))'
)
_OTHER_PARSER_KEYS = frozenset(
    ("ts", "lvl", "prefix", "component", "caller", "type", "log", "talos-time", "step")
)
"""Keys by which other parsers claim a JSON line."""
_KEY_VALUE_PATTERN = lazy_regex(
    r"(?<![\w./-])([A-Za-z_][\w./-]*+)=(\"(?:[^\"\\]++|\\.|\"(?! +[\w./-]+=|\s*$|\n))*\"?|[^\s\"]*)"
)
"""A quote ends a value only before the next key: copied lines often lose their backslashes."""


class ContainerParser(LogParser):
    """Parses container log wrappers, and the logs of containerd, Docker and CRI-O."""

    name = "containers"

    def parse_line(self, text: str) -> LogRecord | None:
        first_character = text[:1]
        if text[4:5] == "-" and first_character.isdigit():
            return _parse_timestamp_prefix(text)
        if first_character in "tl" and (record := _parse_logfmt(text)):
            return record
        if "|" in text and (record := _parse_compose_prefix(text)):
            return record
        if first_character == "[":
            return _parse_pod_prefix(text)
        if first_character.isdigit():
            return _parse_viewer_prefix(text)
        if first_character.islower() or first_character in "+-":
            return _parse_compose_exit(text) or _parse_stern(text)
        return None

    def parse_item(self, item: Item) -> Iterable[LogRecord] | None:
        if "log" in item and "stream" in item:
            return (_parse_json_file_entry(item),)
        if "msg" in item and "level" in item and "time" in item:
            return (_make_record({key: str(value) for key, value in item.items()}),)
        return None

    def detect_shape(self, text: str) -> LineShape | None:
        """Recognize routine logfmt lines, and the JSON lines of logrus with only string values."""
        time = _TIME_FIELD_PATTERN.match(text)
        if time is None or "\\u" in text or text.count(time[1]) > 1:
            return None
        record = _parse_logfmt(text)
        item = parse_json_object(text) or {}
        if item.keys() >= {"msg", "level", "time"} and all(isinstance(value, str) for value in item.values()):
            record = _make_record(item) if _OTHER_PARSER_KEYS.isdisjoint(item) else None
        if not (
            record
            and record.text
            and record.level.isalpha()
            and record.timestamp == parse_iso_timestamp(time[1])
        ):
            return None
        shape = LineShape(self.name, "", record.level, "", slice(*time.span(1)), parse_iso_timestamp)
        return shape if not record.kind and IDENTITY_FIELDS.isdisjoint(record.fields) else None

    def parse_row(self, cells: Mapping[str, str]) -> LogRecord | None:
        if "image" not in cells or not ("container id" in cells or "pod id" in cells or "service" in cells):
            return None
        name = cells.get("names") or cells.get("name", "")
        status = cells.get("status") or cells.get("state", "")
        exit_match = re.match(r"(?:Exited|Restarting) \((\d{1,3})\)", status)
        fields: dict[str, Any] = {"state": status, "image": cells["image"]}
        if exit_match:
            fields["code"] = int(exit_match[1])
        level = "warning" if exit_match and exit_match[1] != "0" else "info"
        subject = f"pod/{cells['pod']}" if cells.get("pod") else name
        attempt = cells.get("attempt", "")
        # ``crictl ps -a``
        if status == "Exited" and attempt.isdecimal() and int(attempt) >= CRASH_LOOP_ATTEMPTS:
            fields |= {"reason": "CrashLoopBackOff", "name": cells.get("pod") or name, "count": int(attempt)}
            text = f"container {name} exited after {attempt} attempts"
            return LogRecord(text, None, "error", "containers", subject, "crash", fields)
        return LogRecord(f"container {name}: {status}", None, level, "containers", subject, "state", fields)


def _parse_timestamp_prefix(text: str) -> LogRecord | None:
    """Parse a CRI log line, the output of ``logs --timestamps``, or a line from a log collector."""
    match = _TIMESTAMP_PREFIX.match(text)
    if match is None:
        return None
    line = match["text"] or ""
    if not (match["stream"] or len(match["fraction"] or "") in (7, 9) or _TIMED_LINE_START.match(line)):
        return None
    timestamp = parse_iso_timestamp(match["timestamp"])
    fields = {"stream": match["stream"]} if match["stream"] else NO_FIELDS
    return LogRecord(line, timestamp, fields=fields, wrapped_line=line, is_fragment=match["part"] == "P")


def _parse_viewer_prefix(text: str) -> LogRecord | None:
    """Parse a line from a web log viewer, whose timestamp is in the browser's time zone."""
    match = _VIEWER_PREFIX.match(text)
    if match is None or not 1 <= int(match["hour"]) <= 12:
        return None
    hour = int(match["hour"]) % 12 + (12 if match["half"] in "Pp" else 0)
    time = (str(hour), *match.group("minute", "second", "fraction"))
    date = match.group("year", "month", "day")
    timestamp = make_zoneless_timestamp(*date, *time) if match["year"] else make_dateless_timestamp(*time)
    return LogRecord(match["text"], timestamp, wrapped_line=match["text"])


def _parse_pod_prefix(text: str) -> LogRecord | None:
    match = _POD_PREFIX_PATTERN.match(text)
    return match and LogRecord(
        match["text"], program=match["container"], subject=match["of"], wrapped_line=match["text"]
    )


def _parse_compose_prefix(text: str) -> LogRecord | None:
    match = _COMPOSE_PREFIX_PATTERN.match(text)
    if match is None:
        return None
    name = match["podman"] or match["name"]
    line = match["text"].removeprefix(" ")
    return LogRecord(
        line, program=re.sub(r"[-_]\d+$", "", name), subject=f"container/{name}", wrapped_line=line
    )


def _parse_compose_exit(text: str) -> LogRecord | None:
    match = _COMPOSE_EXIT.match(text)
    if match is None:
        return None
    code = int(match["code"])
    if code == 0:
        kind, level = "stopped", "notice"
    else:
        # Exit code 137 is 128 + SIGKILL.
        kind, level = "killed" if code == 137 else "crash", "error"
    return LogRecord(text, None, level, "compose", f"container/{match['name']}", kind, {"code": code})


def _parse_stern(text: str) -> LogRecord | None:
    match = _STERN_LINE_PATTERN.match(text)
    if match is None:
        return None
    if match["sign"]:
        status = "seen" if match["sign"] == "+" else "gone"
        text = f"pod {match['seen']}, container {match['within']}: {status}"
        return LogRecord(text, program="stern", subject=f"pod/{match['seen']}")
    return LogRecord(
        match["text"], program=match["container"], subject=f"pod/{match['pod']}", wrapped_line=match["text"]
    )


def _parse_json_file_entry(item: Item) -> LogRecord:
    """Parse an entry of Docker's json-file driver, or of a log collector that keeps its fields."""
    text = str(item["log"])
    line = text.removesuffix("\n")
    is_partial = line == text and (
        len(text) >= _FULL_FRAGMENT_LENGTH or (text[:1] == "{" and text[-1:] != "}")
    )
    pod = as_mapping(item.get("kubernetes"))
    return LogRecord(
        line,
        parse_iso_timestamp(str(item.get("time") or item.get("@timestamp") or "")),
        program=str(pod.get("container_name", "")),
        subject=f"pod/{pod['pod_name']}" if pod.get("pod_name") else "",
        fields={"stream": str(item["stream"])},
        wrapped_line=line,
        is_fragment=is_partial,
    )


def _parse_logfmt(text: str) -> LogRecord | None:
    """Parse a ``key=value`` line that starts with its time or level."""
    if _LOGFMT_START_PATTERN.match(text) is None:
        return None
    pairs = {key: _unquote(value) for key, value in _KEY_VALUE_PATTERN.findall(text)}
    record = _make_record(pairs)
    return record if record.text and (record.timestamp or record.level) else None


def _make_record(pairs: dict[str, str]) -> LogRecord:
    """Build a record from logfmt or JSON pairs."""
    message = pairs.pop("msg", "") or pairs.pop("message", "")
    level = (pairs.pop("level", "") or pairs.pop("lvl", "")).lower()
    timestamp = parse_iso_timestamp(pairs.pop("time", "") or pairs.pop("ts", "") or pairs.pop("t", ""))
    error = pairs.get("error") or pairs.get("err", "")
    full_text = message if error in message else f"{message}: {error}".removeprefix(": ")
    classification = _CLASSIFIER.classify(full_text)
    if not classification.kind and (error or level in ("warn", "warning", "error", "fatal")):
        classification = GENERIC_ERROR_CLASSIFIER.classify(full_text)
    return classification.with_fields(pairs).to_record(full_text, timestamp, normalize_level(level))


def _unquote(value: str) -> str:
    if value[:1] != '"':
        return value
    try:
        return str(orjson.loads(value))
    except ValueError:  # Go has escapes that JSON lacks
        return value[1:].removesuffix('"').replace('\\"', '"')
