"""Operations that depend on a namespace: its owner owns the claims in it, and its deletion takes all that it holds."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from meshlab.base.messages.sanitize import join_truncated
from meshlab.live.kubernetes import KubernetesApi
from meshlab.model import LiveError
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import Result
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.objects import ApplyManifest, refer_to
from meshlab.provision.systems.kubernetes.ownership import find_existing_object
from meshlab.provision.systems.results import NamespaceResult

_GENERATED_KINDS = ("Event", "Endpoints")
_GENERATED_OBJECTS = ("ServiceAccount default", "ConfigMap kube-root-ca.crt")


@dataclass(kw_only=True)
class StatefulSetClaim(ApplyManifest):
    """Grow or delete the claim of a StatefulSet. Kubernetes created it, so its namespace shows the owner."""

    name = "kubernetes.claim"
    destroys = Destroys.NOTHING

    def find_resources(self, context: OperationContext) -> list[LiveResource]:
        namespace = refer_to("v1", "Namespace", self.manifest["metadata"]["namespace"])
        return find_existing_object(context, self.step.id, namespace)


@dataclass(kw_only=True)
class RemoveEmptyNamespace(ApplyManifest):
    """Delete a namespace, unless that could delete an object that someone else put there."""

    name = "kubernetes.empty-namespace"
    destroys = Destroys.NOTHING
    destroys_when_undone = Destroys.NOTHING

    def undo(self, context: OperationContext) -> Result:
        namespace = self.manifest["metadata"]["name"]
        try:
            others = sorted(set(_list_user_objects(context.connections.kubernetes, namespace)))
        except LiveError as error:
            reason = f"its contents cannot be listed ({error})"
        else:
            if not others:
                return super().undo(context)
            reason = f"it holds {join_truncated(others)}"
        return NamespaceResult(is_kept=True, message=f"namespace {namespace} was kept, because {reason}")


def _list_user_objects(api: KubernetesApi, namespace: str) -> Iterator[str]:
    """Yield the objects of every kind, except those that Kubernetes generates or is already deleting."""
    for path, kind in _list_collections(api, namespace).items():
        for item in api.request("GET", path).get("items") or ():
            metadata = item["metadata"]
            name = f"{kind} {metadata['name']}"
            if not (
                name in _GENERATED_OBJECTS
                or metadata.get("ownerReferences")
                or metadata.get("deletionTimestamp")
            ):
                yield name


def _list_collections(api: KubernetesApi, namespace: str) -> dict[str, str]:
    """Return the kind of each collection that is deleted with a namespace, by its path."""
    groups = api.request("GET", "/apis")["groups"]
    prefixes = [
        "/api/v1",
        *(f"/apis/{version['groupVersion']}" for group in groups for version in group["versions"]),
    ]
    return {
        f"{prefix}/namespaces/{namespace}/{resource['name']}": resource["kind"]
        for prefix in prefixes
        for resource in api.request("GET", prefix)["resources"]
        if resource["namespaced"]
        and {"list", "delete"} <= set(resource["verbs"])
        and resource["kind"] not in _GENERATED_KINDS
    }
