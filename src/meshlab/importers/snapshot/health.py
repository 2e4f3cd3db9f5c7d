"""Derive the state of an object from its own status. A missing status is ``unknown``, never ``up``."""

from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any, NamedTuple

from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_number, as_string, dig
from meshlab.importers.snapshot.kinds import SYSTEM_KINDS

Object = dict[str, Any]


class Health(NamedTuple):
    """The state of one object.

    Attributes
    ----------
    state
        ``up``, ``degraded``, ``down``, ``finished`` (a pod or Job that will not run again), ``unknown``, or
        ``present`` for a kind that has no state.
    reason, message
        The object's own short and long explanation.
    since
        Unix time of the last transition, if known.
    """

    state: str
    reason: str = ""
    message: str = ""
    since: float | None = None


_NO_STATUS = Health("unknown", "no status")


def derive_health(kind: str, data: Object) -> Health:
    """Return the state of an object in the shape of the Kubernetes API."""
    if kind in SYSTEM_KINDS:
        return _reported_health(data)
    return _HEALTH_RULES_BY_KIND.get(kind, _generic_health)(data)


def find_status_condition(data: Object, name: str) -> Object:
    """Return the condition of this type; empty if the object has none."""
    conditions = as_mappings(dig(data, "status", "conditions"))
    return next((condition for condition in conditions if condition.get("type") == name), {})


def unix_time(value: Any) -> float | None:
    """Parse an RFC 3339 timestamp; None if it is missing or invalid."""
    try:
        parsed = datetime.fromisoformat(as_string(value))
    except ValueError:
        return None
    return parsed.replace(tzinfo=parsed.tzinfo or UTC).timestamp()


def replica_counts(kind: str, data: Object) -> tuple[int, int]:
    """Return the ready and the desired number of pods of a controller."""
    status = as_mapping(data.get("status"))
    if kind == "DaemonSet":
        return int(as_number(status.get("numberReady"))), int(as_number(status.get("desiredNumberScheduled")))
    desired = dig(data, "spec", "replicas")
    ready = int(as_number(status.get("readyReplicas")))
    return ready, (1 if desired is None else int(as_number(desired)))


def _get_condition_status(condition: Object) -> str:
    # YAML that was edited by hand can have a boolean here.
    return str(condition.get("status", ""))


def _health_from_condition(condition: Object, state: str, reason: str) -> Health:
    since = unix_time(condition.get("lastTransitionTime"))
    return Health(state, reason, as_string(condition.get("message")), since)


def _reported_health(data: Object) -> Health:
    status = as_mapping(data.get("status"))
    return Health(
        as_string(status.get("state")) or "unknown",
        as_string(status.get("reason")),
        as_string(status.get("message")),
        as_number(status.get("since")) or None,
    )


def _node_health(data: Object) -> Health:
    ready_condition = find_status_condition(data, "Ready")
    if not ready_condition:
        return _NO_STATUS
    if _get_condition_status(ready_condition) == "True":
        return _health_from_condition(ready_condition, "up", "Ready")
    reason = "NotReady" if _get_condition_status(ready_condition) == "False" else "Unknown"
    return _health_from_condition(ready_condition, "down", reason)


def _pod_health(data: Object) -> Health:
    status = as_mapping(data.get("status"))
    phase = as_string(status.get("phase"))
    if not phase:
        return _NO_STATUS
    ready_condition = find_status_condition(data, "Ready")
    if phase in ("Succeeded", "Failed"):
        return _health_from_condition(ready_condition, "finished", as_string(status.get("reason")) or phase)
    containers = as_mappings(status.get("containerStatuses"))
    reports_readiness = ready_condition or any("ready" in container for container in containers)
    if phase == "Running" and not reports_readiness:
        return Health("unknown", "Running, readiness not reported")
    # On an unreachable node the container statuses are stale, but the Ready condition is not.
    containers_ready = all(container.get("ready", True) is True for container in containers)
    if phase == "Running" and containers_ready and _get_condition_status(ready_condition) in ("True", ""):
        return _health_from_condition(ready_condition, "up", phase)
    health = _health_from_condition(
        ready_condition or find_status_condition(data, "PodScheduled"), "down", _pod_failure(status)
    )
    return health._replace(since=health.since or unix_time(dig(data, "metadata", "creationTimestamp")))


def _pod_failure(status: Object) -> str:
    if reason := as_string(status.get("reason")):
        return reason
    for key in ("initContainerStatuses", "containerStatuses"):
        for container in as_mappings(status.get(key)):
            if reason := as_string(dig(container, "state", "waiting", "reason")):
                return reason
    return "NotReady" if status["phase"] == "Running" else as_string(status["phase"])


def _replica_health(data: Object, kind: str = "") -> Health:
    status = as_mapping(data.get("status"))
    if not status:
        return _NO_STATUS
    # The API omits a count of zero. None marks a count that the source does not show.
    if status.get("numberReady" if kind == "DaemonSet" else "readyReplicas", 0) is None:
        return Health("unknown", "readiness not reported")
    ready, desired = replica_counts(kind, data)
    condition = find_status_condition(data, "ReplicaFailure") or find_status_condition(data, "Available")
    reason = f"{ready} of {desired} pods Ready"
    if ready >= desired > 0 and (blocker := find_rollout_blocker(data)):
        return _health_from_condition(blocker, "degraded", f"{reason}, rollout blocked")
    if ready >= desired:
        return _health_from_condition(condition, "up", reason)
    return _health_from_condition(condition, "degraded" if ready else "down", reason)


def find_rollout_blocker(data: Object) -> Object:
    """Return the condition which shows that a controller cannot replace its pods; empty if there is none."""
    for name, status in (("ReplicaFailure", "True"), ("Progressing", "False")):
        condition = find_status_condition(data, name)
        if _get_condition_status(condition) == status:
            return condition
    return {}


def _job_health(data: Object) -> Health:
    for name in ("Failed", "Complete"):
        condition = find_status_condition(data, name)
        if _get_condition_status(condition) == "True":
            return _health_from_condition(condition, "finished", as_string(condition.get("reason")) or name)
    return Health("present")


def _volume_health(data: Object) -> Health:
    phase = as_string(dig(data, "status", "phase"))
    if not phase:
        return _NO_STATUS
    # A claim that waits for its first consumer is Pending without any fault.
    states = {"Bound": "up", "Lost": "down", "Failed": "down", "Pending": "unknown"}
    return Health(states.get(phase, "present"), phase)


def _generic_health(data: Object) -> Health:
    ready_condition = find_status_condition(data, "Ready")
    if not ready_condition:
        return Health("present")
    state = {"True": "up", "False": "down"}.get(_get_condition_status(ready_condition), "unknown")
    return _health_from_condition(ready_condition, state, as_string(ready_condition.get("reason")))


_HEALTH_RULES_BY_KIND: dict[str, Callable[[Object], Health]] = {
    "Node": _node_health,
    "Pod": _pod_health,
    "Deployment": _replica_health,
    "ReplicaSet": _replica_health,
    "ReplicationController": _replica_health,
    "StatefulSet": _replica_health,
    "DaemonSet": lambda data: _replica_health(data, "DaemonSet"),
    "Job": _job_health,
    "PersistentVolume": _volume_health,
    "PersistentVolumeClaim": _volume_health,
}
