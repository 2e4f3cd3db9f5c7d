"""Relaying, source attribution and link faults in the emulated network."""

from __future__ import annotations

import asyncio
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import replace

import pytest

from meshlab.emulate.network.emulated_network import EmulatedNetwork, PortTaken
from meshlab.emulate.network.links import DirectedLink, LinkPolicy, Pipe, next_retransmission
from meshlab.emulate.network.ports import free_port
from support.addresses import network, to_loopback_prefix
from support.clock import WAIT_TIMEOUT_S

HOSTS = to_loopback_prefix(network(0))
A, B, C = (f"{network(0)}.10.{i}" for i in (1, 2, 3))
A_HOST, B_HOST, C_HOST = (f"{HOSTS}.10.{i}" for i in (1, 2, 3))
CUT = LinkPolicy(cut=True)
Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class NetworkLab:
    """A network with machines a, b and c, a recording echo server on b, and the test's connections."""

    def __init__(self, network: EmulatedNetwork, port: int, peers: list[str], received: bytearray) -> None:
        self.network = network
        self.port = port
        self.peers = peers
        self.received = received
        self.internal_port = 0
        self._open: list[asyncio.StreamWriter] = []

    async def dial(self, source: str = A_HOST, port: int | None = None, host: str = B_HOST) -> Streams:
        reader, writer = await asyncio.open_connection(host, port or self.port, local_addr=(source, 0))
        self._open.append(writer)
        return reader, writer

    async def close(self) -> None:
        for writer in self._open:
            writer.transport.abort()
            with suppress(ConnectionError):
                await writer.wait_closed()
        await self.network.close()


@asynccontextmanager
async def open_network_lab() -> AsyncIterator[NetworkLab]:
    peers: list[str] = []
    received = bytearray()
    serving: list[asyncio.Task[None]] = []

    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        serving.append(task)
        peers.append(writer.get_extra_info("peername")[0])
        try:
            while data := await reader.read(65536):
                received.extend(data)
                writer.write(data)
                await writer.drain()
        except ConnectionError:
            received.extend(b"<reset>")
        finally:
            writer.transport.abort()
            with suppress(ConnectionError):
                await writer.wait_closed()

    server = await asyncio.start_server(echo, "127.0.0.1", 0)
    network = EmulatedNetwork({"a": A, "b": B, "c": C})
    port = free_port(B_HOST)
    await network.expose("b", port, server.sockets[0].getsockname()[:2])
    lab = NetworkLab(network, port, peers, received)
    lab.internal_port = server.sockets[0].getsockname()[1]
    try:
        yield lab
    finally:
        await lab.close()
        server.close()
        for task in serving:
            task.cancel()
        await asyncio.gather(*serving, return_exceptions=True)


def run(scenario: Callable[[NetworkLab], Awaitable[None]]) -> None:
    async def main() -> None:
        async with open_network_lab() as lab, asyncio.timeout(WAIT_TIMEOUT_S):
            await scenario(lab)

    asyncio.run(main())


async def round_trip(streams: Streams, data: bytes = b"ping") -> float:
    reader, writer = streams
    start = time.perf_counter()
    writer.write(data)
    assert await reader.readexactly(len(data)) == data
    return time.perf_counter() - start


async def measure_fastest_round_trip(streams: Streams, below_s: float, data: bytes = b"ping") -> float:
    """Repeat round trips until one takes less than `below_s` and return its duration. This filters out host load."""
    durations_s = [await round_trip(streams, data)]
    while durations_s[-1] >= below_s:
        durations_s.append(await round_trip(streams, data))
    return min(durations_s)


async def receives_nothing(reader: asyncio.StreamReader, for_s: float) -> bool:
    try:
        await asyncio.wait_for(reader.read(1), for_s)
    except TimeoutError:
        return True
    return False


async def until(condition: Callable[[], object]) -> None:
    while not condition():  # noqa: ASYNC110 (the condition is a state of other processes; `run` has the deadline)
        await asyncio.sleep(0.01)


def test_bytes_are_relayed() -> None:
    async def scenario(lab: NetworkLab) -> None:
        data = bytes(range(256)) * 20_000
        streams = await lab.dial()
        await round_trip(streams, data)
        (flow,) = lab.network.connections
        assert (flow.source, flow.target, flow.port) == ("a", "b", lab.port)
        streams[1].close()
        await until(lambda: lab.network.connections == [])

    run(scenario)


def test_server_sees_source_machine_address() -> None:
    async def scenario(lab: NetworkLab) -> None:
        await round_trip(await lab.dial(A_HOST))
        await round_trip(await lab.dial(C_HOST))
        assert lab.peers == [A_HOST, C_HOST]

    run(scenario)


def test_connection_is_attributed_by_pid() -> None:
    program = f"""
import socket, sys
sys.stdin.readline()
s = socket.create_connection(("{B_HOST}", int(sys.argv[1]))); s.sendall(b"x"); s.recv(1); print("done", flush=True)
sys.stdin.readline()
"""

    async def scenario(lab: NetworkLab) -> None:
        with subprocess.Popen(
            [sys.executable, "-c", program, str(lab.port)], stdin=subprocess.PIPE, stdout=subprocess.PIPE
        ) as child:
            assert child.stdin is not None and child.stdout is not None
            lab.network.register_process(child.pid, "c")
            child.stdin.write(b"\n")
            child.stdin.flush()
            assert await asyncio.to_thread(child.stdout.readline) == b"done\n"
            assert [flow.source for flow in lab.network.connections] == ["c"]
            child.kill()

    run(scenario)


def test_external_clients_reach_only_public_address() -> None:
    async def scenario(lab: NetworkLab) -> None:
        async def send_to_private_address(data: bytes) -> None:
            _, writer = await lab.dial("127.0.0.1")
            writer.write(data)

        public = f"{HOSTS}.10.9"
        lab.network.restrict_to_public_address("b", public_address=public)
        await send_to_private_address(b"no")
        await round_trip(await lab.dial("127.0.0.1", host=public), b"public ")
        await round_trip(await lab.dial(), b"inside ")
        lab.network.restrict_to_public_address("b", public_address=None)
        await send_to_private_address(b"no")
        with pytest.raises(ConnectionRefusedError):
            await lab.dial("127.0.0.1", host=public)
        await round_trip(await lab.dial(), b"inside")
        assert lab.received == b"public inside inside"

    run(scenario)


def test_unknown_source_is_outside() -> None:
    async def scenario(lab: NetworkLab) -> None:
        await round_trip(await lab.dial("127.0.0.1"))
        assert [flow.source for flow in lab.network.connections] == ["outside"]

    run(scenario)


def test_pod_address_is_attributed_to_its_machine() -> None:
    async def scenario(lab: NetworkLab) -> None:
        port = free_port(f"{HOSTS}.244.7")
        target = ("127.0.0.1", free_port())
        await lab.network.expose("c", port, target, address=f"{HOSTS}.244.7")
        await round_trip(await lab.dial(f"{HOSTS}.244.7"))
        assert [flow.source for flow in lab.network.connections] == ["c"]

    run(scenario)


def test_pod_address_moves_only_after_withdrawal() -> None:
    async def scenario(lab: NetworkLab) -> None:
        port = free_port(f"{HOSTS}.244.8")
        address = f"{HOSTS}.244.8"
        target = ("127.0.0.1", lab.internal_port)
        await lab.network.expose("b", port, target, address=address)
        with pytest.raises(ValueError, match="belongs to b, not to c"):
            await lab.network.expose("c", port, target, address=address)
        lab.network.power("b", False)
        await lab.network.withdraw("b", port, address=address)
        await lab.network.expose("c", port, target, address=address)
        await lab.dial(host=address, port=port)
        await until(lambda: [(flow.source, flow.target) for flow in lab.network.connections] == [("a", "c")])

    run(scenario)


def test_delay_is_one_way_and_per_direction() -> None:
    async def scenario(lab: NetworkLab) -> None:
        streams = await lab.dial()
        await round_trip(streams)
        lab.network.set_link("a", "b", LinkPolicy(delay_s=0.03))
        one_way = await measure_fastest_round_trip(streams, 0.058)
        lab.network.set_link("b", "a", LinkPolicy(delay_s=0.05))
        both = await measure_fastest_round_trip(streams, 0.110)
        assert one_way >= 0.029
        assert both >= 0.079

    run(scenario)


def test_handshake_costs_one_round_trip() -> None:
    async def scenario(lab: NetworkLab) -> None:
        lab.network.set_link("a", "b", LinkPolicy(delay_s=0.03))
        lab.network.set_link("b", "a", LinkPolicy(delay_s=0.02))
        durations_s = [1.0]
        while durations_s[-1] >= 0.149:  # Three round trips would take 0.15 s.
            start = time.perf_counter()
            await round_trip(await lab.dial())
            durations_s.append(time.perf_counter() - start)
        assert min(durations_s) >= 0.099

    run(scenario)


def test_jitter_preserves_order() -> None:
    async def scenario(lab: NetworkLab) -> None:
        lab.network.set_link("a", "b", LinkPolicy(delay_s=0.01, jitter_s=0.01))
        reader, writer = await lab.dial()
        sent = b""
        for i in range(200):
            piece = i.to_bytes(2, "big")
            sent += piece
            writer.write(piece)
            await asyncio.sleep(0.0005)
        assert await reader.readexactly(len(sent)) == sent

    run(scenario)


def test_loss_stalls_for_retransmission_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    stalls_s: list[float] = []
    stall = DirectedLink.sample_retransmission_delay_s

    def record_stall(link: DirectedLink, size: int, round_trip_s: float) -> float:
        stalls_s.append(stall(link, size, round_trip_s))
        return stalls_s[-1]

    monkeypatch.setattr(DirectedLink, "sample_retransmission_delay_s", record_stall)

    async def scenario(lab: NetworkLab) -> None:
        streams = await lab.dial()
        await round_trip(streams)
        lab.network.set_link("a", "b", LinkPolicy(loss=0.3))
        stalls_s.clear()
        durations_s = [
            await round_trip(streams) for _ in range(20)
        ]  # none lost: 0.7 ** 20, once in 1 250 seeds
        assert len(stalls_s) == len(durations_s) and any(stalls_s)
        assert all(at_least in (0.0, 0.2) or at_least >= 0.6 for at_least in stalls_s)
        assert all(t >= at_least for t, at_least in zip(durations_s, stalls_s, strict=True))

    run(scenario)


def test_partition_holds_data_until_healed() -> None:
    async def scenario(lab: NetworkLab) -> None:
        reader, writer = await lab.dial()
        await round_trip((reader, writer))
        lab.network.set_link("a", "b", CUT)
        writer.write(b"held")
        assert await receives_nothing(reader, 0.3)
        assert bytes(lab.received) == b"ping"
        lab.network.set_link("a", "b", LinkPolicy())
        assert await reader.readexactly(4) == b"held"

    run(scenario)


def test_in_flight_data_survives_partition(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    fed_chunks: list[bytes] = []
    feed = Pipe.feed
    monkeypatch.setattr(Pipe, "feed", lambda pipe, data: (fed_chunks.append(data), feed(pipe, data)))

    async def scenario(lab: NetworkLab) -> None:
        reader, writer = await lab.dial()
        await round_trip((reader, writer))
        slow = LinkPolicy(delay_s=0.3)
        lab.network.set_link("a", "b", slow)
        writer.write(b"left")
        await until(lambda: b"left" in fed_chunks)
        lab.network.set_link("a", "b", replace(slow, cut=True))
        writer.write(b"late")
        assert await reader.readexactly(4) == b"left"
        assert await receives_nothing(reader, 0.5)
        assert bytes(lab.received) == b"pingleft"
        lab.network.set_link("a", "b", slow)
        assert await reader.readexactly(4) == b"late"

    run(scenario)


def test_mtu_black_hole_blocks_large_chunks() -> None:
    async def scenario(lab: NetworkLab) -> None:
        lab.network.set_link("a", "b", LinkPolicy(largest_bytes=100))
        reader, writer = await lab.dial()
        await round_trip((reader, writer))
        writer.write(b"x" * 200)
        assert await receives_nothing(reader, 0.3)
        await round_trip(await lab.dial())
        lab.network.set_link("a", "b", LinkPolicy())
        assert await reader.readexactly(200) == b"x" * 200

    run(scenario)


def test_partition_can_be_one_way() -> None:
    async def scenario(lab: NetworkLab) -> None:
        reader, writer = await lab.dial()
        await round_trip((reader, writer))
        lab.network.set_link("b", "a", CUT)
        writer.write(b"heard")
        await until(lambda: bytes(lab.received) == b"pingheard")
        assert await receives_nothing(reader, 0.2)

    run(scenario)


def test_partition_does_not_affect_third_machine() -> None:
    async def scenario(lab: NetworkLab) -> None:
        lab.network.set_link("a", "b", CUT)
        await round_trip(await lab.dial(C_HOST))

    run(scenario)


def test_handshake_completes_after_partition_heals() -> None:
    async def scenario(lab: NetworkLab) -> None:
        lab.network.set_link("b", "a", CUT)
        reader, writer = await lab.dial()
        writer.write(b"late")
        assert await receives_nothing(reader, 0.3)
        assert lab.peers == []
        lab.network.set_link("b", "a", LinkPolicy())
        assert await reader.readexactly(4) == b"late"

    run(scenario)


def test_abandoned_connection_delivers_no_data() -> None:
    async def scenario(lab: NetworkLab) -> None:
        lab.network.set_link("a", "b", CUT)
        _, writer = await lab.dial()
        writer.write(b"ghost")
        await writer.drain()
        writer.close()
        await until(lambda: lab.network.connections == [])
        lab.network.set_link("a", "b", LinkPolicy())
        await round_trip(await lab.dial())
        assert bytes(lab.received) == b"ping"

    run(scenario)


def test_powered_off_machine_hangs_connections() -> None:
    async def scenario(lab: NetworkLab) -> None:
        old = await lab.dial()
        await round_trip(old)
        lab.network.power("b", False)
        await lab.network.withdraw("b", lab.port)
        old[1].write(b"anyone?")
        assert await receives_nothing(old[0], 0.2)
        new = await lab.dial()
        assert await receives_nothing(new[0], 0.2)
        assert bytes(lab.received).startswith(b"ping")
        assert b"anyone?" not in lab.received

    run(scenario)


def test_withdrawn_port_hangs_after_power_off() -> None:
    async def scenario(lab: NetworkLab) -> None:
        await lab.network.withdraw("b", lab.port)
        lab.network.power("b", False)
        streams: list[Streams] = []

        async def connect_with_retry() -> None:
            while not streams:
                try:
                    streams.append(await lab.dial())
                except ConnectionRefusedError:
                    await asyncio.sleep(0.01)

        await connect_with_retry()
        assert await receives_nothing(streams[0][0], 0.2)

    run(scenario)


def test_power_on_resets_old_connections() -> None:
    async def scenario(lab: NetworkLab) -> None:
        reader, writer = await lab.dial()
        await round_trip((reader, writer))
        lab.network.power("b", False)
        assert await receives_nothing(reader, 0.1)
        lab.network.power("b", True)
        with pytest.raises(ConnectionResetError):
            await reader.read(1)
        await round_trip(await lab.dial())

    run(scenario)


def test_withdrawn_port_refuses_connections() -> None:
    async def scenario(lab: NetworkLab) -> None:
        await lab.network.withdraw("b", lab.port)
        with pytest.raises(ConnectionRefusedError):
            await lab.dial()

    run(scenario)


def test_dead_internal_server_resets_connection() -> None:
    async def scenario(lab: NetworkLab) -> None:
        port = free_port(B_HOST)
        await lab.network.expose("b", port, ("127.0.0.1", free_port()))
        reader, _ = await lab.dial(port=port)
        with pytest.raises(ConnectionResetError):
            await reader.read(1)

    run(scenario)


def test_half_closed_connection_receives_response() -> None:
    async def scenario(lab: NetworkLab) -> None:
        lab.network.set_link("a", "b", LinkPolicy(delay_s=0.02))
        reader, writer = await lab.dial()
        writer.write(b"question")
        writer.write_eof()
        assert await reader.read() == b"question"
        await until(lambda: lab.network.connections == [])

    run(scenario)


def test_client_reset_reaches_server() -> None:
    async def scenario(lab: NetworkLab) -> None:
        import socket
        import struct

        _reader, writer = streams = await lab.dial()
        await round_trip(streams)
        sock = writer.get_extra_info("socket")
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        writer.transport.abort()
        await until(lambda: bytes(lab.received).endswith(b"<reset>"))
        await until(lambda: lab.network.connections == [])

    run(scenario)


def test_partition_applies_backpressure() -> None:
    async def scenario(lab: NetworkLab) -> None:
        reader, writer = await lab.dial()
        await round_trip((reader, writer))
        lab.network.set_link("a", "b", CUT)
        blob = b"z" * (1 << 20)
        sent = 0
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(1):
                while sent < 1 << 30:
                    writer.write(blob)
                    await writer.drain()
                    sent += len(blob)
        assert sent < 64 << 20

    run(scenario)


def test_unimpaired_link_is_fast() -> None:
    async def scenario(lab: NetworkLab) -> None:
        streams = await lab.dial()
        await measure_fastest_round_trip(streams, 0.002)  # both directions; 0.13 ms on an idle machine
        size = 50_000_000
        reader, writer = streams

        async def send() -> None:
            blob = b"x" * 500_000
            for _ in range(size // len(blob)):
                writer.write(blob)
                await writer.drain()

        sending = asyncio.create_task(send())
        await reader.readexactly(size)
        await sending

    run(scenario)


def test_port_conflict_error_names_address() -> None:
    async def scenario(lab: NetworkLab) -> None:
        other = await asyncio.start_server(lambda r, w: None, C_HOST, 0)
        port = other.sockets[0].getsockname()[1]
        with pytest.raises(PortTaken, match=rf"c cannot listen on {C_HOST}:{port}"):
            await lab.network.expose("c", port, ("127.0.0.1", 1))
        other.close()

    run(scenario)


def test_unknown_machine_error_lists_machines() -> None:
    async def scenario(lab: NetworkLab) -> None:
        with pytest.raises(ValueError, match=r"machine 'd'.*a, b, c"):
            lab.network.set_link("a", "d", CUT)

    run(scenario)


@pytest.mark.parametrize("bad", [{"delay_s": -1}, {"loss": 1.0}, {"loss": -0.1}])
def test_out_of_range_link_policy_is_rejected(bad: dict[str, float]) -> None:
    with pytest.raises(ValueError, match="link"):
        LinkPolicy(**bad)  # type: ignore[arg-type]


def test_retransmission_interval_doubles() -> None:
    """Linux: first retransmission after RTO = 200 ms, each gap twice the last (tcp_retries2 schedule)."""
    assert next_retransmission(0, 0.1, 0.2) == pytest.approx(0.2)
    assert next_retransmission(0, 0.3, 0.2) == pytest.approx(0.6)
    assert next_retransmission(0, 10.0, 0.2) == pytest.approx(12.6)
    assert next_retransmission(0, 1000, 0.2) - next_retransmission(0, 900, 0.2) == pytest.approx(120)
