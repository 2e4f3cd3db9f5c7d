"""The local end of a `TlsTunnel`. Whoever connects to it acts with the tunnel's credentials, so it is private."""

import shutil
import socket
import ssl
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Protocol

from meshlab.live.key_pair import load_key_pair
from meshlab.live.listener import StreamPair, open_streams
from meshlab.live.talos import pki

ChannelOptions = Sequence[tuple[str, object]]
_SERVER_NAME = "tunnel.meshlab.invalid"


class TunnelEndpoint(Protocol):
    """A listening socket, which queues connections even before the event loop accepts them."""

    listening_socket: socket.socket
    target: str
    """The gRPC target string."""

    def open_channel(self, options: ChannelOptions) -> Any:
        """Return a gRPC channel to this endpoint."""

    async def accept(self, client_socket: socket.socket) -> StreamPair:
        """Return the streams of an accepted connection, or raise `OSError` if its client is not authorized."""

    def remove_files(self) -> None:
        """Remove what the endpoint has created on disk."""


def create_endpoint() -> TunnelEndpoint:
    """Return a Unix socket, or on Windows, where Python has none, a loopback port that requires a certificate."""
    if sys.platform == "win32":
        return MutualTlsEndpoint()
    directory = tempfile.mkdtemp(prefix="meshlab-")
    path = str(Path(directory) / "talos.sock")
    listening_socket = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        listening_socket.bind(path)
        listening_socket.listen()
    except OSError:
        listening_socket.close()
        raise
    return UnixEndpoint(listening_socket, directory)


class UnixEndpoint:
    """A Unix socket in a directory that only this user can enter."""

    def __init__(self, listening_socket: socket.socket, directory: str) -> None:
        self.listening_socket = listening_socket
        self.target = f"unix:{listening_socket.getsockname()}"
        self._directory = directory

    def open_channel(self, options: ChannelOptions) -> Any:
        import grpc

        return grpc.insecure_channel(self.target, options=options)

    async def accept(self, client_socket: socket.socket) -> StreamPair:
        return await open_streams(client_socket)

    def remove_files(self) -> None:
        shutil.rmtree(self._directory, ignore_errors=True)


class MutualTlsEndpoint:
    """A loopback port. Both sides present an ECDSA certificate whose key only this object has."""

    def __init__(self) -> None:
        authority = pki.create_ca("ecdsa", common_name="meshlab tunnel")
        self._ca_pem = authority.certificate
        self._pair = pki.issue(authority, usage="both", common_name=_SERVER_NAME, names=[_SERVER_NAME])
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._context.verify_mode = ssl.CERT_REQUIRED
        self._context.load_verify_locations(cadata=self._ca_pem)
        self._context.set_alpn_protocols(["h2"])
        load_key_pair(self._context, self._pair.certificate.encode(), self._pair.key.reveal_bytes())
        self.listening_socket = socket.create_server(("127.0.0.1", 0))
        self.target = f"ipv4:127.0.0.1:{self.listening_socket.getsockname()[1]}"

    def open_channel(self, options: ChannelOptions) -> Any:
        import grpc

        credentials = grpc.ssl_channel_credentials(
            self._ca_pem.encode(), self._pair.key.reveal_bytes(), self._pair.certificate.encode()
        )
        local_options = [("grpc.ssl_target_name_override", _SERVER_NAME), ("grpc.enable_http_proxy", 0)]
        return grpc.secure_channel(self.target, credentials, [*options, *local_options])

    async def accept(self, client_socket: socket.socket) -> StreamPair:
        return await open_streams(client_socket, self._context)

    def remove_files(self) -> None:
        """There are none."""
