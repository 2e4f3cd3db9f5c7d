"""Kubernetes objects with the place where each was found, and an index over the objects of several files."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import IntEnum
from functools import cached_property
from pathlib import Path
from typing import Any

from meshlab.model import units
from meshlab.model.errors import InputError
from meshlab.model.exchange.files.texts import name_of
from meshlab.model.reading.shapes import mapping, mappings, text

BUILT_IN = {
    "Node": "v1",
    "Pod": "v1",
    "PersistentVolume": "v1",
    "PersistentVolumeClaim": "v1",
    "LimitRange": "v1",
    "ReplicationController": "v1",
    "Deployment": "apps/v1",
    "ReplicaSet": "apps/v1",
    "StatefulSet": "apps/v1",
    "DaemonSet": "apps/v1",
    "Job": "batch/v1",
    "CronJob": "batch/v1",
    "PodDisruptionBudget": "policy/v1",
    "HorizontalPodAutoscaler": "autoscaling/v2",
    "StorageClass": "storage.k8s.io/v1",
    "PriorityClass": "scheduling.k8s.io/v1",
    "RuntimeClass": "node.k8s.io/v1",
}
"""The API version of each built-in kind that affects capacity."""
IRRELEVANT = re.compile(
    r"\w*Secret(?:Store)?|ConfigMap|CustomResourceDefinition|Namespace|Service(?:Account)?|Endpoints|EndpointSlice"
    r"|Event|(?:Cluster)?Role(?:Binding)?|Ingress\w*|\w+Route|\w*NetworkPolicy|\w+WebhookConfiguration|APIService"
    r"|\w+Monitor|PrometheusRule|Certificate|\w*Issuer|Lease|ControllerRevision|\w+Repository|CSIDriver"
)
"""Kinds that run no pods and constrain none. Their content is discarded."""
_CLUSTER_SCOPED = {"Node", "PersistentVolume", "StorageClass", "PriorityClass", "RuntimeClass"}
_PLACEHOLDER = re.compile(r"\$[{(A-Za-z]|\{\{|^ENC\[")


class Detail(IntEnum):
    """How much of an object its source shows."""

    TABLE = 0
    REQUESTS = 1
    DESCRIBED = 2
    FULL = 3


class Unresolved(ValueError):
    """A value is a variable that another tool, such as Flux or envsubst, substitutes."""


@dataclass(frozen=True, eq=False)
class KubeObject:
    """One object. `data` may contain environment values, so it appears in no message or result."""

    kind: str
    data: dict[str, Any] = field(repr=False)
    file: str
    line: int = 0
    detail: Detail = Detail.FULL

    @cached_property
    def name(self) -> str:
        """The object's name."""
        return text(self.get("metadata", "name") or self.get("metadata", "generateName"))

    @cached_property
    def namespace(self) -> str:
        """The namespace; empty for a cluster-scoped kind."""
        return "" if self.kind in _CLUSTER_SCOPED else text(self.get("metadata", "namespace")) or "default"

    @property
    def key(self) -> tuple[str, str, str]:
        """Kind, namespace and name."""
        return self.kind, self.namespace, self.name

    @property
    def api_group(self) -> str:
        """The API group; empty for the core group."""
        return text(self.get("apiVersion")).rpartition("/")[0]

    @property
    def owner(self) -> tuple[str, str, str] | None:
        """The key of the controlling owner."""
        owners = sorted(
            mappings(self.get("metadata", "ownerReferences")), key=lambda o: not o.get("controller")
        )
        return (text(owners[0].get("kind")), self.namespace, text(owners[0].get("name"))) if owners else None

    @property
    def live(self) -> bool:
        """Whether the object comes from a running cluster rather than from a manifest."""
        return bool(self.get("metadata", "uid") or self.get("status"))

    @property
    def where(self) -> str:
        """The location for messages: ``apps.yaml:12: Deployment web``."""
        line = f":{self.line}" if self.line else ""
        return f"{Path(self.file).name}{line}: {name_of(self.kind)} {name_of(self.name)}".rstrip()

    def get(self, *keys: str) -> Any:
        """Return a nested value, or None."""
        return dig(self.data, *keys)

    @contextmanager
    def checked(self) -> Iterator[None]:
        """Report a malformed field as an `InputError` at this object."""
        try:
            yield
        except (ValueError, TypeError, AttributeError, ArithmeticError) as error:
            reason = str(error) if isinstance(error, ValueError) else "a field has the wrong type"
            message = f"{name_of(self.kind)} {name_of(self.name)}: {reason}"
            hint = "check it with `kubectl apply --dry-run=server`"
            raise InputError.single(self.file, message, hint, self.line) from None


class Index:
    """Objects by kind and key. Of duplicates, the most detailed one is kept, and then the first."""

    def __init__(self, objects: Iterable[KubeObject]) -> None:
        self.notes: list[str] = []
        """What was not imported, and why."""
        self._objects: dict[tuple[str, str, str], KubeObject] = {}
        self._kinds: dict[tuple[str, str | None], list[KubeObject]] = {}
        self.reported: dict[tuple[str, str, str], dict[str, Any]] = {}
        """The effective requests of each pod that `kubectl describe nodes` lists."""
        for one in objects:
            if one.detail == Detail.REQUESTS:
                self.reported.setdefault(one.key, one.get("spec", "containers")[0]["resources"]["requests"])
            first = self._objects.setdefault(one.key, one)
            if one.detail > first.detail:
                self._objects[one.key] = one
            elif one.detail == first.detail and one.get("spec") != first.get("spec"):
                self.notes.append(f"{one.where}: also defined in {Path(first.file).name}; using the first")
        self.position = {key: i for i, key in enumerate(self._objects)}
        for one in self._objects.values():
            for namespace in (None, one.namespace):
                self._kinds.setdefault((one.kind, namespace), []).append(one)

    def __iter__(self) -> Iterator[KubeObject]:
        return iter(self._objects.values())

    def of(self, kind: str, namespace: str | None = None) -> list[KubeObject]:
        """Return the objects of a kind, in one namespace or in all."""
        return self._kinds.get((kind, namespace), [])

    def find(self, kind: str, namespace: str, name: Any) -> KubeObject | None:
        """Return an object by name. A manifest without a namespace can be applied to any."""
        if found := self._objects.get((kind, namespace, text(name))):
            return found
        found = self._objects.get((kind, "default", text(name)))
        return found if found and not found.get("metadata", "namespace") else None


def dig(value: Any, *keys: str) -> Any:
    """Return a value in nested mappings, or None."""
    for key in keys:
        value = mapping(value).get(key)
    return value


def resolved(value: Any) -> Any:
    """Return a value; raise `Unresolved` if it is a variable."""
    if isinstance(value, str) and _PLACEHOLDER.search(value):
        raise Unresolved("a value is a variable; substitute it first")
    return value


def quantity(value: Any) -> float:
    """Parse a resource quantity; a missing one is 0. Raise ValueError if it is invalid."""
    if isinstance(value, dict | list):
        raise TypeError
    parsed = 0.0 if value is None else units.quantity(resolved(value))
    if parsed is None or not 0 <= parsed <= 2.0**60:
        raise ValueError(f"{str(value)[:20]!r} is not a quantity such as 500m or 2Gi")
    return parsed


def count(value: Any, default: int) -> int:
    """Parse a non-negative integer; raise ValueError if it is invalid."""
    if value is None:
        return default
    if not isinstance(value, int | str) or not re.fullmatch(r"[0-9]{1,12}", str(resolved(value))):
        raise ValueError("a count, such as `replicas`, must be a non-negative integer")
    return int(value)
