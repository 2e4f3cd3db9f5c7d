"""Questions that are waited for only so long: each on a thread of its own, which is left behind when time is over."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Iterable, Sized
from contextlib import suppress
from math import inf
from typing import Any, Generic, TypeVar

T = TypeVar("T")


class Response(Generic[T]):
    """What an answer has given so far.

    `ended` says that nothing more will come, `error` what the answer broke off with. Of parts with a length only the
    last are kept where together they are longer than `most`; `left_out` says that there were others.
    """

    def __init__(self, most: float = inf) -> None:
        self.parts: deque[T] = deque()
        self.left_out = False
        self._most = most
        self._length = 0
        self.ended = False
        self.error: Exception | None = None
        self._lock = threading.Lock()
        self._enough = threading.Event()

    def hear(self, ask: Callable[[], Iterable[T]]) -> None:
        """Takes the parts of an answer, until nobody waits for them any more."""
        error = None
        try:
            for part in ask():
                with self._lock:
                    if self._enough.is_set():
                        return
                    self._take(part)
        except (
            Exception
        ) as raised:  # a client may raise anything, and another's answer must not suffer from it
            error = raised
        with self._lock:
            if not self._enough.is_set():
                self.ended = True
                self.error = error
                self._enough.set()

    def _take(self, part: T) -> None:
        self.parts.append(part)
        if self._most < inf and isinstance(part, Sized):
            self._length += len(part)
            while self._length > self._most and len(self.parts) > 1:
                self._length -= len(self.parts.popleft())  # type: ignore[arg-type]
                self.left_out = True

    def wait(self, seconds: float) -> None:
        """Waits for the end of the answer, but not longer: what comes later is not taken."""
        self._enough.wait(max(0.0, seconds))
        self.stop()

    def stop(self) -> None:
        """Lets go of whoever waits."""
        with self._lock:
            self._enough.set()


class BackgroundCall:
    """Asks, each question by itself; `stop` ends all waiting, and whoever asks later gets nothing."""

    def __init__(self) -> None:
        self.stopped = False
        self._waiting: set[Response[Any]] = set()
        self._lock = threading.Lock()

    def ask(self, question: Callable[[], Iterable[T]], seconds: float, most: float = inf) -> Response[T]:
        """Gives what has been answered when the answer ends, or the time is over; see `Response` for `most`."""
        heard: Response[T] = Response(most)
        with self._lock:
            if self.stopped:
                return heard
            self._waiting.add(heard)
        with suppress(RuntimeError):  # no thread can be started: then nothing is heard
            threading.Thread(target=heard.hear, args=(question,), name="evidence", daemon=True).start()
            heard.wait(seconds)
        with self._lock:
            self._waiting.discard(heard)
        return heard

    def stop(self) -> None:
        """Ends all waiting."""
        with self._lock:
            self.stopped = True
            for heard in self._waiting:
                heard.stop()
