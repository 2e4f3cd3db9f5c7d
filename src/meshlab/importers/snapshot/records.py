"""The record of one object in a cluster snapshot, with the file or live system that it was read from."""

from dataclasses import dataclass, field, replace
from enum import IntEnum
from functools import cached_property
from typing import Any

from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string, dig
from meshlab.importers.snapshot.config_maps import CONFIG_MAP, find_possible_hosts, reduce_config_map
from meshlab.importers.snapshot.health import Health, derive_health, find_status_condition
from meshlab.importers.snapshot.kinds import KUBERNETES_KINDS, SYSTEM_KINDS
from meshlab.importers.snapshot.redaction import redact
from meshlab.importers.snapshot.revisions import (
    Fingerprint,
    fingerprint_template,
    get_pod_template,
    keep_history,
)

Key = tuple[str, str, str]
"""Kind, namespace and name."""
_ALTERNATIVE_GROUPS = ("", "extensions", "events.k8s.io")
"""API groups that also serve built-in kinds, or once did."""


class Detail(IntEnum):
    """How much of an object its source shows.

    From least to most: a `kubectl get` table row, a pod's requests in `kubectl describe node`, the object's own
    `kubectl describe` output, and the full JSON or YAML.
    """

    TABLE = 0
    REQUESTS = 1
    DESCRIBED = 2
    FULL = 3


@dataclass(frozen=True, eq=False)
class Record:
    """A Kubernetes object, Talos service, Raft member or instance. `data` has the shape of a Kubernetes object.

    `file` is the file or the live system that it was read from. Build records with `kubernetes_record`, which masks
    credentials, or with `system_record`. `fingerprints` stand for the masked values of a pod template, by field.
    `possible_hosts` holds the values of a ConfigMap that a `Snapshot` has yet to confirm; they are never stored.
    """

    kind: str
    data: dict[str, Any] = field(repr=False)
    file: str
    line: int = 0
    detail: Detail = Detail.FULL
    fingerprints: dict[str, Fingerprint] = field(default_factory=dict, repr=False)
    possible_hosts: dict[str, list[str]] = field(default_factory=dict, repr=False)

    def __repr__(self) -> str:
        return f"<Record {'/'.join(filter(None, self.key))}: {self.health.state}>"

    def get(self, *keys: str) -> Any:
        """Return a nested value, or None."""
        return dig(self.data, *keys)

    @cached_property
    def name(self) -> str:
        """The object's name."""
        return as_string(self.get("metadata", "name") or self.get("metadata", "generateName"))

    @cached_property
    def namespace(self) -> str:
        """The namespace; empty for a cluster-scoped kind. For a Talos service or KubeSpan peer it is the machine."""
        return resolve_namespace(self.kind, self.get("metadata", "namespace"))

    @property
    def key(self) -> Key:
        """Kind, namespace and name."""
        return self.kind, self.namespace, self.name

    @property
    def source(self) -> str:
        """The live system, or the file and line."""
        return f"{self.file}:{self.line}" if self.line else self.file

    @property
    def api_group(self) -> str:
        """The API group; empty for the core group."""
        return as_string(self.get("apiVersion")).rpartition("/")[0]

    @property
    def labels(self) -> dict[str, Any]:
        """The object's labels."""
        return as_mapping(self.get("metadata", "labels"))

    @property
    def status(self) -> dict[str, Any]:
        """The object's status."""
        return as_mapping(self.data.get("status"))

    @property
    def node(self) -> str:
        """The node that the object runs on; empty if there is none."""
        return as_string(self.get("spec", "nodeName"))

    @property
    def pod_spec(self) -> dict[str, Any]:
        """The spec of a pod, or of a controller's pod template."""
        pod = self.data if self.kind == "Pod" else get_pod_template(self.kind, self.data)
        return as_mapping(pod.get("spec"))

    @property
    def owners(self) -> list[Key]:
        """The keys of the owners, with the controller first."""
        references = as_mappings(self.get("metadata", "ownerReferences"))
        references.sort(key=lambda reference: not reference.get("controller"))
        kinds_and_names = (
            (as_string(reference.get("kind")), as_string(reference.get("name"))) for reference in references
        )
        return [(kind, resolve_namespace(kind, self.namespace), name) for kind, name in kinds_and_names]

    @property
    def owner(self) -> Key | None:
        """The key of the controlling owner."""
        return next(iter(self.owners), None)

    @property
    def live(self) -> bool:
        """Whether the object comes from a running cluster rather than from a manifest."""
        if self.detail < Detail.FULL or self.kind in ("Event", "NodeMetrics", "PodMetrics"):
            return True
        if self.get("metadata", "uid"):
            return True
        if as_mapping(self.get("metadata")).get("creationTimestamp", "") is None:
            # Generators such as `kubectl create --dry-run` write a null timestamp and a status of zero values.
            return any(self.status.values())
        return bool(self.get("status"))

    @cached_property
    def health(self) -> Health:
        """The state that the object itself reports."""
        return derive_health(self.kind, self.data)

    @property
    def event_subject(self) -> dict[str, Any]:
        """The reference to the object that an Event is about, in either API group."""
        return as_mapping(self.get("involvedObject") or self.get("regarding"))

    @property
    def event_timestamp(self) -> Any:
        """The timestamp of an Event's last occurrence, or None."""
        return self.get("series", "lastObservedTime") or self.get("lastTimestamp") or self.get("eventTime")

    def condition(self, name: str) -> dict[str, Any]:
        """Return the condition of this type; empty if the object has none."""
        return find_status_condition(self.data, name)

    def with_namespace(self, namespace: str) -> Record:
        metadata = {**as_mapping(self.get("metadata")), "namespace": namespace}
        return replace(self, data={**self.data, "metadata": metadata})


def resolve_namespace(kind: str, declared: Any) -> str:
    """Return the namespace under which an object of this kind is filed."""
    if kind in SYSTEM_KINDS:
        return as_string(declared)
    if kind in KUBERNETES_KINDS and not KUBERNETES_KINDS[kind].namespaced:
        return ""
    return as_string(declared) or "default"


def kubernetes_record(
    kind: str, data: dict[str, Any], file: str, line: int = 0, detail: Detail = Detail.FULL
) -> Record:
    """Return the record of a decoded Kubernetes object. It takes over `data`, and masks the credentials in it.

    A custom resource that shares the name of a known kind is qualified by its group, as in ``Node.longhorn.io``.
    """
    fingerprints = fingerprint_template(get_pod_template(kind, data))
    keep_history(kind, data)
    possible_hosts = {}
    if kind == CONFIG_MAP:
        possible_hosts = find_possible_hosts(data)
        reduce_config_map(data)
    redact(data)
    data["kind"] = kind
    group = as_string(data.get("apiVersion")).rpartition("/")[0]
    if resource := KUBERNETES_KINDS.get(kind):
        data.setdefault("apiVersion", resource.api_version)
        if group not in (resource.group, *_ALTERNATIVE_GROUPS):
            kind = f"{kind}.{group}"
    elif kind in SYSTEM_KINDS:
        kind = f"{kind}.{group}"
    return Record(kind, data, file, line, detail, fingerprints, possible_hosts)


def system_record(
    kind: str, name: str, health: Health, file: str, line: int = 0, *, node: str = "", **status: Any
) -> Record:
    """Return the record of one of `SYSTEM_KINDS`. `status` holds further JSON values, none of them secret."""
    per_machine = kind in ("TalosService", "KubeSpanPeer")
    data = {
        "metadata": {"name": name, "namespace": node if per_machine else ""},
        "spec": {"nodeName": node},
        "status": {**status, **health._asdict()},
    }
    redact(data)
    return Record(kind, data, file, line)
