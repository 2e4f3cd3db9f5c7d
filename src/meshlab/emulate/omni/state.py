"""Omni's COSI state API. Only user-managed resource types are writable (v1.10.4 runtime/omni/state_access.go)."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from typing import Any

from meshlab.emulate.cosi.store import Conflict, ResourceStore, matches, watch_events
from meshlab.emulate.omni.access import permissions
from meshlab.emulate.omni.audit import AuditLog
from meshlab.emulate.omni.machines import HOLDER
from meshlab.emulate.omni.rules import has_install_disks, insist, insist_on_unused, require_unlocked
from meshlab.emulate.omni.signed import metadata_of
from meshlab.emulate.omni.talos_door import TalosDoor
from meshlab.emulate.talos.api.errors import Fault
from meshlab.live._generated import cosi_resource_pb2
from meshlab.live.omni import resources as types

cosi: Any = cosi_resource_pb2

MADE = frozenset(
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
        *types.ROTATE.values(),
    )
)
CHANGED = MADE | {types.JOIN_TOKEN.name}
ENDED = CHANGED | {types.LINK.name}
HELD = frozenset(k.name for k in (types.CLUSTER, types.MACHINE_SET, types.MACHINE_SET_NODE, types.LINK))
"""Types that get a finalizer, because Omni must clean up before they are destroyed."""


class StateService:
    """Omni's ``cosi.resource.State``. Calls for the Talos runtime are forwarded to machines."""

    signed = True

    def __init__(
        self, store: ResourceStore, door: TalosDoor, log: AuditLog, roles: Mapping[str, str]
    ) -> None:
        self._roles = roles
        self._store = store
        self._log = log
        self._door = door

    def _kind(self, type_name: str, allowed: frozenset[str] | None = None) -> Any:
        kind = self._store.kinds.get(type_name)
        if kind is None or (kind is types.INSTALL_DISK and not has_install_disks(self._store)):
            raise Fault("PERMISSION_DENIED", "no access is permitted")
        if allowed is not None and type_name not in allowed:
            raise Fault("PERMISSION_DENIED", f"only read access is permitted on the resource {type_name}")
        return kind

    def _describe_caller(self, namespace: str, identity: str) -> None:
        """Compute the virtual resources for the caller who is about to read them."""
        if namespace == types.CURRENT_USER.namespace:
            role = self._roles[identity]
            self._store.put(
                types.CURRENT_USER, "current", types.CURRENT_USER.spec_class(identity=identity, role=role)
            )
            self._store.put(types.PERMISSIONS, "permissions", permissions(role))

    async def Get(self, request: Any, context: Any, identity: str) -> Any:
        if (metadata := metadata_of(context)).get("runtime") == ["Talos"]:
            return await self._door.call("Get", request, metadata)
        self._describe_caller(request.namespace, identity)
        resource = self._store.get(self._kind(request.type), request.id, request.namespace)
        if resource is None:
            path = f"{request.namespace}/{request.id}"
            raise Fault("NOT_FOUND", f"resource {request.type}({path}@undefined) doesn't exist")
        return cosi.GetResponse(resource=self._store.written(resource))

    async def List(self, request: Any, context: Any, identity: str) -> AsyncIterator[Any]:
        if (metadata := metadata_of(context)).get("runtime") == ["Talos"]:
            async for item in self._door.stream("List", request, metadata):
                yield item
            return
        self._kind(request.type)
        self._describe_caller(request.namespace, identity)
        for resource in self._store.list(request.namespace, request.type):
            if matches(resource, request.options):
                yield cosi.ListResponse(resource=self._store.written(resource))

    async def Watch(self, request: Any, context: Any, identity: str) -> AsyncIterator[Any]:
        if (metadata := metadata_of(context)).get("runtime") == ["Talos"]:
            async for item in self._door.stream("Watch", request, metadata):
                yield item
            return
        self._kind(request.type)
        async for reply in watch_events(self._store, request):
            yield reply

    async def Create(self, request: Any, context: Any, identity: str) -> Any:
        metadata = request.resource.metadata
        kind = self._kind(metadata.type, MADE)
        if self._store.get(kind, metadata.id, metadata.namespace) is not None:
            raise Conflict("ALREADY_EXISTS", f"resource {metadata.type}({metadata.id}) already exists")
        insist(self._store, kind, request.resource)
        created = self._put(kind, request.resource)
        if kind.name in HELD:
            self._store.hold(kind, metadata.id, HOLDER)
        self._log.changed("create", identity, request.resource)
        return cosi.CreateResponse(resource=self._store.written(created))

    async def Update(self, request: Any, context: Any, identity: str) -> Any:
        metadata = request.new_resource.metadata
        kind = self._kind(metadata.type, CHANGED)
        current = self._store.get(kind, metadata.id, metadata.namespace)
        if current is None:
            raise Conflict("NOT_FOUND", f"resource {metadata.type}({metadata.id}) doesn't exist")
        if metadata.version != current.metadata.version:
            raise Conflict(
                "FAILED_PRECONDITION", f"resource {metadata.type}({metadata.id}): version conflict"
            )
        insist(self._store, kind, request.new_resource)
        changed = self._put(kind, request.new_resource)
        self._log.changed("update", identity, request.new_resource)
        return cosi.UpdateResponse(resource=self._store.written(changed))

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
        kind = self._kind(request.type, ENDED)
        current = self._store.get(kind, request.id, request.namespace)
        if current is not None and current.metadata.phase == "running":
            require_unlocked(self._store, kind, current.metadata)
            self._log.note("teardown", identity, kind.name, request.id)
        return cosi.TeardownResponse(destroy_ready=self._store.teardown(kind, request.id, request.namespace))

    async def Destroy(self, request: Any, context: Any, identity: str) -> Any:
        kind = self._kind(request.type, ENDED)
        current = self._store.get(kind, request.id, request.namespace)
        if current is None:
            raise Conflict("NOT_FOUND", f"resource {request.type}({request.id}) doesn't exist")
        if current.metadata.finalizers:
            finalizers = " ".join(current.metadata.finalizers)
            raise Conflict(
                "FAILED_PRECONDITION",
                f"resource {request.type}({request.id}) has pending finalizers [{finalizers}]",
            )
        insist_on_unused(self._store, kind, request.id)
        self._store.remove(kind, request.id, request.namespace)
        self._log.note("destroy", identity, kind.name, request.id)
        return cosi.DestroyResponse()
