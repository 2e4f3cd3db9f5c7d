"""Helpers for importing Kubernetes objects: look them up in a snapshot and parse their quantities and counts."""

import re
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from functools import cached_property
from pathlib import Path
from typing import Any

from meshlab.base import units
from meshlab.base.errors import InputError
from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string, dig
from meshlab.importers.configs.normalize import normalize_labels, normalize_name
from meshlab.importers.snapshot import Detail, Record, Snapshot
from meshlab.importers.snapshot.records import Key

_ALPHANUMERIC = re.compile(r"[A-Za-z0-9]")
_PLACEHOLDER = re.compile(r"\$[{(A-Za-z]|\{\{|^ENC\[")


class UnresolvedVariableError(ValueError):
    """A value is a variable that another tool, such as Flux or envsubst, substitutes."""


class Index:
    """The importer's view of a snapshot.

    Attributes
    ----------
    notes
        What was not imported, and why.
    """

    def __init__(self, snapshot: Snapshot) -> None:
        self.snapshot = snapshot
        self.notes: list[str] = []
        self._sorted: dict[tuple[str, str | None], list[Record]] = {}

    def get_records_of_kinds(self, kinds: Collection[str]) -> list[Record]:
        """Return the named objects of several kinds."""
        return _in_import_order(record for record in self.snapshot if record.kind in kinds)

    def get_records(self, kind: str, namespace: str | None = None) -> list[Record]:
        """Return the named objects of a kind, in one namespace or in all."""
        if (kind, namespace) not in self._sorted:
            self._sorted[kind, namespace] = _in_import_order(self.snapshot.get_records(kind, namespace))
        return self._sorted[kind, namespace]

    def find(self, kind: str, namespace: str, name: Any) -> Record | None:
        """Return an object by name. A manifest without a namespace can be applied to any."""
        if not as_string(name):
            return None
        if record := self.snapshot.find(kind, namespace, as_string(name)):
            return record
        record = self.snapshot.find(kind, "default", as_string(name))
        return record if record and not record.get("metadata", "namespace") else None

    @cached_property
    def position(self) -> dict[Key, int]:
        """The order in which the objects were read."""
        return {record.key: position for position, record in enumerate(self.snapshot)}

    @cached_property
    def unscalable_pods(self) -> dict[str, list[Record]]:
        """The pods whose controller has no scale subresource, by namespace."""
        pods: dict[str, list[Record]] = {}
        for pod in self.get_records("Pod"):
            if (owner := pod.owner) and owner[0] in ("DaemonSet", "Job", "Node"):
                pods.setdefault(pod.namespace, []).append(pod)
        return pods

    @cached_property
    def reported_requests(self) -> dict[Key, dict[str, Any]]:
        """The effective requests of each pod that `kubectl describe nodes` lists."""
        requests: dict[Key, dict[str, Any]] = {}
        for pod in (*self.snapshot.get_records("Pod"), *self.snapshot.superseded):
            if pod.detail == Detail.REQUESTS:
                for container in as_mappings(pod.get("spec", "containers")):
                    requests.setdefault(pod.key, as_mapping(dig(container, "resources", "requests")))
        return requests


def _in_import_order(records: Iterable[Record]) -> list[Record]:
    """Sort running objects, so that all exports of a cluster import alike. Manifests keep their order."""
    named_records = (record for record in records if has_name(record))
    return sorted(named_records, key=lambda record: record.key if record.live else ())


def has_name(record: Record) -> bool:
    """Return whether a component can be named after an object."""
    return bool(_ALPHANUMERIC.search(record.name))


def get_labels(record: Record) -> dict[str, str]:
    """Return the valid labels of an object, as text."""
    return dict(normalize_labels(record.labels))


def get_claim(volume: Record) -> tuple[str, str]:
    """Return the namespace and name of the claim that a PersistentVolume is bound to."""
    claim = as_mapping(volume.get("spec", "claimRef"))
    return as_string(claim.get("namespace")), as_string(claim.get("name"))


def format_location(record: Record) -> str:
    """Return the location for messages: ``apps.yaml:12: Deployment web``."""
    line = f":{record.line}" if record.line else ""
    return f"{Path(record.file).name}{line}: {normalize_name(record.kind)} {normalize_name(record.name)}".rstrip()


@contextmanager
def report_malformed(record: Record) -> Iterator[None]:
    """Report a malformed field as an `InputError` at this object."""
    try:
        yield
    except (ValueError, TypeError, AttributeError, ArithmeticError) as error:
        reason = str(error) if isinstance(error, ValueError) else "a field has the wrong type"
        message = f"{normalize_name(record.kind)} {normalize_name(record.name)}: {reason}"
        hint = "check it with `kubectl apply --dry-run=server`"
        raise InputError.single(record.file, message, hint, record.line) from None


def require_resolved(value: Any) -> Any:
    """Return a value; raise `UnresolvedVariableError` if it is a variable."""
    if isinstance(value, str) and _PLACEHOLDER.search(value):
        raise UnresolvedVariableError("a value is a variable; substitute it first")
    return value


def parse_quantity(value: Any) -> float:
    """Parse a resource quantity; a missing one is 0. Raise ValueError if it is invalid."""
    if isinstance(value, dict | list):
        raise TypeError
    parsed = 0.0 if value is None else units.parse_kubernetes_quantity(require_resolved(value))
    if parsed is None or not 0 <= parsed <= 2.0**60:
        raise ValueError(f"{str(value)[:20]!r} is not a quantity such as 500m or 2Gi")
    return parsed


def parse_count(value: Any, default: int) -> int:
    """Parse a non-negative integer; raise ValueError if it is invalid."""
    if value is None:
        return default
    if not isinstance(value, int | str) or not re.fullmatch(r"[0-9]{1,12}", str(require_resolved(value))):
        raise ValueError("a count, such as `replicas`, must be a non-negative integer")
    return int(value)
