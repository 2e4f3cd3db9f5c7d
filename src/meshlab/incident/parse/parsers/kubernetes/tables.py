"""Parse kubectl's resource tables, confirmations and errors.

Columns follow pkg/printers/internalversion. Ages are relative to the unknown time of the listing.
"""

from collections.abc import Mapping
from typing import Any

from meshlab.importers.snapshot import Record
from meshlab.importers.snapshot.files.tables import row_record
from meshlab.incident.parse.parsers.classifier import GENERIC_ERROR_CLASSIFIER, UNCLASSIFIED
from meshlab.incident.parse.parsers.interface import LogRecord, omit_empty
from meshlab.incident.parse.parsers.kubernetes.fields import format_subject, parse_integer
from meshlab.incident.parse.parsers.kubernetes.objects import get_node_role, get_pod_level
from meshlab.incident.parse.parsers.state import with_state
from meshlab.incident.parse.patterns import lazy_regex
from meshlab.incident.parse.timestamps import parse_log_duration

_RESTART_COUNT_PATTERN = lazy_regex(r"(?P<restarts>\d{1,9})(?: \((?P<ago>\w+) ago\))?$")
_HEALTHY_STATUSES = frozenset(("Running", "Completed", "Succeeded", "Ready", "Active", "Bound"))
_RESOURCE = r"(?P<kind>[a-z]+)(?:\.[a-z0-9.-]+)?/(?P<name>[a-z0-9][\w.:-]*)"
_CONFIRMATION = lazy_regex(
    rf"(?:{_RESOURCE}|(?P<kind2>[a-z]+)(?:\.[a-z0-9.-]+)? \"(?P<name2>[^\"]+)\") "
    r"(?P<did>(?:force )?deleted|evicted|drained|cordoned|uncordoned|created|configured|unchanged|patched|edited|scaled"
    r"|restarted|replaced|labeled|annotated|tainted|untainted|rolled back|serverside-applied|condition met)"
    r"(?: from .* namespace)?$|evicting pod (?P<evicted>\S+)$"
)
_ERROR_OR_WARNING = lazy_regex(
    r"Error from server(?: \((?P<reason>\w+)\))?: |The connection to the server (?P<peer>\S+) was refused"
    r"|Unable to connect to the server: |Warning: (?:ignoring|deleting|.* is deprecated)|Flag --\S+ has been deprecated"
    r"|error when evicting pods?/\"(?P<pod>[^\"]+)\""
    r"|error: (?:You must be logged in|the server |unable to |timed out|no )|No resources found"
)
_SECTION_HEADING_PATTERN = lazy_regex(
    r"(?:Events|Conditions|Allocated resources|Tolerations|Volumes):\s*(?:<none>)?$"
)
"""Section headings in a partial paste of ``kubectl describe``."""
_HEALTH_CHECK_PATTERN = lazy_regex(r"\[(?P<sign>[+-])\](?P<check>\S+) (?:ok|failed|excluded)")
_KIND_BY_POD_STATUS = {
    "CrashLoopBackOff": "crash",
    **dict.fromkeys(("ImagePullBackOff", "ErrImagePull"), "pending"),
    "OOMKilled": "oom-kill",
}
_KIND_BY_ACTION = {
    "deleted": "deleted",
    "force deleted": "deleted",
    "evicted": "evicted",
    "drained": "evicted",
}


def parse_resource_row(cells: Mapping[str, str]) -> LogRecord | None:
    """Parse a row of ``kubectl top``, or of any resource table with a name and an age."""
    name = cells.get("name", "")
    if not name:
        return None
    if "cpu(cores)" in cells:
        subject = format_subject("Pod" if "cpu%" not in cells and "cpu(%)" not in cells else "Node", name)
        return LogRecord(
            f"{name} uses {_format_cells(cells)}", None, "info", "kubectl", subject, "sample", dict(cells)
        )
    if "age" not in cells:
        return _parse_component_row(name, cells) if {"status", "message", "error"} <= cells.keys() else None
    fields: dict[str, Any] = {key: value for key, value in cells.items() if value not in ("", "<none>")}
    if (age := parse_log_duration(cells["age"])) is not None:
        fields["age"] = age
    record = row_record(cells, "")
    if record and record.kind == "Pod":
        return with_state(_parse_pod_row(record, cells, fields), record)
    if record and record.kind == "Node":
        ready = record.health.state == "up"
        fields |= {"ready": ready, "cordoned": record.get("spec", "unschedulable")}
        text = f"node {record.name}: {_format_cells(cells)}"
        message = LogRecord(text, None, "info" if ready else "error", "kubectl", record.name, "state", fields)
        return with_state(message, record, role=get_node_role(record))
    level = "info" if cells.get("status", "Ready") in _HEALTHY_STATUSES else "warning"
    subject = name if "/" in name else ""
    return with_state(
        LogRecord(f"{name}: {_format_cells(cells)}", None, level, "kubectl", subject, "state", fields), record
    )


def _parse_pod_row(pod: Record, cells: Mapping[str, str], fields: dict[str, Any]) -> LogRecord:
    ready, _, containers = cells["ready"].partition("/")
    restarts = _RESTART_COUNT_PATTERN.match(cells["restarts"])
    fields |= {"ready": parse_integer(ready) or 0, "containers": parse_integer(containers) or 0}
    if restarts:
        fields["restarts"] = int(restarts["restarts"])
        if restarts["ago"]:
            fields["restarted"] = parse_log_duration(restarts["ago"])
    status = cells.get("status", "")
    kind = _KIND_BY_POD_STATUS.get(status.removeprefix("Init:"), "state")
    if kind != "state":
        fields |= {
            "reason": status.removeprefix("Init:"),
            "name": pod.name,
            "count": fields.get("restarts", 1),
        }
    text = f"pod {pod.name}: {status}, {ready} of {containers} ready, {cells['restarts']} restarts"
    level = get_pod_level(pod) if kind == "state" else "error"
    return LogRecord(text, None, level, "kubectl", format_subject("Pod", pod.name), kind=kind, fields=fields)


def _parse_component_row(name: str, cells: Mapping[str, str]) -> LogRecord:
    """Parse a row of ``kubectl get componentstatuses``."""
    healthy = cells["status"] == "Healthy"
    kind, level = ("healthy", "info") if healthy else ("unhealthy", "error")
    failure = GENERIC_ERROR_CLASSIFIER.classify(cells["message"]) if not healthy else UNCLASSIFIED
    failure_fields = {**failure.fields, "failure": failure.kind} if failure.kind else {}
    fields = {**cells, "ready": healthy, **failure_fields}
    return LogRecord(f"{name}: {_format_cells(cells)}", None, level, "kubectl", kind=kind, fields=fields)


def parse_health_check(text: str) -> LogRecord | None:
    """Parse a line of an endpoint such as ``/healthz?verbose``: ``[-]etcd failed: reason withheld``."""
    match = _HEALTH_CHECK_PATTERN.match(text)
    if match is None:
        return None
    kind, level = ("healthy", "info") if match["sign"] == "+" else ("unhealthy", "error")
    return LogRecord(text, None, level, "kube-apiserver", "", kind, {"check": match["check"]})


def parse_kubectl_message(text: str) -> LogRecord | None:
    """Parse a kubectl confirmation, warning or error."""
    first_character = text[:1]
    if text[-1:] in (":", ">") and _SECTION_HEADING_PATTERN.match(text):
        return LogRecord(text, None, "info", "kubectl")
    if text.endswith((" check passed", " check failed")) and text[:6] in ("health", "readyz", "livez "):
        kind, level = ("healthy", "info") if text.endswith("passed") else ("unhealthy", "error")
        return LogRecord(text, None, level, "kube-apiserver", kind=kind)
    if first_character in "ETUNeWF" and (match := _ERROR_OR_WARNING.match(text)):
        classification = GENERIC_ERROR_CLASSIFIER.classify(text)
        fields = {**classification.fields, **omit_empty(match.groupdict())}
        kind, subject = (
            ("pending", format_subject("Pod", match["pod"])) if match["pod"] else (classification.kind, "")
        )
        # "No resources found", "Warning:" and "Flag ..." are not errors.
        return LogRecord(
            text, None, "info" if first_character in "NWF" else "error", "kubectl", subject, kind, fields
        )
    if not first_character.islower() or (match := _CONFIRMATION.match(text)) is None:
        return None
    if match["evicted"]:
        subject = format_subject("Pod", match["evicted"].rsplit("/", 1)[-1])
        return LogRecord(text, None, "notice", "kubectl", subject, kind="evicted")
    kind = match["kind"] or match["kind2"]
    name = match["name"] or match["name2"]
    action = match["did"]
    event_kind = "" if action in ("unchanged", "condition met") else _KIND_BY_ACTION.get(action, "change")
    level = "notice" if event_kind else "info"
    return LogRecord(
        text, None, level, "kubectl", format_subject(kind, name), kind=event_kind, fields={"did": action}
    )


def _format_cells(cells: Mapping[str, str]) -> str:
    return ", ".join(
        f"{key} {value}" for key, value in cells.items() if value not in ("", "<none>") and key != "name"
    )
