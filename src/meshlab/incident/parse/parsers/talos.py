"""Parse Talos kernel and service logs, from talosctl or log forwarding, and other talosctl output.

The messages are those of Talos 1.0 to 1.14 (internal/app/machined, pkg/logging, pkg/cluster/check). Kernel log
timestamps are derived from the uptime, in whole seconds, at the time of the request (siderolabs/go-kmsg). They
can be up to a second late, and a clock step shifts all of them. A machine without a hardware clock boots in
1970.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Any

import orjson

from meshlab.base.units import GO_UNITS
from meshlab.importers.snapshot import Health, system_record
from meshlab.importers.snapshot.files.talos import PEER_DOWN_S
from meshlab.incident.parse.parsers.classifier import (
    GENERIC_ERROR_CLASSIFIER,
    MessageClassifier,
    normalize_level,
)
from meshlab.incident.parse.parsers.fallback import guess_level
from meshlab.incident.parse.parsers.host.reader import make_host_record
from meshlab.incident.parse.parsers.interface import (
    IDENTITY_FIELDS,
    NO_FIELDS,
    Item,
    LogParser,
    LogRecord,
    omit_keys,
)
from meshlab.incident.parse.parsers.shapes import LineShape
from meshlab.incident.parse.parsers.sidero.machine import (
    MUTATING_API_METHOD,
    SERVICE_LOG,
    classify_sequence,
    classify_service_state,
    format_plain,
)
from meshlab.incident.parse.parsers.sidero.resources import parse_resource
from meshlab.incident.parse.parsers.sidero.talosctl import parse_service_details, parse_talosctl_row
from meshlab.incident.parse.parsers.state import with_state
from meshlab.incident.parse.timestamps import (
    ParsedTimestamp,
    parse_iso_timestamp,
    parse_log_duration,
    parse_signed_duration,
    parse_slashed_timestamp,
    parse_spelled_duration,
    parse_unix_timestamp,
)

_CLASSIFIER = MessageClassifier("talos.machined")
# Captures the node, facility, priority, timestamp and message.
_KERNEL_MESSAGE_PATTERN = re.compile(
    r"\s*(?:(\S+): )?(kern|user|mail|daemon|auth|syslog|lpr|news|uucp|cron|authpriv|local\d): +"
    r"(emerg|alert|crit|err|warning|notice|info|debug): \[([^\]]+)\]: ?(.*)",
    re.S,
)
_NODE_PREFIX_PATTERN = re.compile(
    r"(\d{1,3}(?:\.\d{1,3}){3}|(?=[0-9a-f:]*::|(?:[0-9a-f]+:){7})[0-9a-f:]+"
    r"|[a-z][\w.-]*(?=: (?:\{\"(?:level|ts|time|msg|@level|caller)\"|[IWEF]\d{4} \d\d:|time=\"|\d{4}-\d\d-\d\dT)))"
    r": +(.*)",
    re.S,
)
# Captures the uptime, timestamp and message.
_MACHINED_LINE_PATTERN = re.compile(
    r"(?:\[ *(\d+\.\d+)\] (?:(?:kern|user): )?)?\[[Tt]alos\] (?:\[initramfs\] )?"
    r"(?:(\d{4}/\d\d/\d\d \d\d:\d\d:\d\d) )?(.*)",
    re.S,
)
_CONTROLLER_LOG_PATTERN = re.compile(
    r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}(?:Z|[+-]\d{4})) (DEBUG|INFO|WARN|ERROR|DPANIC|PANIC|FATAL) "
    r"(?!\[\d\d-\d\d\|)(.*)",  # not a line of geth behind a log collector's timestamp
    re.S,
)
_GO_TIMESTAMP_PATTERN = re.compile(r"\d{4}/\d\d/\d\d \d\d:\d\d:\d\d(?:\.\d{6})? ")
_API_CALL_PATTERN = re.compile(r"(?:\S+ )?(\w+) \[/[\w.]+/(\w+)\] (\S+) (?:unary|stream) (.*)", re.S)
"""Captures the gRPC status, method, duration and response."""
_ROUTINE_LINE_PATTERN = re.compile(
    r"type=\S+ msg=audit\((?P<unix>\d+\.\d+):|(?P<time>[\d/-]{10}[T ][\d:.]+Z?) "
    r"(?:DEBUG |(?:\S+ )?(?:\w+/authz/|OK \[\S+\] (?P<took>\d+(?:\.\d+)?)(?P<unit>[mµ]?s) ))",
    re.ASCII,
)
_AUDIT_RECORD_PATTERN = re.compile(r"type=\S+ msg=audit\((\d{10}\.\d{3}):\d+\):")
_SERVICE_STATE_PATTERN = re.compile(r"service\[([^\]]+)\]\((\w+)\): (.*)", re.S)
_SEQUENCE_STATUS_PATTERN = re.compile(r"(\w+) sequence: (?:(\d+) phase|(done): (\S+)|(failed))")
"""Captures the sequence, then its phase count (at the start), "done" and the duration, or "failed"."""
_TASK_DONE_PATTERN = re.compile(r"(?:phase|task) (\S+) \((\d+/\d+)\): done, (\S+)")
_HEX_ESCAPE_PATTERN = re.compile(r"(?:\\x[0-9a-f]{2})+")
_JSON_STRING_FIELD_PATTERN = re.compile(r'"([\w-]+)": ?"((?:[^"\\]|\\.)*)')
_NODE_API_PATH = re.compile(r"/api/v1/nodes/([\w.-]+)")
"""A Talos machine may only read its own Node object, so this path reveals its name."""
_HEALTH_CHECK_PATTERN = re.compile(
    r"waiting for ((?:all |etcd|apid|kubelet|kube-proxy|coredns|bootkube|no diagnostics)[^:]*): (.*)",
    re.S,
)
_RPC_ERROR = re.compile(
    r"(?:error (?:from|building client for|listing resources on) node (\S+): |error [\w ]{3,60}: )?"
    r"(rpc error: code = (\w+) desc = .*)",
    re.S,
)
_WG_SHOW_HEADER_PATTERN = re.compile(
    r"interface: ((?:kubespan|siderolink|\w*wg)[\w-]*)(?=\n|$)|peer: ([A-Za-z0-9+/]{43}=)(?=\n|$)"
)
_NFT_TABLE_PATTERN = re.compile(r"table (?:inet|ip6?) (talos\w*) \{")
_NFT_ADDRESS_SET = re.compile(r"(?:daddr|elements =) (!= )?\{([^}]*)\}")
_UNIT_SHIFTS = {"B": 0, "KiB": 10, "MiB": 20, "GiB": 30, "TiB": 40}


class TalosParser(LogParser):
    """Parses Talos logs and talosctl output."""

    name = "talos"

    def parse_line(self, text: str) -> LogRecord | None:
        start = text[:1]
        if ": [" in text[:90] and (match := _KERNEL_MESSAGE_PATTERN.match(text)):
            return _parse_kernel_message(
                match[2], match[3], match[1] or "", _parse_kernel_timestamp(match[4]), match[5]
            )
        if start == "[":
            match = _MACHINED_LINE_PATTERN.match(text)
            return _parse_machined_line(match) if match else None
        if start.isdigit():
            if text[4:5] == "-":
                match = _CONTROLLER_LOG_PATTERN.match(text)
                if match is None:
                    return None
                return _parse_message(
                    match[3], parse_iso_timestamp(match[1]), normalize_level(match[2], "critical")
                )
            if text[4:5] == "/":
                return _parse_service_line(text)
        if start == "t" and (match := _AUDIT_RECORD_PATTERN.match(text)):
            denied = " denied " in text and "permissive=1" not in text
            return LogRecord(
                text, ParsedTimestamp(float(match[1]), 1e-3), "warning" if denied else "debug", "auditd"
            )
        first_space = text.find(" ")
        if first_space > 0 and text[first_space - 1] == ":" and (match := _NODE_PREFIX_PATTERN.match(text)):
            timestamp = parse_slashed_timestamp(match[2][:19]) if match[2][4:5] == "/" else None
            return LogRecord(match[2], timestamp, "", "", match[1], wrapped_line=match[2])
        return _parse_command_output(text)

    def detect_shape(self, text: str) -> LineShape | None:
        """Recognize debug lines, audit records and successful calls, which are most of a support bundle."""
        routine_match = _ROUTINE_LINE_PATTERN.match(text)
        record = self.parse_line(text) if routine_match and "\\x" not in text and "\\u" not in text else None
        if not (routine_match and record and record.timestamp) or record.kind:
            return None
        is_denial = routine_match["unix"] and " denied " in text
        if is_denial or not record.fields.keys().isdisjoint((*IDENTITY_FIELDS, "step", "sequence")):
            return None
        group, parse_timestamp = (
            ("unix", parse_unix_timestamp) if routine_match["unix"] else ("time", parse_slashed_timestamp)
        )
        shape = LineShape(
            self.name, record.program, record.level, "", slice(*routine_match.span(group)), parse_timestamp
        )
        if routine_match["took"]:
            shape.duration, shape.unit_s = slice(*routine_match.span("took")), GO_UNITS[routine_match["unit"]]
        return shape

    def parse_item(self, item: Item) -> Iterable[LogRecord] | None:
        if "talos-time" in item:
            return (_parse_forwarded_line(item),)
        if "metadata" in item:
            record = parse_resource(item, "talos.dev")
            return (record,) if record else None
        if "ID" in item and ("STATE" in item or "EVENTS" in item):
            return list(parse_service_details(item))
        server = item.get("Server")
        if isinstance(server, Mapping) and "Tag" in server:
            version = str(server["Tag"])
            node = str(server.get("NODE", ""))
            fields = {"version": version}
            return (
                LogRecord(f"runs Talos {version}", None, "info", "talos", node, kind="state", fields=fields),
            )
        return None

    def parse_row(self, cells: Mapping[str, str]) -> LogRecord | None:
        return parse_talosctl_row(cells)


def _parse_kernel_timestamp(text: str) -> ParsedTimestamp | None:
    """Parse a timestamp with one-second resolution. Return None if the clock was not yet set."""
    timestamp = parse_iso_timestamp(text)
    return None if timestamp is None or text.startswith("1970-") else timestamp._replace(resolution=1.0)


def _parse_kernel_message(
    facility: str, priority: str, node: str, timestamp: ParsedTimestamp | None, text: str
) -> LogRecord:
    match = _MACHINED_LINE_PATTERN.match(text)
    if match:  # Talos logs all its messages at `warning` priority
        record = _parse_message(match[3], timestamp)
        return record._replace(subject=node)
    # Errors of retried operations follow on tab-indented lines (siderolabs/go-retry).
    if _unescape(text).startswith("\t") and (record := _parse_message(_unescape(text)[1:], timestamp)).kind:
        return record._replace(subject=node)
    level = normalize_level(priority)
    if facility != "kern":
        # This is the default priority of programs that write to /dev/kmsg, such as the installer.
        if level == "warning":
            level = guess_level(text) or "info"
        return LogRecord(_unescape(text), timestamp, level, "", node, wrapped_line=_unescape(text))
    return make_host_record("kernel", _unescape(text), timestamp, level, node)


def _parse_machined_line(match: re.Match[str]) -> LogRecord:
    """Parse a machined line, which has a date in a container, an uptime on a console, or neither."""
    timestamp = parse_slashed_timestamp(match[2]) if match[2] else None
    record = _parse_message(match[3], timestamp)
    return record._replace(fields={**record.fields, "uptime": float(match[1])}) if match[1] else record


def _parse_message(
    text: str, timestamp: ParsedTimestamp | None, level: str = "", extra_fields: Mapping[str, Any] = NO_FIELDS
) -> LogRecord:
    """Parse a message of machined or a controller, followed by optional JSON fields.

    Without a `level`, as in the kernel log, it is taken from the message.
    """
    text = _unescape(text)
    message, fields = _split_fields(text)
    message = message.rstrip(": ")
    # Drop nested objects: DEBUG lines contain whole resource specs, which may hold secrets.
    fields = {
        key: value for key, value in (*fields.items(), *extra_fields.items()) if not isinstance(value, dict)
    }
    service_match = _SERVICE_STATE_PATTERN.match(message)
    if service_match:
        classification = classify_service_state(service_match[1], service_match[2], service_match[3])
        summary = f"{service_match[1]} is {service_match[2]}: {service_match[3]}"
        return classification.with_fields(fields).to_record(summary, timestamp, "", "talos")
    done_match = _TASK_DONE_PATTERN.match(message)
    if done_match:
        duration_s = parse_log_duration(done_match[3]) or 0.0
        return LogRecord(
            message, timestamp, "info", "talos", fields={"step": done_match[1]}, duration_s=duration_s
        )
    sequence_match = _SEQUENCE_STATUS_PATTERN.match(message)
    if sequence_match:
        if sequence_match[2]:
            action = "START"
        else:
            action = "STOP" if sequence_match[3] else "FAILED"
        classification = classify_sequence(sequence_match[1], action, "failed" if sequence_match[5] else "")
        duration_s = parse_log_duration(sequence_match[4] or "") or 0.0
        return classification.to_record(message, timestamp, "", "talos")._replace(duration_s=duration_s)
    error = str(fields.get("error", ""))
    level = level or ("error" if error else guess_level(message)) or "info"
    message_classification = _CLASSIFIER.classify(f"{message}: {error}" if error else message)
    if not message_classification.kind and (error or level in ("error", "warning")):
        message_classification = GENERIC_ERROR_CLASSIFIER.classify(error or message)
    kind = message_classification.kind
    fields |= message_classification.fields
    if message.startswith("machine is running and ready"):
        fields["ready"] = True
    if isinstance(offset := fields.get("offset", fields.get("clock_offset")), str):
        fields["offset"] = parse_signed_duration(offset)
    if "k8s." in str(fields.get("controller")) and (node := _NODE_API_PATH.search(error)):
        fields["self"] = node[1]
    severity = message_classification.severity or ("warning" if error and level == "info" else level)
    full_text = message if error in message else f"{message}: {error}"
    hidden = ("component", "error", "self", "ready", *message_classification.fields)
    if details := omit_keys(fields, *hidden):
        full_text += f", {format_plain(details)}"
    return LogRecord(full_text, timestamp, severity, "talos", "", kind, fields)


def _split_fields(text: str) -> tuple[str, dict[str, Any]]:
    """Split a message from its JSON fields, salvaging those that survive truncation at 976 bytes."""
    start = text.find(' {"')
    if start < 0:
        return text, {}
    try:
        fields = orjson.loads(text[start + 1 :])
    except ValueError:
        fields = dict(_JSON_STRING_FIELD_PATTERN.findall(text, start))
        if not fields or re.search(r'": "(?:[^"\\]|\\.)*"[^,}]', text):  # malformed, not just truncated
            return text, fields | ({"error": text.partition('"error": "')[2]} if "error" in fields else {})
    return (text[:start], fields) if isinstance(fields, dict) else (text, {})


def _unescape(text: str) -> str:
    """Decode the kernel's hexadecimal byte escapes."""
    if "\\x" not in text:
        return text
    return _HEX_ESCAPE_PATTERN.sub(
        lambda m: bytes.fromhex(m[0].replace("\\x", "")).decode("utf-8", "replace"), text
    )


def _parse_forwarded_line(item: Item) -> LogRecord:
    """Parse a kernel or service entry from Talos log forwarding (``json_lines``)."""
    text = str(item.get("msg", "")).rstrip("\n")
    timestamp = parse_iso_timestamp(str(item["talos-time"]))
    name = str(item.get("talos-service", ""))
    node = str(item.get("node") or item.get("machine") or item.get("hostname") or "")
    if "facility" in item:
        timestamp = _parse_kernel_timestamp(str(item["talos-time"]))
        return _parse_kernel_message(
            str(item["facility"]), str(item.get("priority", "")), node, timestamp, text
        )
    level = normalize_level(str(item.get("talos-level", "")))
    payload = {key: value for key, value in item.items() if not key.startswith("talos-")}
    if name in ("machined", "controller-runtime", ""):
        record = _parse_message(text.removeprefix("[talos] "), timestamp, level, omit_keys(payload, "msg"))
        return record._replace(subject=node)
    inner = text
    if "caller" in item:  # restore the time and level that Talos removed from a JSON line
        payload |= {"ts": item["talos-time"], "level": item.get("talos-level", "info")}
        inner = orjson.dumps(payload).decode()
    return LogRecord(text, timestamp, level, name, node, wrapped_line=inner)


def _parse_service_line(text: str) -> LogRecord | None:
    """Parse a line of machined, apid or trustd."""
    time = _GO_TIMESTAMP_PATTERN.match(text)
    if time is None or not SERVICE_LOG.match(message := text[time.end() :]):
        return None
    timestamp = parse_slashed_timestamp(time[0])
    if message.startswith("[talos] "):
        return _parse_message(message.removeprefix("[talos] "), timestamp)
    if call := _API_CALL_PATTERN.match(message):
        return _parse_api_call(call, timestamp)
    return LogRecord(message, timestamp, "warning" if "not authorized" in message else "debug", "talos")


def _parse_api_call(match: re.Match[str], timestamp: ParsedTimestamp | None) -> LogRecord:
    """Parse the log line of a Talos API call."""
    code = match[1]
    method = match[2]
    response = match[4]
    metadata = ""
    if begin := re.search(r" \((?=[:\w-]+=|\)$)", response):
        response, metadata = response[: begin.start()], response[begin.end() :].removesuffix(")")
    headers = dict(pair.split("=", 1) for pair in metadata.split(";") if "=" in pair)
    caller = headers.get("x-forwarded-for") or headers.get("peer") or ""
    fields = {"method": method, "code": code, "from": caller, "agent": headers.get("user-agent", "")}
    text = f"{method} was called" + (f" from {caller}" if caller else "") + f": {code}, {response}"
    failed = code != "OK"
    if failed:
        kind = GENERIC_ERROR_CLASSIFIER.classify(response).kind
    else:
        kind = "change" if MUTATING_API_METHOD.fullmatch(method) else ""
    level = "info" if code in ("OK", "Canceled", "NotFound") else "warning"
    # A stream that fails after hours was healthy until then.
    duration_s = 0.0 if failed else parse_log_duration(match[3]) or 0.0
    return LogRecord(text, timestamp, level, "talos", "", kind, fields, duration_s)


def _parse_command_output(text: str) -> LogRecord | None:
    """Parse output without timestamps: talosctl health checks and errors, ``wg show`` and nftables rules."""
    start = text[:1]
    if start in "◰◳◲◱":
        text = text.lstrip("◰◳◲◱ ")
    if text.startswith("waiting for ") and (match := _HEALTH_CHECK_PATTERN.match(text)):
        check = match[1]
        result = match[2]
        kind = {"OK": "healthy", "...": "", "SKIP": ""}.get(result, "unhealthy")
        level = "error" if kind == "unhealthy" else "info"
        return LogRecord(
            f"{check}: {result}", None, level, "talosctl", "", kind, {"check": check, "answer": result}
        )
    if text.startswith(("discovered nodes: [", "watching nodes: [", "console logs for nodes [")):
        return LogRecord(text, None, "info", "talosctl")
    if start in ("e", "r") and (match := _RPC_ERROR.match(text)):
        classification = GENERIC_ERROR_CLASSIFIER.classify(match[2])
        kind = classification.kind or ("refused" if match[3] == "Unavailable" else "")
        fields = {"code": match[3], **classification.fields}
        return LogRecord(match[2], None, "error", "talosctl", match[1] or "", kind, fields)
    if start in ("i", "p") and (match := _WG_SHOW_HEADER_PATTERN.match(text)):
        return _parse_wireguard(text, match)
    if start == "t" and (match := _NFT_TABLE_PATTERN.match(text)):
        return _parse_ruleset(text, match[1])
    return None


def _parse_wireguard(text: str, match: re.Match[str]) -> LogRecord:
    """Parse an interface or peer of ``wg show``. A peer without a handshake line has never connected."""
    lines = (line.strip().split(": ", 1) for line in text.split("\n")[1:])
    attributes = {pair[0]: pair[1] for pair in lines if len(pair) == 2 and "key" not in pair[0]}
    if match[1]:
        summary = f"interface {match[1]}: {format_plain(attributes)}"
        return LogRecord(
            summary, None, "info", "wireguard", kind="state", fields={"link": match[1], **attributes}
        )
    handshake = attributes.get("latest handshake", "")
    age_s = 0.0 if handshake.startswith("Now") else parse_spelled_duration(handshake)
    state = "up" if age_s is not None and age_s < PEER_DOWN_S else "down"
    received, sent = (_parse_bytes(part) for part in (attributes.get("transfer", "") + ",").split(",")[:2])
    endpoint = attributes.get("endpoint", "")
    fields = {"key": match[2], "state": state, "endpoint": endpoint, "handshake_ago": age_s}
    fields |= {"received": received, "sent": sent, "allowed": attributes.get("allowed ips", "")}
    handshake_text = "no handshake yet" if age_s is None else f"last handshake {age_s:.0f} s ago"
    full_text = f"tunnel to {match[2]}: {state}, {handshake_text}, {received} B received, {sent} B sent"
    level = "info" if state == "up" else "warning"
    full_text += f", endpoint {endpoint or 'unknown'}"
    message = LogRecord(full_text, None, level, "wireguard", kind="mesh", fields=fields)
    peer = system_record("KubeSpanPeer", match[2], Health(state, state), "", wireguard=True)
    return with_state(message, peer, age=age_s)


_NFT_TABLE_CONTINUATION = re.compile(r"\s|\}")


def _parse_ruleset(text: str, table: str) -> LogRecord:
    """Parse the Talos table of ``nft list ruleset``. Its KubeSpan chains list the addresses routed into the mesh."""
    address_sets = [match[2] for match in _NFT_ADDRESS_SET.finditer(text) if not match[1]]
    entries = [entry.strip() for address_set in address_sets for entry in address_set.split(",")]
    addresses = list(dict.fromkeys(filter(None, entries)))
    is_kubespan = table.startswith("talos") and "kubespan" in text
    summary = (
        f"sends {', '.join(addresses) or 'nothing'} into the mesh"
        if is_kubespan
        else f"{text.count(chr(10))} lines"
    )
    fields = {"table": table, "addresses": addresses}
    kind = "mesh" if is_kubespan else "state"
    continuation = _NFT_TABLE_CONTINUATION if table.startswith("talos") else None
    return LogRecord(
        f"nft table {table}: {summary}", None, "info", "nftables", "", kind, fields, continuation=continuation
    )


def _parse_bytes(text: str) -> int:
    match = re.search(r"([\d.]+) (B|[KMGT]iB)", text)
    return int(float(match[1]) * (1 << _UNIT_SHIFTS[match[2]])) if match else 0
