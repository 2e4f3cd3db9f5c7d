"""What talosctl prints: its tables, and the form of one service (Talos 1.0 to 1.14, cmd/talosctl/cmd/talos/*.go)."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any

from meshlab.incident.parse.parsers.etcd import hexadecimal
from meshlab.incident.parse.parsers.interface import Item, LogRecord
from meshlab.incident.parse.parsers.sidero.machine import LEARNS, event, in_words, service
from meshlab.incident.parse.parsers.sidero.resources import listed
from meshlab.incident.parse.parsers.state import with_state
from meshlab.incident.parse.timestamps import full, span
from meshlab.model.snapshot.files.talos import service_record

_AGO = re.compile(r"(?:\((\S+) ago\)|(\S+) ago)$")
_HAPPENED = re.compile(r"\[(\w+)\]: (.*)")
_OTHERS = {
    "cpu-time": "process",
    "memory(mb)": "container",
    "percent used": "mount",
    "buffers": "memory",
    "usage": "volume",
    "response": "answer",
    "ack": "upgrade",
}
"""Tables that say how things stand, by a heading that no other program has in them, and what a row of each is."""


def row(cells: Mapping[str, str]) -> LogRecord | None:
    """Gives what a row of one of talosctl's tables says."""
    if cells.keys() >= {"namespace", "type", "id", "version"} and ("node" in cells or "*" in cells):
        return listed(cells, "talos")
    if cells.keys() >= {"service", "state", "health", "last event"}:
        return _service(cells)
    if "ntp-server-time" in cells:
        return _clocks(cells)
    if "event" in cells and "source" in cells:
        return _happened(cells)
    if cells.keys() == {"node", "member", "alarm"}:
        return _alarm(cells)
    if cells.keys() >= {"node", "namespace", "id", "image", "pid"}:
        return _state("container", cells)
    what = next((what for heading, what in _OTHERS.items() if heading in cells), "")
    return _state(what, cells) if what else None


def form(item: Item) -> Iterator[LogRecord]:
    """Gives how a service stands and what happened to it, from ``talosctl service etcd``."""
    name = str(item["ID"])
    node = str(item.get("NODE", ""))
    state = str(item.get("STATE", ""))
    health = {"OK": "OK", "Fail": "Fail"}.get(str(item.get("HEALTH", "")), "?")
    last = str(item.get("LAST HEALTH MESSAGE", ""))
    if state:
        yield _standing(node, name, state, health, last, None)
    for line in str(item.get("EVENTS", "")).split("\n"):
        match = _HAPPENED.match(line)
        if match:
            message = _AGO.sub("", match[2]).rstrip()
            sense = service(name, match[1], message)
            fields = {**sense.fields, "ago": _ago(line)}
            yield LogRecord(
                f"{name} is {match[1]}: {match[2]}", None, sense.severity, "talos", node, sense.kind, fields
            )


def _service(cells: Mapping[str, str]) -> LogRecord:
    ago = _ago(cells.get("last change", ""))
    return _standing(
        cells.get("node", ""), cells["service"], cells["state"], cells["health"], cells["last event"], ago
    )


def _standing(node: str, name: str, state: str, health: str, last: str, ago: float | None) -> LogRecord:
    """Gives how a service stands. `ago` counts from the moment of the call, which nobody wrote down."""
    kind = {"OK": "healthy", "Fail": "unhealthy"}.get(health, "state")
    fields = {"service": name, "state": state, "health": health, "last": last, "ago": ago}
    if last.endswith(LEARNS):
        fields["learner"] = True
    text = f"{name} is {state}, health {health}" + (f": {last}" if last else "")
    level = "error" if health == "Fail" or state == "Failed" else "info"
    record = service_record(name, state, health, "", node=node, message=last)
    return with_state(LogRecord(text, None, level, "talos", node, kind, fields), record)


def _clocks(cells: Mapping[str, str]) -> LogRecord | None:
    """Gives how far a machine's clock is from a time server's: measured by the machine, so to the microsecond."""
    own = full(cells.get("node-time", ""))
    true = full(cells["ntp-server-time"])
    if own is None or true is None:
        return None
    off = round(own.seconds - true.seconds, 6)
    server = cells.get("ntp-server", "")
    fields = {"node_time": own.seconds, "server_time": true.seconds, "difference": off, "server": server}
    ahead = "ahead of" if off > 0 else "behind"
    text = f"the clock is {abs(off):.6g} s {ahead} {server or 'the time server'}"
    return LogRecord(
        text, own, "warning" if abs(off) >= 1 else "info", "talos", cells.get("node", ""), "clock", fields
    )


def _happened(cells: Mapping[str, str]) -> LogRecord:
    """Gives an event of ``talosctl events``, whose columns hold its fields in a few words."""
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
    return event(cells.get("node", ""), cells["id"], kind, cells.get("actor", ""), data)


def _alarm(cells: Mapping[str, str]) -> LogRecord:
    alarm = cells["alarm"]
    member = hexadecimal(cells["member"])
    kind = {"NOSPACE": "nospace", "CORRUPT": "corrupt"}.get(alarm, "state")
    fields = {"member": member, "alarm": alarm}
    level = "info" if kind == "state" else "critical"
    return LogRecord(
        f"alarm {alarm} of etcd member {member}", None, level, "etcd", cells["node"], kind, fields
    )


def _state(what: str, cells: Mapping[str, str]) -> LogRecord:
    told = in_words({key: value for key, value in cells.items() if key != "node"})
    return LogRecord(f"{what}: {told}", None, "info", "talos", cells.get("node", ""), "state", dict(cells))


def _ago(text: str) -> float | None:
    match = _AGO.search(text)
    return span(match[1] or match[2]) if match else None
