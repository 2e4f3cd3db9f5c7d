"""Omni's Talos API proxy: routing and role mapping (v1.10.4 internal/backend/grpc/router)."""

from collections.abc import AsyncIterator, Mapping
from typing import Any

from meshlab.emulate.omni.machines import MachineRegistry
from meshlab.emulate.omni.middleware import get_metadata
from meshlab.emulate.talos.api import roles
from meshlab.emulate.talos.api.errors import TalosRpcError
from meshlab.emulate.talos.api.server import RpcMethod
from meshlab.emulate.talos.api.services import SERVICE_HANDLERS
from meshlab.emulate.talos.api.tls import TalosCaller
from meshlab.emulate.talos.environment import MachineProtocol
from meshlab.live import rpc

STATE_SERVICE = "cosi.resource.State"
_ADMIN_METHODS = frozenset(
    f"/machine.MachineService/{name}"
    for name in ("EtcdForfeitLeadership", "MetaWrite", "MetaDelete", "Copy", "Read")
) | {"/storage.StorageService/BlockDeviceWipe"}
"""The only ``os:admin`` methods that Omni operators may call."""


class TalosProxy:
    """Forwards Talos API calls to joined machines."""

    def __init__(self, machines: MachineRegistry) -> None:
        self._machines = machines

    def build_services(self) -> list[tuple[Any, Any]]:
        """Return a descriptor and proxy for each Talos service, except the COSI state, which Omni serves itself."""
        return [
            (service, self._build_service(service, handler_class))
            for service, handler_class in SERVICE_HANDLERS
            if service.full_name != STATE_SERVICE
        ]

    def _build_service(self, service: Any, handler_class: type) -> Any:
        proxy = _ProxiedService()
        for method, _, _, reply in rpc.iter_methods(service):
            if hasattr(handler_class, method.name):
                call = RpcMethod(service.full_name, method.name, reply)
                handler = (
                    self._make_stream_handler(call)
                    if method.server_streaming
                    else self._make_unary_handler(call)
                )
                setattr(proxy, method.name, handler)
        return proxy

    def _make_unary_handler(self, call: RpcMethod) -> Any:
        async def handle(request: Any, context: Any, identity: str) -> Any:
            return await self._call(call, request, get_metadata(context))

        return handle

    def _make_stream_handler(self, call: RpcMethod) -> Any:
        async def handle(request: Any, context: Any, identity: str) -> AsyncIterator[Any]:
            async for item in self._stream(call, request, get_metadata(context)):
                yield item

        return handle

    async def call(self, method: str, request: Any, metadata: Mapping[str, list[str]]) -> Any:
        """Forward a unary COSI state call."""
        return await self._call(RpcMethod(STATE_SERVICE, method, None), request, metadata)

    def stream(self, method: str, request: Any, metadata: Mapping[str, list[str]]) -> AsyncIterator[Any]:
        """Forward a streaming COSI state call."""
        return self._stream(RpcMethod(STATE_SERVICE, method, None), request, metadata)

    async def _call(self, call: RpcMethod, request: Any, metadata: Mapping[str, list[str]]) -> Any:
        machine, routing = self._route(metadata)
        return await machine.api.route(call, request, _authorize(call), routing)

    async def _stream(
        self, call: RpcMethod, request: Any, metadata: Mapping[str, list[str]]
    ) -> AsyncIterator[Any]:
        machine, routing = self._route(metadata)
        async for item in machine.api.route_stream(call, request, _authorize(call), routing):
            yield item

    def _route(self, metadata: Mapping[str, list[str]]) -> tuple[MachineProtocol, dict[str, list[str]]]:
        """Return the machine to call and its routing metadata. Multi-node calls go through a control-plane node."""
        cluster = (metadata.get("cluster") or metadata.get("context") or [""])[0]
        nodes = [part for value in metadata.get("nodes", []) for part in value.split(",")]
        for name in [*metadata.get("node", []), *nodes]:
            self._resolve_node(cluster, name)
        if metadata.get("node"):
            machine = self._resolve_node(cluster, metadata["node"][0])
            if machine.stage == "maintenance" and (
                cluster or machine.hardware.uuid in self._machines.clusters
            ):
                # Omni then dials with the cluster's CA (router.go, getMachineConn).
                raise TalosRpcError(
                    "UNAVAILABLE", "tls: failed to verify certificate: x509: unknown authority"
                )
            return _require_connected(machine), {}
        control_planes = [
            candidate
            for candidate in self._list_cluster_machines(cluster)
            if candidate.config is not None and candidate.config.is_control_plane
        ]
        endpoint = next(
            (
                candidate
                for candidate in control_planes
                if candidate.powered and candidate.siderolink_address and candidate.api.listening
            ),
            None,
        )
        if endpoint is None:
            raise TalosRpcError("UNAVAILABLE", f'no control plane of the cluster "{cluster}" is connected')
        return endpoint, {"nodes": nodes} if nodes else {}

    def _list_cluster_machines(self, cluster: str) -> list[MachineProtocol]:
        clusters = self._machines.clusters
        return [machine for uuid, machine in self._machines.items() if clusters.get(uuid) == cluster]

    def _resolve_node(self, cluster: str, name: str) -> MachineProtocol:
        for uuid, machine in self._machines.items():
            if name in (uuid, machine.hostname, machine.hardware.address):
                if cluster and self._machines.clusters.get(uuid, "") not in ("", cluster):
                    break
                return machine
        raise TalosRpcError("UNKNOWN", "node not found, cannot resolve its management address")


class _ProxiedService:
    """Holds the methods of one service."""

    signed = True
    """Calls must be signed by a service account."""


def _require_connected(machine: MachineProtocol) -> MachineProtocol:
    if not (machine.powered and machine.siderolink_address and machine.api.listening):
        raise TalosRpcError("UNAVAILABLE", "connection error: desc = the machine is not connected")
    return machine


def _authorize(call: RpcMethod) -> TalosCaller:
    """Return the Talos identity for a proxied call.

    Raise `TalosRpcError` for methods reserved for Omni, such as ApplyConfiguration, Bootstrap and Reset.
    """
    role = roles.ADMIN if call.path in _ADMIN_METHODS else roles.OPERATOR
    if not roles.may_call(call.path, frozenset({role})) or call.name == "ApplyConfiguration":
        raise TalosRpcError("PERMISSION_DENIED", "not authorized")
    return TalosCaller(frozenset({role}))
