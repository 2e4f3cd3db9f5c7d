"""Parse the systemd journal, syslog and the kernel log.

Formats follow systemd's src/shared/logs-show.c (short, short-iso, short-precise, short-full, short-unix,
verbose, JSON, export), RFC 3164 and 5424, rsyslog's RSYSLOG_FileFormat, and util-linux dmesg (plain, -T, -x,
iso).
"""

import re
from collections.abc import Iterable, Mapping
from typing import Any

from meshlab.incident.parse.parsers.classifier import MessageClassifier, normalize_level
from meshlab.incident.parse.parsers.host.shell import parse_shell_command
from meshlab.incident.parse.parsers.interface import (
    NO_FIELDS,
    Item,
    LogParser,
    LogRecord,
    dispatch_by_first_character,
)
from meshlab.incident.parse.patterns import lazy_regex
from meshlab.incident.parse.timestamps import (
    ParsedTimestamp,
    make_dateless_timestamp,
    make_yearless_timestamp,
    make_zoneless_timestamp,
    parse_iso_timestamp,
    parse_log_duration,
)

_SEVERITIES = ("critical", "critical", "critical", "error", "warning", "notice", "info", "debug")
"""The level for each syslog severity, from 0 (emerg) to 7 (debug)."""
_JOURNAL_FIELDS = {"_BOOT_ID": "boot", "_SYSTEMD_UNIT": "unit", "UNIT": "unit", "CONTAINER_NAME": "container"}
_TIME_GROUPS = ("hour", "minute", "second")

_HOST = r"(?P<host>[\w.%-]+|<[\w -]{1,30}>|[\da-fA-F]*:[\da-fA-F:.]+)"
_PROGRAM = r"(?P<program>[^\s:\[\]]+)"
_SHORT_FORMAT_PATTERN = lazy_regex(
    r"(?:<(?P<priority>\d{1,3})>)?(?P<month>[A-Za-zä]{3}|[ \d]?\d月) (?P<day>[ \d]\d) "
    r"(?P<hour>\d\d):(?P<minute>\d\d):(?P<second>\d\d)(?:\.(?P<fraction>\d{6}))? "
    rf"(?:(?:{_HOST} )?{_PROGRAM}(?:\[(?P<pid>\d{{1,10}})\])?: ?"
    rf"|{_HOST.replace('host', 'only')} (?=last message rep|-- MARK))"
    r"(?P<text>.*)",
    re.S,
)
_ZONED_FORMAT_PATTERN = lazy_regex(
    r"(?P<timestamp>\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{6})?(?:Z|[+-]\d\d:?\d\d)|\d{10}\.\d{6}|\d\d:\d\d:\d\d"
    rf"|[A-Z][a-z]{{2}} \d{{4}}-\d\d-\d\d \d\d:\d\d:\d\d [A-Z+-]\w{{1,5}}) "
    rf"{_HOST} {_PROGRAM}(?P<pid>\[\d{{1,10}}\])?: ?(?P<text>.*)",
    re.S,
)
_RFC_5424 = lazy_regex(
    rf"<(?P<priority>\d{{1,3}})>1 (?P<timestamp>\S+) {_HOST} (?P<program>\S+) (?P<pid>\S+) \S+ "
    r"(?:-|(?:\[(?:[^\]\"]|\"(?:\\.|[^\"\\])*\")*\])+) ?\ufeff?(?P<text>.*)",
    re.S,
)
_DMESG_UPTIME_PATTERN = lazy_regex(
    r"(?:(?P<facility>[a-z\d]+) *:(?P<level>[a-z]+) *: )?(?:<(?P<priority>\d{1,3})>)?"
    r"\[ *(?P<uptime>\d{1,12}\.\d{6})\](?:\[ *[TC]\d+\])? ?(?:kernel: )?(?P<text>.*)",
    re.S,
)
_DMESG_DATED = lazy_regex(
    r"\[[A-Z][a-z]{2} (?P<month>[A-Z][a-z]{2}) (?P<day>[ \d]\d) (?P<hour>\d\d):(?P<minute>\d\d):(?P<second>\d\d) "
    r"(?P<year>[12]\d{3})\] (?P<text>.*)"
    r"|(?P<iso>\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d,\d{6}[+-]\d\d:\d\d) (?P<iso_text>.*)",
    re.S,
)
_DAEMON_IN_KERNEL_LOG_PATTERN = lazy_regex(
    r"(?:[\w.-]+ )?(?P<program>[\w.()-]+)\[\d+\]: (?!segfault|general prot|trap )(?P<text>.*)", re.S
)
_PROGRAM_PREFIX = lazy_regex(
    rf"(?!Trace\[){_PROGRAM}\[\d{{1,10}}\]: (?!segfault|general prot|trap )(?P<text>\S.*)", re.S
)
"""A journal line that was pasted without its timestamp and host."""
_JOURNAL_MARKER_PATTERN = lazy_regex(
    r"-- (?:Logs begin|Journal begins) at (?P<begin>.+?), ends? at (?P<end>.+?)\. --"
    r"|-- (?P<again>Reboot|Boot)(?: (?P<boot>[0-9a-f]{32}))? --"
    r"|-- (?:No entries|Subject:|Defined-By:|Support:|Documentation:|Automatic|The |An? )|--$|░░"
)
_UNIT_HEADER_PATTERN = lazy_regex(
    r"[●○×↻*] (?P<unit>\S+\.(?:service|socket|mount|timer|target|scope|slice))(?: - .*)?(?:\n|$)"
)
_UNIT_STATE_PATTERN = lazy_regex(r"^ +Active: (?P<state>\S+ \([^)\n]*\))(?: since (?P<since>[^;\n]+))?", re.M)
_VERBOSE_FORMAT_PATTERN = lazy_regex(
    r"(?P<timestamp>[A-Z][a-z]{2} \d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{6} \w+) \[s=[0-9a-f]+;(?P<fields>.*)",
    re.S,
)
_VERBOSE_FIELD_PATTERN = lazy_regex(r"^ {4}([A-Z_][A-Z0-9_]*)=(.*(?:\n {5,}.*)*)", re.M)
BARE_KERNEL_MESSAGE = lazy_regex(
    r"(?:Memory cgroup out of memory|Out of memory)[^:]*: Kill|oom-kill:constraint=|Kernel panic - not syncing"
    r"|(?:EXT4-fs|XFS|BTRFS) (?:error )?\(|nvme nvme\d+: |(?:watchdog: |NMI watchdog: )?BUG: soft lockup"
    r"|INFO: task \S+ blocked|(?:blk_update_request: |print_req_error: )?I/O error, dev "
    r"|wireguard: \S+: Handshake for |oom_reaper: reaped process "
)
"""Kernel messages that are unambiguous without a prefix."""
DAEMON_CLASSIFIERS = {
    "kernel": MessageClassifier("linux.kernel"),
    "sudo": MessageClassifier("linux.sudo"),
    **{f"systemd-{name}": MessageClassifier(f"linux.{name}") for name in ("journald", "logind", "coredump")},
    **dict.fromkeys(("systemd", "systemd-shutdown"), MessageClassifier("linux.systemd")),
    **dict.fromkeys(("systemd-networkd", "NetworkManager"), MessageClassifier("linux.network")),
    **dict.fromkeys(("systemd-oomd", "earlyoom"), MessageClassifier("linux.oomd")),
    **dict.fromkeys(
        ("systemd-timesyncd", "chronyd", "ntpd", "ntpdate", "sntp"), MessageClassifier("linux.ntp")
    ),
}
"""The messages of system services. Those of other programs are passed on to their own parsers."""


class HostLogParser(LogParser):
    """Parses journal, syslog and dmesg output, and shell prompts."""

    name = "host"

    def parse_line(self, text: str) -> LogRecord | None:
        return _parse_line(text)

    def parse_item(self, item: Item) -> Iterable[LogRecord] | None:
        if "__REALTIME_TIMESTAMP" in item or (
            "MESSAGE" in item and ("_HOSTNAME" in item or "PRIORITY" in item)
        ):
            return (_parse_journal_entry(item),)
        return None


def _parse_short_format(text: str) -> LogRecord | None:
    match = _SHORT_FORMAT_PATTERN.match(text)
    if match is None:
        return None
    timestamp = make_yearless_timestamp(*match.group("month", "day", *_TIME_GROUPS, "fraction"))
    if timestamp is None:
        return None
    pid: Mapping[str, Any] = {"pid": int(match["pid"])} if match["pid"] else NO_FIELDS
    level, host = _parse_priority(match["priority"]), match["host"] or match["only"] or ""
    return make_host_record(match["program"] or "syslog", match["text"], timestamp, level, host, fields=pid)


def _parse_program_prefix(text: str) -> LogRecord | None:
    match = _PROGRAM_PREFIX.match(text)
    return match and make_host_record(match["program"], match["text"], None)


def _parse_zoned_format(text: str) -> LogRecord | None:
    match = _ZONED_FORMAT_PATTERN.match(text)
    if match is None or (match["pid"] is None and match["program"] not in _PROGRAMS_WITHOUT_PID):
        return None
    timestamp = _parse_journal_timestamp(match["timestamp"])
    if timestamp is None:
        return None
    pid: Mapping[str, Any] = {"pid": int(match["pid"][1:-1])} if match["pid"] else NO_FIELDS
    return make_host_record(match["program"], match["text"], timestamp, "", match["host"], pid)


def _parse_journal_timestamp(text: str) -> ParsedTimestamp | None:
    """Parse an ISO timestamp with an optional weekday, a time of day, or Unix seconds."""
    if text[0].isalpha():
        return parse_iso_timestamp(text[4:])
    if len(text) == 8:
        return make_dateless_timestamp(*text.split(":"))
    return parse_iso_timestamp(text) if text[4] == "-" else ParsedTimestamp(float(text), 1e-6)


def _parse_rfc_5424(text: str) -> LogRecord | None:
    match = _RFC_5424.match(text)
    if match is None:
        return None
    host, program = ("" if match[name] == "-" else match[name] for name in ("host", "program"))
    return make_host_record(
        program,
        match["text"],
        parse_iso_timestamp(match["timestamp"]),
        _parse_priority(match["priority"]),
        host,
    )


def _parse_dmesg_uptime(text: str) -> LogRecord | None:
    """Parse a kernel line that has an uptime instead of a timestamp."""
    match = _DMESG_UPTIME_PATTERN.match(text)
    if match is None:
        return None
    level = _parse_priority(match["priority"])
    if match["level"]:
        level = normalize_level(match["level"], "info")
    return _make_kernel_record(match["text"], None, level, "", {"uptime": float(match["uptime"])})


def _parse_dmesg_dated(text: str) -> LogRecord | None:
    match = _DMESG_DATED.match(text)
    if match is None:
        return None
    if match["iso"]:
        return _make_kernel_record(match["iso_text"], parse_iso_timestamp(match["iso"]), "", "", NO_FIELDS)
    timestamp = make_zoneless_timestamp(*match.group("year", "month", "day", *_TIME_GROUPS))
    return _make_kernel_record(match["text"], timestamp, "", "", NO_FIELDS) if timestamp else None


def _parse_bare_kernel_message(text: str) -> LogRecord | None:
    return _make_kernel_record(text, None, "", "", NO_FIELDS) if BARE_KERNEL_MESSAGE.match(text) else None


def _parse_journal_marker(text: str) -> LogRecord | None:
    """Parse journalctl's own lines, such as the covered period and boot separators."""
    match = _JOURNAL_MARKER_PATTERN.match(text)
    if match is None:
        return None
    if match["begin"]:
        # `[4:]` skips the weekday, as in "Tue 2026-07-14 08:09:05 UTC".
        timestamps = {name: parse_iso_timestamp(match[name][4:]) for name in ("begin", "end")}
        bounds = {
            name: timestamp.seconds
            for name, timestamp in timestamps.items()
            if timestamp and not timestamp.lacks
        }
        zone = match["end"].rsplit(" ", 1)[-1]
        return LogRecord(text.strip("- "), None, "info", "journald", fields={**bounds, "zone": zone})
    if match["again"]:
        boot = {"boot": match["boot"]} if match["boot"] else NO_FIELDS
        return LogRecord("the machine booted", None, "notice", "journald", kind="booted", fields=boot)
    return LogRecord(text.strip("- ░") or "--", None, "info", "journald")


def _parse_unit_status(text: str) -> LogRecord | None:
    """Parse a unit's state and its start time from ``systemctl status``."""
    match = _UNIT_HEADER_PATTERN.match(text)
    if match is None:
        return None
    active_match = _UNIT_STATE_PATTERN.search(text)
    state, since = (active_match["state"], active_match["since"]) if active_match else ("", None)
    level = "error" if state.startswith("failed") else "info"
    fields = {"unit": match["unit"], "state": state}
    timestamp = parse_iso_timestamp(since[4:]) if since else None
    return LogRecord(
        f"{match['unit']}: {state}".rstrip(": "), timestamp, level, "systemd", "", "state", fields
    )


def _parse_verbose_format(text: str) -> LogRecord | None:
    match = _VERBOSE_FORMAT_PATTERN.match(text)
    if match is None:
        return None
    timestamp = parse_iso_timestamp(match["timestamp"][4:])
    item = dict(_VERBOSE_FIELD_PATTERN.findall(match["fields"]))
    return (
        _parse_journal_entry(item)._replace(timestamp=timestamp)
        if "MESSAGE" in item
        else LogRecord("an entry of the journal", timestamp, program="journald")
    )


def _parse_journal_entry(item: Item) -> LogRecord:
    """Parse the fields of a journal entry in JSON, export or verbose format."""
    message = item.get("MESSAGE")
    if isinstance(message, list):  # non-UTF-8 bytes, or multiple values
        byte_values = [byte for byte in message if isinstance(byte, int) and 0 <= byte < 256]
        message = (
            bytes(byte_values).decode("utf-8", "replace") if byte_values else "\n".join(map(str, message))
        )
    text = "" if message is None else str(message)
    program = str(item.get("SYSLOG_IDENTIFIER") or item.get("_COMM") or "journald")
    level = _parse_priority(str(item.get("PRIORITY", "")))
    fields: dict[str, Any] = {}
    for name, key, divisor in (("uptime", "__MONOTONIC_TIMESTAMP", 1e6), ("pid", "_PID", 1)):
        number = _parse_scaled_number(item.get(key), divisor)
        if number is not None:
            fields[name] = number
    for key, name in _JOURNAL_FIELDS.items():
        if item.get(key):
            fields[name] = str(item[key])
    seconds = _parse_scaled_number(item.get("__REALTIME_TIMESTAMP"), 1e6)
    timestamp = None if seconds is None else ParsedTimestamp(seconds, 1e-6)
    record = make_host_record(program, text, timestamp, level, str(item.get("_HOSTNAME", "")), fields)
    is_partial = item.get("CONTAINER_PARTIAL_MESSAGE") == "true" or item.get("_LINE_BREAK") == "line-max"
    return record._replace(is_fragment=True) if is_partial and record.wrapped_line else record


def make_host_record(
    program: str,
    text: str,
    timestamp: ParsedTimestamp | None,
    level: str = "",
    host: str = "",
    fields: Mapping[str, Any] = NO_FIELDS,
) -> LogRecord:
    """Classify a kernel or system daemon message. Other programs' lines are wrapped for their own parsers."""
    if program == "kernel":
        return _make_kernel_record(text, timestamp, level, host, fields)
    if program not in DAEMON_CLASSIFIERS:
        return LogRecord(text, timestamp, level, program, host, fields=fields, wrapped_line=text)
    record = _classify(LogRecord(text, timestamp, level, program, host, fields=fields))
    # The manager of a user session logs the same, but without "(userspace)".
    if record.kind and text.startswith("Startup finished") and "(userspace)" in text:
        record = record._replace(fields={**record.fields, "ready": True})
    return record._replace(text=text.strip()) if record.kind else record


def _make_kernel_record(
    text: str, timestamp: ParsedTimestamp | None, level: str, host: str, fields: Mapping[str, Any]
) -> LogRecord:
    match = _DMESG_UPTIME_PATTERN.match(text) if text[:1] == "[" else None
    if match:
        text = match["text"]
        fields = {**fields, "uptime": float(match["uptime"])}
    if text[:8] == "[talos] ":
        return LogRecord(text, timestamp, level, "kernel", host, fields=fields, wrapped_line=text)
    daemon_line = _DAEMON_IN_KERNEL_LOG_PATTERN.match(text)
    if daemon_line and daemon_line["program"] in DAEMON_CLASSIFIERS:
        return make_host_record(daemon_line["program"], daemon_line["text"], timestamp, level, host, fields)
    return _classify(LogRecord(text, timestamp, level, "kernel", host, fields=fields))


def _classify(record: LogRecord) -> LogRecord:
    """Add the kind, level and duration of a daemon's message, and its values in bytes and seconds."""
    kind, level, captured = DAEMON_CLASSIFIERS[record.program].classify(record.text)
    if not kind:
        return record
    fields = dict(record.fields)
    for name, value in captured.items():
        if name.endswith("_kb"):
            fields[name[:-3]] = value * 1024 if isinstance(value, int) else value
        elif name == "state":
            fields[name] = "up" if str(value).lower() in ("up", "gained carrier", "connected") else "down"
        elif name in ("step", "offset"):
            fields[name] = float(value)
        elif name == "to":
            timestamp = parse_iso_timestamp(str(value)[4:])
            fields[name] = timestamp.seconds if timestamp else value
        else:
            fields[name] = value
    duration = fields.pop("took", 0)
    seconds = (
        float(duration)
        if isinstance(duration, int)
        else parse_log_duration(duration.replace("min", "m").replace(" ", ""))
    )
    return record._replace(kind=kind, level=level or record.level, fields=fields, duration_s=seconds or 0.0)


def _parse_priority(priority: str | None) -> str:
    """Return the level of a syslog priority, whose low three bits are the severity. Return "" if it is invalid."""
    return _SEVERITIES[int(priority) & 7] if priority and priority.isascii() and priority.isdigit() else ""


def _parse_scaled_number(value: object, divisor: float) -> float | int | None:
    text = str(value)
    if not text.isascii() or not text.isdigit() or len(text) > 18:
        return None
    return int(text) if divisor == 1 else int(text) / divisor


_PROGRAMS_WITHOUT_PID = frozenset(
    (*DAEMON_CLASSIFIERS, "kubelet", "containerd", "dockerd", "etcd", "vault", "rsyslogd", "CRON", "sshd")
)


# Each parser is listed with the characters that its lines can start with, such as the initials of months.
_parse_line = dispatch_by_first_character(
    ("JFMASONDEGL<0123456789", _parse_short_format),
    ("MTWFS", _parse_zoned_format),
    ("MTWFS", _parse_verbose_format),
    ("0123456789", _parse_zoned_format),
    ("0123456789[", _parse_dmesg_dated),
    ("<", _parse_rfc_5424),
    ("[<kudaslcfmn", _parse_dmesg_uptime),
    ("MOoKEXBnwNIbp", _parse_bare_kernel_message),
    ("-░", _parse_journal_marker),
    ("●○×↻*", _parse_unit_status),
    ("adefgjlmnos", _parse_short_format),
    ("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz", _parse_program_prefix),
    ("[$❯➜~/#%+>Pabcdefghijklmnopqrstuvwxyz_", parse_shell_command),
)
