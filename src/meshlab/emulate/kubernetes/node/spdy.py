"""Ports of a pod as `kubectl port-forward` asks for them: SPDY/3.1 inside a websocket (Kubernetes' KEP-4006).

For each connection kubectl opens two streams with one ``requestid``: first one for errors, then one for the data.
Frames and the dictionary of their headers: "SPDY Protocol - Draft 3.1", 2.2 and 2.6.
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
    """Whether a request is kubectl's."""
    return PROTOCOL in request.headers.get("Sec-WebSocket-Protocol", "")


async def tunnel(request: web.Request, connect: Connect) -> web.StreamResponse:
    """Joins each of the client's streams with a connection to the pod, until the client goes."""
    from aiohttp import web

    socket = web.WebSocketResponse(protocols=(PROTOCOL,))
    await socket.prepare(request)
    session = _Session(socket, connect)
    unread = bytearray()
    try:
        with contextlib.suppress(ConnectionError):
            async for message in socket:
                unread += message.data if isinstance(message.data, bytes) else b""
                for frame in _frames(unread):
                    await session.take(*frame)
    finally:
        session.end()
    return socket


def _frames(unread: bytearray) -> Iterator[tuple[int, int, bytes]]:
    """Takes the whole frames off some bytes; gives of each its first word, its flags and what it holds."""
    while len(unread) >= 8:
        first, second = struct.unpack_from(">II", unread)
        end = 8 + (second & 0xFFFFFF)
        if len(unread) < end:
            return
        held = bytes(unread[8:end])
        del unread[:end]
        yield first, second >> 24, held


def _headers(block: bytes) -> dict[str, str]:
    words = []
    at = 4
    while at < len(block):
        (length,) = struct.unpack_from(">I", block, at)
        words.append(block[at + 4 : at + 4 + length].decode())
        at += 4 + length
    return dict(zip(words[::2], words[1::2], strict=True))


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
            with contextlib.suppress(OSError):  # the pod has ended this one, which its answers tell
                writer.write(held)
                await writer.drain()
                if flags & _FIN:
                    writer.write_eof()

    async def _opened(self, stream: int, said: dict[str, str]) -> None:
        none = self._pack.compress(bytes(4)) + self._pack.flush(zlib.Z_SYNC_FLUSH)
        await self._send(_CONTROL | _SYN_REPLY, stream.to_bytes(4) + none)
        if said["streamtype"] == "error":
            self._for_errors[said["requestid"]] = stream
            return
        errors = self._for_errors.pop(said["requestid"])
        try:
            reader, writer = await self._connect(int(said["port"]))
        except (OSError, TimeoutError) as error:
            await self._send(errors, f"error forwarding port {said['port']} to pod: {error}".encode(), _FIN)
            await self._send(stream, b"", _FIN)
            return
        self._open[stream] = writer, asyncio.create_task(self._answers(reader, stream, errors))

    async def _answers(self, reader: asyncio.StreamReader, stream: int, errors: int) -> None:
        with contextlib.suppress(ConnectionError):
            while data := await reader.read(32768):
                await self._send(stream, data)
        with contextlib.suppress(ConnectionError):
            for one in (stream, errors):
                await self._send(one, b"", _FIN)
        self._open.pop(stream)[0].close()

    async def _send(self, first: int, held: bytes, flags: int = 0) -> None:
        await self._socket.send_bytes(struct.pack(">II", first, flags << 24 | len(held)) + held)

    def _close(self, stream: int) -> None:
        if stream in self._open:
            writer, answering = self._open.pop(stream)
            answering.cancel()
            writer.close()

    def end(self) -> None:
        for stream in list(self._open):
            self._close(stream)
