"""Wrap Omni's gRPC handlers with authentication, fault injection and error mapping."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from typing import Any, Protocol

from meshlab.emulate.cosi.store import Conflict
from meshlab.emulate.network.api_faults import Trouble
from meshlab.emulate.talos.api.errors import Fault, from_exception, in_weather
from meshlab.live import rpc

Admit = Callable[[str, Any, Any], str]
"""Takes (path, request, context), checks signature and role, and returns the identity or raises `TalosRpcError`."""
Strikes = Callable[[], Trouble | None]
"""Returns the fault to inject into the next call, if any."""


class Service(Protocol):
    """A service implementation. Each method takes the request, the gRPC context and the caller's identity."""

    signed: bool
    """Whether calls must be signed."""


class _Methods:
    """Holds the wrapped methods of one service."""


def guarded(admit: Admit, strikes: Strikes, service: Any, *implementations: Service) -> Any:
    """Combine the implementations of a service into one object with wrapped methods.

    Faults are injected only into signed calls, so machine provisioning is unaffected.
    """
    wrapped = _Methods()
    for method, path, _, _ in rpc.methods(service):
        wrap = _stream if method.server_streaming else _unary
        for implementation in implementations:
            if handler := getattr(implementation, method.name, None):
                guards = (admit, strikes) if implementation.signed else (_anybody, lambda: None)
                setattr(wrapped, method.name, wrap(*guards, path, handler))
    return wrapped


def _anybody(path: str, request: Any, context: Any) -> str:
    return ""


def _unary(admit: Admit, strikes: Strikes, path: str, behaviour: Any) -> Any:
    async def call(request: Any, context: Any) -> Any:
        try:
            identity = admit(path, request, context)
            return await in_weather(strikes(), lambda: behaviour(request, context, identity))
        except Exception as error:
            await _end(context, error)

    return call


def _stream(admit: Admit, strikes: Strikes, path: str, behaviour: Any) -> Any:
    async def call(request: Any, context: Any) -> AsyncIterator[Any]:
        try:
            identity = admit(path, request, context)
            await in_weather(strikes(), _begun)
            async for item in behaviour(request, context, identity):
                yield item
        except Exception as error:
            await _end(context, error)

    return call


async def _begun() -> None:
    """A placeholder handler, for injecting a fault before a stream's first item."""


async def _end(context: Any, error: Exception) -> None:
    fault = Fault(error.code, str(error)) if isinstance(error, Conflict) else from_exception(error)
    await context.abort(fault.status, fault.message)


def metadata_of(context: Any) -> dict[str, list[str]]:
    """Return a call's text metadata, grouped by key."""
    metadata: dict[str, list[str]] = {}
    for key, value in context.invocation_metadata() or ():
        if isinstance(value, str):
            metadata.setdefault(key, []).append(value)
    return metadata
