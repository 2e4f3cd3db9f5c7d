"""A thread-safe cache that computes each value once."""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable
from typing import Any, TypeVar

T = TypeVar("T")
_NONE: Any = object()


class Once:
    """Concurrent callers for the same key wait for the first one's result. Exceptions are not cached."""

    def __init__(self) -> None:
        self._turns: dict[Hashable, threading.Lock] = {}
        self._answers: dict[Hashable, Any] = {}

    def asked(self, question: Hashable, ask: Callable[[], T]) -> T:
        with self._turns.setdefault(question, threading.Lock()):
            value: T = self._answers.get(question, _NONE)
            if value is _NONE:
                value = ask()
                self._answers[question] = value
        return value

    def forget(self, question: Hashable) -> None:
        self._answers.pop(question, None)
