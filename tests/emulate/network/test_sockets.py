"""Stopping a server closes all its sockets, regardless of timing."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable

import pytest

from meshlab.emulate.network.emulated_network import EmulatedNetwork
from meshlab.emulate.network.ports import free_port
from meshlab.emulate.network.sockets import Listener, connect_from
from meshlab.emulate.talos.api.tls import TlsTerminator
from support.addresses import network, to_loopback_prefix
from support.clock import WAIT_TIMEOUT_S

ADDRESS = f"{network(0)}.11.1"
HOST = f"{to_loopback_prefix(network(0))}.11.1"
LOOP_ITERATIONS = range(6)
"""Event loop iterations between connecting and stopping. asyncio needs three to register a connection."""


def open_pending_connections(port: int, count: int = 5) -> list[socket.socket]:
    """Open connections that wait in the accept backlog, like those of a reconnecting etcd peer."""
    return [socket.create_connection((HOST, port), timeout=WAIT_TIMEOUT_S) for _ in range(count)]


def is_closed_by_peer(client: socket.socket) -> bool:
    """Return whether the server side of a connection is closed, and close the client side."""
    try:
        return client.recv(1) == b""
    except ConnectionResetError:
        return True
    except TimeoutError:
        return False
    finally:
        client.close()


def connect_then_stop(
    start: Callable[[int], Awaitable[Callable[[], Awaitable[None]]]], iterations: int
) -> list[bool]:
    """Start a server, connect, and stop it after some loop iterations. Return whether each connection closed."""

    async def main() -> list[bool]:
        port = free_port(HOST)
        stop = await start(port)
        clients = open_pending_connections(port)
        for _ in range(iterations):
            await asyncio.sleep(0)
        await stop()
        return [is_closed_by_peer(client) for client in clients]

    return asyncio.run(main())


@pytest.mark.parametrize("iterations", LOOP_ITERATIONS)
def test_network_close_drops_pending_connections(iterations: int) -> None:
    async def start(port: int) -> Callable[[], Awaitable[None]]:
        network = EmulatedNetwork({"m": ADDRESS})
        await network.expose("m", port, ("127.0.0.1", free_port()))
        return network.close

    assert connect_then_stop(start, iterations) == [True] * 5


@pytest.mark.parametrize("iterations", LOOP_ITERATIONS)
def test_tls_proxy_stop_drops_pending_connections(iterations: int) -> None:
    async def start(port: int) -> Callable[[], Awaitable[None]]:
        proxy = TlsTerminator()
        await proxy.start(HOST, port)
        return proxy.stop

    assert connect_then_stop(start, iterations) == [True] * 5


@pytest.mark.parametrize("iterations", LOOP_ITERATIONS)
def test_cancelled_expose_leaks_no_listener(iterations: int) -> None:
    async def main() -> None:
        network = EmulatedNetwork({"m": ADDRESS})
        port = free_port(HOST)
        exposing = asyncio.create_task(network.expose("m", port, ("127.0.0.1", free_port())))
        for _ in range(iterations):
            await asyncio.sleep(0)
        exposing.cancel()
        await asyncio.wait([exposing])
        await network.close()
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((HOST, port), timeout=WAIT_TIMEOUT_S)

    asyncio.run(main())


def test_expose_after_close_opens_no_port() -> None:
    async def main() -> None:
        network = EmulatedNetwork({"m": ADDRESS})
        port = free_port(HOST)
        await network.close()
        await network.expose("m", port, ("127.0.0.1", free_port()))
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((HOST, port), timeout=WAIT_TIMEOUT_S)

    asyncio.run(main())


def test_server_can_bind_port_of_outgoing_connection() -> None:
    """The Talos API port, 50000, is in Linux's ephemeral range (32768 to 60999)."""

    async def main() -> None:
        server = socket.create_server(("127.0.0.1", 0))
        outgoing = await connect_from(*server.getsockname(), HOST)
        with server, outgoing:
            listener = Listener(HOST, outgoing.getsockname()[1], lambda accepted, _: asyncio.sleep(0))
            assert (listener.port, outgoing.getpeername()) == (
                outgoing.getsockname()[1],
                server.getsockname(),
            )
            await listener.shut_down()

    asyncio.run(main())


def test_connection_closes_when_handler_returns() -> None:
    async def main() -> None:
        async def serve(accepted: socket.socket, peer: tuple[str, int]) -> None:
            assert peer[0] == "127.0.0.1"

        listener = Listener(HOST, 0, serve)
        (client,) = open_pending_connections(listener.port, 1)
        async with asyncio.timeout(WAIT_TIMEOUT_S):
            with client:
                client.setblocking(False)
                assert await asyncio.get_running_loop().sock_recv(client, 1) == b""
        await listener.shut_down()

    asyncio.run(main())
