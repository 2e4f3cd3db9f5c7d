"""Read-only access to an emulated machine's resources, with the access rules of Talos.

This is the COSI (Common Operating System Interface) State service, which ``talosctl get`` calls.
"""

from collections.abc import AsyncIterator
from typing import Any

from meshlab.emulate.cosi.store import matches, pb, watch_events
from meshlab.emulate.talos.api import roles as talos_roles
from meshlab.emulate.talos.api.errors import TalosRpcError
from meshlab.emulate.talos.api.tls import TalosCaller
from meshlab.emulate.talos.environment import MachineProtocol


class StateCalls:
    """``cosi.resource.State`` of one machine."""

    def __init__(self, machine: MachineProtocol) -> None:
        self._machine = machine

    def _authorize(self, request: Any, caller: TalosCaller) -> None:
        store = self._machine.store
        kind = store.kinds.get(request.type)
        if kind is None:
            raise TalosRpcError("PERMISSION_DENIED", f'resource type "{request.type}" is not supported')
        if kind.sensitive and talos_roles.ADMIN not in caller.roles:
            raise TalosRpcError("PERMISSION_DENIED", "not authorized")
        if request.namespace not in store.namespaces:
            raise TalosRpcError("PERMISSION_DENIED", f'namespace "{request.namespace}" is not supported')

    async def Get(self, request: Any, caller: TalosCaller) -> Any:
        self._authorize(request, caller)
        store = self._machine.store
        resource = store.get(store.kinds[request.type], request.id, request.namespace)
        if resource is None:
            path = f"{request.namespace}/{request.id}"
            raise TalosRpcError("NOT_FOUND", f"resource {request.type}({path}@undefined) doesn't exist")
        return pb.GetResponse(resource=store.ensure_yaml(resource))

    async def List(self, request: Any, caller: TalosCaller) -> AsyncIterator[Any]:
        """Stream the resources of a type that match the queries."""
        self._authorize(request, caller)
        store = self._machine.store
        for resource in store.list(request.namespace, request.type):
            if matches(resource, request.options):
                yield pb.ListResponse(resource=store.ensure_yaml(resource))

    async def Watch(self, request: Any, caller: TalosCaller) -> AsyncIterator[Any]:
        """Stream existing resources and subsequent changes until the machine goes down."""
        self._authorize(request, caller)
        by_id = request.HasField("id")
        if by_id and (request.options.bootstrap_contents or request.options.label_query):
            raise TalosRpcError(
                "UNIMPLEMENTED", "a watch by id takes neither bootstrap contents nor label queries"
            )
        async for reply in watch_events(self._machine.store, request):
            yield reply

    async def Create(self, request: Any, caller: TalosCaller) -> Any:
        """Reject the call: the state is read-only."""
        raise TalosRpcError("PERMISSION_DENIED", "write access is not allowed")

    Update = Destroy = Create
