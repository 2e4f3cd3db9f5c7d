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
from meshlab.emulate.network.sockets import listening
from meshlab.emulate.omni import kubernetes_proxy
from meshlab.emulate.omni.kubernetes_proxy import Behind, KubernetesDoor
from meshlab.live.key_pair import load_pair
from meshlab.live.talos import pki

HANGS = "10.93.1.11"
SERVES = "10.93.2.11"


async def answer_through_omni(masters: Sequence[str]) -> tuple[int, str]:
    async def handle(_: web.BaseRequest) -> web.Response:
        return web.Response(text="served")

    bundle = shared_bundle()
    pair = pki.issue(bundle.kubernetes, usage="server", addresses=(loopback(SERVES),))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    load_pair(context, pair.certificate.encode(), pair.key.reveal_bytes())
    proxy = KubernetesDoor(lambda _: Behind(masters, bundle))
    server = web.ServerRunner(web.Server(handle))
    async with AsyncExitStack() as stack:
        stack.enter_context(listening(loopback(HANGS), API_PORT))
        await server.setup()
        stack.push_async_callback(server.cleanup)
        await web.SockSite(server, listening(loopback(SERVES), API_PORT), ssl_context=context).start()
        await proxy.start("127.0.0.1", 0)
        stack.push_async_callback(proxy.stop)
        session = await stack.enter_async_context(aiohttp.ClientSession())
        response = await session.get(
            f"https://127.0.0.1:{proxy.port}/version",
            headers={"Authorization": f"Bearer {proxy.token('reference', 'ada', [], 600)}"},
            ssl=ssl.create_default_context(cadata=proxy.authority),
        )
        return response.status, await response.text()


def test_the_next_api_server_is_asked_where_the_first_hangs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(kubernetes_proxy, "CONNECT_S", 0.5)
    assert asyncio.run(answer_through_omni([HANGS, SERVES])) == (200, "served")


def test_one_that_is_only_late_is_waited_for_where_there_is_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(kubernetes_proxy, "CONNECT_S", 1e-6)
    assert asyncio.run(answer_through_omni([SERVES])) == (200, "served")


def test_where_all_hang_it_says_what_omni_says(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(kubernetes_proxy, "CONNECT_S", 0.05)
    monkeypatch.setattr(kubernetes_proxy, "HANDSHAKE_S", 0.1)
    assert asyncio.run(answer_through_omni([HANGS])) == (502, "proxy error")


@pytest.mark.parametrize("handshake_done", [True, False], ids=["open", "during handshake"])
def test_stopped_proxy_drops_existing_connections(handshake_done: bool) -> None:
    async def request_after_stop() -> bytes:
        proxy = KubernetesDoor(lambda _: None)
        await proxy.start("127.0.0.1", 0)
        trust = ssl.create_default_context(cadata=proxy.authority)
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
