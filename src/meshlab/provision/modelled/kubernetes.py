"""The Kubernetes API of a modelled cluster: the applied manifests, and what the controllers make of them."""

import builtins
from collections.abc import Iterator, Mapping
from copy import deepcopy
from typing import Any

from meshlab.base.parsing.coercion import dig
from meshlab.importers.snapshot.kinds import KUBERNETES_KINDS
from meshlab.live.chains import get_pinned_machine
from meshlab.live.kubernetes import KubernetesApi, KubernetesError
from meshlab.provision.modelled.cluster import ModelledCluster, Object, ObjectKey, RunningMachine
from meshlab.provision.state.ownership import OWNER_ANNOTATION

OWNER_ID = "model"
"""The id with which the modelled state has marked all resources."""
_REVISION = "current"
_READY = {"type": "Ready", "status": "True"}


class ModelledKubernetes(KubernetesApi):
    """Answers reads from memory. It has no connection, so it cannot send any other request."""

    server = "the model"

    def __init__(self, cluster: ModelledCluster) -> None:
        self._objects = {ObjectKey.of(item): _as_stored(item) for item in _iter_objects(cluster)}

    def ready(self, host: str = "") -> bool:
        return True

    def path(self, api_version: str, kind: str, namespace: str | None = None, name: str | None = None) -> str:
        raise KubernetesError("the model has no custom resource definitions", 404, "NotFound")

    def get(self, api_version: str, kind: str, name: str, namespace: str | None = None) -> Object:
        # A caller may name a namespace for a cluster-wide object, which the API ignores.
        for key in (ObjectKey(kind, namespace or "", name), ObjectKey(kind, "", name)):
            if key in self._objects:
                return self._objects[key]
        raise KubernetesError(f"{kind} {name} not found", 404, "NotFound")

    def list(
        self, api_version: str, kind: str, namespace: str | None = None, *, labels: str = "", fields: str = ""
    ) -> builtins.list[Object]:
        assert not (labels or fields), "the model has no selectors"
        of_kind = (key for key in self._objects if key.kind == kind)
        return [self._objects[key] for key in of_kind if not namespace or key.namespace == namespace]

    def pages(self, path: str, selectors: Mapping[str, str] | None = None) -> Iterator[Object]:
        scope, _, plural = path.rpartition("/")
        root, _, namespace = scope.partition("/namespaces/")
        api_version = root.split("/", 2)[2]
        [kind] = [
            kind
            for kind, resource in KUBERNETES_KINDS.items()
            if (resource.api_version, resource.plural) == (api_version, plural)
        ]
        fields = (selectors or {}).get("fieldSelector", "")
        # A snapshot masks the objects of a page in place.
        yield {"items": deepcopy(self.list(api_version, kind, namespace, fields=fields))}


def _as_stored(item: Object) -> Object:
    """Add the metadata of a stored object. Without a UID, the comparison takes all other fields for meshlab's."""
    metadata = item["metadata"]
    annotations = {**metadata.get("annotations", {}), OWNER_ANNOTATION: OWNER_ID}
    stored = {"uid": "", "generation": 1, "creationTimestamp": "2000-01-01T00:00:00Z"}
    return {**item, "metadata": {**metadata, **stored, "annotations": annotations}}


def _iter_objects(cluster: ModelledCluster) -> Iterator[Object]:
    volumes_by_claim = {}
    for key, item in cluster.objects.items():
        if key.kind == "PersistentVolume" and (claim := item["spec"].get("claimRef")):
            volumes_by_claim[claim["namespace"], claim["name"]] = item

    yield {"kind": "Namespace", "metadata": {"name": "kube-system"}}
    yield from map(_build_node, cluster.machines.values())
    for key, item in cluster.objects.items():
        if key.kind == "StatefulSet":
            yield {**item, "status": {"observedGeneration": 1, "updateRevision": _REVISION}}
            yield from _iter_pods(cluster, item)
            for claim in _iter_template_claims(item):
                if ObjectKey.of(claim) not in cluster.objects:
                    yield from _bind(claim, volumes_by_claim)
        elif key.kind == "PersistentVolumeClaim":
            yield from _bind(item, volumes_by_claim)
        else:
            yield item


def _build_node(running: RunningMachine) -> Object:
    machine = running.machine
    labels = {"kubernetes.io/hostname": machine.name}
    if machine.role == "control-plane":
        labels["node-role.kubernetes.io/control-plane"] = ""
    return {
        "kind": "Node",
        "metadata": {"name": machine.name, "labels": labels},
        "status": {
            "addresses": [{"type": "InternalIP", "address": machine.address}],
            "conditions": [_READY],
            "nodeInfo": {"kubeletVersion": running.kubernetes_version},
        },
    }


def _iter_pods(cluster: ModelledCluster, stateful_set: Object) -> Iterator[Object]:
    """Yield the Ready pods of a StatefulSet. One whose machine was retired does not exist."""
    metadata, template = stateful_set["metadata"], stateful_set["spec"]["template"]
    if pinned := get_pinned_machine(template["spec"]):
        machines = [pinned]
    else:  # Only Vault has several pods in one StatefulSet.
        vaults = (workload for workload in cluster.topology.workloads if workload.role == "vault")
        machines = [name for vault in vaults for name in vault.machines]
    for ordinal, machine in enumerate(machines[: stateful_set["spec"]["replicas"]]):
        if machine not in cluster.machines:
            continue
        labels = {**template["metadata"]["labels"], "controller-revision-hash": _REVISION}
        name = f"{metadata['name']}-{ordinal}"
        yield {
            "kind": "Pod",
            "metadata": {"name": name, "namespace": metadata["namespace"], "labels": labels},
            "spec": {**template["spec"], "nodeName": machine},
            "status": {
                "phase": "Running",
                "conditions": [_READY],
                "containerStatuses": [{"state": {"running": {}}}],
            },
        }


def _iter_template_claims(stateful_set: Object) -> Iterator[Object]:
    metadata = stateful_set["metadata"]
    for template in stateful_set["spec"].get("volumeClaimTemplates", ()):
        for ordinal in range(stateful_set["spec"]["replicas"]):
            name = f"{template['metadata']['name']}-{metadata['name']}-{ordinal}"
            identity = {"name": name, "namespace": metadata["namespace"]}
            yield {"kind": "PersistentVolumeClaim", "metadata": identity, "spec": template["spec"]}


def _bind(claim: Object, volumes_by_claim: Mapping[tuple[str, str], Object]) -> Iterator[Object]:
    """Yield a bound claim, and its volume if a driver had to provision one."""
    key = ObjectKey.of(claim)
    volume: Any = volumes_by_claim.get((key.namespace, key.name))
    if volume is None:
        capacity = dig(claim, "spec", "resources", "requests")
        volume = {
            "kind": "PersistentVolume",
            "metadata": {"name": f"pvc-{key.name}"},
            "spec": {"capacity": capacity},
        }
        yield volume
    yield {**claim, "spec": {**claim["spec"], "volumeName": volume["metadata"]["name"]}}
