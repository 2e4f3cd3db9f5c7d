"""Controllers that delete orphaned pods, the contents of terminating namespaces, and objects without owners."""

import asyncio

from meshlab.emulate.kubernetes.client.client import KubeError
from meshlab.emulate.kubernetes.client.informer import InformerFactory
from meshlab.emulate.kubernetes.controllers.base import Controller
from meshlab.emulate.kubernetes.objects import meta
from meshlab.emulate.kubernetes.objects.resources import RESOURCES_BY_PATH, ApiResource, list_stored_resources
from meshlab.emulate.kubernetes.objects.status import Object

PODS = RESOURCES_BY_PATH[("", "v1", "pods")]
ACCOUNTS = RESOURCES_BY_PATH[("", "v1", "serviceaccounts")]
CONFIG_MAPS = RESOURCES_BY_PATH[("", "v1", "configmaps")]
OUT_OF_SERVICE = "node.kubernetes.io/out-of-service"
_ORPHAN_AFTER_S = 40.0
"""How long a pod's node must be missing before the pod is deleted."""
_DEPENDENT_RESOURCES = (
    ("pods", ""),
    ("replicasets", "apps"),
    ("controllerrevisions", "apps"),
    ("endpointslices", "discovery.k8s.io"),
    ("persistentvolumeclaims", ""),
)
_OWNER_RESOURCES = (
    ("statefulsets", "apps"),
    ("deployments", "apps"),
    ("replicasets", "apps"),
    ("daemonsets", "apps"),
    ("services", ""),
    ("nodes", ""),
    ("pods", ""),
)


class PodGarbageCollector(Controller):
    """Force-delete pods that no kubelet can terminate: their node is deleted, out of service or unassigned."""

    name = "pod-garbage-collector"
    resync_s = 20.0

    def __init__(self, informers: InformerFactory, orphan_after_s: float = _ORPHAN_AFTER_S) -> None:
        super().__init__(informers)
        self._pods = self.watch_resource("pods")
        self._nodes = self.watch_resource("nodes")
        self._orphan_after_s = orphan_after_s
        self._node_missing_since: dict[str, float] = {}

    async def sync(self) -> None:
        now = asyncio.get_running_loop().time()
        for pod in list(self._pods.items.values()):
            node_name = pod["spec"].get("nodeName")
            terminating = bool(pod["metadata"].get("deletionTimestamp"))
            node = self._nodes.items.get(node_name or "")
            if node_name and node is None:
                missing_since = self._node_missing_since.setdefault(node_name, now)
                if now - missing_since >= self._orphan_after_s:
                    await self._force_delete(pod)
            elif terminating and (not node_name or (node is not None and _is_out_of_service(node))):
                await self._force_delete(pod)
        self._node_missing_since = {
            missing_node: timestamp
            for missing_node, timestamp in self._node_missing_since.items()
            if missing_node not in self._nodes.items
        }
        if self._node_missing_since:
            delay_s = max(0.05, self._orphan_after_s - (now - min(self._node_missing_since.values())))
            asyncio.get_running_loop().call_later(delay_s, self.requeue)

    async def _force_delete(self, pod: Object) -> None:
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": pod["metadata"]["uid"]}}
        await self.run_or_requeue(
            [self.client.delete(PODS, meta.get_namespace(pod), meta.get_name(pod), options)]
        )


def _is_out_of_service(node: Object) -> bool:
    ready_condition = meta.find_condition(node, "Ready")
    tainted = any(taint["key"] == OUT_OF_SERVICE for taint in node["spec"].get("taints") or ())
    return tainted and (ready_condition is None or ready_condition["status"] != "True")


class NamespaceController(Controller):
    """Empty terminating namespaces, and create the default ServiceAccount and root CA ConfigMap in active ones."""

    name = "namespace-controller"
    resync_s = 10.0

    def __init__(self, informers: InformerFactory, ca_pem: bytes) -> None:
        super().__init__(informers)
        self._namespaces = self.watch_resource("namespaces")
        self._accounts = self.watch_resource("serviceaccounts")
        self._config_maps = self.watch_resource("configmaps")
        self._ca_pem = ca_pem

    async def sync(self) -> None:
        for namespace in list(self._namespaces.items.values()):
            if namespace["metadata"].get("deletionTimestamp"):
                await self.run_or_requeue([self._finalize(namespace)])
            else:
                await self.run_or_requeue([self._ensure_default_objects(meta.get_name(namespace))])

    async def _ensure_default_objects(self, name: str) -> None:
        if self._accounts.get(name, "default") is None:
            metadata = {"name": "default", "namespace": name}
            body = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata}
            self._accounts.put(await self.client.create(ACCOUNTS, body))
        data = {"ca.crt": self._ca_pem.decode()}
        config_map = self._config_maps.get(name, "kube-root-ca.crt")
        if config_map is None:
            metadata = {"name": "kube-root-ca.crt", "namespace": name}
            body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}
            self._config_maps.put(await self.client.create(CONFIG_MAPS, body))
        elif config_map.get("data") != data:
            self._config_maps.put(await self.client.update(CONFIG_MAPS, {**config_map, "data": data}))

    async def _finalize(self, namespace: Object) -> None:
        name = meta.get_name(namespace)
        remaining_count = 0
        for resource in list_stored_resources():
            if not resource.namespaced:
                continue
            listing = await self.client.list(resource, name)
            remaining_count += len(listing["items"])
            for item in listing["items"]:
                if not item["metadata"].get("deletionTimestamp"):
                    options = {"propagationPolicy": "Background"}
                    await self.run_or_requeue(
                        [self.client.delete(resource, name, meta.get_name(item), options)]
                    )
        if remaining_count:
            asyncio.get_running_loop().call_later(0.3, self.requeue)
            return
        body = {
            "apiVersion": "v1",
            "kind": "Namespace",
            "metadata": {"name": name},
            "spec": {"finalizers": []},
        }
        await self.client.request("PUT", f"/api/v1/namespaces/{name}/finalize", body=body)


class GarbageCollector(Controller):
    """Delete objects whose owners no longer exist, and complete foreground and orphan deletions."""

    name = "garbage-collector"

    def __init__(self, informers: InformerFactory) -> None:
        super().__init__(informers)
        self._dependents = [self.watch_resource(plural, group) for plural, group in _DEPENDENT_RESOURCES]
        self._owners = [self.watch_resource(plural, group) for plural, group in _OWNER_RESOURCES]
        self._kinds = {informer.resource.kind for informer in self._owners}

    async def sync(self) -> None:
        owner_uids = {i["metadata"]["uid"] for informer in self._owners for i in informer.items.values()}
        for informer in self._dependents:
            for item in list(informer.items.values()):
                references = item["metadata"].get("ownerReferences") or []
                tracked_references = [ref for ref in references if ref["kind"] in self._kinds]
                if (
                    not references
                    or len(tracked_references) != len(references)
                    or item["metadata"].get("deletionTimestamp")
                ):
                    continue
                if not any(ref["uid"] in owner_uids for ref in references):
                    await self.run_or_requeue(
                        [self._delete_if_orphaned(informer.resource, item, tracked_references[0])]
                    )
        for informer in self._owners:
            for owner in list(informer.items.values()):
                if owner["metadata"].get("deletionTimestamp"):
                    await self.run_or_requeue([self._finalize_owner(informer.resource, owner)])

    async def _delete_if_orphaned(self, resource: ApiResource, item: Object, reference: Object) -> None:
        """Delete an object after confirming with the API, not the cache, that its owner no longer exists."""
        owner_resource = next(
            informer.resource for informer in self._owners if informer.resource.kind == reference["kind"]
        )
        namespace = meta.get_namespace(item)
        try:
            live_owner = await self.client.get(owner_resource, namespace, reference["name"])
            if live_owner["metadata"]["uid"] == reference["uid"]:
                return
        except KubeError as error:
            if error.code != 404:
                raise
        options = {"propagationPolicy": "Background", "preconditions": {"uid": item["metadata"]["uid"]}}
        await self.client.delete(resource, namespace, meta.get_name(item), options)

    async def _finalize_owner(self, resource: ApiResource, owner: Object) -> None:
        finalizers = owner["metadata"].get("finalizers") or []
        gc_finalizers = [
            finalizer for finalizer in finalizers if finalizer in ("orphan", "foregroundDeletion")
        ]
        if not gc_finalizers:
            return
        uid = owner["metadata"]["uid"]
        has_dependents = False
        for informer in self._dependents:
            for item in list(informer.items.values()):
                references = item["metadata"].get("ownerReferences") or []
                if not any(ref["uid"] == uid for ref in references):
                    continue
                namespace = meta.get_namespace(item)
                name = meta.get_name(item)
                if "orphan" in gc_finalizers:
                    remaining = [ref for ref in references if ref["uid"] != uid]
                    body = {**item, "metadata": {**item["metadata"], "ownerReferences": remaining}}
                    await self.client.update(informer.resource, body)
                else:
                    has_dependents = True
                    if not item["metadata"].get("deletionTimestamp"):
                        await self.client.delete(
                            informer.resource, namespace, name, {"propagationPolicy": "Background"}
                        )
        if has_dependents:
            return
        remaining = [finalizer for finalizer in finalizers if finalizer not in gc_finalizers]
        await self.client.update(
            resource, {**owner, "metadata": {**owner["metadata"], "finalizers": remaining}}
        )
