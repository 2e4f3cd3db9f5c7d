"""What the Kubernetes API does over a websocket: a command in a container, and a port of a pod.

Each message begins with the number of its channel (subprotocol v4.channel.k8s.io, as the official Python client
37.0 speaks it, ``kubernetes/stream/ws_client.py``). It goes through Omni as well.
"""

from __future__ import annotations

import json
import selectors
import socket
import ssl
import threading
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from typing import Any
from urllib.parse import quote, urlencode, urlsplit

from meshlab.live import permission
from meshlab.live.kubernetes import KubernetesApi
from meshlab.live.kubernetes_transport import KubernetesError, refusal

_PROTOCOL = "v4.channel.k8s.io"
_OUT = 1
_ERRORS = 2
_STATUS = 3
_DATA = 0
_PORT_ERRORS = 1
_PIECE = 1 << 16
_PORT_BYTES = 2
"""A channel of a port begins with the port's number."""


class CommandFailed(KubernetesError):
    """A command ran in a container and exited with a non-zero `exit_status`."""

    def __init__(self, message: str, exit_status: int) -> None:
        super().__init__(message, 400, "NonZeroExitCode")
        self.exit_status = exit_status


def run(api: KubernetesApi, namespace: str, pod: str, container: str, command: Sequence[str]) -> bytes:
    """Runs a command in a container and gives what it wrote.

    Raises
    ------
    KubernetesError
        There is no such container, nobody answered, or the command ended with another status than 0.
    """
    query = [("container", container), ("stdout", "true"), ("stderr", "true")]
    query += [("command", word) for word in command]
    written = {_OUT: b"", _ERRORS: b"", _STATUS: b""}
    api.text("GET", "/version")  # the API server in use answers now, or this moves on to one that does
    with _channels(api, namespace, pod, "exec", query) as channels:
        for channel, data in channels:
            written[channel] = written.get(channel, b"") + data
            if channel == _STATUS:
                break
    ended = json.loads(written[_STATUS] or "{}")
    if ended.get("status") != "Success":
        said = written[_ERRORS].decode(errors="replace").strip()
        why = said or ended.get("message") or "the connection closed before the command finished"
        for cause in ended.get("details", {}).get("causes", ()):
            if cause.get("reason") == "ExitCode":
                raise CommandFailed(f"{command[0]} in {pod}: {why}", int(cause["message"]))
        raise KubernetesError(f"{command[0]} in {pod}: {why}", 400, str(ended.get("reason", "")))
    return written[_OUT]


def certificate(api: KubernetesApi, namespace: str, pod: str, port: int) -> str:
    """Gives the certificate that a pod shows at a port, PEM; whoever issued it.

    Raises
    ------
    KubernetesError
        Nobody speaks TLS there, or nobody answered.
    """
    api.text("GET", "/version")  # the API server in use answers now, or this moves on to one that does
    with secured(api, namespace, pod, port, None) as connection:
        return ssl.DER_cert_to_PEM_cert(connection.getpeercert(binary_form=True) or b"")


def secured(
    api: KubernetesApi, namespace: str, pod: str, port: int, trusted: tuple[str, str] | None
) -> ssl.SSLSocket:
    """Gives a connection in the pod's own TLS, through the API server in use: that one reads nothing of it.

    Parameters
    ----------
    trusted
        The authority (PEM) and the name that the pod's certificate must have; None takes any.

    Raises
    ------
    ssl.SSLCertVerificationError
        The certificate is not as it must be.
    KubernetesError
        Nobody speaks TLS there, or nobody answered.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if trusted is None:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    else:
        context.load_verify_locations(cadata=trusted[0])
    with ExitStack() as failed:
        channels = failed.enter_context(_channels(api, namespace, pod, "portforward", [("ports", str(port))]))
        near, far = socket.socketpair()
        relay = _Relay(channels, far, failed.pop_all())
    near.settimeout(api.timeouts.answer_s)
    relay.start()
    connection = context.wrap_socket(
        near, server_hostname=trusted[1] if trusted else None, do_handshake_on_connect=False
    )
    try:
        connection.do_handshake()
    except OSError as error:
        connection.close()
        if isinstance(error, ssl.SSLCertVerificationError):
            raise
        if isinstance(error, TimeoutError):
            raise KubernetesError(f"no answer from {pod} through the Kubernetes API") from None
        why = relay.refusal or f"TLS: {getattr(error, 'reason', None) or 'the connection was closed'}"
        raise KubernetesError(f"{pod} port {port}: {why}", 502, "BadGateway") from None
    return connection


class _Relay(threading.Thread):
    """Passes bytes between a socket and one forwarded port, until either ends; then it closes both."""

    def __init__(self, channels: _Channels, end: socket.socket, opened: ExitStack) -> None:
        super().__init__(name="port-forward", daemon=True)
        self._channels = channels
        self._end = end
        self._opened = opened
        self._greeted = {_DATA: 0, _PORT_ERRORS: 0}
        self.refusal = ""
        """What the kubelet said where the port could not be reached."""

    def run(self) -> None:
        with suppress(KubernetesError), self._opened, self._end, selectors.DefaultSelector() as waiting:
            waiting.register(self._end, selectors.EVENT_READ, self._send)
            waiting.register(self._channels.socket, selectors.EVENT_READ, self._receive)
            while True:
                # What TLS has read already is no news to the system.
                ready = (
                    [self._receive]
                    if isinstance(self._channels.socket, ssl.SSLSocket) and self._channels.socket.pending()
                    else [k.data for k, _ in waiting.select()]
                )
                if not all(act() for act in ready):
                    return

    def _send(self) -> bool:
        data = self._end.recv(_PIECE)
        if data:
            self._channels.send(_DATA, data)
        return bool(data)

    def _receive(self) -> bool:
        message = self._channels.next()
        if message is None:
            return False
        channel, data = message
        skipped = min(len(data), _PORT_BYTES - self._greeted.get(channel, 0))
        self._greeted[channel] = self._greeted.get(channel, 0) + skipped
        if channel == _DATA:
            self._end.sendall(data[skipped:])
        elif channel == _PORT_ERRORS:
            self.refusal = data[skipped:].decode(errors="replace")
        return not self.refusal


class _Channels:
    """One open websocket to a pod, as messages by channel."""

    def __init__(self, connection: Any) -> None:
        self._connection = connection
        self.socket: socket.socket = connection.sock

    def __iter__(self) -> Iterator[tuple[int, bytes]]:
        return iter(self.next, None)

    def next(self) -> tuple[int, bytes] | None:
        """Gives the next message, of no channel where it only keeps the websocket alive; None at the end."""
        from websocket import ABNF

        kind, data = self._connection.recv_data(control_frame=True)
        if kind == ABNF.OPCODE_CLOSE:
            return None
        return (
            (data[0], bytes(data[1:]))
            if data and kind in (ABNF.OPCODE_BINARY, ABNF.OPCODE_TEXT)
            else (-1, b"")
        )

    def send(self, channel: int, data: bytes) -> None:
        self._connection.send_binary(bytes([channel]) + data)


@contextmanager
def _channels(
    api: KubernetesApi, namespace: str, pod: str, what: str, query: Sequence[tuple[str, str]]
) -> Iterator[_Channels]:
    """Opens a websocket to a pod through the API server in use.

    Raises
    ------
    KubernetesError
        It was refused, or nobody answered in time.
    """
    import websocket

    server = urlsplit(api.server)
    limits = api.timeouts
    path = f"/api/v1/namespaces/{quote(namespace)}/pods/{quote(pod)}/{what}?{urlencode(query)}"
    permission.insist()
    try:
        with api.open_socket() as to_api:
            to_api.settimeout(limits.answer_s)
            connection: Any = websocket.WebSocket()
            connection.connect(
                f"wss://{server.netloc}{server.path}{path}",
                socket=to_api,
                subprotocols=[_PROTOCOL],
                header=[f"{name}: {value}" for name, value in api.proof.items()],
            )
            try:
                yield _Channels(connection)
            finally:
                connection.shutdown()
    except websocket.WebSocketBadStatusException as error:
        said = error.resp_body or b""
        if error.status_code == 500 and urlsplit(api.server) == server:
            api.turn()  # each server has an etcd member of its own, and only this one may be ill
        raise refusal(error.status_code, said.decode(errors="replace")) from None
    except (OSError, websocket.WebSocketException) as error:
        raise KubernetesError(f"no answer from {pod} through the Kubernetes API: {error}") from None
