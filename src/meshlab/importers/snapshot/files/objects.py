"""Decide which decoded objects become records, and how much of each is kept."""

import re
from typing import Any

from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string, dig
from meshlab.importers.snapshot.kinds import KUBERNETES_KINDS
from meshlab.importers.snapshot.records import Record, kubernetes_record

DISCARDED_KINDS = re.compile(
    r"\w*Secret(?:Store)?|CustomResourceDefinition|ServiceAccount|Endpoints|EndpointSlice"
    r"|(?:Cluster)?Role(?:Binding)?|Ingress\w*|\w+Route|\w*NetworkPolicy|APIService"
    r"|\w+Monitor|PrometheusRule|Certificate|\w*Issuer|\w+Repository|CSIDriver"
)
"""Kinds that hold credentials, or that neither run nor constrain pods."""

_FLUX_KUSTOMIZATION = ("kustomize.toolkit.fluxcd.io", "Kustomization")
_CONTROLLER_FIELDS = ("replicas", "selector", "template")
_SCHEDULING_FIELDS = ("affinity", "priorityClassName", "resources", "storage", "topologySpreadConstraints")
_MONITORING_FIELDS = (
    *_SCHEDULING_FIELDS,
    "containers",
    "hostNetwork",
    "image",
    "initContainers",
    "nodeSelector",
    "podMetadata",
    "replicas",
    "runtimeClassName",
    "shards",
    "terminationGracePeriodSeconds",
    "tolerations",
    "volumes",
)
_KEPT_SPEC_FIELDS = {
    ("argoproj.io", "Rollout"): _CONTROLLER_FIELDS,
    ("apps.openshift.io", "DeploymentConfig"): _CONTROLLER_FIELDS,
    ("", "DeploymentConfig"): _CONTROLLER_FIELDS,
    _FLUX_KUSTOMIZATION: ("path", "targetNamespace", "components"),
    ("autoscaling.k8s.io", "VerticalPodAutoscaler"): ("targetRef", "updatePolicy"),
    ("keda.sh", "ScaledObject"): ("scaleTargetRef", "minReplicaCount", "maxReplicaCount"),
    ("monitoring.coreos.com", "Alertmanager"): _MONITORING_FIELDS,
    ("monitoring.coreos.com", "Prometheus"): _MONITORING_FIELDS,
    ("postgresql.cnpg.io", "Pooler"): ("instances", "template"),
    ("postgresql.cnpg.io", "Cluster"): (
        *_SCHEDULING_FIELDS,
        "enablePDB",
        "imageName",
        "inheritedMetadata",
        "instances",
        "tablespaces",
        "walStorage",
    ),
}
"""The fields of custom resources from which the importer derives pods."""

_IDENTIFYING_FIELDS = (
    ("Node", ("status", "nodeInfo")),
    ("Node", ("status", "allocatable")),
    ("Pod", ("spec", "containers")),
    ("Event", ("involvedObject",)),
    ("DaemonSet", ("status", "desiredNumberScheduled")),
    ("StatefulSet", ("spec", "podManagementPolicy")),
    ("Deployment", ("spec", "progressDeadlineSeconds")),
    ("Service", ("spec", "clusterIP")),
)


def object_record(kind: str, data: dict[str, Any], file: str, line: int = 0) -> Record | None:
    """Return the masked record of an object, or None if its kind is discarded. It takes over `data`."""
    if DISCARDED_KINDS.fullmatch(kind):
        return None
    record = kubernetes_record(kind, data, file, line)
    if record.kind in KUBERNETES_KINDS or record.kind == "ConfigMap":
        return record
    return Record(record.kind, _reduce_custom_resource(record), file, line)


def kind_by_shape(data: dict[str, Any]) -> str:
    """Return the kind of an object that does not state it; empty if its fields do not identify it."""
    return next((kind for kind, path in _IDENTIFYING_FIELDS if dig(data, *path) is not None), "")


def _filter_spec(record: Record) -> dict[str, Any]:
    resource = record.api_group, record.kind
    spec = as_mapping(record.get("spec"))
    retained = {key: value for key, value in spec.items() if key in _KEPT_SPEC_FIELDS.get(resource, ())}
    if resource == _FLUX_KUSTOMIZATION and spec.get("patches"):
        retained["patches"] = True
    elif resource == ("argoproj.io", "Application"):
        retained["destination"] = {"namespace": as_string(dig(spec, "destination", "namespace"))}
        if "source" in spec:
            retained["source"] = {"path": as_string(dig(spec, "source", "path"))}
        retained["sources"] = [
            {"path": as_string(source.get("path"))} for source in as_mappings(spec.get("sources"))
        ]
    return retained


def _reduce_custom_resource(record: Record) -> dict[str, Any]:
    """Keep only known fields. Helm values hold credentials, and Argo CD repeats them in the status."""
    data: dict[str, Any] = {
        key: record.data[key] for key in ("apiVersion", "kind", "metadata") if key in record.data
    }
    if spec := _filter_spec(record):
        data["spec"] = spec
    status = {}
    for key, value in record.status.items():
        if key in ("conditions", "phase", "reason", "message") or isinstance(value, int):
            status[key] = value
        elif key in ("health", "sync"):
            status[key] = {"status": as_string(dig(value, "status"))}
    if status:
        data["status"] = status
    return data
