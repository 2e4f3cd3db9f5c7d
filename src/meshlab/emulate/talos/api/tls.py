"""TLS termination for the Talos API. It uses OpenSSL because gRPC's TLS rejects Talos's Ed25519 certificates.

Decrypted connections are forwarded to a plaintext gRPC server on a Unix socket in a private directory. That
server identifies the caller by the name of the peer socket.
"""

import asyncio
import ssl
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from weakref import WeakSet

from meshlab.emulate.network.unix_proxy import UnixSocketProxy
from meshlab.live.key_pair import load_key_pair
from meshlab.live.talos import pki

CLIENT_AUTH_OID = "1.3.6.1.5.5.7.3.2"


@dataclass(frozen=True)
class TalosCaller:
    """A client's roles (the organizations in its certificate) and source address."""

    roles: frozenset[str]
    address: str = ""


class _AlertCapturingSslObject(ssl.SSLObject):
    """Attaches OpenSSL's pending TLS alert to the error when a handshake fails."""

    outgoing: ssl.MemoryBIO

    def do_handshake(self) -> None:
        try:
            super().do_handshake()
        except ssl.SSLWantReadError, ssl.SSLWantWriteError:
            raise
        except ssl.SSLError as error:
            error.alert = self.outgoing.read()  # type: ignore[attr-defined]
            raise


class _AlertCapturingContext(ssl.SSLContext):
    """Captures TLS alerts. Go sends one when it rejects a certificate, whereas asyncio just closes the connection."""

    sslobject_class = _AlertCapturingSslObject

    def wrap_bio(self, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO, *args: Any, **kwargs: Any) -> Any:
        ssl_object = super().wrap_bio(incoming, outgoing, *args, **kwargs)
        ssl_object.outgoing = outgoing  # type: ignore[attr-defined]
        return ssl_object


class TlsTerminator:
    """Accepts TLS connections and forwards them as plaintext to an in-process gRPC server.

    Parameters
    ----------
    folder
        The parent of the socket directory. Defaults to the temporary directory.

    Attributes
    ----------
    backend
        The address on which the gRPC server must listen.
    """

    def __init__(self, folder: Path | None = None) -> None:
        self._proxy = UnixSocketProxy(folder, admit=self._authenticate)
        self.backend = f"unix:{self._proxy.server}"
        self._context: ssl.SSLContext | None = None
        self._maintenance_roles: frozenset[str] = frozenset()
        self._maintenance_connections: WeakSet[asyncio.StreamWriter] = WeakSet()

    def get_caller(self, peer: str) -> TalosCaller | None:
        """Return the caller for a gRPC peer name, or None if the peer is unknown."""
        identity = self._proxy.get_identity(peer.removeprefix("unix:"))
        return identity if isinstance(identity, TalosCaller) else None

    def set_certificate(
        self,
        certificate: pki.CertificateAndKey,
        *,
        client_ca: str | None,
        roles: frozenset[str] = frozenset(),
    ) -> None:
        """Set the server certificate for new connections.

        With ``client_ca`` (PEM), require a client certificate from that CA. Otherwise grant ``roles`` to every
        caller.
        """
        context = _AlertCapturingContext(ssl.PROTOCOL_TLS_SERVER)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        context.set_alpn_protocols(["h2"])
        load_key_pair(
            context, certificate.certificate.encode(), pki.standard_key_pem(certificate.key).reveal_bytes()
        )
        if client_ca is not None:
            context.verify_mode = ssl.CERT_REQUIRED
            context.load_verify_locations(cadata=client_ca)
        self._context = context
        self._maintenance_roles = roles

    async def start(self, host: str, port: int) -> int:
        """Start listening and return the bound port."""
        return self._proxy.start(host, port)

    async def stop(self) -> None:
        """Stop listening and close all connections immediately."""
        await self._proxy.stop()

    def drop(self) -> None:
        """Close the connections that were accepted without a client certificate. Authenticated ones stay open."""
        for writer in list(self._maintenance_connections):
            writer.transport.abort()

    async def _authenticate(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, address: str
    ) -> TalosCaller | None:
        if self._context is None:
            return None
        if self._context.verify_mode == ssl.CERT_NONE:
            self._maintenance_connections.add(writer)
        # asyncio closes the socket when the handshake fails, so keep a duplicate for sending the alert.
        with writer.get_extra_info("socket").dup() as connection:
            try:
                async with asyncio.timeout(10.0):
                    await writer.start_tls(self._context)
            except ssl.SSLError as error:
                connection.send(getattr(error, "alert", b""))
                raise
        return self._identify(writer.get_extra_info("ssl_object"), address)

    def _identify(self, session: Any, address: str) -> TalosCaller | None:
        from cryptography import x509

        data = session.getpeercert(binary_form=True)
        if data is None:
            return TalosCaller(self._maintenance_roles, address)
        certificate = x509.load_der_x509_certificate(data)
        if pki.get_extended_key_usages(certificate) != [CLIENT_AUTH_OID]:
            return None  # apid requires clientAuth as the only extended key usage
        return TalosCaller(frozenset(pki.get_organizations(certificate)), address)
