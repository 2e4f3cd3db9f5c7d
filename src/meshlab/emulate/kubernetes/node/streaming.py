"""The kubelet's exec and port-forward streams over WebSocket (subprotocol v4.channel.k8s.io).

Each message starts with its channel number. Modelled on ``pkg/kubelet/server`` of Kubernetes 1.36. kubectl uses
v5 for exec, which only adds closing stdin, and the ``spdy`` module's protocol for port forwarding.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from meshlab.emulate.network.api_faults import Trouble
from meshlab.emulate.pods.commands import Ran

if TYPE_CHECKING:
    from aiohttp import web

PROTOCOL = "v4.channel.k8s.io"
_OUT = b"\x01"
_ERRORS = b"\x02"
_STATUS = b"\x03"
_HANDSHAKE = 2
"""The number of writes a TLS 1.3 client makes before it sends its request."""
Connect = Callable[[int], Awaitable[tuple[asyncio.StreamReader, asyncio.StreamWriter]]]
"""A function that opens a connection to a port of the pod."""


async def execute(request: web.Request, ran: Ran) -> web.StreamResponse:
    """Send a command's output and exit status to the client."""
    from aiohttp import web

    socket = web.WebSocketResponse(protocols=("v5.channel.k8s.io", PROTOCOL))
    await socket.prepare(request)
    with contextlib.suppress(ConnectionError):
        for channel, text in ((_OUT, ran.output), (_ERRORS, ran.errors)):
            if text:
                await socket.send_bytes(channel + text)
        await socket.send_bytes(_STATUS + json.dumps(_status(ran.status)).encode())
        await socket.close()
    return socket


def _status(code: int) -> dict[str, object]:
    if code == 0:
        return {"metadata": {}, "status": "Success"}
    return {
        "metadata": {},
        "status": "Failure",
        "message": f"command terminated with non-zero exit code: exit status {code}",
        "reason": "NonZeroExitCode",
        "details": {"causes": [{"reason": "ExitCode", "message": str(code)}]},
    }


async def forward(
    request: web.Request, ports: list[int], connect: Connect, trouble: Trouble | None = None
) -> web.StreamResponse:
    """Relay the client's channels to a pod. Channel 2i carries the data of port i, and 2i+1 its errors.

    The traffic is encrypted, so an injected fault can only refuse the connection or drop it before the first
    response.
    """
    from aiohttp import WSMsgType, web

    socket = web.WebSocketResponse(protocols=(PROTOCOL,))
    await socket.prepare(request)
    writers: dict[int, asyncio.StreamWriter] = {}
    tasks: list[asyncio.Task[None]] = []
    client_writes = 0

    def should_drop() -> bool:
        return trouble is not None and client_writes > _HANDSHAKE

    try:
        for index, port in enumerate(ports):
            for channel in (2 * index, 2 * index + 1):
                await socket.send_bytes(bytes([channel]) + port.to_bytes(2, "little"))
            try:
                if trouble in (Trouble.THROTTLED, Trouble.FAILED):
                    raise ConnectionResetError("connection reset by peer")
                reader, writer = await connect(port)
            except (OSError, TimeoutError) as error:
                await socket.send_bytes(bytes([2 * index + 1]) + str(error).encode())
                continue
            writers[2 * index] = writer
            tasks.append(asyncio.create_task(_pump(reader, socket, 2 * index, should_drop)))
        async for message in socket:
            if message.type == WSMsgType.BINARY and message.data and message.data[0] in writers:
                client_writes += 1
                writers[message.data[0]].write(message.data[1:])
                await writers[message.data[0]].drain()
    except ConnectionError:
        return socket
    finally:
        for task in tasks:
            task.cancel()
        for writer in writers.values():
            writer.close()
    return socket


async def _pump(
    reader: asyncio.StreamReader, socket: web.WebSocketResponse, channel: int, lost: Callable[[], bool]
) -> None:
    with contextlib.suppress(ConnectionError):
        while (data := await reader.read(65536)) and not lost():
            await socket.send_bytes(bytes([channel]) + data)
        await socket.close()
