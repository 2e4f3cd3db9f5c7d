"""Ownership of Kubernetes objects, and of the cluster that user-supplied credentials lead to."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime
from typing import Any

from meshlab.live.kubernetes import KubernetesApi
from meshlab.model import LiveError
from meshlab.model.chains.replicas import NAMESPACE as CHAINS_NAMESPACE
from meshlab.provision.manifests.vault import NAMESPACE as VAULT_NAMESPACE
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.state.ownership import OWNER_ANNOTATION, LiveResource
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors


def find_existing_object(
    context: OperationContext, step: str, manifest: Mapping[str, Any]
) -> list[LiveResource]:
    """Return the object that a step's manifest names, if it exists."""
    with translate_kubernetes_errors(f"reading {_describe(manifest)}"):
        live = context.connections.kubernetes.read(manifest)
    return [] if live is None else [classify_object(context, step, {**live, "kind": manifest["kind"]})]


def classify_object(context: OperationContext, step: str, live: Mapping[str, Any]) -> LiveResource:
    """Decide whether this state owns a live object. `step` is the one that would have created it."""
    metadata = live["metadata"]
    ownership = context.ownership
    owner = (metadata.get("annotations") or {}).get(OWNER_ANNOTATION, "")
    # The server lists no manager that owns no field, as for a ServiceAccount or after `kubectl replace`.
    applied_by_meshlab = any(entry.get("manager") == "meshlab" for entry in metadata.get("managedFields", ()))
    created_at = datetime.fromisoformat(metadata["creationTimestamp"])
    legacy = applied_by_meshlab or ownership.created_by_legacy_step(step, created_at)
    return ownership.classify(_describe(live), metadata["uid"], owner, legacy=legacy)


def _describe(item: Mapping[str, Any]) -> str:
    path = "/".join(filter(None, (item["metadata"].get("namespace"), item["metadata"]["name"])))
    return f"Kubernetes {item['kind']} {path}"


def apply_owned(context: OperationContext, manifest: Mapping[str, Any]) -> dict[str, Any]:
    """Apply a manifest with the owner annotation. The UID is recorded too, because an edit can drop annotations."""
    metadata = manifest["metadata"]
    ownership = context.ownership
    annotations = {**metadata.get("annotations", {}), OWNER_ANNOTATION: ownership.owner_id()}
    annotated_manifest = {**manifest, "metadata": {**metadata, "annotations": annotations}}
    live_object = context.connections.kubernetes.apply(annotated_manifest)
    ownership.record([live_object["metadata"]["uid"]])
    return live_object


def identify_cluster(context: OperationContext) -> list[LiveResource]:
    """Return the cluster behind a bound client or the target's kubeconfig, unless its CA proves that it is ours.

    A cluster is identified by the UIDs of its Nodes, which every plan's RBAC policy may list.
    """
    connections = context.connections
    clients = context.target.clients
    has_bound_client = clients is not None and clients.kubernetes is not None
    if not has_bound_client and (
        not context.target.kubeconfig or connections.target_kubeconfig_has_cluster_ca
    ):
        return []
    with translate_kubernetes_errors("identifying the Kubernetes cluster"):
        node_uids = _list_node_uids(connections.kubernetes)
    if not node_uids:
        raise StepFailed("the Kubernetes cluster cannot be identified until a Node has registered", "retry")
    is_owned = bool(
        node_uids & context.ownership.uids
        or _has_recorded_namespace(context)
        or node_uids & _list_owned_node_uids(context)
    )
    # One resource per Node, so that the cluster is still recognized after some of them were replaced.
    return [
        LiveResource(f"Kubernetes cluster at {connections.kubernetes.server}", uid, is_owned)
        for uid in sorted(node_uids)
    ]


def _has_recorded_namespace(context: OperationContext) -> bool:
    """Recognize a cluster of Omni by the UID of a workload's namespace. The stored kubeconfig needs Omni to be up."""
    if not context.connections.through_omni or KUBECONFIG not in context.secret_store:
        return False
    for name in (CHAINS_NAMESPACE, VAULT_NAMESPACE):
        with suppress(LiveError):
            namespace = context.connections.kubernetes.find("v1", "Namespace", name)
            if namespace and namespace["metadata"]["uid"] in context.ownership.uids:
                return True
    return False


def _list_owned_node_uids(context: OperationContext) -> set[str]:
    """Return the Node UIDs that the stored kubeconfig sees; none if it does not work from here."""
    if KUBECONFIG not in context.secret_store:
        return set()
    try:
        with context.connections.connect_with_stored_kubeconfig() as api:
            return _list_node_uids(api)
    except LiveError:
        return set()


def _list_node_uids(api: KubernetesApi) -> set[str]:
    return {node["metadata"]["uid"] for node in api.list("v1", "Node")}
