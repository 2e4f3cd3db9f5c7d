"""Small facts about objects: names, times, identifiers, quantities."""

from __future__ import annotations

import datetime
import secrets
import uuid
from typing import Any

from meshlab.emulate.kubernetes.objects.status import Object
from meshlab.model import units

_SAFE = "bcdfghjklmnpqrstvwxz2456789"


def now() -> str:
    """The present as Kubernetes writes times: UTC, whole seconds."""
    return datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def now_micro() -> str:
    """The present as MicroTime (leases, new events)."""
    return datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def after(seconds: float) -> str:
    """The time so many seconds from now."""
    moment = datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=seconds)
    return moment.strftime("%Y-%m-%dT%H:%M:%SZ")


def parse_time(text: str) -> float:
    """Seconds since the epoch of a Time or MicroTime."""
    return datetime.datetime.fromisoformat(text.replace("Z", "+00:00")).timestamp()


def new_uid() -> str:
    """A fresh object uid."""
    return str(uuid.uuid4())


def suffix(length: int = 5) -> str:
    """A random name ending of the alphabet that Kubernetes uses."""
    return "".join(secrets.choice(_SAFE) for _ in range(length))


def quantity(value: Any) -> float:
    """Return a resource quantity as a number; raise `ValueError` if it is invalid."""
    if (number := units.quantity(value)) is None:
        raise ValueError(f"{value!r} is not a resource quantity")
    return number


def name_of(item: Object) -> str:
    """The name of an object."""
    return str(item["metadata"]["name"])


def namespace_of(item: Object) -> str:
    """The namespace of an object; empty for one without."""
    return str(item["metadata"].get("namespace", ""))


def key_of(item: Object) -> str:
    """``namespace/name``, or just the name."""
    namespace = namespace_of(item)
    return f"{namespace}/{name_of(item)}" if namespace else name_of(item)


def controller_of(item: Object) -> Object | None:
    """The owner reference of the object's controller."""
    for reference in item["metadata"].get("ownerReferences") or ():
        if reference.get("controller"):
            return dict(reference)
    return None


def condition(item: Object, kind: str) -> Object | None:
    """The condition of a type in an object's status."""
    for entry in item.get("status", {}).get("conditions") or ():
        if entry.get("type") == kind:
            return dict(entry)
    return None


def is_ready(pod: Object) -> bool:
    """Whether a pod's Ready condition is True."""
    found = condition(pod, "Ready")
    return found is not None and found["status"] == "True"


def is_finished(pod: Object) -> bool:
    """Whether a pod has ended for good."""
    return pod.get("status", {}).get("phase") in ("Succeeded", "Failed")
