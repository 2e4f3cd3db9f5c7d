"""What a kubelet does over a websocket (subprotocol v4.channel.k8s.io): a command in a container, ports of a pod.

Each message begins with the number of its channel. After ``pkg/kubelet/server`` of Kubernetes 1.36; kubectl asks
for commands by v5, which only adds a way to close their input, and for ports by `spdy`.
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
"""How often a client of TLS 1.3 writes before its request."""
Connect = Callable[[int], Awaitable[tuple[asyncio.StreamReader, asyncio.StreamWriter]]]
"""Opens a connection to a port of the pod."""


async def execute(request: web.Request, ran: Ran) -> web.StreamResponse:
    """Tells what a command wrote, and how it ended."""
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
    """Joins the client's channels with connections to a pod: channel 2i is data of port i, 2i+1 its errors.

    What passes is the pod's own TLS, so trouble can only refuse a connection, or cut it before its first answer.
    """
    from aiohttp import WSMsgType, web

    socket = web.WebSocketResponse(protocols=(PROTOCOL,))
    await socket.prepare(request)
    writers: dict[int, asyncio.StreamWriter] = {}
    tasks: list[asyncio.Task[None]] = []
    sent = 0

    def lost() -> bool:
        return trouble is not None and sent > _HANDSHAKE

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
            tasks.append(asyncio.create_task(_pump(reader, socket, 2 * index, lost)))
        async for message in socket:
            if message.type == WSMsgType.BINARY and message.data and message.data[0] in writers:
                sent += 1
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
