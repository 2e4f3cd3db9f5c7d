"""The proxy through which a real kube-apiserver reaches cluster addresses."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable, Coroutine
from typing import Any

import pytest

from fakes.pki import get_shared_ca
from meshlab.emulate.kubernetes.upstream.egress import EgressProxy
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.emulated_network import EmulatedNetwork
from support.addresses import network
from support.clock import WAIT_TIMEOUT_S

MASTER = f"{network(3)}.21.1"
WORKER = f"{network(3)}.21.2"
PORT = 10250


def run_scenario(scenario: Callable[[EmulatedNetwork, EgressProxy], Coroutine[Any, Any, None]]) -> None:
    """Run a scenario with an echo server on a worker and the proxy on a control-plane node."""

    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while data := await reader.read(1000):
            writer.write(data.upper())
        writer.close()

    async def run() -> None:
        network = EmulatedNetwork({"master-1": MASTER, "worker-1": WORKER})
        server = await asyncio.start_server(echo, "127.0.0.1", 0)
        await network.expose("worker-1", PORT, server.sockets[0].getsockname())
        proxy = EgressProxy(get_shared_ca().issue_serving_tls(), loopback(MASTER))
        await proxy.start()
        try:
            async with asyncio.timeout(WAIT_TIMEOUT_S):
                await scenario(network, proxy)
        finally:
            await proxy.stop()
            await network.close()
            server.close()

    asyncio.run(run())


async def send_request(
    proxy: EgressProxy, line: str, context: ssl.SSLContext | None = None
) -> tuple[bytes, asyncio.StreamReader, asyncio.StreamWriter]:
    """Send a request line and return the response head and the connection."""
    reader, writer = await asyncio.open_connection(
        "127.0.0.1", proxy.port, ssl=context or get_shared_ca().client_context()
    )
    try:
        return await _exchange_heads(reader, writer, line), reader, writer
    except BaseException:
        writer.transport.abort()
        raise


async def _exchange_heads(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, line: str) -> bytes:
    writer.write(f"{line} HTTP/1.1\r\nHost: {line.partition(' ')[2]}\r\n\r\n".encode())
    return await reader.readuntil(b"\r\n\r\n")


def test_tunnel_originates_from_api_server_machine() -> None:
    async def scenario(network: EmulatedNetwork, proxy: EgressProxy) -> None:
        head, reader, writer = await send_request(proxy, f"CONNECT {WORKER}:{PORT}")
        assert head.startswith(b"HTTP/1.1 200 ")
        writer.write(b"hello")
        assert await reader.readexactly(5) == b"HELLO"
        assert [(relay.source, relay.target) for relay in network.connections] == [("master-1", "worker-1")]
        writer.close()

    run_scenario(scenario)


def test_power_loss_stalls_tunnel_and_reboot_resets_it() -> None:
    async def scenario(network: EmulatedNetwork, proxy: EgressProxy) -> None:
        _, reader, writer = await send_request(proxy, f"CONNECT {WORKER}:{PORT}")
        writer.write(b"hello")
        assert await reader.readexactly(5) == b"HELLO"
        network.power("worker-1", False)
        writer.write(b"again")
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(reader.readexactly(5), 0.3)
        network.power("worker-1", True)
        with pytest.raises((OSError, asyncio.IncompleteReadError)):
            await reader.readexactly(5)
        writer.close()

    run_scenario(scenario)


@pytest.mark.parametrize(
    ("line", "code", "reason"),
    [
        (f"CONNECT {WORKER}:9", 502, f"dial tcp {WORKER}:9: connect: "),
        ("CONNECT 192.0.2.1:80", 502, "192.0.2.1 is not a cluster address"),
        (f"GET http://{WORKER}:{PORT}/", 400, "not a CONNECT to an address and a port"),
    ],
    ids=["nobody listens", "no cluster address", "no CONNECT"],  # addresses differ from process to process
)
def test_invalid_target_is_rejected_with_reason(line: str, code: int, reason: str) -> None:
    async def scenario(network: EmulatedNetwork, proxy: EgressProxy) -> None:
        head, reader, writer = await send_request(proxy, line)
        assert head.startswith(f"HTTP/1.1 {code} ".encode())
        assert reason in (await reader.read()).decode()
        writer.close()

    run_scenario(scenario)


def test_tunnel_requires_client_certificate() -> None:
    async def scenario(network: EmulatedNetwork, proxy: EgressProxy) -> None:
        anonymous_context = ssl.create_default_context(cadata=get_shared_ca().certificate.decode())
        with pytest.raises((OSError, asyncio.IncompleteReadError)):
            await send_request(proxy, f"CONNECT {WORKER}:{PORT}", anonymous_context)
        assert network.connections == []

    run_scenario(scenario)
