"""Omni's Talos API proxy: routing and role mapping (v1.10.4 internal/backend/grpc/router)."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from typing import Any

from meshlab.emulate.omni.machines import Machines
from meshlab.emulate.omni.signed import metadata_of
from meshlab.emulate.talos.api import roles
from meshlab.emulate.talos.api.errors import Fault
from meshlab.emulate.talos.api.server import Call
from meshlab.emulate.talos.api.tls import Caller
from meshlab.emulate.talos.environment import Host
from meshlab.live import rpc

STATE = "cosi.resource.State"
_AS_ADMIN = frozenset(
    f"/machine.MachineService/{name}"
    for name in ("EtcdForfeitLeadership", "MetaWrite", "MetaDelete", "Copy", "Read")
) | {"/storage.StorageService/BlockDeviceWipe"}
"""The only ``os:admin`` methods that Omni operators may call."""


class TalosDoor:
    """Forwards Talos API calls to joined machines."""

    def __init__(self, machines: Machines) -> None:
        self._machines = machines

    def services(self) -> list[tuple[Any, Any]]:
        """Return a descriptor and proxy for each Talos service, except the COSI state, which Omni serves itself."""
        from meshlab.emulate.talos.api.services import ANSWERS

        return [
            (service, self._passing(service, handler_class))
            for service, handler_class in ANSWERS
            if service.full_name != STATE
        ]

    def _passing(self, service: Any, had: type) -> Any:
        proxy = _Passing()
        for method, _, _, reply in rpc.methods(service):
            if hasattr(had, method.name):
                call = Call(service.full_name, method.name, reply)
                handler = self._streamed(call) if method.server_streaming else self._called(call)
                setattr(proxy, method.name, handler)
        return proxy

    def _called(self, call: Call) -> Any:
        async def handle(request: Any, context: Any, identity: str) -> Any:
            return await self._call(call, request, metadata_of(context))

        return handle

    def _streamed(self, call: Call) -> Any:
        async def handle(request: Any, context: Any, identity: str) -> AsyncIterator[Any]:
            async for item in self._stream(call, request, metadata_of(context)):
                yield item

        return handle

    async def call(self, method: str, request: Any, said: Mapping[str, list[str]]) -> Any:
        """Forward a unary COSI state call."""
        return await self._call(Call(STATE, method, None), request, said)

    def stream(self, method: str, request: Any, said: Mapping[str, list[str]]) -> AsyncIterator[Any]:
        """Forward a streaming COSI state call."""
        return self._stream(Call(STATE, method, None), request, said)

    async def _call(self, call: Call, request: Any, said: Mapping[str, list[str]]) -> Any:
        machine, routing = self._found(said)
        return await machine.api.route(call, request, _caller(call), routing)

    async def _stream(self, call: Call, request: Any, said: Mapping[str, list[str]]) -> AsyncIterator[Any]:
        machine, routing = self._found(said)
        async for item in machine.api.route_stream(call, request, _caller(call), routing):
            yield item

    def _found(self, said: Mapping[str, list[str]]) -> tuple[Host, dict[str, list[str]]]:
        """Return the machine to call and its routing metadata. Multi-node calls go through a control-plane node."""
        cluster = (said.get("cluster") or said.get("context") or [""])[0]
        nodes = [part for value in said.get("nodes", []) for part in value.split(",")]
        for name in [*said.get("node", []), *nodes]:
            self._named(cluster, name)
        if said.get("node"):
            machine = self._named(cluster, said["node"][0])
            if machine.stage == "maintenance" and (
                cluster or machine.hardware.uuid in self._machines.clusters
            ):
                # Omni then dials with the cluster's CA (router.go, getMachineConn).
                raise Fault("UNAVAILABLE", "tls: failed to verify certificate: x509: unknown authority")
            return _answering(machine), {}
        control_planes = [
            candidate
            for candidate in self._of(cluster)
            if candidate.config is not None and candidate.config.is_control_plane
        ]
        endpoint = next(
            (
                candidate
                for candidate in control_planes
                if candidate.powered and candidate.joined and candidate.api.listening
            ),
            None,
        )
        if endpoint is None:
            raise Fault("UNAVAILABLE", f'no control plane of the cluster "{cluster}" is connected')
        return endpoint, {"nodes": nodes} if nodes else {}

    def _of(self, cluster: str) -> list[Host]:
        clusters = self._machines.clusters
        return [machine for uuid, machine in self._machines.items() if clusters.get(uuid) == cluster]

    def _named(self, cluster: str, name: str) -> Host:
        for uuid, machine in self._machines.items():
            if name in (uuid, machine.hostname, machine.hardware.address):
                if cluster and self._machines.clusters.get(uuid, "") not in ("", cluster):
                    break
                return machine
        raise Fault("UNKNOWN", "node not found, cannot resolve its management address")


class _Passing:
    """Holds the methods of one service."""

    signed = True


def _answering(machine: Host) -> Host:
    if not (machine.powered and machine.joined and machine.api.listening):
        raise Fault("UNAVAILABLE", "connection error: desc = the machine is not connected")
    return machine


def _caller(call: Call) -> Caller:
    """Return the Talos identity for a proxied call.

    Raise `TalosRpcError` for methods reserved for Omni, such as ApplyConfiguration, Bootstrap and Reset.
    """
    role = roles.ADMIN if call.path in _AS_ADMIN else roles.OPERATOR
    if not roles.may_call(call.path, frozenset({role})) or call.name == "ApplyConfiguration":
        raise Fault("PERMISSION_DENIED", "not authorized")
    return Caller(frozenset({role}))
