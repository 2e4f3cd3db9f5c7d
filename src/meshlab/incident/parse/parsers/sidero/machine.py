"""Classify Talos services, sequences and events, whether they come from logs, the event stream or talosctl.

States and messages follow Talos 1.0 to 1.14: pkg/system/service_runner.go, runner/* and api/machine/machine.proto.
"""

import re
from collections.abc import Mapping
from typing import Any

from meshlab.incident.parse.parsers.classifier import MessageClassification
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.timestamps import ParsedTimestamp

MUTATING_API_METHOD = re.compile(
    r"ApplyConfiguration|Bootstrap|Reboot|Reset|Shutdown|Upgrade|Rollback|Restart|Service(?:Start|Stop|Restart)"
    r"|Etcd(?:Recover|RemoveMember\w*|LeaveCluster|ForfeitLeadership|AlarmDisarm|Defragment)|BlockDeviceWipe"
    r"|Meta(?:Write|Delete)"
)
SERVICE_LOG = re.compile(r"\[talos\] |(?:\S+ )?\w+/authz/|(?:\S+ )?\w+ \[/[\w.]+/\w+\] \S+ (?:unary|stream) ")
"""What follows the timestamp in the logs of machined, apid and trustd, which use Go's plain log format."""
LEARNER_ERROR = "rpc not supported for learner"
"""The expected health check response of an etcd learner. It does not indicate a fault."""
_PID_PATTERN = re.compile(r"\(PID (\d+)\)|with PID (\d+)")


_SERVICE_TRANSITIONS = (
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


def classify_service_state(name: str, state: str, message: str) -> MessageClassification:
    """Classify a service state change. A runner that exits without an error has still stopped unexpectedly."""
    fields: dict[str, Any] = {"service": name, "state": state}
    pid = _PID_PATTERN.search(message)
    if pid:
        fields["pid"] = int(pid[1] or pid[2])
    if message.endswith(LEARNER_ERROR):
        fields["learner"] = True
    for expected_state, prefix, kind, level in _SERVICE_TRANSITIONS:
        if state == expected_state and message.startswith(prefix):
            return MessageClassification(kind, level, fields)
    return MessageClassification("", "info", fields)


def classify_sequence(name: str, action: str, error: str = "") -> MessageClassification:
    """Classify the start, end or failure of a sequence such as ``boot``, ``reboot`` or ``upgrade``."""
    fields = {"sequence": name, "action": action}
    if error:
        return MessageClassification("crash", "error", fields | {"error": error})
    if action != "START":
        return MessageClassification("", "info", fields)
    if name in ("boot", "initialize", "install"):
        return MessageClassification("started" if name == "boot" else "", "info", fields)
    return MessageClassification("stopped", "notice", fields)


def make_machine_event(
    machine: str, event_id: str, kind: str, actor: str, data: Mapping[str, Any]
) -> LogRecord:
    """Build the record of a Talos event. Its ID encodes the timestamp, to the second."""
    name = kind.rsplit(".", 1)[-1].removesuffix("Event")
    classification = _classify_event(name, data)
    second = decode_xid_time(event_id)
    timestamp = ParsedTimestamp(float(second), 1.0) if second is not None else None
    fields = {"event": name, "event_id": event_id, "actor": actor, **classification.fields}
    actor_suffix = f", asked for by {actor}" if actor else ""
    text = _describe_event(name, data, fields) + actor_suffix
    return LogRecord(
        text, timestamp, classification.severity, "talos", machine, kind=classification.kind, fields=fields
    )


def _describe_event(name: str, data: Mapping[str, Any], fields: Mapping[str, Any]) -> str:
    if name == "ServiceState":
        return f"{fields['service']} is {fields['state']}: {data.get('message', '')}"
    if name == "Sequence":
        return f"sequence {fields['sequence']}: {fields.get('error') or fields['action']}"
    return f"{name} {format_plain(data, separator=' ')}".strip()


def _classify_event(name: str, data: Mapping[str, Any]) -> MessageClassification:
    if name == "ServiceState":
        state = str(data.get("action", "")).title()
        return classify_service_state(str(data.get("service", "")), state, str(data.get("message", "")))
    if name == "Sequence":
        error = format_plain(data.get("error") or "")
        return classify_sequence(str(data.get("sequence", "")), str(data.get("action", "NOOP")), error)
    if name == "MachineStatus":
        status = data.get("status")
        ready = status.get("ready", False) if isinstance(status, Mapping) else True
        fields = {"stage": str(data.get("stage", "")).lower(), "ready": ready}
        return MessageClassification("state", "info" if ready else "warning", fields)
    if name in ("ConfigLoadError", "ConfigValidationError"):
        return MessageClassification("crash", "error", {"error": str(data.get("error", ""))})
    if name == "Address":
        return MessageClassification(
            "state", "info", {"name": data.get("hostname", ""), "addresses": data.get("addresses", [])}
        )
    return (
        MessageClassification("stopped", "notice") if name == "Restart" else MessageClassification("", "info")
    )


def format_plain(value: Any, separator: str = ", ") -> str:
    """Format a nested value without braces, quotes or empty entries."""
    if isinstance(value, Mapping):
        parts = [(str(key).replace("_", " "), format_plain(entry)) for key, entry in value.items()]
        return separator.join(f"{key} {text}" for key, text in parts if text)
    if isinstance(value, (list, tuple)):
        return "; ".join(filter(None, map(format_plain, value)))
    return "" if value is None else str(value)


def decode_xid_time(text: str) -> int | None:
    """Return the Unix creation time of an xid (20 characters, base32hex), or None if it is invalid."""
    # Seven characters encode 35 bits, of which the first 32 are the timestamp.
    return int(text[:7], 32) >> 3 if re.fullmatch("[0-9a-v]{20}", text) else None
