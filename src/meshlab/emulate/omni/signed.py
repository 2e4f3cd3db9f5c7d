"""Calls to Omni: signed, answered, or ended in a status."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from typing import Any, Protocol

from meshlab.emulate.cosi.store import Conflict
from meshlab.emulate.network.api_faults import Trouble
from meshlab.emulate.talos.api.errors import Fault, from_exception, in_weather
from meshlab.live import rpc

Admit = Callable[[str, Any, Any], str]
"""Checks a call's signature and role (path, request, context) and returns the identity, or raises a Fault."""
Strikes = Callable[[], Trouble | None]
"""Gives what the weather does to the next call."""


class Service(Protocol):
    """What answers the methods of a service: each takes the request, the context, and who is asking."""

    signed: bool
    """Whether its callers must prove who they are."""


class _Methods:
    """Holds the wrapped methods of one service."""


def guarded(admit: Admit, strikes: Strikes, service: Any, *implementations: Service) -> Any:
    """Wrap each method of a service, whoever implements it: signature first, errors to status codes.

    The weather strikes those who sign, and not the machines.
    """
    found = _Methods()
    for method, path, _, _ in rpc.methods(service):
        wrap = _stream if method.server_streaming else _unary
        for one in implementations:
            if behaviour := getattr(one, method.name, None):
                door = (admit, strikes) if one.signed else (_anybody, lambda: None)
                setattr(found, method.name, wrap(*door, path, behaviour))
    return found


def _anybody(path: str, request: Any, context: Any) -> str:
    return ""


def _unary(admit: Admit, strikes: Strikes, path: str, behaviour: Any) -> Any:
    async def call(request: Any, context: Any) -> Any:
        try:
            who = admit(path, request, context)
            return await in_weather(strikes(), lambda: behaviour(request, context, who))
        except Exception as error:
            await _end(context, error)

    return call


def _stream(admit: Admit, strikes: Strikes, path: str, behaviour: Any) -> Any:
    async def call(request: Any, context: Any) -> AsyncIterator[Any]:
        try:
            who = admit(path, request, context)
            await in_weather(strikes(), _begun)
            async for item in behaviour(request, context, who):
                yield item
        except Exception as error:
            await _end(context, error)

    return call


async def _begun() -> None:
    """A stream is struck before its first item."""


async def _end(context: Any, error: Exception) -> None:
    fault = Fault(error.code, str(error)) if isinstance(error, Conflict) else from_exception(error)
    await context.abort(fault.status, fault.message)


def metadata_of(context: Any) -> dict[str, list[str]]:
    """Give what a caller said beside its request."""
    found: dict[str, list[str]] = {}
    for key, value in context.invocation_metadata() or ():
        if isinstance(value, str):
            found.setdefault(key, []).append(value)
    return found
