"""The kubelet's exec and port-forward streams over WebSocket (subprotocol v4.channel.k8s.io).

Each message starts with its channel number. Modelled on ``pkg/kubelet/server`` of Kubernetes 1.36. kubectl uses
v5 for exec, which only adds closing stdin, and the ``spdy`` module's protocol for port forwarding.
"""

import asyncio
import contextlib
import json
from collections.abc import Awaitable, Callable

from aiohttp import WSMsgType, web

from meshlab.emulate.network.api_faults import ApiFault
from meshlab.emulate.pods.commands import ExecResult

PROTOCOL = "v4.channel.k8s.io"
_STDOUT_CHANNEL = b"\x01"
_STDERR_CHANNEL = b"\x02"
_STATUS_CHANNEL = b"\x03"
_TLS_HANDSHAKE_WRITES = 2
"""The number of writes a TLS 1.3 client makes before it sends its request."""
Connect = Callable[[int], Awaitable[tuple[asyncio.StreamReader, asyncio.StreamWriter]]]
"""A function that opens a connection to a port of the pod."""


async def stream_exec_result(request: web.Request, result: ExecResult) -> web.StreamResponse:
    """Send a command's output and exit status to the client."""
    socket = web.WebSocketResponse(protocols=("v5.channel.k8s.io", PROTOCOL))
    await socket.prepare(request)
    with contextlib.suppress(ConnectionError):
        for channel, text in ((_STDOUT_CHANNEL, result.output), (_STDERR_CHANNEL, result.errors)):
            if text:
                await socket.send_bytes(channel + text)
        await socket.send_bytes(_STATUS_CHANNEL + json.dumps(_build_exit_status(result.status)).encode())
        await socket.close()
    return socket


def _build_exit_status(code: int) -> dict[str, object]:
    if code == 0:
        return {"metadata": {}, "status": "Success"}
    return {
        "metadata": {},
        "status": "Failure",
        "message": f"command terminated with non-zero exit code: exit status {code}",
        "reason": "NonZeroExitCode",
        "details": {"causes": [{"reason": "ExitCode", "message": str(code)}]},
    }


async def forward_ports(
    request: web.Request, ports: list[int], connect: Connect, fault: ApiFault | None = None
) -> web.StreamResponse:
    """Relay the client's channels to a pod. Channel 2i carries the data of port i, and 2i+1 its errors.

    The traffic is encrypted, so an injected fault can only refuse the connection or drop it before the first
    response.
    """
    socket = web.WebSocketResponse(protocols=(PROTOCOL,))
    await socket.prepare(request)
    writers: dict[int, asyncio.StreamWriter] = {}
    tasks: list[asyncio.Task[None]] = []
    client_writes = 0

    def should_drop() -> bool:
        return fault is not None and client_writes > _TLS_HANDSHAKE_WRITES

    try:
        for index, port in enumerate(ports):
            for channel in (2 * index, 2 * index + 1):
                await socket.send_bytes(bytes([channel]) + port.to_bytes(2, "little"))
            try:
                if fault in (ApiFault.THROTTLED, ApiFault.ERROR_BEFORE_COMMIT):
                    raise ConnectionResetError("connection reset by peer")
                reader, writer = await connect(port)
            except (OSError, TimeoutError) as error:
                await socket.send_bytes(bytes([2 * index + 1]) + str(error).encode())
                continue
            writers[2 * index] = writer
            tasks.append(asyncio.create_task(_relay_from_pod(reader, socket, 2 * index, should_drop)))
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


async def _relay_from_pod(
    reader: asyncio.StreamReader, socket: web.WebSocketResponse, channel: int, should_drop: Callable[[], bool]
) -> None:
    with contextlib.suppress(ConnectionError):
        while (data := await reader.read(65536)) and not should_drop():
            await socket.send_bytes(bytes([channel]) + data)
        await socket.close()
