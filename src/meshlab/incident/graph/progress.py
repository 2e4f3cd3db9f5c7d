"""Refute a warning Event by the later progress of its object: created, scheduled, started or Ready."""

from meshlab.base.parsing.coercion import as_number, dig
from meshlab.importers.snapshot import Record
from meshlab.importers.snapshot.health import replica_counts, unix_time
from meshlab.incident.graph.objects import ObjectIndex, iter_container_statuses

_SETUP_REASONS = (
    "FailedMount",
    "FailedAttachVolume",
    "FailedMapVolume",
    "FailedCreatePodSandBox",
    "NetworkNotReady",
)
"""The kubelet starts no container of a pod until these steps succeed."""
_RUN_STATES = (("state", "running"), ("state", "terminated"), ("lastState", "terminated"))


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
