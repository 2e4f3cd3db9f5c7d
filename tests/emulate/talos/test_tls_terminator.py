"""Leaving maintenance mode closes unauthenticated connections, and no others."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from pathlib import Path

from meshlab.emulate.talos.api.tls import TlsTerminator
from meshlab.live.key_pair import load_key_pair
from meshlab.live.talos import pki
from support.clock import WAIT_TIMEOUT_S


async def echo(reader, writer):
    with contextlib.closing(writer), contextlib.suppress(ConnectionError):
        while line := await reader.readline():
            writer.write(line)


async def connect(port, identity=None):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if identity:
        key = pki.standard_key_pem(identity.key).reveal_bytes()
        load_key_pair(context, identity.certificate.encode(), key)
    return await asyncio.open_connection("127.0.0.1", port, ssl=context)


async def responds(reader, writer):
    writer.write(b"ping\n")
    with contextlib.suppress(ConnectionError):
        return await reader.readline() == b"ping\n"
    return False


def test_only_maintenance_connections_are_dropped(tmp_path: Path) -> None:
    async def scenario():
        ca = pki.create_ca("ed25519", organization="talos")
        terminator = TlsTerminator(tmp_path)
        async with contextlib.AsyncExitStack() as stack:
            backend = await asyncio.start_unix_server(echo, terminator.backend.removeprefix("unix:"))
            stack.callback(backend.close)
            port = await terminator.start("127.0.0.1", 0)
            stack.push_async_callback(terminator.stop)

            terminator.set_certificate(pki.issue_maintenance_certificate("maintenance"), client_ca=None)
            insecure = await connect(port)
            stack.callback(insecure[1].close)
            server_certificate = pki.issue(ca, usage="server", common_name="node")
            terminator.set_certificate(server_certificate, client_ca=ca.certificate)
            admin = await connect(port, pki.issue(ca, usage="client", organizations=["os:admin"]))
            stack.callback(admin[1].close)
            assert await responds(*insecure) and await responds(*admin)

            terminator.drop()
            assert not await responds(*insecure)
            assert await responds(*admin)

    asyncio.run(asyncio.wait_for(scenario(), WAIT_TIMEOUT_S))
