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

AT_ONCE_S, JOINS_S = 30.0, 900.0
"""How long a pod may wait for a place without any fault: at any time, and while nodes join (estimates)."""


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
    """Gives the scheduler's complaints of pods that it placed at once after all, or as soon as a new node was ready."""
    waits = (row for row in pending if row.keys.get("reason") == "FailedScheduling" and row.dated)
    of = grouped((row for row in waits if row.keys.get("name")), _which)
    well = [row for row in evidence.of("healthy") if row.dated]
    placed = grouped((row for row in well if row.keys.get("reason") == "Scheduled"), _which)
    were_away = {
        row.component for row in evidence.of("unhealthy") if row.keys.get("reason") == "NodeNotReady"
    }
    joined = [
        row.time for row in well if row.keys.get("reason") == "NodeReady" and row.component not in were_away
    ]
    found = []
    for pod, rows in of.items():
        since = rows[0].time
        # Event times are whole seconds.
        until = next((row.time for row in placed[pod] if row.time >= rows[-1].time - 1.0), math.inf)
        joins = any(since <= time <= until for time in joined)
        if until - since <= (JOINS_S if joins else AT_ONCE_S):
            found += rows
    return found


def _which(row: Row) -> tuple[object, ...]:
    """Gives which pod an event is of: a StatefulSet makes one after another with the same name."""
    return row.keys.get("namespace"), row.keys.get("name"), row.keys.get("uid")


def workload_of(pod: str, topology: Topology) -> str:
    """Gives the workload that a pod is of, as StatefulSets number theirs; nothing where it is none of the design."""
    name, _, number = pod.rpartition("-")
    return name if number.isdecimal() and any(one.name == name for one in topology.workloads) else ""


def _attached_since(row: Row, attached: Mapping[str, Row]) -> bool:
    """Tells whether a volume that a pod waited for was attached later. A table has ages only."""
    name = _VOLUME.search(row.text)
    then = attached.get(name[1]) if name else None
    if then is None:
        return False
    if row.dated and then.dated:
        return then.time > row.time
    ages = row.keys.get("age"), then.keys.get("age")
    return None not in ages and ages[0] > ages[1]  # type: ignore[operator]


_VOLUME = re.compile(r"volume \"([^\"]+)\"")


def pod_of(row: Row) -> str:
    """Return the pod that a row is about, else its node, else an empty string."""
    return str(row.keys.get("name") or (row.component if row.component != row.actor else ""))
