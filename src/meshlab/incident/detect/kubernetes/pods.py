"""Pod names, and waits that are a normal part of scheduling."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Mapping, Sequence

from meshlab.incident.detect.bursts import grouped
from meshlab.incident.detect.formatting import first, short
from meshlab.incident.detect.interface import Evidence, Finding, distinct, moment, places, span
from meshlab.incident.store.rows import Row
from meshlab.model import Topology

AT_ONCE_S = 30.0
"""The estimated longest normal scheduling delay."""
JOINS_S = 900.0
"""The estimated longest normal scheduling delay while a new node joins."""


def transient(evidence: Evidence) -> Iterator[Finding]:
    """Pods that waited for a node or a volume and then got it. Signatures ignore these lines."""
    attaches = (row for row in evidence.of("healthy") if row.keys.get("reason") == "SuccessfulAttachVolume")
    attached = {name: row for row in attaches for name in _VOLUME.findall(row.text)}
    pending = distinct(evidence.of("pending"))
    if rows := _placed_in_time(evidence, pending):
        text = f"scheduling of {first(sorted(set(map(pod_of, rows))), 2)} succeeded after a normal delay"
        yield Finding("false-alarm", "pods", text, *span(rows), None, places(rows, len(rows)))
    for row in pending:
        if _attached_since(row, attached):
            text = f"a pod waited for a volume that was then attached: {short(row.text)}"
            yield Finding("false-alarm", "pods", text, moment(row), None, None, places([row]))


def _placed_in_time(evidence: Evidence, pending: Sequence[Row]) -> list[Row]:
    """Return the FailedScheduling rows of pods that were scheduled soon after, or once a new node was ready."""
    waits = (row for row in pending if row.keys.get("reason") == "FailedScheduling" and row.dated)
    waits_by_pod = grouped((row for row in waits if row.keys.get("name")), _which)
    healthy = [row for row in evidence.of("healthy") if row.dated]
    scheduled = grouped((row for row in healthy if row.keys.get("reason") == "Scheduled"), _which)
    were_not_ready = {
        row.component for row in evidence.of("unhealthy") if row.keys.get("reason") == "NodeNotReady"
    }
    join_times = [
        row.time
        for row in healthy
        if row.keys.get("reason") == "NodeReady" and row.component not in were_not_ready
    ]
    normal = []
    for pod, rows in waits_by_pod.items():
        since = rows[0].time
        # Event times are whole seconds.
        until = next((row.time for row in scheduled[pod] if row.time >= rows[-1].time - 1.0), math.inf)
        node_joined = any(since <= time <= until for time in join_times)
        if until - since <= (JOINS_S if node_joined else AT_ONCE_S):
            normal += rows
    return normal


def _which(row: Row) -> tuple[object, ...]:
    """Identify the pod of an event. The uid is needed because a StatefulSet reuses pod names."""
    return row.keys.get("namespace"), row.keys.get("name"), row.keys.get("uid")


def workload_of(pod: str, topology: Topology) -> str:
    """Return the topology workload of a StatefulSet pod named ``NAME-ORDINAL``, or ""."""
    name, _, ordinal = pod.rpartition("-")
    return (
        name if ordinal.isdecimal() and any(workload.name == name for workload in topology.workloads) else ""
    )


def _attached_since(row: Row, attached: Mapping[str, Row]) -> bool:
    """Return whether the volume that a pod waited for was attached later. Table rows have only ages to compare."""
    match = _VOLUME.search(row.text)
    attachment = attached.get(match[1]) if match else None
    if attachment is None:
        return False
    if row.dated and attachment.dated:
        return attachment.time > row.time
    ages = row.keys.get("age"), attachment.keys.get("age")
    return None not in ages and ages[0] > ages[1]  # type: ignore[operator]


_VOLUME = re.compile(r"volume \"([^\"]+)\"")


def pod_of(row: Row) -> str:
    """Return the pod that a row is about, else its node, else an empty string."""
    return str(row.keys.get("name") or (row.component if row.component != row.actor else ""))
