"""Helpers for object metadata, conditions, timestamps and quantities."""

import datetime
import secrets
import time
import uuid
from typing import Any

from meshlab.base import units
from meshlab.emulate.kubernetes.objects.status import Object

_NAME_SUFFIX_ALPHABET = "bcdfghjklmnpqrstvwxz2456789"


def format_timestamp(seconds: float) -> str:
    """Format Unix seconds as a Kubernetes Time (UTC, whole seconds)."""
    return datetime.datetime.fromtimestamp(seconds, datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def now() -> str:
    return format_timestamp(time.time())


def now_micro() -> str:
    """Return the current time as a MicroTime, the format of leases and events.k8s.io events."""
    return datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def parse_time(text: str) -> float:
    """Convert a Time or MicroTime to Unix seconds."""
    return datetime.datetime.fromisoformat(text).timestamp()


def new_uid() -> str:
    return str(uuid.uuid4())


def generate_suffix(length: int = 5) -> str:
    """Return a random name suffix from the alphabet of ``generateName``."""
    return "".join(secrets.choice(_NAME_SUFFIX_ALPHABET) for _ in range(length))


def parse_quantity(value: Any) -> float:
    """Return a resource quantity as a number; raise `ValueError` if it is invalid."""
    if (number := units.parse_kubernetes_quantity(value)) is None:
        raise ValueError(f"{value!r} is not a resource quantity")
    return number


def get_name(item: Object) -> str:
    return str(item["metadata"]["name"])


def get_namespace(item: Object) -> str:
    """Return the namespace, or an empty string for a cluster-scoped object."""
    return str(item["metadata"].get("namespace", ""))


def get_key(item: Object) -> str:
    """Return ``namespace/name``, or only the name for a cluster-scoped object."""
    namespace = get_namespace(item)
    return f"{namespace}/{get_name(item)}" if namespace else get_name(item)


def get_controller_ref(item: Object) -> Object | None:
    """Return a copy of the controlling owner reference, or None."""
    for reference in item["metadata"].get("ownerReferences") or ():
        if reference.get("controller"):
            return dict(reference)
    return None


def find_condition(item: Object, kind: str) -> Object | None:
    """Return a copy of the status condition of the given type, or None."""
    for entry in item.get("status", {}).get("conditions") or ():
        if entry.get("type") == kind:
            return dict(entry)
    return None


def is_ready(item: Object) -> bool:
    """Return whether the Ready condition of a pod or node is True."""
    ready = find_condition(item, "Ready")
    return ready is not None and ready["status"] == "True"


def is_terminating(item: Object) -> bool:
    return bool(item["metadata"].get("deletionTimestamp"))


def set_condition(conditions: list[Object], new: Object) -> None:
    """Add or replace a condition in place. Its transition time changes only with its status."""
    new = {**new, "lastTransitionTime": now()}
    for position, old in enumerate(conditions):
        if old["type"] == new["type"]:
            if old["status"] == new["status"] and old.get("lastTransitionTime"):
                new["lastTransitionTime"] = old["lastTransitionTime"]
            conditions[position] = new
            return
    conditions.append(new)


def copy_conditions(item: Object) -> list[Object]:
    return list(item.get("status", {}).get("conditions") or ())


def is_finished(pod: Object) -> bool:
    """Return whether a pod is in a terminal phase."""
    return pod.get("status", {}).get("phase") in ("Succeeded", "Failed")
