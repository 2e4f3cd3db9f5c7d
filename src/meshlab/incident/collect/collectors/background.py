"""Run requests with a timeout, each in a daemon thread that is abandoned if the timeout expires."""

import threading
from collections import deque
from collections.abc import Callable, Iterable, Sized
from contextlib import suppress
from math import inf
from typing import Any


class StreamedResponse[T]:
    """The chunks of a response received so far.

    `ended` is true once the stream has finished, and `error` holds the exception if it failed. When the chunks
    exceed `max_bytes`, the oldest are dropped and `truncated` is set.
    """

    def __init__(self, max_bytes: float = inf) -> None:
        self.chunks: deque[T] = deque()
        self.truncated = False
        self._max_bytes = max_bytes
        self._length = 0
        self.ended = False
        self.error: Exception | None = None
        self._lock = threading.Lock()
        self._done = threading.Event()

    def receive(self, request: Callable[[], Iterable[T]]) -> None:
        """Store the chunks of a response until it ends or `stop` is called."""
        error = None
        try:
            for chunk in request():
                with self._lock:
                    if self._done.is_set():
                        return
                    self._append(chunk)
        except Exception as raised:  # one client's failure must not affect other requests
            error = raised
        with self._lock:
            if not self._done.is_set():
                self.ended = True
                self.error = error
                self._done.set()

    def _append(self, chunk: T) -> None:
        self.chunks.append(chunk)
        if self._max_bytes < inf and isinstance(chunk, Sized):
            self._length += len(chunk)
            while self._length > self._max_bytes and len(self.chunks) > 1:
                self._length -= len(self.chunks.popleft())  # type: ignore[arg-type]
                self.truncated = True

    def wait(self, timeout_s: float) -> None:
        """Wait until the response ends or the timeout expires. Later chunks are discarded."""
        self._done.wait(max(0.0, timeout_s))
        self.stop()

    def stop(self) -> None:
        """Stop receiving and wake the waiting caller."""
        with self._lock:
            self._done.set()


class BackgroundCall:
    """Run requests in separate threads. After `stop`, every request returns an empty response."""

    def __init__(self) -> None:
        self.stopped = False
        self._pending_responses: set[StreamedResponse[Any]] = set()
        self._lock = threading.Lock()

    def run[T](
        self, request: Callable[[], Iterable[T]], timeout_s: float, max_bytes: float = inf
    ) -> StreamedResponse[T]:
        """Return the data received before the timeout. See `StreamedResponse` for `max_bytes`."""
        response: StreamedResponse[T] = StreamedResponse(max_bytes)
        with self._lock:
            if self.stopped:
                return response
            self._pending_responses.add(response)
        with suppress(RuntimeError):  # if no thread can be started, the response stays empty
            threading.Thread(target=response.receive, args=(request,), name="evidence", daemon=True).start()
            response.wait(timeout_s)
        with self._lock:
            self._pending_responses.discard(response)
        return response

    def stop(self) -> None:
        """Stop waiting for all pending requests."""
        with self._lock:
            self.stopped = True
            for response in self._pending_responses:
                response.stop()
