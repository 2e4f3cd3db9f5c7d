"""Group pods by their top-level controller, and read the pod template of each controller."""

import re
from collections import Counter
from dataclasses import dataclass, field
from typing import Any

from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string, dig
from meshlab.importers.configs.kubernetes.objects import (
    Index,
    format_location,
)
from meshlab.importers.configs.kubernetes.pod_spec import PREFERRED, REQUIRED
from meshlab.importers.snapshot import Detail, Record
from meshlab.importers.snapshot.records import Key
from meshlab.model.components import Controller

CONTROLLERS: dict[str, Controller] = {
    "Deployment": "deployment",
    "ReplicaSet": "deployment",
    "ReplicationController": "deployment",
    "Rollout": "deployment",
    "DeploymentConfig": "deployment",
    "StatefulSet": "statefulset",
    "DaemonSet": "daemonset",
    "Job": "job",
    "CronJob": "job",
}
_OTHER_OWNERS: dict[str, Controller] = {
    "Node": "static",
    "Pod": "none",
    "Workflow": "job",
    "TaskRun": "job",
    "InstanceManager": "none",
}
OPERATORS = {
    ("postgresql.cnpg.io", "Cluster"),
    ("postgresql.cnpg.io", "Pooler"),
    ("monitoring.coreos.com", "Prometheus"),
    ("monitoring.coreos.com", "Alertmanager"),
}
"""Custom resources whose pods can be derived without running their operator."""
_RANDOM_SUFFIX_CHAR = "[bcdfghjklmnpqrstvwxz0-9]"
_POD_NAME_PATTERNS = (
    ("CronJob", r"(.+)-[23]\d{7}-\w{5}"),
    ("Deployment", rf"(.+)-(?:[0-9a-f]{{6,10}}-[a-z0-9]{{5}}|{_RANDOM_SUFFIX_CHAR}{{10,15}})"),
    ("StatefulSet", r"(.+)-\d{1,4}"),
    ("DaemonSet", rf"(.+)-{_RANDOM_SUFFIX_CHAR}{{5}}"),
)


@dataclass
class PodSet:
    """A controller and its unfinished pods; either may be missing. `spec` has the shape of a StatefulSet's."""

    kind: str
    namespace: str
    name: str
    owner: Record | None = None
    spec: dict[str, Any] = field(default_factory=dict, repr=False)
    pods: list[Record] = field(default_factory=list)
    finished_count: int = 0
    """The number of finished or terminating pods, which are not in `pods`."""

    @property
    def source(self) -> Record:
        """The object that messages refer to."""
        return self.owner or self.pods[0]

    @property
    def is_between_runs(self) -> bool:
        """Whether it is a CronJob of a running cluster that has no active Job."""
        is_active = self.pods or self.source.status.get("active")
        return self.kind == "CronJob" and self.source.live and not is_active

    @property
    def controller(self) -> Controller:
        """The controller type. Operators that create pods directly are treated like StatefulSets."""
        return CONTROLLERS.get(self.kind) or _OTHER_OWNERS.get(self.kind, "statefulset")


def pod_sets(index: Index) -> list[PodSet]:
    """Return one set for each top-level controller, static pod and unmanaged pod."""
    sets_by_key: dict[Key, PodSet] = {}
    finished: Counter[Key] = Counter()
    for pod in index.get_records("Pod"):
        key = _pod_owner(pod, index)
        is_being_replaced = (
            pod.get("metadata", "deletionTimestamp") and CONTROLLERS.get(key[0]) == "deployment"
        )
        if is_being_replaced or pod.get("status", "phase") in ("Succeeded", "Failed"):
            finished[key] += 1
        elif not _skip_hook(pod, index):
            sets_by_key.setdefault(key, PodSet(*key)).pods.append(pod)
    if finished:
        index.notes.append(f"finished or terminating pods: {finished.total()}")
    keys_by_kind_and_name: dict[tuple[str, str], list[Key]] = {}
    for key in sets_by_key:
        keys_by_kind_and_name.setdefault((key[0], key[2]), []).append(key)
    # Operators come last, so that a controller they have already created takes precedence.
    controllers = index.get_records_of_kinds({*CONTROLLERS, *(kind for _, kind in OPERATORS)})
    for record in sorted(controllers, key=lambda record: record.kind not in CONTROLLERS):
        supported = record.kind in CONTROLLERS or (record.api_group, record.kind) in OPERATORS
        if not supported or _skip_hook(record, index):
            continue
        key, spec = _extract_controller_spec(record)
        if (
            not record.get("metadata", "namespace")
            and len(matching_keys := keys_by_kind_and_name.get((key[0], key[2]), [])) == 1
        ):
            key = matching_keys[0]
        if _top_level_owner(key, index) != key:
            continue
        if not as_mappings(dig(spec, "template", "spec", "containers")):
            index.notes.append(
                f"{format_location(record)}: no pod template; if it is a patch, import `kubectl kustomize DIR`"
            )
        elif key not in sets_by_key and _will_not_run(record):
            if record.kind == "CronJob":
                index.notes.append(f"{format_location(record)}: suspended")
        elif (pod_set := sets_by_key.setdefault(key, PodSet(*key))).owner is None:
            pod_set.owner = record
            pod_set.spec = spec
    for key, pod_set in sets_by_key.items():
        pod_set.finished_count = finished[key]
    return list(sets_by_key.values())


def _skip_hook(record: Record, index: Index) -> bool:
    hook = {"helm.sh/hook", "argocd.argoproj.io/hook"} & as_mapping(
        record.get("metadata", "annotations")
    ).keys()
    if skip := bool(hook) and record.kind in ("Job", "Pod") and not record.live:
        index.notes.append(f"{format_location(record)}: a hook that runs only during a release or test")
    return skip


def _will_not_run(record: Record) -> bool:
    is_finished = record.kind == "Job" and record.live and not record.get("status", "active")
    return is_finished or (CONTROLLERS.get(record.kind) == "job" and record.get("spec", "suspend") is True)


def _top_level_owner(key: Key, index: Index) -> Key:
    record = index.find(*key) if key[0] in ("ReplicaSet", "ReplicationController", "Job") else None
    return record.owner if record and record.owner and record.owner[0] in CONTROLLERS else key


def _pod_owner(pod: Record, index: Index) -> Key:
    namespace = pod.namespace
    suffix = f"-{pod.node}"
    kind, _, name = pod.owner or pod.key
    must_infer_owner = pod.detail < Detail.DESCRIBED
    mirror = pod.get("metadata", "annotations", "kubernetes.io/config.mirror")
    if kind == "Node" or mirror or (must_infer_owner and pod.name.endswith(suffix)):
        return "Node", namespace, pod.name.removesuffix(suffix)
    if must_infer_owner:
        prefixes = (name.rsplit("-", segment_count)[0] for segment_count in (1, 2))
        existing_owners = (
            (owner_kind, namespace, prefix)
            for prefix in prefixes
            for owner_kind in CONTROLLERS
            if index.find(owner_kind, namespace, prefix)
        )
        inferred_owners = (
            (owner_kind, namespace, match[1])
            for owner_kind, pattern in _POD_NAME_PATTERNS
            if (match := re.fullmatch(pattern, name[:253]))
        )
        return _top_level_owner(next(existing_owners, None) or next(inferred_owners, pod.key), index)
    if index.find(kind, namespace, name):
        return _top_level_owner((kind, namespace, name), index)
    stem, _, last_segment = name.rpartition("-")
    if kind == "ReplicaSet":
        for label, parent in (("pod-template-hash", "Deployment"), ("rollouts-pod-template-hash", "Rollout")):
            if str(pod.get("metadata", "labels", label)) == last_segment or index.find(
                parent, namespace, stem
            ):
                return parent, namespace, stem
    if kind == "Job" and re.fullmatch(r"\d{8,10}", last_segment):  # A CronJob appends the scheduled time.
        return "CronJob", namespace, stem
    return kind, namespace, name


def _extract_controller_spec(record: Record) -> tuple[Key, dict[str, Any]]:
    spec = as_mapping(record.get("spec"))
    if record.kind in ("Job", "CronJob"):
        job = as_mapping(dig(spec, "jobTemplate", "spec")) or spec
        replicas, completions = job.get("parallelism"), job.get("completions")
        if isinstance(replicas, int) and isinstance(completions, int):
            replicas = min(replicas, completions)
        return record.key, job | {"replicas": replicas}
    if record.kind == "Cluster":
        return record.key, _build_cloudnative_pg_spec(record.name, spec)
    if record.kind == "Pooler":
        pod = as_mapping(dig(spec, "template", "spec"))
        template = {
            "metadata": dig(spec, "template", "metadata"),
            "spec": pod | {"containers": pod.get("containers") or [{}]},
        }
        key = ("Deployment", record.namespace, record.name)
        return key, {"replicas": spec.get("instances"), "template": template}
    if record.kind in ("Prometheus", "Alertmanager"):
        key = ("StatefulSet", record.namespace, f"{record.kind.lower()}-{record.name}")
        return key, _build_monitoring_spec(record, spec)
    return record.key, spec


def _build_cloudnative_pg_spec(name: str, spec: dict[str, Any]) -> dict[str, Any]:
    rules = as_mapping(spec.get("affinity"))
    labels = {"cnpg.io/cluster": name, "cnpg.io/podRole": "instance"}
    anti_affinity = dict(as_mapping(rules.get("additionalPodAntiAffinity")))
    if rules.get("enablePodAntiAffinity") is not False:
        term = {
            "labelSelector": {"matchLabels": labels},
            "topologyKey": rules.get("topologyKey") or "kubernetes.io/hostname",
        }
        key = REQUIRED if rules.get("podAntiAffinityType") == "required" else PREFERRED
        anti_affinity[key] = [
            *as_mappings(anti_affinity.get(key)),
            term if key == REQUIRED else {"podAffinityTerm": term},
        ]
    pod = {
        "containers": [{"image": spec.get("imageName"), "resources": spec.get("resources")}],
        "affinity": {
            "nodeAffinity": rules.get("nodeAffinity"),
            "podAffinity": rules.get("additionalPodAffinity"),
            "podAntiAffinity": anti_affinity,
        },
        **{key: rules.get(key) for key in ("nodeSelector", "tolerations")},
        **{key: spec.get(key) for key in ("topologySpreadConstraints", "priorityClassName")},
    }
    volumes = {"pgdata": spec.get("storage"), "pg-wal": spec.get("walStorage")}
    volumes |= {
        f"tbs-{as_string(tablespace.get('name'))}": tablespace.get("storage")
        for tablespace in as_mappings(spec.get("tablespaces"))
    }
    claims = []
    for volume, storage in volumes.items():
        claim = dict(as_mapping(dig(storage, "pvcTemplate")))
        if size := dig(storage, "size"):
            claim["resources"] = {"requests": {"storage": size}}
        if storage_class := dig(storage, "storageClass"):
            claim["storageClassName"] = storage_class
        if claim:
            claims.append({"metadata": {"name": volume}, "spec": claim})
    metadata = {"labels": as_mapping(dig(spec, "inheritedMetadata", "labels")) | labels}
    return {
        "replicas": spec.get("instances"),
        "template": {"metadata": metadata, "spec": pod},
        "volumeClaimTemplates": claims,
    }


def _build_monitoring_spec(record: Record, spec: dict[str, Any]) -> dict[str, Any]:
    """Prometheus Operator resources have the scheduling fields of a pod spec at their top level."""
    app = record.kind.lower()
    labels = {"app.kubernetes.io/name": app, "app.kubernetes.io/instance": record.name, app: record.name}
    containers = [
        {"image": spec.get("image"), "resources": spec.get("resources")},
        *as_mappings(spec.get("containers")),
    ]
    claim = as_mapping(dig(spec, "storage", "volumeClaimTemplate"))
    replicas = spec.get("replicas", 1)
    shards = spec.get("shards", 1)
    return {
        "replicas": replicas * shards if isinstance(replicas, int) and isinstance(shards, int) else replicas,
        "template": {
            "metadata": {"labels": as_mapping(dig(spec, "podMetadata", "labels")) | labels},
            "spec": spec | {"containers": containers, "resources": None},
        },
        "volumeClaimTemplates": [{"metadata": {"name": f"{app}-{record.name}-db"}} | claim] if claim else [],
    }
