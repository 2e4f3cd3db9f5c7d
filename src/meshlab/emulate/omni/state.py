"""The emulated Omni's resource API, which implements the COSI State service that ``omnictl get`` and ``apply`` call.

Only user-managed resource types are writable. Source: Omni v1.10.4, runtime/omni/state_access.go.
"""

from collections.abc import AsyncIterator, Mapping
from typing import Any

from meshlab.emulate.cosi.store import ResourceConflictError, ResourceStore, matches, watch_events
from meshlab.emulate.omni.access import build_permissions
from meshlab.emulate.omni.audit import AuditLog
from meshlab.emulate.omni.machines import FINALIZER
from meshlab.emulate.omni.middleware import get_metadata
from meshlab.emulate.omni.talos_proxy import TalosProxy
from meshlab.emulate.omni.validation import (
    has_install_disks,
    require_unlocked,
    require_unused,
    validate_resource,
)
from meshlab.emulate.omni.versions import read_release
from meshlab.emulate.talos.api.errors import TalosRpcError
from meshlab.live._generated import cosi_resource_pb2
from meshlab.live.omni import resources as types

cosi: Any = cosi_resource_pb2

CREATABLE_TYPES = frozenset(
    k.name
    for k in (
        types.CLUSTER,
        types.MACHINE_SET,
        types.MACHINE_SET_NODE,
        types.CONFIG_PATCH,
        types.EXTENSIONS,
        types.INSTALL_DISK,
        types.MACHINE_LABELS,
        types.MACHINE_CLASS,
        *types.CA_ROTATION_TYPES.values(),
    )
)
UPDATABLE_TYPES = CREATABLE_TYPES | {types.JOIN_TOKEN.name}
DESTROYABLE_TYPES = UPDATABLE_TYPES | {types.LINK.name}
FINALIZED_TYPES = frozenset(
    k.name for k in (types.CLUSTER, types.MACHINE_SET, types.MACHINE_SET_NODE, types.LINK)
)
"""Types that get a finalizer, because Omni must clean up before they are destroyed."""


class StateService:
    """Omni's ``cosi.resource.State``. Calls for the Talos runtime are forwarded to machines."""

    signed = True
    """Calls must be signed by a service account."""

    def __init__(
        self, store: ResourceStore, talos_proxy: TalosProxy, log: AuditLog, roles: Mapping[str, str]
    ) -> None:
        self._roles = roles
        self._store = store
        self._log = log
        self._talos_proxy = talos_proxy

    def _require_type(self, type_name: str, allowed_types: frozenset[str] | None = None) -> Any:
        kind = self._store.kinds.get(type_name)
        if kind is None or (kind is types.INSTALL_DISK and not has_install_disks(self._store)):
            raise TalosRpcError("PERMISSION_DENIED", "no access is permitted")
        if allowed_types is not None and type_name not in allowed_types:
            raise TalosRpcError(
                "PERMISSION_DENIED", f"only read access is permitted on the resource {type_name}"
            )
        return kind

    def _publish_caller_resources(self, namespace: str, identity: str) -> None:
        """Compute the virtual resources for the caller who is about to read them."""
        if namespace == types.CURRENT_USER.namespace:
            role = self._roles[identity]
            self._store.put(
                types.CURRENT_USER, "current", types.CURRENT_USER.spec_class(identity=identity, role=role)
            )
            permissions = build_permissions(role, read_release(self._store))
            self._store.put(types.PERMISSIONS, "permissions", permissions)

    async def Get(self, request: Any, context: Any, identity: str) -> Any:
        if (metadata := get_metadata(context)).get("runtime") == ["Talos"]:
            return await self._talos_proxy.call("Get", request, metadata)
        self._publish_caller_resources(request.namespace, identity)
        resource = self._store.get(self._require_type(request.type), request.id, request.namespace)
        if resource is None:
            path = f"{request.namespace}/{request.id}"
            raise TalosRpcError("NOT_FOUND", f"resource {request.type}({path}@undefined) doesn't exist")
        return cosi.GetResponse(resource=self._store.ensure_yaml(resource))

    async def List(self, request: Any, context: Any, identity: str) -> AsyncIterator[Any]:
        if (metadata := get_metadata(context)).get("runtime") == ["Talos"]:
            async for item in self._talos_proxy.stream("List", request, metadata):
                yield item
            return
        self._require_type(request.type)
        self._publish_caller_resources(request.namespace, identity)
        for resource in self._store.list(request.namespace, request.type):
            if matches(resource, request.options):
                yield cosi.ListResponse(resource=self._store.ensure_yaml(resource))

    async def Watch(self, request: Any, context: Any, identity: str) -> AsyncIterator[Any]:
        if (metadata := get_metadata(context)).get("runtime") == ["Talos"]:
            async for item in self._talos_proxy.stream("Watch", request, metadata):
                yield item
            return
        self._require_type(request.type)
        async for reply in watch_events(self._store, request):
            yield reply

    async def Create(self, request: Any, context: Any, identity: str) -> Any:
        metadata = request.resource.metadata
        kind = self._require_type(metadata.type, CREATABLE_TYPES)
        if self._store.get(kind, metadata.id, metadata.namespace) is not None:
            raise ResourceConflictError(
                "ALREADY_EXISTS", f"resource {metadata.type}({metadata.id}) already exists"
            )
        validate_resource(self._store, kind, request.resource)
        created_resource = self._put(kind, request.resource)
        if kind.name in FINALIZED_TYPES:
            self._store.add_finalizer(kind, metadata.id, FINALIZER)
        self._log.record_write("create", identity, request.resource)
        return cosi.CreateResponse(resource=self._store.ensure_yaml(created_resource))

    async def Update(self, request: Any, context: Any, identity: str) -> Any:
        metadata = request.new_resource.metadata
        kind = self._require_type(metadata.type, UPDATABLE_TYPES)
        stored_resource = self._store.get(kind, metadata.id, metadata.namespace)
        if stored_resource is None:
            raise ResourceConflictError("NOT_FOUND", f"resource {metadata.type}({metadata.id}) doesn't exist")
        if metadata.version != stored_resource.metadata.version:
            raise ResourceConflictError(
                "FAILED_PRECONDITION", f"resource {metadata.type}({metadata.id}): version conflict"
            )
        validate_resource(self._store, kind, request.new_resource)
        updated_resource = self._put(kind, request.new_resource)
        self._log.record_write("update", identity, request.new_resource)
        return cosi.UpdateResponse(resource=self._store.ensure_yaml(updated_resource))

    def _put(self, kind: Any, resource: Any) -> Any:
        metadata = resource.metadata
        return self._store.put(
            kind,
            metadata.id,
            kind.spec_class.FromString(resource.spec.proto_spec),
            namespace=metadata.namespace,
            labels=dict(metadata.labels),
            annotations=dict(metadata.annotations),
        )

    async def Teardown(self, request: Any, context: Any, identity: str) -> Any:
        kind = self._require_type(request.type, DESTROYABLE_TYPES)
        stored_resource = self._store.get(kind, request.id, request.namespace)
        if stored_resource is not None and stored_resource.metadata.phase == "running":
            require_unlocked(self._store, kind, stored_resource.metadata)
            self._log.record("teardown", identity, kind.name, request.id)
        return cosi.TeardownResponse(destroy_ready=self._store.teardown(kind, request.id, request.namespace))

    async def Destroy(self, request: Any, context: Any, identity: str) -> Any:
        kind = self._require_type(request.type, DESTROYABLE_TYPES)
        stored_resource = self._store.get(kind, request.id, request.namespace)
        if stored_resource is None:
            raise ResourceConflictError("NOT_FOUND", f"resource {request.type}({request.id}) doesn't exist")
        if stored_resource.metadata.finalizers:
            finalizers = " ".join(stored_resource.metadata.finalizers)
            raise ResourceConflictError(
                "FAILED_PRECONDITION",
                f"resource {request.type}({request.id}) has pending finalizers [{finalizers}]",
            )
        require_unused(self._store, kind, request.id)
        self._store.remove(kind, request.id, request.namespace)
        self._log.record("destroy", identity, kind.name, request.id)
        return cosi.DestroyResponse()
