"""gRPC errors returned by the emulated Talos API."""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

from meshlab.emulate.etcd.wire import EtcdError, EtcdUnavailable
from meshlab.emulate.network.api_faults import ApiFault
from meshlab.emulate.talos.etcd import EtcdNotRunningError


class TalosRpcError(Exception):
    """A rejected or failed call. ``code`` is the name of the gRPC status code."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code = code
        self.message = message

    @property
    def status(self) -> Any:
        """The gRPC status code."""
        import grpc

        return grpc.StatusCode[self.code]

    @property
    def go_code(self) -> str:
        """The code as Go writes it: ``FailedPrecondition``."""
        return "".join(word.capitalize() for word in self.code.split("_"))


def from_exception(error: Exception) -> TalosRpcError:
    """Convert an exception to a gRPC error. Unexpected ones become UNKNOWN, like unwrapped errors in Go."""
    if isinstance(error, TalosRpcError):
        return error
    if isinstance(error, EtcdUnavailable | EtcdNotRunningError):
        return TalosRpcError("UNAVAILABLE", str(error))
    if isinstance(error, EtcdError):
        # etcd reports gRPC codes, and 5 is NOT_FOUND.
        return TalosRpcError("NOT_FOUND" if error.code == 5 else "UNKNOWN", str(error))
    return TalosRpcError("UNKNOWN", f"{type(error).__name__}: {error}")


async def call_with_fault(fault: ApiFault | None, handler: Callable[[], Awaitable[Any]]) -> Any:
    """Run a handler, subject to an optional injected fault. A call that reports failure may still take effect."""
    if fault is None:
        return await handler()
    if fault is ApiFault.THROTTLED:
        raise TalosRpcError("RESOURCE_EXHAUSTED", "too many requests")
    if fault is not ApiFault.ERROR_BEFORE_COMMIT:
        with suppress(Exception):  # an error response is lost too
            await handler()
    raise TalosRpcError("UNAVAILABLE", "error reading from server: EOF")
