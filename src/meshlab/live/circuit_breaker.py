"""Fail fast on hosts that have already failed to respond during a probe session."""

import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from meshlab.base.errors import LiveError

MAX_FAILURES = 2
"""A busy machine or network may drop one request, so only the second failure opens the breaker."""


class CircuitBreaker:
    """Count failures per host and remember the last error. An open breaker has no timeout."""

    def __init__(self, max_failures: int = MAX_FAILURES) -> None:
        self._max_failures = max_failures
        self._lock = threading.Lock()
        self._counts: Counter[str] = Counter()
        self._errors: dict[str, LiveError] = {}

    def record_failure(self, host: str, error: LiveError) -> None:
        with self._lock:
            self._counts[host] += 1
            self._errors[host] = error

    def record_success(self, host: str) -> None:
        """Reset the host's count, so that only consecutive failures open the breaker."""
        with self._lock:
            self._counts[host] = 0

    def is_open(self, host: str) -> bool:
        """Return whether the host has reached the failure limit."""
        with self._lock:
            return self._counts[host] >= self._max_failures

    def raise_if_open(self, host: str) -> None:
        """Re-raise the host's last error if it has reached the failure limit."""
        with self._lock:
            if self._counts[host] >= self._max_failures:
                raise self._errors[host].with_traceback(None)


_shared: ContextVar[CircuitBreaker | None] = ContextVar("shared circuit breaker", default=None)


@contextmanager
def share_breaker() -> Iterator[None]:
    """Give one breaker to all connections that are opened in the block, so that a dead host delays it only once.

    The block must only read. A wait for a host would never see it return.
    """
    token = _shared.set(_shared.get() or CircuitBreaker())
    try:
        yield
    finally:
        _shared.reset(token)


def get_shared_breaker() -> CircuitBreaker | None:
    """Return the breaker of the enclosing `share_breaker` block, if there is one."""
    return _shared.get()
