"""Wrap Omni's gRPC handlers with authentication, fault injection and error mapping."""

from collections.abc import AsyncIterator, Callable
from typing import Any, Protocol

from meshlab.emulate.cosi.store import ResourceConflictError
from meshlab.emulate.network.api_faults import ApiFault
from meshlab.emulate.talos.api.errors import TalosRpcError, call_with_fault, from_exception
from meshlab.live import rpc

Authenticator = Callable[[str, Any, Any], str]
"""Takes (path, request, context), checks signature and role, and returns the identity or raises `TalosRpcError`."""
FaultSampler = Callable[[], ApiFault | None]
"""Returns the fault to inject into the next call, if any."""


class OmniServiceHandler(Protocol):
    """A service implementation. Each method takes the request, the gRPC context and the caller's identity."""

    signed: bool
    """Whether calls must be signed."""


def wrap_service(
    authenticate: Authenticator,
    sample_fault: FaultSampler,
    service: Any,
    *implementations: OmniServiceHandler,
) -> dict[str, Any]:
    """Return the wrapped methods of a service's implementations, by name.

    Faults are injected only into signed calls, so machine provisioning is unaffected.
    """
    wrapped = {}
    for method, path, _, _ in rpc.iter_methods(service):
        wrap = _wrap_stream if method.server_streaming else _wrap_unary
        for implementation in implementations:
            if handler := getattr(implementation, method.name, None):
                guards = (
                    (authenticate, sample_fault)
                    if implementation.signed
                    else (_allow_anonymous, lambda: None)
                )
                wrapped[method.name] = wrap(*guards, path, handler)
    return wrapped


def _allow_anonymous(path: str, request: Any, context: Any) -> str:
    return ""


def _wrap_unary(authenticate: Authenticator, sample_fault: FaultSampler, path: str, handler: Any) -> Any:
    async def call(request: Any, context: Any) -> Any:
        try:
            identity = authenticate(path, request, context)
            return await call_with_fault(sample_fault(), lambda: handler(request, context, identity))
        except Exception as error:
            await _abort(context, error)

    return call


def _wrap_stream(authenticate: Authenticator, sample_fault: FaultSampler, path: str, handler: Any) -> Any:
    async def call(request: Any, context: Any) -> AsyncIterator[Any]:
        try:
            identity = authenticate(path, request, context)
            await call_with_fault(sample_fault(), _noop)
            async for item in handler(request, context, identity):
                yield item
        except Exception as error:
            await _abort(context, error)

    return call


async def _noop() -> None:
    """A placeholder handler, for injecting a fault before a stream's first item."""


async def _abort(context: Any, error: Exception) -> None:
    fault = (
        TalosRpcError(error.code, str(error))
        if isinstance(error, ResourceConflictError)
        else from_exception(error)
    )
    await context.abort(fault.status, fault.message)


def get_metadata(context: Any) -> dict[str, list[str]]:
    """Return a call's text metadata, grouped by key."""
    metadata: dict[str, list[str]] = {}
    for key, value in context.invocation_metadata() or ():
        if isinstance(value, str):
            metadata.setdefault(key, []).append(value)
    return metadata
