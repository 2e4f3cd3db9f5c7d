"""Look up the owners, labels, events and ports of the objects in a snapshot.

kubectl prints an object in several forms, each with other fields. Lookups use all of them.
"""

import math
import re
from collections import Counter, defaultdict
from functools import cached_property
from typing import Any

from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_number, as_string, dig
from meshlab.importers.snapshot import Detail, Record
from meshlab.importers.snapshot.config_maps import CONFIG_MAP, list_config_map_uses
from meshlab.importers.snapshot.health import replica_counts, unix_time
from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.capture import Capture, find_controller, iter_container_statuses
from meshlab.incident.detect.coverage import CONTROLLERS
from meshlab.incident.graph.interface import Line

CONTROL_PLANE_PODS = ("kube-apiserver", "kube-controller-manager", "kube-scheduler", "etcd")
CONTROL_PLANE_LABELS = tuple(
    f"node-role.kubernetes.io/{role}" for role in ("control-plane", "controlplane", "master")
)
SETTLE_S = 15.0
"""Pods that start within this time were deployed together. This is an estimate."""
ONSET_S = 30.0
"""A pod that started less than this before a failure is suspected of it. This is an estimate."""
DEPLOYMENT_POD_PATTERN = re.compile(r"(.+)-[b-df-hj-np-tv-z\d]{5,10}-\w{5}")
_OTHER_POD_PATTERN = re.compile(r"(.+)-(?:\d+|[b-df-hj-np-tv-z\d]{5})")
_SETUP_REASONS = (
    "FailedMount",
    "FailedAttachVolume",
    "FailedMapVolume",
    "FailedCreatePodSandBox",
    "NetworkNotReady",
)
"""The kubelet starts no container of a pod until these steps succeed."""
_RUN_STATES = (("state", "running"), ("state", "terminated"), ("lastState", "terminated"))


class ObjectIndex:
    """The objects of a capture, with the relations between them."""

    def __init__(self, capture: Capture) -> None:
        self.capture = capture
        self.snapshot = capture.snapshot
        self._copies = group_by(self.snapshot.superseded, lambda record: record.key)
        self._controllers: dict[Record, Record | None] = {}

    def get_copies(self, record: Record) -> list[Record]:
        """Return every record of an object, the preferred one first."""
        return [record, *self._copies.get(record.key, ())]

    def get(self, record: Record, *keys: str) -> Any:
        """Return a field from the first record of an object that has it, or None."""
        values = (copy.get(*keys) for copy in self.get_copies(record))
        return next((value for value in values if value not in (None, "", {}, [])), None)

    def find(self, kind: str, namespace: str, name: str) -> Record | None:
        """Return an object. A table row without a NAMESPACE column matches any namespace."""
        if record := self.snapshot.find(kind, namespace, name):
            return record
        row = self.snapshot.find(kind, "default", name)
        return row if row and not get_namespace(row) else None

    def list_records(self, kind: str, namespace: str) -> list[Record]:
        """Return the objects of a kind that may be in a namespace."""
        rows = self._rows_without_namespace.get(kind, []) if namespace != "default" else []
        return [*self.snapshot.get_records(kind, namespace), *rows]

    @cached_property
    def _rows_without_namespace(self) -> dict[str, list[Record]]:
        rows = (record for record in self.snapshot if record.detail == Detail.TABLE)
        return group_by((row for row in rows if not get_namespace(row)), lambda row: row.kind)

    def is_listed(self, kind: str, namespace: str) -> bool:
        """Return whether the evidence has a list of a kind in a namespace, so that a missing object is absent."""
        return self.snapshot.covers(kind, namespace) or (kind, namespace) in self._listed

    @cached_property
    def _listed(self) -> set[tuple[str, str]]:
        records = (*self.snapshot, *self.snapshot.superseded)
        tables = (record for record in records if record.detail == Detail.TABLE)
        rows = Counter((record.kind, record.namespace, record.file) for record in tables)
        return {(kind, namespace) for (kind, namespace, _), count in rows.items() if count > 1}

    def get_controller(self, pod: Record) -> Record | None:
        """Return the Deployment, StatefulSet or DaemonSet of a pod."""
        if pod not in self._controllers:
            key = find_controller(self.snapshot, pod)
            self._controllers[pod] = self.find(*key) if key else None
        return self._controllers[pod]

    def get_workload(self, record: Record) -> Record:
        """Return the controller of a pod that has one, else the object itself."""
        return (self.get_controller(record) if record.kind == "Pod" else None) or record

    def get_pods(self, workload: Record) -> list[Record]:
        """Return the pods of a controller that have not finished, or a pod by itself."""
        return self._pods_by_workload.get(workload, [])

    @cached_property
    def pods(self) -> list[Record]:
        """The pods that have not finished."""
        return [pod for pod in self.snapshot.get_records("Pod") if pod.health.state != "finished"]

    @cached_property
    def _pods_by_workload(self) -> dict[Record, list[Record]]:
        return group_by(self.pods, self.get_workload)

    @cached_property
    def controllers(self) -> list[Record]:
        return [record for kind in CONTROLLERS for record in self.snapshot.get_records(kind)]

    def find_controllers(self, name: str) -> list[Record]:
        """Return the controllers, in any namespace, that have a name or own a ReplicaSet with it."""
        return self._controllers_by_name.get(name, [])

    @cached_property
    def _controllers_by_name(self) -> dict[str, list[Record]]:
        by_name = group_by(self.controllers, lambda controller: controller.name)
        for controller in self.controllers:
            for replica_set in self.get_replica_sets(controller):
                by_name.setdefault(replica_set.name, []).append(controller)
        return by_name

    def get_replica_sets(self, deployment: Record) -> list[Record]:
        return self._replica_sets.get(deployment, [])

    @cached_property
    def _replica_sets(self) -> dict[Record | None, list[Record]]:
        owned = (record for record in self.snapshot.get_records("ReplicaSet") if record.owner)
        return group_by(owned, lambda record: self.find(*record.owners[0]))

    def is_up(self, record: Record) -> bool:
        return self.snapshot.health(record).state == "up"

    def get_node(self, record: Record) -> str:
        return as_string(self.get(record, "spec", "nodeName"))

    def get_labels(self, record: Record) -> dict[str, Any]:
        """Return the labels of a pod, or those of a controller's pod template."""
        prefix = () if record.kind in ("Pod", "Node") else ("spec", "template")
        return as_mapping(self.get(record, *prefix, "metadata", "labels"))

    def get_containers(self, record: Record) -> list[dict[str, Any]]:
        """Return the containers of a pod or of a controller's pod template."""
        if record.detail < Detail.DESCRIBED:
            return []
        prefix = () if record.kind == "Pod" else ("spec", "template")
        return as_mappings(record.get(*prefix, "spec", "containers"))

    def select(self, service: Record) -> list[Record]:
        """Return the pods and controllers whose labels match the selector of a Service."""
        selector = as_mapping(self.get(service, "spec", "selector"))
        matches = [self.get_labelled(service.namespace, key, value) for key, value in selector.items()]
        return [
            record
            for record in min(matches, key=len, default=[])
            if all(str(self.get_labels(record).get(key)) == str(value) for key, value in selector.items())
        ]

    def find_targets(self, service: Record) -> list[Record]:
        """Return what `select` returns. If a table omits the labels, assume the controller with the Service's name."""
        if selected := self.select(service):
            return selected
        controller = self.find_controller_named(service.namespace, service.name)
        if controller is None and service.name == "kube-dns":
            controller = self.find_controller_named(service.namespace, "coredns")
        is_comparable = controller and self.get(service, "spec", "selector") and self.get_labels(controller)
        return [controller] if controller and not is_comparable else []

    def find_controller_named(self, namespace: str, name: str) -> Record | None:
        """Return the controller that has the name of a Service."""
        return next(filter(None, (self.find(kind, namespace, name) for kind in CONTROLLERS)), None)

    def get_labelled(self, namespace: str, key: str, value: object) -> list[Record]:
        """Return the pods and controllers of a namespace that have one label."""
        return self._by_label.get((namespace, key, str(value)), [])

    @cached_property
    def _by_label(self) -> dict[tuple[str, str, str], list[Record]]:
        index = defaultdict(list)
        for record in (*self.pods, *self.controllers):
            for key, value in self.get_labels(record).items():
                index[record.namespace, key, str(value)].append(record)
        return index

    def list_events(self, record: Record) -> list[Record]:
        """Return the Events of an object, the latest first."""
        events = dict.fromkeys(self.snapshot.events(record))
        if record.kind != "Node":
            # Either the object or its Events may come from a table without a NAMESPACE column.
            same_name = self._events_by_name.get((record.kind, record.name), ())
            events.update(
                (event, None) for event in same_name if not (get_namespace(event) and get_namespace(record))
            )
        # Without ages, the later line is the later Event.
        return sorted(events, key=lambda event: (self.get_event_age(event), -event.line))

    @cached_property
    def _events_by_name(self) -> dict[tuple[str, str], list[Record]]:
        return group_by(self.snapshot.get_records("Event"), get_event_subject)

    def get_event_age(self, event: Record) -> float:
        """Return the seconds from an Event's last occurrence to the capture; infinity if unknown."""
        if (age_s := event.get("metadata", "ageSeconds")) is not None:
            return as_number(age_s)
        age_s = self.get_age(event.event_timestamp)
        return math.inf if age_s is None else age_s

    def get_age(self, timestamp: object) -> float | None:
        """Return the seconds from an RFC 3339 timestamp to the capture, or None."""
        time = unix_time(timestamp)
        return None if time is None or math.isnan(self.capture.at) else max(self.capture.at - time, 0.0)

    def get_object_age(self, record: Record) -> float | None:
        if (age_s := self.get(record, "metadata", "ageSeconds")) is not None:
            return as_number(age_s)
        return self.get_age(record.get("metadata", "creationTimestamp"))

    def get_start(self, pod: Record) -> float:
        """Return the Unix time at which a pod's youngest running container started, or NaN."""
        starts = (
            unix_time(dig(status, "state", "running", "startedAt")) for status in iter_container_statuses(pod)
        )
        return max(filter(None, starts), default=math.nan)

    def get_last_change(self, pod: Record) -> float:
        """Return when a running pod started, or else when a ConfigMap that it mounts was edited later."""
        mounted = (use.name for use in list_config_map_uses(pod.pod_spec) if use.is_mounted)
        edits = (
            unix_time(write.get("time"))
            for config_map in filter(None, (self.find(CONFIG_MAP, pod.namespace, name) for name in mounted))
            for write in as_mappings(config_map.get("metadata", "specWrites"))
        )
        return max((self.get_start(pod), *filter(None, edits)))

    def changed_at_onset(self, pod: Record, onset: float | None, after: float) -> bool:
        """Return whether a pod began to run, or was reconfigured, just before a failure and clearly `after` a time."""
        changed = self.get_last_change(pod)
        return onset is not None and -5 <= onset - changed <= ONSET_S and changed > after + SETTLE_S

    def is_static(self, pod: Record) -> bool:
        """Return whether the kubelet runs a pod independently of the API."""
        if pod.owner:
            return pod.owner[0] == "Node"
        return pod.name.startswith(tuple(f"{name}-" for name in CONTROL_PLANE_PODS)) and (
            get_namespace(pod) in ("", "kube-system") and self.get_controller(pod) is None
        )

    def is_control_plane(self, node: Record) -> bool:
        return any(label in copy.labels for copy in self.get_copies(node) for label in CONTROL_PLANE_LABELS)

    def describe_exhausted_quota(self, namespace: str, *resources: str) -> Line | None:
        """Return a statement on a ResourceQuota that allows no more of one of `resources`."""
        for quota in self.list_records("ResourceQuota", namespace):
            for resource in resources:
                limit = dig(quota.status, "hard", resource)
                if limit is not None and str(dig(quota.status, "used", resource)) == str(limit):
                    text = f"ResourceQuota {quota.name} is exhausted ({resource}: {limit} of {limit})"
                    return Line(quota.source, text)
        return None


def guess_workload_name(pod_name: str) -> str:
    """Return the name of a pod without the suffix that its controller generated."""
    match = DEPLOYMENT_POD_PATTERN.fullmatch(pod_name) or _OTHER_POD_PATTERN.fullmatch(pod_name)
    return match[1] if match else pod_name


def get_namespace(record: Record) -> str:
    """Return the namespace that the source states; empty for a table without that column."""
    return as_string(record.get("metadata", "namespace"))


def get_event_subject(event: Record) -> tuple[str, str]:
    subject = event.event_subject
    return as_string(subject.get("kind")), as_string(subject.get("name"))


def quote_event(event: Record) -> Line:
    message = " ".join(as_string(event.get("message") or event.get("note")).split())
    return Line(event.source, f"{as_string(event.get('reason'))}: {message}")


def is_refuted(event: Record, subject: Record, objects: ObjectIndex) -> bool:
    """Return whether an object has since completed the step that an Event reports as failed."""
    reason = event.get("reason")
    if reason == "FailedCreate":
        return _has_all_pods(subject)
    if reason == "FailedScheduling":
        return bool(objects.get_node(subject))
    if reason not in _SETUP_REASONS:
        return False
    start_ages_s = (
        objects.get_age(dig(status, *state, "startedAt"))
        for status in iter_container_statuses(subject)
        for state in _RUN_STATES
    )
    return any(age_s is not None and age_s <= objects.get_event_age(event) for age_s in start_ages_s)


def was_ready(pod: Record) -> bool:
    """Return whether an unready pod has been Ready, which shows that its readiness probe can pass."""
    started, changed = (
        unix_time(pod.condition(name).get("lastTransitionTime")) for name in ("Initialized", "Ready")
    )
    return bool(started and changed and changed > started + 1)


def _has_all_pods(controller: Record) -> bool:
    existing = controller.status.get(
        "currentNumberScheduled" if controller.kind == "DaemonSet" else "replicas"
    )
    if existing is None or controller.condition("ReplicaFailure"):
        return False
    return as_number(existing) >= replica_counts(controller.kind, controller.data)[1]
