"""gRPC channels to the Talos API, with deadlines and error translation."""

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Sequence
from typing import Any
from urllib.parse import urlsplit

from meshlab.base.errors import LiveError
from meshlab.base.messages.call_log import log_call
from meshlab.live import permission, rpc
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.talos.tls_tunnel import TlsTunnel, tls_context

TALOS_PORT = 50000

Metadata = Sequence[tuple[str, str]]


def split_endpoint(endpoint: str) -> tuple[str, int]:
    """Parse ``host``, ``host:port`` or a URL into host and port. A URL's default port is 443."""
    if "://" in endpoint:
        url = urlsplit(endpoint)
        return url.hostname or "", url.port or 443
    if endpoint.startswith("[") or endpoint.count(":") == 1:
        url = urlsplit(f"//{endpoint}")
        return url.hostname or "", url.port or TALOS_PORT
    return endpoint, TALOS_PORT


class Channel(ABC):
    """Base class of channels to one machine. Calls have a deadline and raise :class:`TalosError`.

    Attributes
    ----------
    host
        The machine's name or address, as passed by the caller.
    timeout_s
        The default deadline.
    """

    def __init__(self, host: str, channel: Any, timeout_s: float) -> None:
        self.host = host
        self.timeout_s = timeout_s
        self._channel = channel
        self._stubs: dict[str, rpc.Stub] = {}

    @property
    def server_fingerprint(self) -> str:
        """The fingerprint of the machine's certificate, once a call has reached it. Empty through a proxy."""
        return ""

    def close(self) -> None:
        """Close the channel, failing any calls in progress."""
        self._channel.close()

    @abstractmethod
    def build_metadata(self, path: str, node: str | None, extra_metadata: Metadata) -> list[tuple[str, str]]:
        """Return the gRPC metadata for a method path such as ``/machine.MachineService/Version``."""

    @abstractmethod
    def translate_error(self, error: Any, method: str, node: str | None) -> LiveError:
        """Convert a gRPC error to the exception to raise."""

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
        """Make a unary call and return its reply. Raise `TalosError` on failure or timeout."""
        import grpc

        permission.check_allowed()
        headers = self.build_metadata(f"/{service.full_name}/{name}", node, metadata)
        sent_at = time.monotonic()
        try:
            with log_call("talos", name, node or self.host):
                return self._method(service, name)(
                    request, timeout=timeout_s or self.timeout_s, metadata=headers
                )
        except grpc.RpcError as error:
            failure = self.translate_error(error, name, node)
            if error.code() is grpc.StatusCode.DEADLINE_EXCEEDED:
                self.reconnect_if_stalled(sent_at)
            raise failure from None

    @abstractmethod
    def reconnect_if_stalled(self, sent_at: float) -> None:
        """Make the next call reconnect if no data has arrived since the monotonic time `sent_at`."""

    def stream(
        self,
        service: Any,
        name: str,
        request: Any,
        *,
        node: str | None = None,
        timeout_s: float | None = None,
    ) -> Iterator[Any]:
        """Yield the responses of a streaming call. The deadline covers the entire stream.

        Closing the iterator cancels the call.
        """
        import grpc

        permission.check_allowed()
        headers = self.build_metadata(f"/{service.full_name}/{name}", node, ())
        call = self._method(service, name)(request, timeout=timeout_s or self.timeout_s, metadata=headers)
        try:
            with log_call("talos", name, node or self.host):
                yield from call
        except grpc.RpcError as error:
            raise self.translate_error(error, name, node) from None
        finally:
            call.cancel()

    def send_stream(
        self, service: Any, name: str, requests: Iterator[Any], *, timeout_s: float | None = None
    ) -> Any:
        """Make a client-streaming call and return its reply."""
        import grpc

        permission.check_allowed()
        headers = self.build_metadata(f"/{service.full_name}/{name}", None, ())
        try:
            with log_call("talos", name, self.host):
                return self._method(service, name)(
                    requests, timeout=timeout_s or self.timeout_s, metadata=headers
                )
        except grpc.RpcError as error:
            raise self.translate_error(error, name, None) from None


class TalosChannel(Channel):
    """A direct mutual TLS channel to a machine.

    Parameters
    ----------
    endpoint
        Host, ``host:port`` or URL.
    config
        The credentials. None for maintenance mode, without CA verification.
    dial
        Maps the host to the address to connect to. The certificate is verified against the host.
    fingerprint
        The pinned certificate fingerprint. Empty disables pinning.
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
        host, port = split_endpoint(endpoint)
        address = dial(host) if dial is not None else host
        name = host if config is not None else None
        self._tunnel = TlsTunnel(
            address, port, tls_context(config), name, connect_timeout_s=timeout_s, fingerprint=fingerprint
        )
        channel = self._tunnel.open_channel(
            [
                ("grpc.max_receive_message_length", rpc.MAX_MESSAGE_BYTES),
                ("grpc.max_send_message_length", rpc.MAX_MESSAGE_BYTES),
                ("grpc.default_authority", host),
                ("grpc.enable_retries", 0),
                ("grpc.initial_reconnect_backoff_ms", 200),
                ("grpc.max_reconnect_backoff_ms", 1000),
                # apid uses Go's default policy, which closes connections that ping more often.
                ("grpc.keepalive_time_ms", 310_000),
                ("grpc.keepalive_timeout_ms", 10_000),
                ("grpc.use_local_subchannel_pool", 1),
            ],
        )
        super().__init__(host, channel, timeout_s)

    @property
    def server_fingerprint(self) -> str:
        return self._tunnel.server_fingerprint

    def close(self) -> None:
        """Close the channel and its tunnel, failing any calls in progress."""
        super().close()
        self._tunnel.close()

    def reconnect_if_stalled(self, sent_at: float) -> None:
        """Drop a stalled connection, which also fails its other calls."""
        self._tunnel.drop_if_stalled(sent_at)

    def build_metadata(self, path: str, node: str | None, extra_metadata: Metadata) -> list[tuple[str, str]]:
        """Return the metadata, including the node to proxy to, if any."""
        return [("runtime", "Talos"), *([("node", node)] if node else []), *extra_metadata]

    def translate_error(self, error: Any, method: str, node: str | None) -> TalosError:
        """Convert a gRPC error, using the tunnel's error message if the connection failed."""
        code = error.code().name
        message = error.details() or code.replace("_", " ").lower()
        timed_out = code == "DEADLINE_EXCEEDED"
        if timed_out or (code == "UNAVAILABLE" and self._tunnel.problem):
            message = self._tunnel.problem or "no answer in time"
        unresponsive = self._tunnel.timed_out or (timed_out and not self._tunnel.problem)
        certificate_rejected = not unresponsive and self._tunnel.certificate_rejected
        return TalosError(
            code,
            message,
            node or self.host,
            method,
            unresponsive=unresponsive,
            certificate_rejected=certificate_rejected,
        )
