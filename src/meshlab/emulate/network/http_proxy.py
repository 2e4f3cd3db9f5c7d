"""Relay the HTTP responses and WebSockets of a backend, for the proxies of the emulated API server and Omni."""

import asyncio
import contextlib
import ssl
from collections.abc import Mapping
from typing import Any

import aiohttp
from aiohttp import web


async def relay_response(
    request: web.Request, upstream: aiohttp.ClientResponse, headers: Mapping[str, str]
) -> web.StreamResponse:
    """Stream a backend's status and body to the caller."""
    response = web.StreamResponse(status=upstream.status, headers=headers)
    await response.prepare(request)
    async for chunk in upstream.content.iter_any():
        await response.write(chunk)
    await response.write_eof()
    return response


def is_websocket_request(request: web.Request) -> bool:
    return "websocket" in request.headers.get("Upgrade", "").lower()


async def proxy_websocket(
    request: web.Request,
    session: aiohttp.ClientSession,
    url: Any,
    context: ssl.SSLContext | bool,
    headers: Mapping[str, str],
) -> web.StreamResponse:
    """Relay the caller's WebSocket to `url` with the same subprotocol, until either side closes.

    Raises
    ------
    aiohttp.ClientError, OSError
        The upstream is unreachable. No response has been sent to the caller yet.
    """
    protocols = [
        word.strip() for word in request.headers.get("Sec-WebSocket-Protocol", "").split(",") if word
    ]
    try:
        upstream = await session.ws_connect(
            url, protocols=protocols, ssl=context, headers=headers, max_msg_size=0
        )
    except aiohttp.WSServerHandshakeError as error:
        return web.Response(status=error.status, text=error.message)
    async with upstream:
        downstream = web.WebSocketResponse(
            protocols=[upstream.protocol] if upstream.protocol else (), max_msg_size=0
        )
        await downstream.prepare(request)
        tasks = {
            asyncio.create_task(_copy_messages(downstream, upstream)),
            asyncio.create_task(_copy_messages(upstream, downstream)),
        }
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
        with contextlib.suppress(ConnectionError):
            await downstream.close()
        return downstream


async def _copy_messages(source: Any, destination: Any) -> None:
    with contextlib.suppress(ConnectionError):
        async for message in source:
            if isinstance(message.data, bytes):
                await destination.send_bytes(message.data)
