"""Recognise pod waits that are a normal part of scheduling, so that they are not reported as faults.

Also provides helpers that name the pod and workload of a log row.
"""

import math
import re
from collections.abc import Iterator, Mapping, Sequence

from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.formatting import shorten_text, summarize_names
from meshlab.incident.detect.interface import (
    Evidence,
    IncidentFinding,
    cite_rows,
    deduplicate_rows,
    get_time_bounds,
    get_time_span,
)
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model import Topology

NORMAL_DELAY_S = 30.0
"""The estimated longest normal scheduling delay."""
SCALE_UP_DELAY_S = 900.0
"""The estimated longest normal scheduling delay while a new node joins."""


def detect_transient_waits(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Pods that waited for a node or a volume and then got it. Signatures ignore these lines."""
    attaches = (
        row for row in evidence.select("healthy") if row.keys.get("reason") == "SuccessfulAttachVolume"
    )
    attachments_by_volume = {name: row for row in attaches for name in _VOLUME_PATTERN.findall(row.text)}
    pending_rows = deduplicate_rows(evidence.select("pending"))
    if rows := _find_normal_scheduling_delays(evidence, pending_rows):
        pods = summarize_names(sorted(set(map(get_pod_name, rows))), 2)
        text = f"scheduling of {pods} succeeded after a normal delay"
        proof = cite_rows(rows, len(rows))
        yield IncidentFinding("false-alarm", "pods", text, *get_time_span(rows), proof=proof)
    for row in pending_rows:
        if _was_attached_later(row, attachments_by_volume):
            text = f"a pod waited for a volume that was then attached: {shorten_text(row.text)}"
            yield IncidentFinding("false-alarm", "pods", text, get_time_bounds(row), proof=cite_rows([row]))


def _find_normal_scheduling_delays(
    evidence: Evidence, pending_rows: Sequence[EvidenceRow]
) -> list[EvidenceRow]:
    """Return the FailedScheduling rows of pods that were scheduled soon after, or once a new node was ready."""
    waits = (row for row in pending_rows if row.keys.get("reason") == "FailedScheduling" and row.dated)
    waits_by_pod = group_by((row for row in waits if row.keys.get("name")), _get_pod_key)
    healthy_rows = [row for row in evidence.select("healthy") if row.dated]
    scheduled_by_pod = group_by(
        (row for row in healthy_rows if row.keys.get("reason") == "Scheduled"), _get_pod_key
    )
    were_not_ready = {
        row.component for row in evidence.select("unhealthy") if row.keys.get("reason") == "NodeNotReady"
    }
    join_times = [
        row.time
        for row in healthy_rows
        if row.keys.get("reason") == "NodeReady" and row.component not in were_not_ready
    ]
    normal_waits = []
    for pod, rows in waits_by_pod.items():
        since = rows[0].time
        # Event times are whole seconds.
        until = next((row.time for row in scheduled_by_pod[pod] if row.time >= rows[-1].time - 1.0), math.inf)
        node_joined = any(since <= time <= until for time in join_times)
        if until - since <= (SCALE_UP_DELAY_S if node_joined else NORMAL_DELAY_S):
            normal_waits += rows
    return normal_waits


def _get_pod_key(row: EvidenceRow) -> tuple[object, ...]:
    """Identify the pod of an event. The uid is needed because a StatefulSet reuses pod names."""
    return row.keys.get("namespace"), row.keys.get("name"), row.keys.get("uid")


def get_pod_workload(pod: str, topology: Topology) -> str:
    """Return the topology workload of a StatefulSet pod named ``NAME-ORDINAL``, or ""."""
    name, _, ordinal = pod.rpartition("-")
    return (
        name if ordinal.isdecimal() and any(workload.name == name for workload in topology.workloads) else ""
    )


def _was_attached_later(row: EvidenceRow, attachments_by_volume: Mapping[str, EvidenceRow]) -> bool:
    """Return whether the volume that a pod waited for was attached later. Table rows have only ages to compare."""
    match = _VOLUME_PATTERN.search(row.text)
    attachment = attachments_by_volume.get(match[1]) if match else None
    if attachment is None:
        return False
    if row.dated and attachment.dated:
        return attachment.time > row.time
    ages = row.keys.get("age"), attachment.keys.get("age")
    return None not in ages and ages[0] > ages[1]  # type: ignore[operator]


_VOLUME_PATTERN = re.compile(r"volume \"([^\"]+)\"")


def get_pod_name(row: EvidenceRow) -> str:
    """Return the pod that a row is about, else its node, else an empty string."""
    return str(row.keys.get("name") or (row.component if row.component != row.actor else ""))
