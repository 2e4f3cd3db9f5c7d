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

from aiohttp import web

if TYPE_CHECKING:
    from meshlab.emulate.kubernetes.node.streaming import Connect

PROTOCOL = "SPDY/3.1+portforward.k8s.io"
_CONTROL_FRAME_PREFIX = 0x8003_0000
"""The control bit and version 3, followed by the frame type. A data frame starts with its stream ID."""
_SYN_STREAM = 1
_SYN_REPLY = 2
_RESET = 3
_PING = 6
_FIN = 1
_DICTIONARY_WORDS = (
    "options,head,post,put,delete,trace,accept,accept-charset,accept-encoding,accept-language,accept-ranges,age,allow,"
    "authorization,cache-control,connection,content-base,content-encoding,content-language,content-length,"
    "content-location,content-md5,content-range,content-type,date,etag,expect,expires,from,host,if-match,"
    "if-modified-since,if-none-match,if-range,if-unmodified-since,last-modified,location,max-forwards,pragma,"
    "proxy-authenticate,proxy-authorization,range,referer,retry-after,server,te,trailer,transfer-encoding,upgrade,"
    "user-agent,vary,via,warning,www-authenticate,method,get,status,200 OK,version,HTTP/1.1,url,public,set-cookie,"
    "keep-alive,origin"
)
_HEADER_COMPRESSION_DICTIONARY = b"".join(
    struct.pack(">I", len(word)) + word.encode() for word in _DICTIONARY_WORDS.split(",")
) + (
    b"100101201202205206300302303304305306307402405406407408409410411412413414415416417502504505"
    b"203 Non-Authoritative Information204 No Content301 Moved Permanently400 Bad Request401 Unauthorized"
    b"403 Forbidden404 Not Found500 Internal Server Error501 Not Implemented503 Service Unavailable"
    b"Jan Feb Mar Apr May Jun Jul Aug Sept Oct Nov Dec 00:00:00 Mon, Tue, Wed, Thu, Fri, Sat, Sun, GMT"
    b"chunked,text/html,image/png,image/jpg,image/gif,application/xml,application/xhtml+xml,text/plain,"
    b"text/javascript,publicprivatemax-age=gzip,deflate,sdchcharset=utf-8charset=iso-8859-1,utf-,*,enq=0."
)


def is_requested(request: web.Request) -> bool:
    """Return whether the request offers the SPDY tunnel subprotocol."""
    return PROTOCOL in request.headers.get("Sec-WebSocket-Protocol", "")


async def tunnel(request: web.Request, connect: Connect) -> web.StreamResponse:
    """Connect each client stream to the pod until the client disconnects."""
    socket = web.WebSocketResponse(protocols=(PROTOCOL,))
    await socket.prepare(request)
    session = _SpdySession(socket, connect)
    buffer = bytearray()
    try:
        with contextlib.suppress(ConnectionError):
            async for message in socket:
                buffer += message.data if isinstance(message.data, bytes) else b""
                for frame in _consume_frames(buffer):
                    await session.handle_frame(*frame)
    finally:
        session.close()
    return socket


def _consume_frames(buffer: bytearray) -> Iterator[tuple[int, int, bytes]]:
    """Remove complete frames from the buffer and yield each as (first word, flags, payload)."""
    # The header is two 32-bit words. The second has 8 bits of flags and a 24-bit payload length.
    while len(buffer) >= 8:
        first_word, second_word = struct.unpack_from(">II", buffer)
        end = 8 + (second_word & 0xFFFFFF)
        if len(buffer) < end:
            return
        payload = bytes(buffer[8:end])
        del buffer[:end]
        yield first_word, second_word >> 24, payload


def _parse_headers(block: bytes) -> dict[str, str]:
    strings = []
    # Skip the pair count. Each name and value follows its 4-byte length.
    offset = 4
    while offset < len(block):
        (length,) = struct.unpack_from(">I", block, offset)
        strings.append(block[offset + 4 : offset + 4 + length].decode())
        offset += 4 + length
    return dict(zip(strings[::2], strings[1::2], strict=True))


class _SpdySession:
    """The streams of one websocket."""

    def __init__(self, socket: web.WebSocketResponse, connect: Connect) -> None:
        self._socket = socket
        self._connect = connect
        self._decompressor = zlib.decompressobj(zdict=_HEADER_COMPRESSION_DICTIONARY)
        self._compressor = zlib.compressobj(zdict=_HEADER_COMPRESSION_DICTIONARY)
        self._error_streams: dict[str, int] = {}
        """The ID of each error stream that awaits its data stream, by request ID."""
        self._open_streams: dict[int, tuple[asyncio.StreamWriter, asyncio.Task[None]]] = {}

    async def handle_frame(self, first_word: int, flags: int, payload: bytes) -> None:
        if first_word == _CONTROL_FRAME_PREFIX | _SYN_STREAM:
            # The stream ID starts the 10 fixed bytes that precede the compressed headers.
            await self._open_stream(
                int.from_bytes(payload[:4]), _parse_headers(self._decompressor.decompress(payload[10:]))
            )
        elif first_word == _CONTROL_FRAME_PREFIX | _PING:
            await self._send(first_word, payload)
        elif first_word == _CONTROL_FRAME_PREFIX | _RESET:
            self._close_stream(int.from_bytes(payload[:4]))
        elif first_word in self._open_streams:
            writer = self._open_streams[first_word][0]
            with contextlib.suppress(OSError):  # The pod closed the connection; the relay task reports that.
                writer.write(payload)
                await writer.drain()
                if flags & _FIN:
                    writer.write_eof()

    async def _open_stream(self, stream: int, headers: dict[str, str]) -> None:
        empty_headers = self._compressor.compress(bytes(4)) + self._compressor.flush(zlib.Z_SYNC_FLUSH)
        await self._send(_CONTROL_FRAME_PREFIX | _SYN_REPLY, stream.to_bytes(4) + empty_headers)
        if headers["streamtype"] == "error":
            self._error_streams[headers["requestid"]] = stream
            return
        error_stream = self._error_streams.pop(headers["requestid"])
        try:
            reader, writer = await self._connect(int(headers["port"]))
        except (OSError, TimeoutError) as error:
            await self._send(
                error_stream, f"error forwarding port {headers['port']} to pod: {error}".encode(), _FIN
            )
            await self._send(stream, b"", _FIN)
            return
        self._open_streams[stream] = (
            writer,
            asyncio.create_task(self._relay_from_pod(reader, stream, error_stream)),
        )

    async def _relay_from_pod(self, reader: asyncio.StreamReader, stream: int, error_stream: int) -> None:
        with contextlib.suppress(ConnectionError):
            while data := await reader.read(32768):
                await self._send(stream, data)
        with contextlib.suppress(ConnectionError):
            for stream_id in (stream, error_stream):
                await self._send(stream_id, b"", _FIN)
        self._open_streams.pop(stream)[0].close()

    async def _send(self, first_word: int, payload: bytes, flags: int = 0) -> None:
        await self._socket.send_bytes(struct.pack(">II", first_word, flags << 24 | len(payload)) + payload)

    def _close_stream(self, stream: int) -> None:
        if stream in self._open_streams:
            writer, relay_task = self._open_streams.pop(stream)
            relay_task.cancel()
            writer.close()

    def close(self) -> None:
        for stream in list(self._open_streams):
            self._close_stream(stream)
