"""Controllers that delete orphaned pods, the contents of terminating namespaces, and objects without owners."""

import asyncio

from meshlab.emulate.kubernetes.client.client import ignore_status
from meshlab.emulate.kubernetes.client.informer import Informer, InformerFactory
from meshlab.emulate.kubernetes.controllers.base import Controller
from meshlab.emulate.kubernetes.objects import meta
from meshlab.emulate.kubernetes.objects.resources import list_stored_resources
from meshlab.emulate.kubernetes.objects.status import Object

OUT_OF_SERVICE = "node.kubernetes.io/out-of-service"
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

    def __init__(self, informers: InformerFactory, orphan_after_s: float) -> None:
        super().__init__(informers)
        self._pods = self.watch_resource("pods")
        self._nodes = self.watch_resource("nodes")
        self._orphan_after_s = orphan_after_s
        self._node_missing_since: dict[str, float] = {}

    async def sync(self) -> None:
        now = asyncio.get_running_loop().time()
        for pod in self._pods.values():
            node_name = pod["spec"].get("nodeName")
            terminating = meta.is_terminating(pod)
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
        await self.run_or_requeue(self._pods.delete(pod, gracePeriodSeconds=0))


def _is_out_of_service(node: Object) -> bool:
    tainted = any(taint["key"] == OUT_OF_SERVICE for taint in node["spec"].get("taints") or ())
    return tainted and not meta.is_ready(node)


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
        for namespace in self._namespaces.values():
            if meta.is_terminating(namespace):
                await self.run_or_requeue(self._finalize(namespace))
            else:
                await self.run_or_requeue(self._ensure_default_objects(meta.get_name(namespace)))

    async def _ensure_default_objects(self, name: str) -> None:
        if self._accounts.get(name, "default") is None:
            await self._accounts.create({"metadata": {"name": "default", "namespace": name}})
        data = {"ca.crt": self._ca_pem.decode()}
        config_map = self._config_maps.get(name, "kube-root-ca.crt")
        if config_map is None:
            metadata = {"name": "kube-root-ca.crt", "namespace": name}
            await self._config_maps.create({"metadata": metadata, "data": data})
        elif config_map.get("data") != data:
            await self._config_maps.update(config_map, data=data)

    async def _finalize(self, namespace: Object) -> None:
        name = meta.get_name(namespace)
        remaining_count = 0
        for resource in list_stored_resources():
            if not resource.namespaced:
                continue
            listing = await self.client.list(resource, name)
            remaining_count += len(listing["items"])
            for item in listing["items"]:
                if not meta.is_terminating(item):
                    options = {"propagationPolicy": "Background"}
                    await self.run_or_requeue(
                        self.client.delete(resource, name, meta.get_name(item), options)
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
        owners = [self.watch_resource(plural, group) for plural, group in _OWNER_RESOURCES]
        self._owners = {informer.resource.kind: informer for informer in owners}

    async def sync(self) -> None:
        owner_uids = {i["metadata"]["uid"] for informer in self._owners.values() for i in informer.values()}
        for informer, item, references in self._list_dependents():
            are_gone = all(ref["kind"] in self._owners and ref["uid"] not in owner_uids for ref in references)
            if are_gone and not meta.is_terminating(item):
                await self.run_or_requeue(self._delete_if_orphaned(informer, item, references[0]))
        for informer in self._owners.values():
            for owner in filter(meta.is_terminating, informer.values()):
                await self.run_or_requeue(self._finalize_owner(informer, owner))

    def _list_dependents(self) -> list[tuple[Informer, Object, list[Object]]]:
        """Return each object that has owners, with its informer and its owner references."""
        return [
            (informer, item, references)
            for informer in self._dependents
            for item in informer.values()
            if (references := item["metadata"].get("ownerReferences"))
        ]

    async def _delete_if_orphaned(self, informer: Informer, item: Object, reference: Object) -> None:
        """Delete an object after confirming with the API, not the cache, that its owner no longer exists."""
        owner_resource = self._owners[reference["kind"]].resource
        with ignore_status(404):
            live_owner = await self.client.get(owner_resource, meta.get_namespace(item), reference["name"])
            if live_owner["metadata"]["uid"] == reference["uid"]:
                return
        await informer.delete(item, propagationPolicy="Background")

    async def _finalize_owner(self, owners: Informer, owner: Object) -> None:
        finalizers = owner["metadata"].get("finalizers") or []
        if not {"orphan", "foregroundDeletion"} & set(finalizers):
            return
        has_dependents = False
        for informer, item, references in self._list_dependents():
            others = [ref for ref in references if ref["uid"] != owner["metadata"]["uid"]]
            if others == references:
                continue
            if "orphan" in finalizers:
                await informer.update(item, metadata=item["metadata"] | {"ownerReferences": others})
                continue
            has_dependents = True
            if not meta.is_terminating(item):
                await informer.delete(item, propagationPolicy="Background")
        if not has_dependents:
            await owners.remove_finalizers(owner, "orphan", "foregroundDeletion")
