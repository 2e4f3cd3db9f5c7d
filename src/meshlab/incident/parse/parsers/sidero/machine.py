"""Classify Talos services, sequences and events, whether they come from logs, the event stream or talosctl.

States and messages follow Talos 1.0 to 1.14: pkg/system/service_runner.go, runner/* and api/machine/machine.proto.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from meshlab.incident.parse.parsers.classifier import Meaning
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.timestamps import Stamp

CHANGING = re.compile(
    r"ApplyConfiguration|Bootstrap|Reboot|Reset|Shutdown|Upgrade|Rollback|Restart|Service(?:Start|Stop|Restart)"
    r"|Etcd(?:Recover|RemoveMember\w*|LeaveCluster|ForfeitLeadership|AlarmDisarm|Defragment)|BlockDeviceWipe"
    r"|Meta(?:Write|Delete)"
)
SERVICE_LOG = re.compile(r"\[talos\] |(?:\S+ )?\w+/authz/|(?:\S+ )?\w+ \[/[\w.]+/\w+\] \S+ (?:unary|stream) ")
"""What follows the timestamp in the logs of machined, apid and trustd, which use Go's plain log format."""
LEARNS = "rpc not supported for learner"
"""The expected health check response of an etcd learner. It does not indicate a fault."""
_TASK = re.compile(r"\(PID (\d+)\)|with PID (\d+)")


_SERVICE = (
    # state, message prefix, kind, level
    ("Running", "Health check successful", "healthy", "info"),
    ("Running", "Health check failed", "unhealthy", "error"),
    ("Running", "", "started", "info"),
    ("Waiting", "Runner ", "stopped", "warning"),
    ("Waiting", "Error running", "crash", "error"),
    ("Failed", "", "crash", "error"),
    ("Finished", "", "stopped", "notice"),
    ("Stopping", "Service hasn't stopped", "unhealthy", "warning"),
)


def service(name: str, state: str, message: str) -> Meaning:
    """Classify a service state change. A runner that exits without an error has still stopped unexpectedly."""
    fields: dict[str, Any] = {"service": name, "state": state}
    pid = _TASK.search(message)
    if pid:
        fields["pid"] = int(pid[1] or pid[2])
    if message.endswith(LEARNS):
        fields["learner"] = True
    for expected_state, prefix, kind, level in _SERVICE:
        if state == expected_state and message.startswith(prefix):
            return Meaning(kind, level, fields)
    return Meaning("", "info", fields)


def sequence(name: str, action: str, error: str = "") -> Meaning:
    """Classify the start, end or failure of a sequence such as ``boot``, ``reboot`` or ``upgrade``."""
    fields = {"sequence": name, "action": action}
    if error:
        return Meaning("crash", "error", fields | {"error": error})
    if action != "START":
        return Meaning("", "info", fields)
    if name in ("boot", "initialize", "install"):
        return Meaning("started" if name == "boot" else "", "info", fields)
    return Meaning("stopped", "notice", fields)


def event(machine: str, identity: str, kind: str, actor: str, data: Mapping[str, Any]) -> LogRecord:
    """Build the record of a Talos event. Its ID encodes the timestamp, to the second."""
    name = kind.rsplit(".", 1)[-1].removesuffix("Event")
    classification = _meant(name, data)
    second = xid_seconds(identity)
    stamp = Stamp(float(second), 1.0) if second is not None else None
    fields = {"event": name, "event_id": identity, "actor": actor, **classification.fields}
    actor_suffix = f", asked for by {actor}" if actor else ""
    return LogRecord(
        _worded(name, data, fields) + actor_suffix,
        stamp,
        classification.severity,
        "talos",
        machine,
        classification.kind,
        fields,
    )


def _worded(name: str, data: Mapping[str, Any], fields: Mapping[str, Any]) -> str:
    if name == "ServiceState":
        return f"{fields['service']} is {fields['state']}: {data.get('message', '')}"
    if name == "Sequence":
        return f"sequence {fields['sequence']}: {fields.get('error') or fields['action']}"
    return f"{name} {in_words(data, joint=' ')}".strip()


def _meant(name: str, data: Mapping[str, Any]) -> Meaning:
    if name == "ServiceState":
        return service(
            str(data.get("service", "")),
            str(data.get("action", "")).title(),
            str(data.get("message", "")),
        )
    if name == "Sequence":
        error = data.get("error")
        return sequence(
            str(data.get("sequence", "")), str(data.get("action", "NOOP")), in_words(error) if error else ""
        )
    if name == "MachineStatus":
        status = data.get("status")
        ready = status.get("ready", False) if isinstance(status, Mapping) else True
        fields = {"stage": str(data.get("stage", "")).lower(), "ready": ready}
        return Meaning("state", "info" if ready else "warning", fields)
    if name in ("ConfigLoadError", "ConfigValidationError"):
        return Meaning("crash", "error", {"error": str(data.get("error", ""))})
    if name == "Address":
        return Meaning(
            "state", "info", {"name": data.get("hostname", ""), "addresses": data.get("addresses", [])}
        )
    return Meaning("stopped", "notice") if name == "Restart" else Meaning("", "info")


def in_words(value: Any, joint: str = ", ") -> str:
    """Format a nested value without braces, quotes or empty entries."""
    if isinstance(value, Mapping):
        parts = [(str(key).replace("_", " "), in_words(entry)) for key, entry in value.items()]
        return joint.join(f"{key} {text}" for key, text in parts if text)
    if isinstance(value, (list, tuple)):
        return "; ".join(filter(None, map(in_words, value)))
    return "" if value is None else str(value)


def xid_seconds(text: str) -> int | None:
    """Return the Unix creation time of an xid (20 characters, base32hex), or None if it is invalid."""
    return int(text[:7], 32) >> 3 if re.fullmatch("[0-9a-v]{20}", text) else None
