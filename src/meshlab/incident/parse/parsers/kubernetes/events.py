"""Parse Kubernetes Events from JSON, log lines and kubectl tables.

Reasons follow pkg/kubelet/events/event.go, pkg/controller, pkg/scheduler, cloud-provider and
node-problem-detector. Either set of timestamps (core/v1 or events.k8s.io/v1) may be missing, and tables have
only ages.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any

from meshlab.incident.parse.parsers.classifier import GENERIC_ERROR_CLASSIFIER
from meshlab.incident.parse.parsers.interface import NO_FIELDS, Item, LogRecord, omit_empty
from meshlab.incident.parse.parsers.kubernetes.fields import (
    format_subject,
    get_mapping,
    parse_integer,
    parse_kubernetes_time,
)
from meshlab.incident.parse.patterns import lazy_regex
from meshlab.incident.parse.timestamps import MAX_DURATION_S, ParsedTimestamp, parse_log_duration

_REASONS_BY_CLASSIFICATION = {
    ("unhealthy", "warning"): """Unhealthy ProbeWarning ContainerGCFailed FrequentKubeletRestart
        FrequentContainerdRestart""",
    ("unhealthy", "error"): """NodeNotReady KubeletNotReady NodeStatusUnknown NodeStatusNeverUpdated
        KubeletSetupFailed""",
    ("healthy", "notice"): "NodeReady KubeletReady",
    ("crash", "error"): "BackOff CrashLoopBackOff FailedDaemonPod BackoffLimitExceeded KernelOops",
    ("pending", "error"): """Failed InspectFailed ErrImageNeverPull FailedCreatePodSandBox FailedMount
        FailedAttachVolume FailedMapVolume NetworkNotReady FailedScheduling FailedBinding ProvisioningFailed
        FailedCreate""",
    ("oom-kill", "critical"): "OOMKilling SystemOOM OOMKilled",
    ("killed", "warning"): "ExceededGracePeriod",
    ("stopped", "notice"): "Killing Shutdown NodeShutdown ContainerDied",
    ("started", ""): "Started Starting ContainerStarted",
    ("booted", "notice"): "Rebooted",
    ("evicted", "warning"): """Evicted TaintManagerEviction Preempting Preempted NodeControllerEviction
        DeletingAllPods""",
    ("overload", "warning"): """EvictionThresholdMet NodeHasDiskPressure NodeHasInsufficientMemory
        NodeHasInsufficientPID NodeUnderMemoryPressure""",
    ("nospace", "error"): "FreeDiskSpaceFailed ImageGCFailed",
    ("deleted", "warning"): "DeletingNode RemovingNode",
    ("change", ""): """RegisteredNode NodeNotSchedulable NodeSchedulable ScalingReplicaSet SuccessfulCreate
        SuccessfulDelete SuccessfulRescale FileSystemResizeSuccessful VolumeResizeSuccessful""",
    ("healthy", ""): "SuccessfulAttachVolume Scheduled",
    ("lease", "notice"): "LeaderElection",
    ("stalled", "error"): "TaskHung KernelDeadlock DockerHung",
    ("hardware", "critical"): "FilesystemIsReadOnly Ext4Error IOError ReadonlyFilesystem",
    ("clock", "warning"): "NTPProblem",
}
CLASSIFICATION_BY_REASON = {
    reason: meaning for meaning, reasons in _REASONS_BY_CLASSIFICATION.items() for reason in reasons.split()
}
"""The event kind and level for each reason."""

_NODE_KINDS = ("oom-kill", "overload", "nospace", "stalled", "hardware", "clock")
"""Kinds that concern the node, whichever object the Event refers to."""
_TRANSITION_REASONS = ("NodeNotReady", "DeletingNode", "RemovingNode", "NodeHasDiskPressure")
"""Failures that are reported once when they begin, so that a repeat means a recovery in between."""
_LOGGED_EVENT = lazy_regex(
    r"Event\((?:v1|api)\.ObjectReference\{(?P<about>[^}]*)\}\): type: '(?P<type>\w*)' reason: '(?P<reason>\w*)' ?"
    r"(?P<text>.*)",
    re.S,
)
_OBJECT_FIELD_PATTERN = lazy_regex(r"\b(\w{1,40}):\"([^\"]*)\"")
_AGE = r"(?P<age>\d\w*|<unknown>|<invalid>)(?: \(x(?P<count>\d+) over (?P<over>\w+)\))?"
_EVENT_ROW_PATTERN = lazy_regex(
    rf"(?:(?P<namespace>[a-z0-9][a-z0-9-]*)\s+)?{_AGE}\s+(?P<type>Normal|Warning)\s+(?P<reason>[A-Z]\w+)\s+"
    r"(?P<object>[a-z.]+/\S+)\s+(?P<message>.*)",
    re.S,
)
_DESCRIBE_ROW = lazy_regex(
    rf"\s+(?P<type>Normal|Warning)\s+(?P<reason>[A-Z]\w+)\s+{_AGE}\s+(?P<from>[\w.-]+(?:, [\w.-]+)?)\s+(?P<message>.*)",
    re.S,
)
_LAST_SEEN = lazy_regex(rf"{_AGE}(?: ago)?$")


def make_event_record(
    reason: str,
    message: str,
    kind: str,
    name: str,
    timestamp: ParsedTimestamp | None = None,
    *,
    warning: bool = False,
    actor: str = "",
    fields: Mapping[str, Any] = NO_FIELDS,
) -> LogRecord:
    """Build the record of an Event, classified by its reason and message. `kind` and `name` identify its object."""
    event_kind, level = CLASSIFICATION_BY_REASON.get(reason, ("", ""))
    if reason == "BackOff" and message.startswith("Back-off pulling image"):
        event_kind = "pending"
    elif reason == "Killing" and re.search(r"\bfailed (?:liveness|startup) probe\b", message):
        event_kind = "killed"
        level = "warning"
    may_quote_error = event_kind in ("unhealthy", "pending", "nospace", "")
    failure_fields = GENERIC_ERROR_CLASSIFIER.classify(message).fields if may_quote_error else {}
    if event_kind == "pending" and "runtime" in failure_fields:
        event_kind = "unhealthy"
    concerns_node = event_kind in _NODE_KINDS or "runtime" in failure_fields
    if not name and fields.get("host") and concerns_node:
        # The pasted text lacks the object, but older kubectl versions print the reporting host.
        kind = "Node"
        name = str(fields["host"])
    event_fields = {"reason": reason, "object": kind, "name": name, **failure_fields, **fields}
    if actor:
        event_fields["actor"] = actor
    text = f"{kind.lower()} {name}: ".lstrip(": ") + (
        message if reason in message else f"{reason}: {message}".strip(": ")
    )
    count = event_fields.get("count")
    if isinstance(count, int) and count > 1:
        text += f" ({count} times)"
    level = level or ("warning" if warning else "info")
    return LogRecord(
        text, timestamp, level, actor, format_subject(kind, name), kind=event_kind, fields=event_fields
    )


def parse_event_object(item: Item) -> Iterator[LogRecord]:
    """Yield the records of an Event.

    A repeated warning is one record that lasts from its first timestamp to its last. A repeated transition, such as a
    start or a recovery, is two records, because its object was in other states in between.
    """
    object_ref = get_mapping(item, "involvedObject") or get_mapping(item, "regarding")
    series = get_mapping(item, "series")
    meta = get_mapping(item, "metadata")
    source = get_mapping(item, "source") or get_mapping(item, "deprecatedSource")
    count = parse_integer(item.get("count") or item.get("deprecatedCount") or series.get("count"))
    first_seen = parse_kubernetes_time(
        item.get("firstTimestamp") or item.get("deprecatedFirstTimestamp") or item.get("eventTime")
    )
    last_seen = parse_kubernetes_time(
        series.get("lastObservedTime")
        or item.get("lastTimestamp")
        or item.get("deprecatedLastTimestamp")
        or item.get("eventTime")
        or item.get("firstTimestamp")
        or item.get("deprecatedFirstTimestamp")
        or meta.get("creationTimestamp")
    )
    message = str(item.get("message") or item.get("note") or "")
    fields = omit_empty({"namespace": object_ref.get("namespace"), "uid": object_ref.get("uid")})
    fields |= omit_empty({"resourceVersion": meta.get("resourceVersion"), "host": source.get("host")})
    actor = item.get("reportingComponent") or item.get("reportingController") or source.get("component") or ""

    def make_occurrence(timestamp: ParsedTimestamp | None, count: int | None) -> LogRecord:
        return make_event_record(
            str(item.get("reason") or ""),
            message,
            str(object_ref.get("kind") or ""),
            str(object_ref.get("name") or ""),
            timestamp,
            warning=item.get("type") == "Warning",
            actor=str(actor),
            fields={**fields, "count": count} if count else fields,
        )

    latest = make_occurrence(last_seen, count)
    span_s = last_seen.seconds - first_seen.seconds if first_seen and last_seen else 0.0
    if count == 1 or not 0 < span_s < MAX_DURATION_S:
        yield latest
    elif latest.level in ("info", "notice") or item.get("reason") in _TRANSITION_REASONS:
        yield make_occurrence(first_seen, None)
        yield latest
    else:
        yield latest._replace(duration_s=span_s)


def parse_logged_event(text: str) -> LogRecord | None:
    """Parse an Event that its recorder logged: ``Event(v1.ObjectReference{…}): type: …``."""
    match = _LOGGED_EVENT.match(text)
    if match is None:
        return None
    object_ref = dict(_OBJECT_FIELD_PATTERN.findall(match["about"]))
    fields = {"namespace": object_ref["Namespace"]} if object_ref.get("Namespace") else {}
    kind = object_ref.get("Kind", "")
    name = object_ref.get("Name", "")
    return make_event_record(
        match["reason"], match["text"], kind, name, warning=match["type"] == "Warning", fields=fields
    )


def parse_event_line(text: str) -> LogRecord | None:
    """Parse a row of ``kubectl get events`` or ``kubectl describe`` that has no table header."""
    if "Normal" not in text and "Warning" not in text:
        return None
    match = _EVENT_ROW_PATTERN.match(text) or _DESCRIBE_ROW.match(text)
    return match and parse_event_row(omit_empty(match.groupdict()))


def parse_event_row(cells: Mapping[str, str]) -> LogRecord | None:
    """Parse a row of an event table. It has only an age, because the time of the listing is unknown."""
    if "reason" not in cells or "message" not in cells or not ("type" in cells or "last seen" in cells):
        return None
    kind, _, name = cells.get("object", "").rpartition("/")
    kind = {"pod": "Pod", "node": "Node"}.get(kind, kind) or cells.get("of") or cells.get("kind", "")
    name = name or cells.get("name", "").rsplit(".", 1)[0]
    fields: dict[str, Any] = {}
    age_match = _LAST_SEEN.match(cells.get("last seen") or cells.get("age", ""))
    count = cells.get("count") or (age_match and age_match["count"])
    first_seen = cells.get("first seen") or (age_match and age_match["over"])
    for key, value in (
        ("age", age_match and parse_log_duration(age_match["age"])),
        ("first_age", first_seen and parse_log_duration(first_seen)),
        ("count", parse_integer(count)),
    ):
        if value is not None and value != "":
            fields[key] = value
    if cells.get("namespace"):
        fields["namespace"] = cells["namespace"]
    actor, _, host = (cells.get("source") or cells.get("from", "")).partition(", ")
    if host:
        fields["host"] = host
    warning = cells.get("type") == "Warning"
    return make_event_record(
        cells["reason"], cells["message"], kind, name, warning=warning, actor=actor, fields=fields
    )
