"""A thread-safe cache that computes each value once."""

import threading
from collections.abc import Callable, Hashable
from typing import Any

_MISSING: Any = object()


class SingleFlightCache:
    """Concurrent callers for the same key wait for the first one's result. Exceptions are not cached."""

    def __init__(self) -> None:
        self._locks: dict[Hashable, threading.Lock] = {}
        self._values: dict[Hashable, Any] = {}

    def get_or_compute[T](self, key: Hashable, compute: Callable[[], T]) -> T:
        with self._locks.setdefault(key, threading.Lock()):
            value: T = self._values.get(key, _MISSING)
            if value is _MISSING:
                value = compute()
                self._values[key] = value
        return value

    def invalidate(self, key: Hashable) -> None:
        self._values.pop(key, None)
