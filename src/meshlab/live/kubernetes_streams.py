"""Pod exec and port forwarding over the WebSocket API of Kubernetes, directly or through Omni.

Each message starts with its channel number (subprotocol v4.channel.k8s.io, as in
``kubernetes/stream/ws_client.py`` of the official Python client 37.0).
"""

import json
import selectors
import socket
import ssl
import threading
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from typing import Any
from urllib.parse import quote, urlencode, urlsplit

from meshlab.base.messages.call_log import log_call
from meshlab.live import permission
from meshlab.live.kubernetes import KubernetesApi
from meshlab.live.kubernetes_transport import KubernetesError, parse_api_error

_PROTOCOL = "v4.channel.k8s.io"
_STDOUT_CHANNEL = 1
_STDERR_CHANNEL = 2
_STATUS_CHANNEL = 3
_DATA_CHANNEL = 0
_PORT_ERROR_CHANNEL = 1
_CHUNK_BYTES = 1 << 16
_PORT_BYTES = 2
"""Length of the port number that starts each port-forward channel."""


class CommandFailed(KubernetesError):
    """A command ran in a container and exited with a non-zero `exit_status`."""

    def __init__(self, message: str, exit_status: int) -> None:
        super().__init__(message, 400, "NonZeroExitCode")
        self.exit_status = exit_status


def is_kubelet_unresponsive(error: Exception) -> bool:
    """Return whether a stream timed out, or the API server could not connect to the pod's kubelet."""
    return isinstance(error, KubernetesError) and (error.code == 0 or "error dialing backend" in str(error))


def run(api: KubernetesApi, namespace: str, pod: str, container: str, command: Sequence[str]) -> bytes:
    """Run a command in a container and return its standard output.

    Raises
    ------
    KubernetesError
        The container is missing or unreachable, or the command's exit status is not 0.
    """
    query = [("container", container), ("stdout", "true"), ("stderr", "true")]
    query += [("command", argument) for argument in command]
    output = {_STDOUT_CHANNEL: b"", _STDERR_CHANNEL: b"", _STATUS_CHANNEL: b""}
    api.text("GET", "/version")  # fail over first if the current API server is unreachable
    with _open_websocket(api, namespace, pod, "exec", query) as channels:
        for channel, data in channels:
            output[channel] = output.get(channel, b"") + data
            if channel == _STATUS_CHANNEL:
                break
    status = json.loads(output[_STATUS_CHANNEL] or "{}")
    if status.get("status") != "Success":
        stderr = output[_STDERR_CHANNEL].decode(errors="replace").strip()
        reason = stderr or status.get("message") or "the connection closed before the command finished"
        for cause in status.get("details", {}).get("causes", ()):
            if cause.get("reason") == "ExitCode":
                raise CommandFailed(f"{command[0]} in {pod}: {reason}", int(cause["message"]))
        raise KubernetesError(f"{command[0]} in {pod}: {reason}", 400, str(status.get("reason", "")))
    return output[_STDOUT_CHANNEL]


def fetch_pod_certificate(api: KubernetesApi, namespace: str, pod: str, port: int) -> str:
    """Return the PEM certificate that a pod presents on a port, without verifying it.

    Raises
    ------
    KubernetesError
        The port is unreachable or does not serve TLS.
    """
    api.text("GET", "/version")  # fail over first if the current API server is unreachable
    with open_pod_tls(api, namespace, pod, port, None) as connection:
        return ssl.DER_cert_to_PEM_cert(connection.getpeercert(binary_form=True) or b"")


def open_pod_tls(
    api: KubernetesApi, namespace: str, pod: str, port: int, trusted: tuple[str, str] | None
) -> ssl.SSLSocket:
    """Open an end-to-end TLS connection to a pod. The API server forwards it but cannot read it.

    Parameters
    ----------
    trusted
        The PEM CA certificate and the expected server name. None disables verification.

    Raises
    ------
    ssl.SSLCertVerificationError
        The pod's certificate fails verification.
    KubernetesError
        The port is unreachable or does not serve TLS.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if trusted is None:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    else:
        context.load_verify_locations(cadata=trusted[0])
    with ExitStack() as cleanup:
        channels = cleanup.enter_context(
            _open_websocket(api, namespace, pod, "portforward", [("ports", str(port))])
        )
        client_socket, relay_socket = socket.socketpair()
        relay = _PortForwardRelay(channels, relay_socket, cleanup.pop_all())
    client_socket.settimeout(api.timeouts.answer_s)
    relay.start()
    connection = context.wrap_socket(
        client_socket, server_hostname=trusted[1] if trusted else None, do_handshake_on_connect=False
    )
    try:
        connection.do_handshake()
    except OSError as error:
        connection.close()
        if isinstance(error, ssl.SSLCertVerificationError):
            raise
        if isinstance(error, TimeoutError):
            raise KubernetesError(f"no answer from {pod} through the Kubernetes API") from None
        reason = (
            relay.kubelet_error or f"TLS: {getattr(error, 'reason', None) or 'the connection was closed'}"
        )
        raise KubernetesError(f"{pod} port {port}: {reason}", 502, "BadGateway") from None
    return connection


class _PortForwardRelay(threading.Thread):
    """A thread that copies bytes between a socket and a forwarded port, closing both when either closes."""

    def __init__(self, channels: _PodWebSocket, local_socket: socket.socket, cleanup: ExitStack) -> None:
        super().__init__(name="port-forward", daemon=True)
        self._channels = channels
        self._socket = local_socket
        self._cleanup = cleanup
        self._header_bytes_read = {_DATA_CHANNEL: 0, _PORT_ERROR_CHANNEL: 0}
        self.kubelet_error = ""
        """The kubelet's error message if the port is unreachable."""

    def run(self) -> None:
        with suppress(KubernetesError), self._cleanup, self._socket, selectors.DefaultSelector() as selector:
            selector.register(self._socket, selectors.EVENT_READ, self._send)
            selector.register(self._channels.socket, selectors.EVENT_READ, self._receive)
            while True:
                # select() does not see data that the TLS layer has already buffered.
                ready_handlers = (
                    [self._receive]
                    if isinstance(self._channels.socket, ssl.SSLSocket) and self._channels.socket.pending()
                    else [key.data for key, _ in selector.select()]
                )
                if not all(handler() for handler in ready_handlers):
                    return

    def _send(self) -> bool:
        data = self._socket.recv(_CHUNK_BYTES)
        if data:
            self._channels.send(_DATA_CHANNEL, data)
        return bool(data)

    def _receive(self) -> bool:
        message = self._channels.next()
        if message is None:
            return False
        channel, data = message
        header_bytes = min(len(data), _PORT_BYTES - self._header_bytes_read.get(channel, 0))
        self._header_bytes_read[channel] = self._header_bytes_read.get(channel, 0) + header_bytes
        if channel == _DATA_CHANNEL:
            self._socket.sendall(data[header_bytes:])
        elif channel == _PORT_ERROR_CHANNEL:
            self.kubelet_error = data[header_bytes:].decode(errors="replace")
        return not self.kubelet_error


class _PodWebSocket:
    """An open WebSocket to a pod that carries (channel, data) messages."""

    def __init__(self, connection: Any) -> None:
        self._connection = connection
        self.socket: socket.socket = connection.sock

    def __iter__(self) -> Iterator[tuple[int, bytes]]:
        return iter(self.next, None)

    def next(self) -> tuple[int, bytes] | None:
        """Return the next message, or None once closed. Keep-alive frames have channel -1."""
        from websocket import ABNF

        kind, data = self._connection.recv_data(control_frame=True)
        if kind == ABNF.OPCODE_CLOSE:
            return None
        if data and kind in (ABNF.OPCODE_BINARY, ABNF.OPCODE_TEXT):
            return data[0], bytes(data[1:])
        return -1, b""

    def send(self, channel: int, data: bytes) -> None:
        self._connection.send_binary(bytes([channel]) + data)


@contextmanager
def _open_websocket(
    api: KubernetesApi, namespace: str, pod: str, subresource: str, query: Sequence[tuple[str, str]]
) -> Iterator[_PodWebSocket]:
    """Open a WebSocket to a pod through the current API server. Raise `KubernetesError` on failure."""
    import websocket

    server = urlsplit(api.server)
    timeouts = api.timeouts
    path = f"/api/v1/namespaces/{quote(namespace)}/pods/{quote(pod)}/{subresource}?{urlencode(query)}"
    permission.check_allowed()
    try:
        with log_call("kubernetes", "WebSocket", api.server + path), api.open_socket() as api_socket:
            api_socket.settimeout(timeouts.answer_s)
            connection: Any = websocket.WebSocket()
            connection.connect(
                f"wss://{server.netloc}{server.path}{path}",
                socket=api_socket,
                subprotocols=[_PROTOCOL],
                header=[f"{name}: {value}" for name, value in api.auth_headers.items()],
            )
            try:
                yield _PodWebSocket(connection)
            finally:
                connection.shutdown()
    except websocket.WebSocketBadStatusException as error:
        body = error.resp_body or b""
        if error.status_code == 500 and urlsplit(api.server) == server:
            api.fail_over()  # each server uses its local etcd member, so the others may be healthy
        raise parse_api_error(error.status_code, body.decode(errors="replace")) from None
    except (OSError, websocket.WebSocketException) as error:
        raise KubernetesError(f"no answer from {pod} through the Kubernetes API: {error}") from None
