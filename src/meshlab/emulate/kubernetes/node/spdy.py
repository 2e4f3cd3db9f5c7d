"""The ``kubectl port-forward`` protocol: SPDY/3.1 tunnelled through a WebSocket (KEP-4006).

For each connection, kubectl opens an error stream and then a data stream with the same ``requestid``. For the
frame format and the header dictionary, see "SPDY Protocol - Draft 3.1", 2.2 and 2.6.
"""

from __future__ import annotations

import asyncio
import contextlib
import struct
import zlib
from collections.abc import Iterator
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from aiohttp import web

    from meshlab.emulate.kubernetes.node.streaming import Connect

PROTOCOL = "SPDY/3.1+portforward.k8s.io"
_CONTROL = 0x8003_0000
_SYN_STREAM = 1
_SYN_REPLY = 2
_RESET = 3
_PING = 6
_FIN = 1
_WORDS = (
    "options,head,post,put,delete,trace,accept,accept-charset,accept-encoding,accept-language,accept-ranges,age,allow,"
    "authorization,cache-control,connection,content-base,content-encoding,content-language,content-length,"
    "content-location,content-md5,content-range,content-type,date,etag,expect,expires,from,host,if-match,"
    "if-modified-since,if-none-match,if-range,if-unmodified-since,last-modified,location,max-forwards,pragma,"
    "proxy-authenticate,proxy-authorization,range,referer,retry-after,server,te,trailer,transfer-encoding,upgrade,"
    "user-agent,vary,via,warning,www-authenticate,method,get,status,200 OK,version,HTTP/1.1,url,public,set-cookie,"
    "keep-alive,origin"
)
_DICTIONARY = b"".join(struct.pack(">I", len(word)) + word.encode() for word in _WORDS.split(",")) + (
    b"100101201202205206300302303304305306307402405406407408409410411412413414415416417502504505"
    b"203 Non-Authoritative Information204 No Content301 Moved Permanently400 Bad Request401 Unauthorized"
    b"403 Forbidden404 Not Found500 Internal Server Error501 Not Implemented503 Service Unavailable"
    b"Jan Feb Mar Apr May Jun Jul Aug Sept Oct Nov Dec 00:00:00 Mon, Tue, Wed, Thu, Fri, Sat, Sun, GMT"
    b"chunked,text/html,image/png,image/jpg,image/gif,application/xml,application/xhtml+xml,text/plain,"
    b"text/javascript,publicprivatemax-age=gzip,deflate,sdchcharset=utf-8charset=iso-8859-1,utf-,*,enq=0."
)


def wanted(request: web.Request) -> bool:
    """Return whether the request offers the SPDY tunnel subprotocol."""
    return PROTOCOL in request.headers.get("Sec-WebSocket-Protocol", "")


async def tunnel(request: web.Request, connect: Connect) -> web.StreamResponse:
    """Connect each client stream to the pod until the client disconnects."""
    from aiohttp import web

    socket = web.WebSocketResponse(protocols=(PROTOCOL,))
    await socket.prepare(request)
    session = _Session(socket, connect)
    buffer = bytearray()
    try:
        with contextlib.suppress(ConnectionError):
            async for message in socket:
                buffer += message.data if isinstance(message.data, bytes) else b""
                for frame in _frames(buffer):
                    await session.take(*frame)
    finally:
        session.end()
    return socket


def _frames(unread: bytearray) -> Iterator[tuple[int, int, bytes]]:
    """Remove complete frames from the buffer and yield each as (first word, flags, payload)."""
    while len(unread) >= 8:
        first_word, second_word = struct.unpack_from(">II", unread)
        end = 8 + (second_word & 0xFFFFFF)
        if len(unread) < end:
            return
        payload = bytes(unread[8:end])
        del unread[:end]
        yield first_word, second_word >> 24, payload


def _headers(block: bytes) -> dict[str, str]:
    strings = []
    offset = 4
    while offset < len(block):
        (length,) = struct.unpack_from(">I", block, offset)
        strings.append(block[offset + 4 : offset + 4 + length].decode())
        offset += 4 + length
    return dict(zip(strings[::2], strings[1::2], strict=True))


class _Session:
    """The streams of one websocket."""

    def __init__(self, socket: web.WebSocketResponse, connect: Connect) -> None:
        self._socket = socket
        self._connect = connect
        self._unpack = zlib.decompressobj(zdict=_DICTIONARY)
        self._pack = zlib.compressobj(zdict=_DICTIONARY)
        self._for_errors: dict[str, int] = {}
        self._open: dict[int, tuple[asyncio.StreamWriter, asyncio.Task[None]]] = {}

    async def take(self, first: int, flags: int, held: bytes) -> None:
        if first == _CONTROL | _SYN_STREAM:
            await self._opened(int.from_bytes(held[:4]), _headers(self._unpack.decompress(held[10:])))
        elif first == _CONTROL | _PING:
            await self._send(first, held)
        elif first == _CONTROL | _RESET:
            self._close(int.from_bytes(held[:4]))
        elif first in self._open:
            writer = self._open[first][0]
            with contextlib.suppress(OSError):  # The pod closed the connection; the relay task reports that.
                writer.write(held)
                await writer.drain()
                if flags & _FIN:
                    writer.write_eof()

    async def _opened(self, stream: int, said: dict[str, str]) -> None:
        empty_headers = self._pack.compress(bytes(4)) + self._pack.flush(zlib.Z_SYNC_FLUSH)
        await self._send(_CONTROL | _SYN_REPLY, stream.to_bytes(4) + empty_headers)
        if said["streamtype"] == "error":
            self._for_errors[said["requestid"]] = stream
            return
        error_stream = self._for_errors.pop(said["requestid"])
        try:
            reader, writer = await self._connect(int(said["port"]))
        except (OSError, TimeoutError) as error:
            await self._send(
                error_stream, f"error forwarding port {said['port']} to pod: {error}".encode(), _FIN
            )
            await self._send(stream, b"", _FIN)
            return
        self._open[stream] = writer, asyncio.create_task(self._answers(reader, stream, error_stream))

    async def _answers(self, reader: asyncio.StreamReader, stream: int, errors: int) -> None:
        with contextlib.suppress(ConnectionError):
            while data := await reader.read(32768):
                await self._send(stream, data)
        with contextlib.suppress(ConnectionError):
            for stream_id in (stream, errors):
                await self._send(stream_id, b"", _FIN)
        self._open.pop(stream)[0].close()

    async def _send(self, first: int, held: bytes, flags: int = 0) -> None:
        await self._socket.send_bytes(struct.pack(">II", first, flags << 24 | len(held)) + held)

    def _close(self, stream: int) -> None:
        if stream in self._open:
            writer, relay_task = self._open.pop(stream)
            relay_task.cancel()
            writer.close()

    def end(self) -> None:
        for stream in list(self._open):
            self._close(stream)
