"""Admission control in the emulated Kubernetes API server, which checks and completes objects before they are
stored.

It covers the namespace lifecycle, service accounts, pod priority, Pod Security, cluster IPs and the default
StorageClass.
"""

import ipaddress
import json
import random
import time

from meshlab.emulate.kubernetes.objects import meta, status
from meshlab.emulate.kubernetes.objects.resources import ApiResource, get_resource
from meshlab.emulate.kubernetes.objects.status import ApiError, Object
from meshlab.emulate.kubernetes.objects.validation import invalid_error
from meshlab.emulate.kubernetes.storage import podsecurity
from meshlab.emulate.kubernetes.storage.reader import RegistryReader
from meshlab.emulate.kubernetes.storage.store import KeyChanged, KeyExists, StorageUnavailable

_DEFAULT_CLASS_ANNOTATION = "storageclass.kubernetes.io/is-default-class"
_KINDS_WITH_POD_TEMPLATE = {"StatefulSet", "Deployment", "ReplicaSet", "DaemonSet", "Job"}
_LIVE_LOOKUP_WINDOW_S = 30.0
"""For this long after deleting a namespace, the server bypasses the cache to read it, like kube-apiserver."""
_SYSTEM_NAMESPACES = {"default", "kube-system", "kube-public", "kube-node-lease"}


class AdmissionChain:
    """The admission chain of one API server.

    Parameters
    ----------
    reader
        Looks up existing objects.
    service_network
        The CIDR from which cluster IPs are allocated.
    """

    def __init__(self, reader: RegistryReader, service_network: str) -> None:
        self._network = ipaddress.ip_network(service_network)
        self.reader = reader
        self._namespace_deleted_at: dict[str, float] = {}

    async def admit_create(self, resource: ApiResource, item: Object, *, dry_run: bool) -> list[str]:
        """Mutate and validate a new object, and return warnings for the client.

        Raises
        ------
        ApiError
            The object is rejected (403) or its namespace does not exist (404).
        """
        namespace = None
        if resource.namespaced:
            namespace = await self._require_active_namespace(resource, item)
        if resource.kind == "Pod":
            await self._require_service_account(resource, item)
            await self._resolve_priority(item)
            self._check_pod_security(resource, item, namespace)
        if resource.kind == "Service":
            await self._allocate_cluster_ip(item, dry_run)
        if resource.kind == "PersistentVolumeClaim":
            await self._assign_default_class(item)
        if resource.kind in _KINDS_WITH_POD_TEMPLATE and namespace is not None:
            level = podsecurity.get_enforced_level(namespace, item["metadata"]["namespace"])
            violations = podsecurity.find_violations(item["spec"]["template"].get("spec") or {}, level)
            if violations:
                return [f'would violate PodSecurity "{level}:latest": {", ".join(violations)}']
        return []

    def admit_update(self, resource: ApiResource, new: Object, old: Object) -> None:
        """Keep a namespace that is being deleted in the Terminating phase."""
        if resource.kind == "Namespace" and old["metadata"].get("deletionTimestamp"):
            new.setdefault("status", {})["phase"] = "Terminating"

    def record_deletion(self, resource: ApiResource, name: str) -> None:
        """Record when this server started deleting a namespace. Ignore other kinds."""
        if resource.kind == "Namespace":
            self._namespace_deleted_at[name] = time.monotonic()

    async def release_cluster_ip(self, resource: ApiResource, item: Object) -> None:
        """Release the cluster IP of a Service. Ignore other kinds."""
        address = item.get("spec", {}).get("clusterIP") if resource.kind == "Service" else None
        if not address or address == "None":
            return
        key = self._build_address_key(address)
        try:
            allocation = await self.reader.storage.get(key)
            if allocation is not None and json.loads(allocation.value) == meta.get_key(item):
                await self.reader.storage.delete(key, allocation.revision)
        except KeyChanged, StorageUnavailable:
            return

    async def _require_active_namespace(self, resource: ApiResource, item: Object) -> Object:
        name = item["metadata"]["namespace"]
        namespaces = get_resource("namespaces")
        recently_deleted = (
            time.monotonic() - self._namespace_deleted_at.get(name, float("-inf")) < _LIVE_LOOKUP_WINDOW_S
        )
        # Prefer the cache, like kube-apiserver, so that a write does not wait for a namespace read.
        cached_namespace = None if recently_deleted else self.reader.get_cached(namespaces, "", name)
        namespace = cached_namespace or await self.reader.get(namespaces, "", name)
        if namespace["metadata"].get("deletionTimestamp"):
            rejection = status.forbidden(
                resource.plural,
                resource.group,
                item["metadata"].get("name", ""),
                f"unable to create new content in namespace {name} because it is being terminated",
            )
            assert rejection.details is not None
            rejection.details["causes"] = [
                {
                    "reason": "NamespaceTerminating",
                    "message": f"namespace {name} is being terminated",
                    "field": "metadata.namespace",
                }
            ]
            raise rejection
        return namespace

    async def _require_service_account(self, resource: ApiResource, pod: Object) -> None:
        namespace = pod["metadata"]["namespace"]
        name = pod["spec"]["serviceAccountName"]
        if (pod["metadata"].get("annotations") or {}).get("kubernetes.io/config.mirror"):
            return
        if await self.reader.find(get_resource("serviceaccounts"), namespace, name) is None:
            message = (
                f'error looking up service account {namespace}/{name}: serviceaccount "{name}" not found'
            )
            raise status.forbidden(resource.plural, "", pod["metadata"]["name"], message)

    async def _resolve_priority(self, pod: Object) -> None:
        name = pod["spec"].get("priorityClassName")
        if not name:
            return
        priority_class = await self.reader.find(get_resource("priorityclasses"), "", name)
        if priority_class is None:
            message = f"no PriorityClass with name {name} was found"
            raise status.forbidden("pods", "", pod["metadata"]["name"], message)
        pod["spec"]["priority"] = priority_class["value"]

    def _check_pod_security(self, resource: ApiResource, pod: Object, namespace: Object | None) -> None:
        level = podsecurity.get_enforced_level(namespace, pod["metadata"]["namespace"])
        violations = podsecurity.find_violations(pod["spec"], level)
        if violations:
            message = f'violates PodSecurity "{level}:latest": {", ".join(violations)}'
            raise status.forbidden(resource.plural, "", pod["metadata"]["name"], message)

    async def _allocate_cluster_ip(self, service: Object, dry_run: bool) -> None:
        spec = service["spec"]
        if spec["type"] == "ExternalName" or spec.get("clusterIP") == "None":
            if spec.get("clusterIP") == "None":
                spec["clusterIPs"] = ["None"]
            return
        requested = spec.get("clusterIP")
        owner = json.dumps(meta.get_key(service)).encode()
        rng = random.Random()
        while True:
            # Random addresses skip the first 256, which leaves them for Services that request one.
            address = requested or str(self._network[rng.randrange(256, self._network.num_addresses - 1)])
            if not dry_run:
                try:
                    await self.reader.storage.create(self._build_address_key(address), owner)
                except KeyExists:
                    if requested:
                        detail = f"failed to allocate IP {requested}: provided IP is already allocated"
                        cause = invalid_error("spec.clusterIPs", [requested], detail)
                        raise status.invalid("Service", "", meta.get_name(service), [cause]) from None
                    continue
                except StorageUnavailable:
                    raise status.storage_timed_out() from None
            spec["clusterIP"] = address
            spec["clusterIPs"] = [address]
            return

    @staticmethod
    def _build_address_key(address: str) -> str:
        return f"/registry/ranges/serviceips/{address}"

    async def _assign_default_class(self, claim: Object) -> None:
        if claim["spec"].get("storageClassName") is not None:
            return
        listing = await self.reader.list(get_resource("storageclasses"), "", _is_default)
        if listing["items"]:
            newest = max(listing["items"], key=lambda i: i["metadata"]["creationTimestamp"])
            claim["spec"]["storageClassName"] = newest["metadata"]["name"]


def _is_default(item: Object) -> bool:
    return (item["metadata"].get("annotations") or {}).get(_DEFAULT_CLASS_ANNOTATION) == "true"


def check_namespace_deletion(name: str) -> ApiError | None:
    """Return a 403 error if the namespace is a system namespace, otherwise None."""
    if name in _SYSTEM_NAMESPACES:
        return status.forbidden("namespaces", "", name, "this namespace may not be deleted")
    return None
