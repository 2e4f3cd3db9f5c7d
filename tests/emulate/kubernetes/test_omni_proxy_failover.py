"""Test Omni's Kubernetes proxy when API servers hang or Omni is killed."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Sequence
from contextlib import AsyncExitStack, closing, suppress

import aiohttp
import pytest
from aiohttp import web

from fakes.talos_site import shared_bundle
from meshlab.emulate.kubernetes.control_plane import API_PORT
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.sockets import create_listening_socket
from meshlab.emulate.omni import kubernetes_proxy
from meshlab.emulate.omni.kubernetes_proxy import KubernetesBackend, KubernetesProxy
from meshlab.live.key_pair import load_key_pair
from meshlab.live.talos import pki

HANGING_SERVER = "10.93.1.11"
HEALTHY_SERVER = "10.93.2.11"


async def request_through_omni(servers: Sequence[str]) -> tuple[int, str]:
    async def handle(_: web.BaseRequest) -> web.Response:
        return web.Response(text="served")

    bundle = shared_bundle()
    pair = pki.issue(bundle.kubernetes, usage="server", addresses=(loopback(HEALTHY_SERVER),))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    load_key_pair(context, pair.certificate.encode(), pair.key.reveal_bytes())
    proxy = KubernetesProxy(lambda _: KubernetesBackend(servers, bundle))
    server = web.ServerRunner(web.Server(handle))
    async with AsyncExitStack() as stack:
        stack.enter_context(create_listening_socket(loopback(HANGING_SERVER), API_PORT))
        await server.setup()
        stack.push_async_callback(server.cleanup)
        await web.SockSite(
            server, create_listening_socket(loopback(HEALTHY_SERVER), API_PORT), ssl_context=context
        ).start()
        await proxy.start("127.0.0.1", 0)
        stack.push_async_callback(proxy.stop)
        session = await stack.enter_async_context(aiohttp.ClientSession())
        response = await session.get(
            f"https://127.0.0.1:{proxy.port}/version",
            headers={"Authorization": f"Bearer {proxy.issue_token('reference', 'ada', [], 600)}"},
            ssl=ssl.create_default_context(cadata=proxy.ca_certificate),
        )
        return response.status, await response.text()


def test_fails_over_when_first_server_hangs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(kubernetes_proxy, "CONNECT_TIMEOUT_S", 0.5)
    assert asyncio.run(request_through_omni([HANGING_SERVER, HEALTHY_SERVER])) == (200, "served")


def test_waits_for_slow_server_without_alternative(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(kubernetes_proxy, "CONNECT_TIMEOUT_S", 1e-6)
    assert asyncio.run(request_through_omni([HEALTHY_SERVER])) == (200, "served")


def test_returns_502_when_all_servers_hang(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(kubernetes_proxy, "CONNECT_TIMEOUT_S", 0.05)
    monkeypatch.setattr(kubernetes_proxy, "HANDSHAKE_TIMEOUT_S", 0.1)
    assert asyncio.run(request_through_omni([HANGING_SERVER])) == (502, "proxy error")


@pytest.mark.parametrize("handshake_done", [True, False], ids=["open", "during handshake"])
def test_stopped_proxy_drops_existing_connections(handshake_done: bool) -> None:
    async def request_after_stop() -> bytes:
        proxy = KubernetesProxy(lambda _: None)
        await proxy.start("127.0.0.1", 0)
        trust = ssl.create_default_context(cadata=proxy.ca_certificate)
        reader, writer = await asyncio.open_connection("127.0.0.1", proxy.port)
        async with aiohttp.ClientSession() as later:  # Ensures that the first connection was accepted.
            assert (await later.get(f"https://127.0.0.1:{proxy.port}/", ssl=trust)).status == 401
        if handshake_done:
            await writer.start_tls(trust, server_hostname="localhost")
        await proxy.stop()
        with closing(writer), suppress(OSError):
            if not handshake_done:
                await writer.start_tls(trust, server_hostname="localhost")
            writer.write(b"GET /version HTTP/1.1\r\nHost: omni\r\n\r\n")
            return await reader.read(100)
        return b""

    assert asyncio.run(request_after_stop()) == b""
