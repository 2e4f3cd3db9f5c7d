"""The Talos API server of an emulated machine: listening, authorization and forwarding to other machines.

The handlers are in :mod:`meshlab.emulate.talos.api.calls` and its sibling modules. Each is named after its gRPC
method, takes the request and the caller, and raises `TalosRpcError` on failure.
"""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, AsyncIterator
from dataclasses import dataclass
from typing import Any

from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.processes.tasks import cancel_and_wait
from meshlab.emulate.talos import pki as machine_pki
from meshlab.emulate.talos.api import maintenance
from meshlab.emulate.talos.api import roles as talos_roles
from meshlab.emulate.talos.api.errors import TalosRpcError, call_with_fault, from_exception
from meshlab.emulate.talos.api.services import SERVICE_HANDLERS
from meshlab.emulate.talos.api.tls import TalosCaller, TlsTerminator
from meshlab.emulate.talos.environment import MachineProtocol
from meshlab.live import rpc
from meshlab.live.talos.channel import TALOS_PORT
from meshlab.live.talos.config_schema.minors import get_minor
from meshlab.live.talos.pki import CertificateAndKey

FAN_OUT_PACKAGES = ("machine.MachineService", "cluster.", "inspect.", "storage.", "time.")
"""Prefixes of the services whose calls can go to several nodes at once."""


@dataclass(frozen=True)
class RpcMethod:
    """A gRPC method and its response message class."""

    service: str
    name: str
    reply: Any

    @property
    def path(self) -> str:
        return f"/{self.service}/{self.name}"

    @property
    def fans_out(self) -> bool:
        return self.service.startswith(FAN_OUT_PACKAGES)


class TalosApi:
    """The server on a machine's port 50000, equivalent to apid."""

    def __init__(self, machine: MachineProtocol) -> None:
        self._machine = machine
        self._server: Any = None
        self._tls_terminator: TlsTerminator | None = None
        self._implementations: dict[str, Any] = {}
        self._maintenance = False

    @property
    def listening(self) -> bool:
        """Whether the server accepts connections."""
        return self._tls_terminator is not None

    @property
    def in_maintenance(self) -> bool:
        """Whether the server is in maintenance mode and requires no client certificate."""
        return self._maintenance

    async def start(self) -> None:
        """Start listening. Connections are closed until a server certificate is set."""
        import grpc  # Importing `grpc.aio` first can deadlock with a thread that imports `grpc`.

        options = [
            ("grpc.max_receive_message_length", rpc.MAX_MESSAGE_BYTES),
            ("grpc.max_send_message_length", rpc.MAX_MESSAGE_BYTES),
            ("grpc.so_reuseport", 0),
            ("grpc.keepalive_permit_without_calls", 1),
            ("grpc.http2.min_ping_interval_without_data_ms", 5_000),
        ]
        self._server = grpc.aio.server(options=options)
        self._server.add_generic_rpc_handlers(self._build_handlers())
        self._tls_terminator = TlsTerminator(self._machine.directory)
        self._server.add_insecure_port(self._tls_terminator.backend)
        await self._server.start()
        self._maintenance = False
        machine = self._machine
        # Without an emulated network, listen directly on the machine's address.
        if machine.site.exposure is None:
            await self._tls_terminator.start(loopback(machine.hardware.address), TALOS_PORT)
        else:
            internal_port = await self._tls_terminator.start("127.0.0.1", 0)
            await machine.site.exposure.expose(machine.name, TALOS_PORT, ("127.0.0.1", internal_port))

    async def stop(self) -> None:
        """Stop listening and abort calls in progress."""
        tls_terminator, self._tls_terminator = self._tls_terminator, None
        server, self._server = self._server, None
        exposure = self._machine.site.exposure
        if tls_terminator is not None:
            if exposure is not None:
                await exposure.withdraw(self._machine.name, TALOS_PORT)
            await tls_terminator.stop()
        if server is not None:
            await server.stop(None)

    def enter_maintenance_mode(self) -> None:
        """Serve a self-signed certificate and grant unauthenticated callers the reader role."""
        if self._tls_terminator is not None:
            certificate = machine_pki.issue_maintenance_certificate(self._machine)
            self._tls_terminator.set_certificate(
                certificate, client_ca=None, roles=frozenset({talos_roles.READER})
            )
            self._maintenance = True
            self._machine.kernel.write(machine_pki.format_certificate_log(certificate))

    def enable_mutual_tls(self, certificate: CertificateAndKey, *, client_ca: str) -> None:
        """Serve this certificate and require client certificates. Drop any maintenance-mode connections."""
        if self._tls_terminator is not None:
            self._tls_terminator.set_certificate(certificate, client_ca=client_ca)
            if self._maintenance:
                self._maintenance = False
                # The delay lets the ApplyConfiguration response reach the client.
                asyncio.get_running_loop().call_later(0.2, self._tls_terminator.drop)

    # --- handlers

    def _build_handlers(self) -> tuple[Any, ...]:
        handlers = []
        for service, handler_class in SERVICE_HANDLERS:
            implementation = handler_class(self._machine)
            self._implementations[service.full_name] = implementation
            wrapped = {}
            for method, _, _, reply in rpc.iter_methods(service):
                if not hasattr(implementation, method.name):
                    continue
                call = RpcMethod(service.full_name, method.name, reply)
                wrap = self._wrap_streaming if method.server_streaming else self._wrap_unary
                wrapped[method.name] = wrap(call)
            handlers.append(rpc.create_handler(service, wrapped))
        return tuple(handlers)

    def _wrap_unary(self, call: RpcMethod) -> Any:
        async def handle(request: Any, context: Any) -> Any:
            try:
                caller, metadata = self._authorize(call, context)
                injected_fault = self._machine.site.api_faults.draw_fault("talos")
                return await call_with_fault(
                    injected_fault, lambda: self.route(call, request, caller, metadata)
                )
            except Exception as error:
                fault = from_exception(error)
                await context.abort(fault.status, fault.message)

        return handle

    def _wrap_streaming(self, call: RpcMethod) -> Any:
        async def handle(request: Any, context: Any) -> AsyncIterator[Any]:
            try:
                caller, metadata = self._authorize(call, context)
                async with contextlib.aclosing(self.route_stream(call, request, caller, metadata)) as items:
                    async for item in items:
                        yield item
            except Exception as error:
                fault = from_exception(error)
                await context.abort(fault.status, fault.message)

        return handle

    def _authorize(self, call: RpcMethod, context: Any) -> tuple[TalosCaller, dict[str, list[str]]]:
        metadata: dict[str, list[str]] = {}
        for key, value in context.invocation_metadata() or ():
            metadata.setdefault(key, []).append(value if isinstance(value, str) else value.decode())
        caller = (
            self._tls_terminator.get_caller(str(context.peer())) if self._tls_terminator is not None else None
        )
        if caller is None:
            raise TalosRpcError("UNAUTHENTICATED", "no client certificate")
        if talos_roles.IMPERSONATOR in caller.roles:
            caller = TalosCaller(frozenset(metadata.get("talos-role", [])), caller.address)
        release = get_minor(self._machine.talos_version)
        if call.service in release.unsupported_services:
            raise TalosRpcError("UNIMPLEMENTED", f"unknown service {call.service}")
        if self._maintenance and release.separate_maintenance_api:
            maintenance.check_method(call.service, call.name)
        elif not talos_roles.may_call(call.path, caller.roles):
            raise TalosRpcError("PERMISSION_DENIED", "not authorized")
        return caller, metadata

    async def perform(self, call: RpcMethod, request: Any, caller: TalosCaller) -> Any:
        """Make a unary call on this machine."""
        return await getattr(self._implementations[call.service], call.name)(request, caller)

    def perform_stream(self, call: RpcMethod, request: Any, caller: TalosCaller) -> AsyncIterator[Any]:
        """Make a streaming call on this machine."""
        items: AsyncIterator[Any] = getattr(self._implementations[call.service], call.name)(request, caller)
        return items

    # --- routing

    def _parse_targets(self, call: RpcMethod, metadata: dict[str, list[str]]) -> tuple[list[str], bool]:
        """Return the target nodes (empty for this machine) and whether to aggregate their replies.

        An unconfigured machine ignores routing metadata (v1.13.9 apid, NodeRoutingDisabled).
        """
        if self._maintenance:
            return [], False
        nodes = [part for value in metadata.get("nodes", []) for part in value.split(",")]
        node = metadata.get("node", [])
        # "proxyfrom" marks a call that another machine has already forwarded.
        if "proxyfrom" in metadata or not (nodes or node):
            return [], False
        if nodes:
            if not call.fans_out:
                raise TalosRpcError(
                    "INVALID_ARGUMENT", f"one-2-many proxying is not supported for {call.path}"
                )
            return nodes, True
        if len(node) > 1:
            raise TalosRpcError("INVALID_ARGUMENT", "node metadata must be single-valued")
        return node, False

    def _resolve_target(self, name: str) -> MachineProtocol:
        """Return the named machine. Raise `TalosRpcError` if it is unreachable or this machine may not forward."""
        machine = self._machine
        local_names = (
            machine.hardware.address,
            machine.hostname,
            loopback(machine.hardware.address),
            "127.0.0.1",
        )
        if name in local_names:
            return machine
        config = machine.config
        if config is None or not config.is_control_plane:
            raise TalosRpcError("PERMISSION_DENIED", "no request forwarding")
        target = machine.site.find(name)
        accepts_forwarding = (
            target is not None
            and target.config is not None
            and target.api.listening
            and machine_pki.trust_each_other(config, target.config)
        )
        if (
            target is None
            or not accepts_forwarding
            or not machine.site.can_connect(machine.name, target.name)
        ):
            raise TalosRpcError("UNAVAILABLE", f"connection error: {name} does not answer")
        return target

    async def _connect(self, name: str) -> MachineProtocol:
        try:
            return self._resolve_target(name)
        except TalosRpcError as fault:
            if fault.code == "UNAVAILABLE":  # like apid, time out on an unreachable machine
                await asyncio.sleep(self._machine.site.timings.proxy_timeout_s)
            raise

    async def route(
        self, call: RpcMethod, request: Any, caller: TalosCaller, metadata: dict[str, list[str]]
    ) -> Any:
        """Run a unary call locally, or on the nodes named in its metadata."""
        targets, aggregate = self._parse_targets(call, metadata)
        if not targets:
            return await self.perform(call, request, caller)
        if not aggregate:
            target = await self._connect(targets[0])
            return await target.api.perform(call, request, caller)
        merged_reply = call.reply()

        async def call_node(name: str) -> Any:
            try:
                return await (await self._connect(name)).api.perform(call, request, caller)
            except Exception as error:
                return from_exception(error)

        for name, reply in zip(
            targets, await asyncio.gather(*(call_node(name) for name in targets)), strict=True
        ):
            if isinstance(reply, TalosRpcError):
                _mark_failed(merged_reply.messages.add().metadata, name, reply)
                continue
            for message in reply.messages:
                message.metadata.hostname = name
                merged_reply.messages.append(message)
        return merged_reply

    async def route_stream(
        self, call: RpcMethod, request: Any, caller: TalosCaller, metadata: dict[str, list[str]]
    ) -> AsyncGenerator[Any]:
        """Run a streaming call locally, or on the nodes named in its metadata."""
        targets, aggregate = self._parse_targets(call, metadata)
        if not targets:
            async for item in self.perform_stream(call, request, caller):
                yield item
            return
        if not aggregate:
            target = await self._connect(targets[0])
            async for item in target.api.perform_stream(call, request, caller):
                yield item
            return
        async for item in self._merge_streams(call, request, caller, targets):
            yield item

    async def _merge_streams(
        self, call: RpcMethod, request: Any, caller: TalosCaller, targets: list[str]
    ) -> AsyncIterator[Any]:
        queue: asyncio.Queue[Any] = asyncio.Queue(maxsize=64)

        async def follow(name: str) -> None:
            try:
                target = await self._connect(name)
                async for item in target.api.perform_stream(call, request, caller):
                    copy = call.reply()
                    copy.CopyFrom(item)
                    copy.metadata.hostname = name
                    await queue.put(copy)
            except Exception as error:
                error_reply = call.reply()
                _mark_failed(error_reply.metadata, name, from_exception(error))
                await queue.put(error_reply)
            await queue.put(None)

        tasks = [asyncio.create_task(follow(name)) for name in targets]
        try:
            open_streams = len(tasks)
            while open_streams:
                item = await queue.get()
                if item is None:
                    open_streams -= 1
                else:
                    yield item
        finally:
            await cancel_and_wait(*tasks)


def _mark_failed(metadata: Any, node: str, fault: TalosRpcError) -> None:
    metadata.hostname = node
    metadata.error = f"rpc error: code = {fault.go_code} desc = {fault.message}"
    # A gRPC status value is (number, name).
    metadata.status.code = fault.status.value[0]
    metadata.status.message = fault.message
