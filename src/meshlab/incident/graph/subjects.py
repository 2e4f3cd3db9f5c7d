"""Find the status check of the object that a log line is about, and whether that object has recovered since."""

import math
from functools import cached_property

from meshlab.importers.snapshot import Record
from meshlab.importers.snapshot.kinds import WORKLOAD_KINDS
from meshlab.importers.snapshot.records import resolve_namespace
from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.capture import (
    POD_CHECKS,
    Capture,
    StatusCheck,
    is_shutting_down,
    iter_container_statuses,
)
from meshlab.incident.graph.logs import LogIndex
from meshlab.incident.graph.objects import ObjectIndex, get_event_subject, get_namespace, is_refuted
from meshlab.incident.store.rows import EvidenceRow

SLACK_S = 5.0
"""The kubelet can still report an error this long after the object became Ready."""
PRECURSOR_S = 120.0
"""An Event that ended longer than this before a pod stopped being Ready belongs to an earlier fault."""
_NODE_AGENTS = ("kubelet", "containerd", "cri", "kubectl", "kubernetes")
"""Programs whose health a node's Ready condition shows, and the reporters of that condition."""


class Subjects:
    """The checks of a capture, by the names that findings use. Of two checks of one object, the failing one counts."""

    def __init__(self, capture: Capture, objects: ObjectIndex, logs: LogIndex) -> None:
        self.capture = capture
        self._objects = objects
        self.logs = logs
        self._by_record: dict[Record | None, StatusCheck] = {}
        self._by_name: dict[str, StatusCheck] = {}
        self._by_program: dict[tuple[str, str], StatusCheck] = {}
        for check in (*capture.checks, *capture.failing):
            if check.record is not None:
                self._by_record[check.record] = check
            if check.kind in (*POD_CHECKS, "seal"):
                self._by_name[check.name] = check
                self._by_program[check.node, check.name] = check
                self._by_program[check.node, check.name.removesuffix(f"-{check.node}")] = check
            elif check.kind == "service":
                self._by_program[check.node, check.name] = check
            elif check.kind == "etcd":
                self._by_program.setdefault((check.node, "etcd"), check)
        for node in (
            check for check in (*capture.checks, *capture.failing) if check.kind in ("node", "pressure")
        ):
            for program in _NODE_AGENTS:
                known = self._by_program.get((node.node, program))
                if known is None or known.kind == "node":
                    self._by_program[node.node, program] = node

    def is_about_deleted_pod(self, row: EvidenceRow) -> bool:
        """Return whether a row is an Event of a pod that a complete list of its namespace lacks."""
        namespace, name = (str(row.keys.get(key, "")) for key in ("namespace", "name"))
        return (
            row.keys.get("object") == "Pod"
            and bool(namespace and name)
            and self.capture.snapshot.covers("Pod", namespace)
            and self._objects.find("Pod", namespace, name) is None
        )

    def find_check(self, component: str, program: str, place: str) -> StatusCheck | None:
        """Return the check of the pod or service that a line is about, else of the one that logged it."""
        if check := self._by_name.get(component) or self._by_program.get((component, program)):
            return check
        controllers = self._objects.find_controllers(component.rpartition("/")[2])
        record = controllers[0] if len(controllers) == 1 else None
        if record is None:
            record = self.find_object(place)
        if record is None:
            return None
        checks = [self._by_record.get(part) for part in (*self._objects.get_pods(record), record)]
        return min(filter(None, checks), key=lambda check: check.healthy, default=None)

    @cached_property
    def _records_by_place(self) -> dict[str, Record]:
        """The records that have a line of their own, which those of compact JSON do not."""
        snapshot = self.capture.snapshot
        by_place = group_by((*snapshot, *snapshot.superseded), lambda record: record.source)
        return {place: records[0] for place, records in by_place.items() if len(records) == 1}

    def find_object(self, place: str) -> Record | None:
        """Return the object that wrote a ``file:line``, or whose status or Event it is."""
        record = self._records_by_place.get(place)
        if record is None:
            log = self.logs.find(place)
            return log.owner if log else None
        if record.kind != "Event":
            return self._objects.find(*record.key)
        kind, name = get_event_subject(record)
        return self._objects.find(kind, resolve_namespace(kind, record.namespace), name)

    def is_outdated(self, place: str) -> bool:
        """Return whether a line is an Event or a past status of an object that has since recovered or been deleted."""
        record = self._records_by_place.get(place)
        if record is None:
            return False
        subject = self.find_object(place)
        snapshot = self.capture.snapshot
        if subject is None:
            kind = get_event_subject(record)[0]
            return kind != "Node" and bool(get_namespace(record)) and snapshot.covers(kind, record.namespace)
        is_event = record.kind == "Event"
        age_s = self._objects.get_event_age(record) if is_event else math.inf
        time = self.capture.at - age_s if math.isfinite(age_s) else math.nan
        check = self._by_record.get(subject)
        if subject.kind == "Node":
            return check is not None and self.became_ready_after(check, time)
        if subject.kind not in WORKLOAD_KINDS or time > self.capture.checked_at + 2 * PRECURSOR_S:
            return False
        if not is_event and record is not subject:
            return False
        is_of_predecessor = is_event and record not in self._objects.list_events(subject)
        if is_of_predecessor or is_shutting_down(subject, self.capture.at):
            return True
        if is_event and is_refuted(record, subject, self._objects):
            return True
        if check and not check.healthy:
            return check.kind == "pod" and self._precedes_failure(time, check)
        if subject.kind == "PersistentVolumeClaim" and snapshot.covers("Pod", subject.namespace):
            return True
        return subject.health.state in ("up", "finished")

    def find_relapse(self, place: str, start: float) -> float:
        """Return when the present failure began, for an Event that may have been repeating since an earlier one."""
        event = self._records_by_place.get(place)
        subject = self.find_object(place) if event and event.kind == "Event" else None
        if subject is None or subject.health.state not in ("down", "degraded"):
            return start
        # A pod that restarts is Ready in between without having recovered.
        if any(status.get("restartCount") for status in iter_container_statuses(subject)):
            return start
        since = subject.health.since
        return since if since and subject.kind != "Node" and start < since - PRECURSOR_S else start

    def _precedes_failure(self, time: float, pod: StatusCheck) -> bool:
        node = self._objects.find("Node", "", pod.node)
        if (
            node
            and node.health.state == "down"
            and time < self._ready_times.get(node.name, math.nan) + SLACK_S
        ):
            return True
        # A pod in a crash loop is Ready between its restarts without having recovered.
        return pod.status != "CrashLoopBackOff" and pod.since is not None and time < pod.since - PRECURSOR_S

    def became_ready_after(self, check: StatusCheck, time: float) -> bool:
        """Return whether a node or pod became Ready after a Unix time. A node may have failed again since."""
        if check.kind in ("node", "pod") and check.healthy and check.since is not None:
            return time < check.since + SLACK_S
        return check.kind == "node" and time < self._ready_times.get(check.name, math.nan)

    @cached_property
    def _ready_times(self) -> dict[str, float]:
        """The Unix time of each node's latest NodeReady Event."""
        return {
            node.name: self.capture.at - self._objects.get_event_age(event)
            for node in self.capture.snapshot.get_records("Node")
            for event in reversed(self._objects.list_events(node))
            if event.get("reason") == "NodeReady"
        }
