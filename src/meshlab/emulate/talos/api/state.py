"""Read-only access to an emulated machine's COSI resources, with Talos's access rules."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import TYPE_CHECKING, Any

from meshlab.emulate.cosi.store import matches, pb, watch_events
from meshlab.emulate.talos.api import roles as talos_roles
from meshlab.emulate.talos.api.errors import Fault
from meshlab.emulate.talos.api.tls import Caller

if TYPE_CHECKING:
    from meshlab.emulate.talos.environment import Host


class StateCalls:
    """``cosi.resource.State`` of one machine."""

    def __init__(self, machine: Host) -> None:
        self._machine = machine

    def _allow(self, request: Any, caller: Caller) -> None:
        store = self._machine.store
        kind = store.kinds.get(request.type)
        if kind is None:
            raise Fault("PERMISSION_DENIED", f'resource type "{request.type}" is not supported')
        if kind.sensitive and talos_roles.ADMIN not in caller.roles:
            raise Fault("PERMISSION_DENIED", "not authorized")
        if request.namespace not in store.namespaces:
            raise Fault("PERMISSION_DENIED", f'namespace "{request.namespace}" is not supported')

    async def Get(self, request: Any, caller: Caller) -> Any:
        self._allow(request, caller)
        store = self._machine.store
        resource = store.get(store.kinds[request.type], request.id, request.namespace)
        if resource is None:
            path = f"{request.namespace}/{request.id}"
            raise Fault("NOT_FOUND", f"resource {request.type}({path}@undefined) doesn't exist")
        return pb.GetResponse(resource=store.written(resource))

    async def List(self, request: Any, caller: Caller) -> AsyncIterator[Any]:
        """Stream the resources of a type that match the queries."""
        self._allow(request, caller)
        store = self._machine.store
        for resource in store.list(request.namespace, request.type):
            if matches(resource, request.options):
                yield pb.ListResponse(resource=store.written(resource))

    async def Watch(self, request: Any, caller: Caller) -> AsyncIterator[Any]:
        """Stream existing resources and subsequent changes until the machine goes down."""
        self._allow(request, caller)
        by_id = request.HasField("id")
        if by_id and (request.options.bootstrap_contents or request.options.label_query):
            raise Fault("UNIMPLEMENTED", "a watch by id takes neither bootstrap contents nor label queries")
        async for reply in watch_events(self._machine.store, request):
            yield reply

    async def Create(self, request: Any, caller: Caller) -> Any:
        """Reject the call: the state is read-only."""
        raise Fault("PERMISSION_DENIED", "write access is not allowed")

    Update = Destroy = Create
