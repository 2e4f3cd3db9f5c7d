"""Stopping a server closes all its sockets, regardless of timing."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable

import pytest

from meshlab.emulate.network.fabric import Fabric
from meshlab.emulate.network.ports import free_port
from meshlab.emulate.network.sockets import Listener
from meshlab.emulate.network.sockets import dialled as dialled_from
from meshlab.emulate.talos.api.tls import TlsFront
from support.addresses import dialled, network
from support.clock import PATIENCE_S

ADDRESS = f"{network(0)}.11.1"
HOST = f"{dialled(network(0))}.11.1"
MOMENTS = range(6)
"""Event loop iterations between connecting and stopping. asyncio needs three to register a connection."""


def callers(port: int, count: int = 5) -> list[socket.socket]:
    """Open connections that wait in the accept backlog, like those of a reconnecting etcd peer."""
    return [socket.create_connection((HOST, port), timeout=PATIENCE_S) for _ in range(count)]


def hung_up(caller: socket.socket) -> bool:
    """Return whether the server side of a connection is closed, and close the client side."""
    try:
        return caller.recv(1) == b""
    except ConnectionResetError:
        return True
    except TimeoutError:
        return False
    finally:
        caller.close()


def ends_them(start: Callable[[int], Awaitable[Callable[[], Awaitable[None]]]], turns: int) -> list[bool]:
    """Start a server, connect, and stop it after some loop iterations. Return whether each connection closed."""

    async def main() -> list[bool]:
        port = free_port(HOST)
        stop = await start(port)
        clients = callers(port)
        for _ in range(turns):
            await asyncio.sleep(0)
        await stop()
        return [hung_up(client) for client in clients]

    return asyncio.run(main())


@pytest.mark.parametrize("iterations", MOMENTS)
def test_a_closed_fabric_holds_no_connection_that_was_just_accepted(iterations: int) -> None:
    async def start(port: int) -> Callable[[], Awaitable[None]]:
        fabric = Fabric({"m": ADDRESS})
        await fabric.expose("m", port, ("127.0.0.1", free_port()))
        return fabric.close

    assert ends_them(start, iterations) == [True] * 5


@pytest.mark.parametrize("iterations", MOMENTS)
def test_a_stopped_machine_holds_no_connection_that_was_just_accepted(iterations: int) -> None:
    async def start(port: int) -> Callable[[], Awaitable[None]]:
        proxy = TlsFront()
        await proxy.start(HOST, port)
        return proxy.stop

    assert ends_them(start, iterations) == [True] * 5


@pytest.mark.parametrize("iterations", MOMENTS)
def test_serving_a_port_leaves_no_listener_when_it_is_cancelled_half_way(iterations: int) -> None:
    async def main() -> None:
        fabric = Fabric({"m": ADDRESS})
        port = free_port(HOST)
        exposing = asyncio.create_task(fabric.expose("m", port, ("127.0.0.1", free_port())))
        for _ in range(iterations):
            await asyncio.sleep(0)
        exposing.cancel()
        await asyncio.wait([exposing])
        await fabric.close()
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((HOST, port), timeout=PATIENCE_S)

    asyncio.run(main())


def test_nothing_is_served_by_a_closed_fabric() -> None:
    async def main() -> None:
        fabric = Fabric({"m": ADDRESS})
        port = free_port(HOST)
        await fabric.close()
        await fabric.expose("m", port, ("127.0.0.1", free_port()))
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((HOST, port), timeout=PATIENCE_S)

    asyncio.run(main())


def test_a_machine_can_listen_where_the_kernel_let_it_dial_from() -> None:
    """The Talos API port, 50000, is in Linux's ephemeral range (32768 to 60999)."""

    async def main() -> None:
        server = socket.create_server(("127.0.0.1", 0))
        outgoing = await dialled_from(*server.getsockname(), HOST)
        with server, outgoing:
            listener = Listener(HOST, outgoing.getsockname()[1], lambda accepted, _: asyncio.sleep(0))
            assert (listener.port, outgoing.getpeername()) == (
                outgoing.getsockname()[1],
                server.getsockname(),
            )
            await listener.end()

    asyncio.run(main())


def test_a_connection_is_closed_when_its_task_ends() -> None:
    async def main() -> None:
        async def serve(accepted: socket.socket, peer: tuple[str, int]) -> None:
            assert peer[0] == "127.0.0.1"

        listener = Listener(HOST, 0, serve)
        (client,) = callers(listener.port, 1)
        async with asyncio.timeout(PATIENCE_S):
            with client:
                client.setblocking(False)
                assert await asyncio.get_running_loop().sock_recv(client, 1) == b""
        await listener.end()

    asyncio.run(main())
