"""Find the status check of the object that a log line is about."""

from __future__ import annotations

from meshlab.incident.detect.capture import Capture, StatusCheck
from meshlab.incident.graph.logs import LogIndex
from meshlab.incident.graph.objects import ObjectIndex
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model.snapshot import Record

_NODE_AGENTS = ("kubelet", "containerd", "cri", "kubectl", "kubernetes")
"""Programs whose health a node's Ready condition shows, and the reporters of that condition."""


class Subjects:
    """The checks of a capture, by the names that findings use. Of two checks of one object, the failing one counts."""

    def __init__(self, capture: Capture, objects: ObjectIndex, logs: LogIndex) -> None:
        self.capture = capture
        self._objects = objects
        self._logs = logs
        self._by_record: dict[Record | None, StatusCheck] = {}
        self._by_name: dict[str, StatusCheck] = {}
        self._by_program: dict[tuple[str, str], StatusCheck] = {}
        for check in (*capture.checks, *capture.failing):
            if check.record is not None:
                self._by_record[check.record] = check
            if check.kind in ("pod", "container", "seal"):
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
        if record is None and (log := self._logs.find(place)):
            record = log.owner
        if record is None:
            return None
        checks = [self._by_record.get(part) for part in (*self._objects.get_pods(record), record)]
        return min(filter(None, checks), key=lambda check: check.healthy, default=None)
