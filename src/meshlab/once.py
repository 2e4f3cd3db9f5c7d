"""Answers that many want at about the same time, each asked for once."""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable
from typing import Any, TypeVar

T = TypeVar("T")
_NONE: Any = object()


class Once:
    """Keeps the answer to each question. Who asks while it is on its way waits for it; a failure is not kept."""

    def __init__(self) -> None:
        self._turns: dict[Hashable, threading.Lock] = {}
        self._answers: dict[Hashable, Any] = {}

    def asked(self, question: Hashable, ask: Callable[[], T]) -> T:
        """Gives the answer, which all who ask share."""
        with self._turns.setdefault(question, threading.Lock()):
            answer: T = self._answers.get(question, _NONE)
            if answer is _NONE:
                answer = self._answers[question] = ask()
        return answer

    def forget(self, question: Hashable) -> None:
        """Has the next one ask again."""
        self._answers.pop(question, None)
