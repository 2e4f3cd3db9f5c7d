"""Calls to the Talos API of one machine, and the way straight to it: dialling, deadlines, errors in clear words."""

from __future__ import annotations

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Sequence
from typing import Any
from urllib.parse import urlsplit

from meshlab.live import permission, rpc
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.talos.tls_tunnel import TlsTunnel, tls_context
from meshlab.model.errors import LiveError

TALOS_PORT = 50000

Metadata = Sequence[tuple[str, str]]


def split_endpoint(endpoint: str) -> tuple[str, int]:
    """Give host and port of an endpoint: ``host``, ``host:port``, or a URL (https without a port means 443)."""
    if "://" in endpoint:
        parts = urlsplit(endpoint)
        return parts.hostname or "", parts.port or 443
    if endpoint.startswith("[") or endpoint.count(":") == 1:
        parts = urlsplit(f"//{endpoint}")
        return parts.hostname or "", parts.port or TALOS_PORT
    return endpoint, TALOS_PORT


class Channel(ABC):
    """The Talos API of one machine: every call with a deadline, every failure a :class:`TalosError`.

    Attributes
    ----------
    host
        The machine, as its caller named it.
    timeout_s
        Deadline of a call that is given no other.
    """

    def __init__(self, host: str, channel: Any, timeout_s: float) -> None:
        self.host = host
        self.timeout_s = timeout_s
        self._channel = channel
        self._stubs: dict[str, rpc.Stub] = {}

    def close(self) -> None:
        """End the channel; calls under way fail."""
        self._channel.close()

    @abstractmethod
    def metadata(self, path: str, node: str | None, more: Metadata) -> list[tuple[str, str]]:
        """Give what a call (``/machine.MachineService/Version``) says beside its request."""

    @abstractmethod
    def failure(self, error: Any, method: str, node: str | None) -> LiveError:
        """Say what a gRPC error means."""

    def _method(self, service: Any, name: str) -> Any:
        if service.full_name not in self._stubs:
            self._stubs[service.full_name] = rpc.Stub(self._channel, service)
        return getattr(self._stubs[service.full_name], name)

    def call(
        self,
        service: Any,
        name: str,
        request: Any,
        *,
        node: str | None = None,
        metadata: Metadata = (),
        timeout_s: float | None = None,
    ) -> Any:
        """Make a unary call and give its reply.

        Raises
        ------
        TalosError
            It failed, or did not answer in time.
        """
        import grpc

        permission.insist()
        said = self.metadata(f"/{service.full_name}/{name}", node, metadata)
        asked = time.monotonic()
        try:
            return self._method(service, name)(request, timeout=timeout_s or self.timeout_s, metadata=said)
        except grpc.RpcError as error:
            failure = self.failure(error, name, node)
            if error.code() is grpc.StatusCode.DEADLINE_EXCEEDED:
                self.dial_anew(asked)
            raise failure from None

    @abstractmethod
    def dial_anew(self, asked: float) -> None:
        """Let the next call have another connection, where nothing came over this one since `asked` (monotonic)."""

    def stream(
        self,
        service: Any,
        name: str,
        request: Any,
        *,
        node: str | None = None,
        timeout_s: float | None = None,
    ) -> Iterator[Any]:
        """Make a streaming call and give its items; the deadline is for the whole stream.

        The stream is ended when the iterator is closed.
        """
        import grpc

        permission.insist()
        said = self.metadata(f"/{service.full_name}/{name}", node, ())
        call = self._method(service, name)(request, timeout=timeout_s or self.timeout_s, metadata=said)
        try:
            yield from call
        except grpc.RpcError as error:
            raise self.failure(error, name, node) from None
        finally:
            call.cancel()

    def send_stream(
        self, service: Any, name: str, requests: Iterator[Any], *, timeout_s: float | None = None
    ) -> Any:
        """Make a client-streaming call and give its reply."""
        import grpc

        permission.insist()
        said = self.metadata(f"/{service.full_name}/{name}", None, ())
        try:
            return self._method(service, name)(requests, timeout=timeout_s or self.timeout_s, metadata=said)
        except grpc.RpcError as error:
            raise self.failure(error, name, None) from None


class TalosChannel(Channel):
    """The way straight to a machine, by mutual TLS.

    Parameters
    ----------
    endpoint
        Host, host:port or URL of the machine that is talked to.
    config
        Credentials; None speaks to a machine in maintenance mode, without proof of who it is.
    dial
        Maps the endpoint's host to the address that is really dialled; the certificate is checked against the former.
    fingerprint
        Of the one certificate that the machine may show; empty: any that the credentials prove.
    """

    def __init__(
        self,
        endpoint: str,
        config: Talosconfig | None,
        *,
        timeout_s: float = 10.0,
        dial: Callable[[str], str] | None = None,
        fingerprint: str = "",
    ) -> None:
        import grpc

        host, port = split_endpoint(endpoint)
        address = dial(host) if dial is not None else host
        name = host if config is not None else None
        self._tunnel = TlsTunnel(
            address, port, tls_context(config), name, connect_timeout_s=timeout_s, fingerprint=fingerprint
        )
        channel = grpc.insecure_channel(
            self._tunnel.target,
            options=[
                ("grpc.max_receive_message_length", rpc.MAX_MESSAGE_BYTES),
                ("grpc.max_send_message_length", rpc.MAX_MESSAGE_BYTES),
                ("grpc.default_authority", host),
                ("grpc.enable_retries", 0),
                ("grpc.initial_reconnect_backoff_ms", 200),
                ("grpc.max_reconnect_backoff_ms", 1000),
                # A Go server that sets no policy of its own, as apid, ends connections that ping more often than this.
                ("grpc.keepalive_time_ms", 310_000),
                ("grpc.keepalive_timeout_ms", 10_000),
                ("grpc.use_local_subchannel_pool", 1),
            ],
        )
        super().__init__(host, channel, timeout_s)

    def close(self) -> None:
        """End the channel; calls under way fail."""
        super().close()
        self._tunnel.close()

    def dial_anew(self, asked: float) -> None:
        """End a connection that has fallen silent, and with it whatever else goes over it."""
        self._tunnel.drop_if_silent(asked)

    def metadata(self, path: str, node: str | None, more: Metadata) -> list[tuple[str, str]]:
        """Name the machine to forward to, where there is one."""
        return [("runtime", "Talos"), *([("node", node)] if node else []), *more]

    def failure(self, error: Any, method: str, node: str | None) -> TalosError:
        """Say what a gRPC error means, with the reason of the connection if that is what failed."""
        code = error.code().name
        message = error.details() or code.replace("_", " ").lower()
        late = code == "DEADLINE_EXCEEDED"
        if late or (code == "UNAVAILABLE" and self._tunnel.problem):
            message = self._tunnel.problem or "no answer in time"
        silent = self._tunnel.silent or (late and not self._tunnel.problem)
        distrust = not silent and self._tunnel.refused
        return TalosError(code, message, node or self.host, method, silent=silent, distrust=distrust)
