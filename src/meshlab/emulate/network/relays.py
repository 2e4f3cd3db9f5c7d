"""One TCP connection in the emulated network.

A relay accepts the client's connection and opens a second one to the real server. The two sockets are joined by
one `Pipe` per direction, which applies the link's latency, loss and partitions.
"""

import asyncio
import contextlib
import socket
import struct
from collections.abc import Awaitable, Callable

from meshlab.emulate.network.links import DirectedLink, Pipe, StreamEnd
from meshlab.live.listener import attach_protocol

SYN_RETRIES_S = (1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0)
"""Linux's SYN retransmission intervals. The connection attempt times out after the last one."""

Connect = Callable[[], Awaitable[socket.socket]]
"""Connects to the internal server. Raises `OSError` if its port has been withdrawn."""


class RelaySocket(asyncio.Protocol):
    """One socket of a relay. The relay sets the pipes from and to it."""

    outgoing: Pipe
    incoming: Pipe

    def __init__(self, relay: Relay) -> None:
        self.relay = relay
        self.transport: asyncio.Transport | None = None
        self.eof_delivered = False
        """Whether this socket's EOF has crossed the link to the other side."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.transport = transport
        sock = transport.get_extra_info("socket")
        with contextlib.suppress(OSError):
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def data_received(self, data: bytes) -> None:
        self.outgoing.feed(data)

    def eof_received(self) -> bool:
        if self.relay.is_abandoned(self):
            return False
        self.outgoing.feed_end("eof")
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        self.transport = None
        self.relay.on_connection_lost(self, exc)

    def pause_writing(self) -> None:
        self.incoming.block(True)

    def resume_writing(self) -> None:
        self.incoming.block(False)

    def set_reading_paused(self, paused: bool) -> None:
        if self.transport is None or self.transport.is_closing():
            return
        if paused:
            self.transport.pause_reading()
        else:
            self.transport.resume_reading()

    def reset(self) -> None:
        """Close the socket with a TCP reset."""
        if self.transport is None:
            return
        sock = self.transport.get_extra_info("socket")
        with contextlib.suppress(OSError, AttributeError):
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.transport.abort()


class Relay:
    """A connection from the machine `source` to an exposed port of `target`, over the links of both directions."""

    def __init__(
        self, source: str, target: str, port: int, forward: DirectedLink, reverse: DirectedLink
    ) -> None:
        self.source = source
        self.target = target
        self.port = port
        self.established = False
        self.client = RelaySocket(self)
        self.server = RelaySocket(self)
        self.forward = Pipe(forward, reverse, self.client.set_reading_paused, self.client.reset)
        self.reverse = Pipe(reverse, forward, self.server.set_reading_paused, self.server.reset)
        self.client.outgoing = self.server.incoming = self.forward
        self.server.outgoing = self.client.incoming = self.reverse
        self._task: asyncio.Task[None] | None = None
        self._closed = asyncio.Event()
        self._awaiting_syn_retry = False
        self.severed = False
        """Whether one side was dropped without notifying the other."""

    async def serve(self, client_socket: socket.socket, connect: Connect) -> None:
        """Relay an accepted connection until both sockets are closed."""
        self._task = asyncio.current_task()
        try:
            client = await attach_protocol(client_socket, self.client)
            await self._open(client, connect)
            await self._closed.wait()
        finally:
            self._closed.set()
            self.forward.close()
            self.reverse.close()
            self.reset()

    async def _open(self, client: asyncio.Transport, connect: Connect) -> None:
        """Emulate the TCP handshake, including SYN retries, then connect to the internal server."""
        if not await self._emulate_handshake(self.forward.link, self.reverse.link):
            self.client.reset()
            return
        try:
            server = await attach_protocol(await connect(), self.server)
        except OSError:
            self.client.reset()
            return
        if self.client.transport is None:
            self.server.reset()
            return
        self.established = True
        self.reverse.connect(client, self._make_stream_end_handler(self.client, self.server))
        self.forward.connect(server, self._make_stream_end_handler(self.server, self.client))

    async def _emulate_handshake(self, forward: DirectedLink, reverse: DirectedLink) -> bool:
        for retry_delay_s in (*SYN_RETRIES_S, None):
            if (
                forward.passable
                and reverse.passable
                and not forward.sample_loss()
                and not reverse.sample_loss()
            ):
                round_trip_s = forward.sample_delay_s() + reverse.sample_delay_s()
                if round_trip_s:
                    await asyncio.sleep(round_trip_s)
                return True
            if retry_delay_s is not None:
                self._awaiting_syn_retry = True
                await asyncio.sleep(retry_delay_s)
                self._awaiting_syn_retry = False
        return False

    def _make_stream_end_handler(
        self, receiver: RelaySocket, sender: RelaySocket
    ) -> Callable[[StreamEnd], None]:
        def on_stream_end(stream_end: StreamEnd) -> None:
            if stream_end == "reset":
                receiver.reset()
                return
            sender.eof_delivered = True
            if receiver.eof_delivered:
                self._close()
            elif receiver.transport is not None and receiver.transport.can_write_eof():
                try:
                    receiver.transport.write_eof()
                except OSError:  # The receiver closed concurrently.
                    self._close()

        return on_stream_end

    def _close(self) -> None:
        for side in (self.client, self.server):
            if side.transport is not None:
                side.transport.close()

    def is_abandoned(self, side: RelaySocket) -> bool:
        """Return whether the client is closing before the handshake completed, so that none of its data was sent."""
        return self._awaiting_syn_retry and side is self.client

    def on_connection_lost(self, side: RelaySocket, exc: Exception | None) -> None:
        """Propagate a socket's closure to the other side through the link."""
        side.incoming.close()
        if self._closed.is_set():
            return
        if side is self.client and not self.established and self._task is not None:
            self._task.cancel()
        if self.client.transport is None and self.server.transport is None:
            self._closed.set()
        elif not self.severed:
            side.outgoing.feed_end("reset" if exc is not None or not side.eof_delivered else "eof")

    def sever(self, machine: str) -> None:
        """Drop the side on a machine that lost power, without notifying the other side."""
        if not self.established and machine != self.source:
            return  # The client keeps retrying the handshake.
        self.severed = True
        for side, side_machine in ((self.client, self.source), (self.server, self.target)):
            if side_machine == machine:
                side.reset()

    def reset(self) -> None:
        """Reset both sockets."""
        self.client.reset()
        self.server.reset()
