"""Talos: its kernel log and services as talosctl and the log delivery give them, and what talosctl prints.

The messages are those of Talos 1.0 to 1.14 (internal/app/machined, pkg/logging, pkg/cluster/check). Stamps of the
kernel log are reckoned from the uptime in whole seconds at the moment of the call (siderolabs/go-kmsg): they are up to
a second late, and a clock that was set meanwhile moves all of them. A machine without a clock boots in 1970.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any

import orjson

from meshlab.incident.parse.parsers.classifier import FAILURES, Words, level_of
from meshlab.incident.parse.parsers.host.reader import said_by
from meshlab.incident.parse.parsers.interface import NAMES, NOTHING, Family, Item, LogRecord
from meshlab.incident.parse.parsers.shapes import Shape
from meshlab.incident.parse.parsers.sidero.machine import CHANGING, SERVICE_LOG, in_words, sequence, service
from meshlab.incident.parse.parsers.sidero.resources import resource
from meshlab.incident.parse.parsers.sidero.talosctl import form, row
from meshlab.incident.parse.parsers.state import with_state
from meshlab.incident.parse.timestamps import (
    Stamp,
    full,
    signed_span,
    slashed,
    span,
    spelled_span,
    unix,
)
from meshlab.model.snapshot import Health, system_record
from meshlab.model.snapshot.files.talos import PEER_DOWN_S
from meshlab.model.units import GO_UNITS

_WORDS = Words("talos.machined")
_KMSG = re.compile(
    r"\s*(?:(\S+): )?(kern|user|mail|daemon|auth|syslog|lpr|news|uucp|cron|authpriv|local\d): +"
    r"(emerg|alert|crit|err|warning|notice|info|debug): \[([^\]]+)\]: ?(.*)",
    re.S,
)
_NODE = re.compile(
    r"(\d{1,3}(?:\.\d{1,3}){3}|(?=[0-9a-f:]*::|(?:[0-9a-f]+:){7})[0-9a-f:]+"
    r"|[a-z][\w.-]*(?=: (?:\{\"(?:level|ts|time|msg|@level|caller)\"|[IWEF]\d{4} \d\d:|time=\"|\d{4}-\d\d-\d\dT)))"
    r": +(.*)",
    re.S,
)
_MACHINED = re.compile(
    r"(?:\[ *(\d+\.\d+)\] (?:(?:kern|user): )?)?\[[Tt]alos\] (?:\[initramfs\] )?"
    r"(?:(\d{4}/\d\d/\d\d \d\d:\d\d:\d\d) )?(.*)",
    re.S,
)
_RUNTIME = re.compile(
    r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}(?:Z|[+-]\d{4})) (DEBUG|INFO|WARN|ERROR|DPANIC|PANIC|FATAL) (.*)",
    re.S,
)
_GO_STAMP = re.compile(r"\d{4}/\d\d/\d\d \d\d:\d\d:\d\d(?:\.\d{6})? ")
_CALL = re.compile(r"(?:\S+ )?(\w+) \[/[\w.]+/(\w+)\] (\S+) (?:unary|stream) (.*)", re.S)
_ROUTINE = re.compile(
    r"type=\S+ msg=audit\((?P<unix>\d+\.\d+):|(?P<time>[\d/-]{10}[T ][\d:.]+Z?) "
    r"(?:DEBUG |(?:\S+ )?(?:\w+/authz/|OK \[\S+\] (?P<took>\d+(?:\.\d+)?)(?P<unit>[mµ]?s) ))",
    re.ASCII,
)
_AUDIT = re.compile(r"type=\S+ msg=audit\((\d{10}\.\d{3}):\d+\):")
_SERVICE = re.compile(r"service\[([^\]]+)\]\((\w+)\): (.*)", re.S)
_SEQUENCE = re.compile(r"(\w+) sequence: (?:(\d+) phase|(done): (\S+)|(failed))")
_DONE = re.compile(r"(?:phase|task) (\S+) \((\d+/\d+)\): done, (\S+)")
_ESCAPED = re.compile(r"(?:\\x[0-9a-f]{2})+")
_PAIRS = re.compile(r'"([\w-]+)": ?"((?:[^"\\]|\\.)*)')
_OWN_NODE = re.compile(r"/api/v1/nodes/([\w.-]+)")
"""What a Talos machine asks the API for is its own node: it may see no other."""
_CHECK = re.compile(
    r"waiting for ((?:all |etcd|apid|kubelet|kube-proxy|coredns|bootkube|no diagnostics)[^:]*): (.*)",
    re.S,
)
_REFUSED = re.compile(
    r"(?:error (?:from|building client for|listing resources on) node (\S+): |error [\w ]{3,60}: )?"
    r"(rpc error: code = (\w+) desc = .*)",
    re.S,
)
_WIREGUARD = re.compile(
    r"interface: ((?:kubespan|siderolink|\w*wg)[\w-]*)(?=\n|$)|peer: ([A-Za-z0-9+/]{43}=)(?=\n|$)"
)
_RULES = re.compile(r"table (?:inet|ip6?) (talos\w*) \{")
_ADDRESSED = re.compile(r"(?:daddr|elements =) (!= )?\{([^}]*)\}")
_SIZES = {"B": 0, "KiB": 10, "MiB": 20, "GiB": 30, "TiB": 40}


class Talos(Family):
    """What Talos machines log, and what talosctl prints of them."""

    name = "talos"

    def line(self, text: str) -> LogRecord | None:
        start = text[:1]
        if ": [" in text[:90] and (match := _KMSG.match(text)):
            return _kernel(match[2], match[3], match[1] or "", _clock(match[4]), match[5])
        if start == "[":
            match = _MACHINED.match(text)
            return _machined(match) if match else None
        if start.isdigit():
            if text[4:5] == "-":
                match = _RUNTIME.match(text)
                return _message(match[3], full(match[1]), level_of(match[2], "critical")) if match else None
            if text[4:5] == "/":
                return _service_line(text)
        if start == "t" and (match := _AUDIT.match(text)):
            denied = " denied " in text and "permissive=1" not in text
            return LogRecord(text, Stamp(float(match[1]), 1e-3), "warning" if denied else "debug", "auditd")
        blank = text.find(" ")
        if blank > 0 and text[blank - 1] == ":" and (match := _NODE.match(text)):
            stamp = slashed(match[2][:19]) if match[2][4:5] == "/" else None
            return LogRecord(match[2], stamp, "", "", match[1], inner=match[2])
        return _printed(text)

    def glance(self, text: str) -> Shape | None:
        """Recognize debug lines, audit records and successful calls, which are most of a support bundle."""
        routine = _ROUTINE.match(text)
        record = self.line(text) if routine and "\\x" not in text and "\\u" not in text else None
        if not (routine and record and record.stamp) or record.kind or not NAMES.isdisjoint(record.fields):
            return None
        if "step" in record.fields or "sequence" in record.fields or (routine["unix"] and " denied " in text):
            return None
        group, clock = ("unix", unix) if routine["unix"] else ("time", slashed)
        shape = Shape(self.name, record.program, record.level, "", slice(*routine.span(group)), clock)
        if routine["took"]:
            shape.took, shape.unit = slice(*routine.span("took")), GO_UNITS[routine["unit"]]
        return shape

    def item(self, item: Item) -> Iterable[LogRecord] | None:
        if "talos-time" in item:
            return (_delivered(item),)
        if "metadata" in item:
            said = resource(item, "talos.dev")
            return (said,) if said else None
        if "ID" in item and ("STATE" in item or "EVENTS" in item):
            return list(form(item))
        server = item.get("Server")
        if isinstance(server, Mapping) and "Tag" in server:
            version = str(server["Tag"])
            node = str(server.get("NODE", ""))
            return (
                LogRecord(
                    f"runs Talos {version}", None, "info", "talos", node, "state", {"version": version}
                ),
            )
        return None

    def row(self, cells: Mapping[str, str]) -> LogRecord | None:
        return row(cells)


def _clock(text: str) -> Stamp | None:
    """Gives a stamp of the kernel log, known to a second; None where the machine had no clock yet."""
    stamp = full(text)
    return None if stamp is None or text.startswith("1970-") else stamp._replace(resolution=1.0)


def _kernel(facility: str, priority: str, node: str, stamp: Stamp | None, text: str) -> LogRecord:
    match = _MACHINED.match(text)
    if match:  # all that Talos itself says has the priority `warning`
        said = _message(match[3], stamp, "info")
        return said._replace(of=node)
    # The errors of what Talos tried again stand below its own line, each behind a tab (siderolabs/go-retry).
    if _unescaped(text).startswith("\t") and (said := _message(_unescaped(text)[1:], stamp, "info")).kind:
        return said._replace(of=node)
    level = level_of(priority)
    if facility != "kern":
        return LogRecord(_unescaped(text), stamp, level, "", node, inner=_unescaped(text))
    return said_by("kernel", _unescaped(text), stamp, level, node)


def _machined(match: re.Match[str]) -> LogRecord:
    """Gives a line of machined's own log: with the date of a container, with the uptime of a console, or neither."""
    stamp = slashed(match[2]) if match[2] else None
    said = _message(match[3], stamp, "info")
    return said._replace(fields={**said.fields, "uptime": float(match[1])}) if match[1] else said


def _message(text: str, stamp: Stamp | None, level: str, rest: Mapping[str, Any] = NOTHING) -> LogRecord:
    """Gives what machined or one of its controllers says: a message, and its fields as JSON behind it."""
    text = _unescaped(text)
    message, fields = _parted(text)
    message = message.rstrip(": ")
    # Whole specifications stand in lines of level DEBUG: they may hold keys.
    fields = {key: value for key, value in (*fields.items(), *rest.items()) if not isinstance(value, dict)}
    of_service = _SERVICE.match(message)
    if of_service:
        sense = service(of_service[1], of_service[2], of_service[3])
        told = f"{of_service[1]} is {of_service[2]}: {of_service[3]}"
        return LogRecord(told, stamp, sense.severity, "talos", "", sense.kind, {**fields, **sense.fields})
    done = _DONE.match(message)
    if done:
        return LogRecord(message, stamp, "info", "talos", "", "", {"step": done[1]}, span(done[3]) or 0.0)
    of_sequence = _SEQUENCE.match(message)
    if of_sequence:
        action = "START" if of_sequence[2] else "STOP" if of_sequence[3] else "FAILED"
        sense = sequence(of_sequence[1], action, "failed" if of_sequence[5] else "")
        took = span(of_sequence[4]) if of_sequence[4] else None
        return LogRecord(message, stamp, sense.severity, "talos", "", sense.kind, sense.fields, took or 0.0)
    error = str(fields.get("error", ""))
    meaning = _WORDS.of(f"{message}: {error}" if error else message)
    if not meaning.kind and (error or level in ("error", "warning")):
        meaning = FAILURES.of(error or message)
    kind = meaning.kind
    fields |= meaning.fields
    if message.startswith("machine is running and ready"):
        fields["ready"] = True
    if isinstance(offset := fields.get("offset", fields.get("clock_offset")), str):
        fields["offset"] = signed_span(offset)
    if "k8s." in str(fields.get("controller")) and (node := _OWN_NODE.search(error)):
        fields["self"] = node[1]
    severity = meaning.severity or ("warning" if error and level == "info" else level)
    more = {
        key: value
        for key, value in fields.items()
        if key not in ("component", "error", "self", "ready", *meaning.fields)
    }
    whole = message + (f": {error}" if error not in message else "") + (f", {in_words(more)}" if more else "")
    return LogRecord(whole, stamp, severity, "talos", "", kind, fields)


def _parted(text: str) -> tuple[str, dict[str, Any]]:
    """Gives a message and the fields behind it; of fields that were cut (at 976 bytes), those that are there."""
    at = text.find(' {"')
    if at < 0:
        return text, {}
    try:
        fields = orjson.loads(text[at + 1 :])
    except ValueError:
        fields = dict(_PAIRS.findall(text, at))
        if not fields or re.search(r'": "(?:[^"\\]|\\.)*"[^,}]', text):  # malformed, not just truncated
            return text, fields | ({"error": text.partition('"error": "')[2]} if "error" in fields else {})
    return (text[:at], fields) if isinstance(fields, dict) else (text, {})


def _unescaped(text: str) -> str:
    """Gives a text without the kernel's escapes: ``\\x5c"`` for ``\\"``."""
    if "\\x" not in text:
        return text
    return _ESCAPED.sub(lambda m: bytes.fromhex(m[0].replace("\\x", "")).decode("utf-8", "replace"), text)


def _delivered(item: Item) -> LogRecord:
    """Gives a line of the log delivery (``json_lines``): of the kernel, or of a service whose own line is within."""
    text = str(item.get("msg", "")).rstrip("\n")
    stamp = full(str(item["talos-time"]))
    name = str(item.get("talos-service", ""))
    of = str(item.get("node") or item.get("machine") or item.get("hostname") or "")
    if "facility" in item:
        return _kernel(
            str(item["facility"]), str(item.get("priority", "")), of, _clock(str(item["talos-time"])), text
        )
    level = level_of(str(item.get("talos-level", "")))
    own = {key: value for key, value in item.items() if not key.startswith("talos-")}
    if name in ("machined", "controller-runtime", ""):
        rest = {key: value for key, value in own.items() if key != "msg"}
        return _message(text.removeprefix("[talos] "), stamp, level, rest)._replace(of=of)
    inner = text
    if "caller" in item:  # a JSON line, of which Talos took time and level
        own |= {"ts": item["talos-time"], "level": item.get("talos-level", "info")}
        inner = orjson.dumps(own).decode()
    return LogRecord(text, stamp, level, name, of, inner=inner)


def _service_line(text: str) -> LogRecord | None:
    """Parse a line of machined, apid or trustd."""
    time = _GO_STAMP.match(text)
    if time is None or not SERVICE_LOG.match(message := text[time.end() :]):
        return None
    stamp = slashed(time[0])
    if message.startswith("[talos] "):
        return _message(message.removeprefix("[talos] "), stamp, "info")
    if call := _CALL.match(message):
        return _called(call, stamp)
    return LogRecord(message, stamp, "warning" if "not authorized" in message else "debug", "talos")


def _called(match: re.Match[str], stamp: Stamp | None) -> LogRecord:
    """Parse the log line of a Talos API call."""
    code = match[1]
    method = match[2]
    answer = match[4]
    metadata = ""
    if begin := re.search(r" \((?=[:\w-]+=|\)$)", answer):
        answer, metadata = answer[: begin.start()], answer[begin.end() :].removesuffix(")")
    asked = dict(pair.split("=", 1) for pair in metadata.split(";") if "=" in pair)
    who = asked.get("x-forwarded-for") or asked.get("peer") or ""
    fields = {"method": method, "code": code, "from": who, "agent": asked.get("user-agent", "")}
    text = f"{method} was called" + (f" from {who}" if who else "") + f": {code}, {answer}"
    failed = code != "OK"
    kind = FAILURES.of(answer).kind if failed else "change" if CHANGING.fullmatch(method) else ""
    level = "info" if code in ("OK", "Canceled", "NotFound") else "warning"
    # A stream that fails after hours was healthy until then.
    took = 0.0 if failed else span(match[3]) or 0.0
    return LogRecord(text, stamp, level, "talos", "", kind, fields, took)


def _printed(text: str) -> LogRecord | None:
    """Gives what talosctl's checks, its errors and ``wg show`` say, none of which has a time."""
    start = text[:1]
    if start in "◰◳◲◱":
        text = text.lstrip("◰◳◲◱ ")
    if text.startswith("waiting for ") and (match := _CHECK.match(text)):
        about = match[1]
        answer = match[2]
        kind = "healthy" if answer == "OK" else "" if answer in ("...", "SKIP") else "unhealthy"
        level = "error" if kind == "unhealthy" else "info"
        return LogRecord(
            f"{about}: {answer}", None, level, "talosctl", "", kind, {"check": about, "answer": answer}
        )
    if text.startswith(("discovered nodes: [", "watching nodes: [", "console logs for nodes [")):
        return LogRecord(text, None, "info", "talosctl")
    if start in ("e", "r") and (match := _REFUSED.match(text)):
        meaning = FAILURES.of(match[2])
        kind = meaning.kind or ("refused" if match[3] == "Unavailable" else "")
        fields = {"code": match[3], **meaning.fields}
        return LogRecord(match[2], None, "error", "talosctl", match[1] or "", kind, fields)
    if start in ("i", "p") and (match := _WIREGUARD.match(text)):
        return _tunnel(text, match)
    if start == "t" and (match := _RULES.match(text)):
        return _ruleset(text, match[1])
    return None


def _tunnel(text: str, match: re.Match[str]) -> LogRecord:
    """Gives an interface or a peer of ``wg show``. Without a line on the handshake there never was one."""
    lines = (line.strip().split(": ", 1) for line in text.split("\n")[1:])
    told = {pair[0]: pair[1] for pair in lines if len(pair) == 2 and "key" not in pair[0]}
    if match[1]:
        about = in_words(told)
        return LogRecord(
            f"interface {match[1]}: {about}",
            None,
            "info",
            "wireguard",
            "",
            "state",
            {"link": match[1], **told},
        )
    handshake = told.get("latest handshake", "")
    ago = 0.0 if handshake.startswith("Now") else spelled_span(handshake)
    state = "up" if ago is not None and ago < PEER_DOWN_S else "down"
    received, sent = (_bytes(part) for part in (told.get("transfer", "") + ",").split(",")[:2])
    fields = {"key": match[2], "state": state, "endpoint": told.get("endpoint", ""), "handshake_ago": ago}
    fields |= {"received": received, "sent": sent, "allowed": told.get("allowed ips", "")}
    shaken = "no handshake yet" if ago is None else f"last handshake {ago:.0f} s ago"
    whole = f"tunnel to {match[2]}: {state}, {shaken}, {received} B received, {sent} B sent"
    level = "info" if state == "up" else "warning"
    message = LogRecord(
        f"{whole}, endpoint {fields['endpoint'] or 'unknown'}", None, level, "wireguard", "", "mesh", fields
    )
    peer = system_record("KubeSpanPeer", match[2], Health(state, state), "", wireguard=True)
    return with_state(message, peer, age=ago)


_OF_TABLE = re.compile(r"\s|\}")


def _ruleset(text: str, table: str) -> LogRecord:
    """Gives Talos' own table of ``nft list ruleset``: its chains of KubeSpan name what is sent into the mesh."""
    found = [
        part.strip() for match in _ADDRESSED.finditer(text) if not match[1] for part in match[2].split(",")
    ]
    addresses = list(dict.fromkeys(filter(None, found)))
    own = table.startswith("talos") and "kubespan" in text
    about = (
        f"sends {', '.join(addresses) or 'nothing'} into the mesh" if own else f"{text.count(chr(10))} lines"
    )
    fields = {"table": table, "addresses": addresses}
    kind = "mesh" if own else "state"
    more = _OF_TABLE if table.startswith("talos") else None
    return LogRecord(f"nft table {table}: {about}", None, "info", "nftables", "", kind, fields, more=more)


def _bytes(text: str) -> int:
    match = re.search(r"([\d.]+) (B|[KMGT]iB)", text)
    return int(float(match[1]) * (1 << _SIZES[match[2]])) if match else 0
