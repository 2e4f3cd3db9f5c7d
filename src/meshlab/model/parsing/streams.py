"""Forward-only byte streams that support lookahead and keep the readable part of corrupt input."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

PART = 1 << 20
CUT = "it is truncated"


class Damaged(Exception):
    """The rest of a stream is unreadable. The bytes read so far are valid."""


class Stream:
    """A buffered, forward-only stream over an iterable of chunks.

    If the source raises `CorruptStreamError`, the stream ends and `damage` holds the message. `bytes_read`
    counts the bytes received from the source.
    """

    def __init__(self, parts: Iterable[bytes]) -> None:
        self._parts = iter(parts)
        self._held = b""
        self._at = 0
        self.damage = ""
        self.came = 0

    def peek(self, size: int) -> bytes:
        """Return up to `size` bytes without consuming them."""
        if len(self._held) - self._at < size:
            chunks = [self._held[self._at :]]
            count = len(chunks[0])
            while count < size and (chunk := self._next()):
                chunks.append(chunk)
                count += len(chunk)
            self._held = b"".join(chunks)
            self._at = 0
        return self._held[self._at : self._at + size]

    def take(self, size: int) -> bytes:
        """Consume and return up to `size` bytes."""
        data = self.peek(size)
        self._at += len(data)
        return data

    def parts(self, size: int | None = None) -> Iterator[bytes]:
        """Yield the rest of the stream in chunks, or at most `size` bytes of it."""
        remaining = size
        while remaining is None or remaining > 0:
            if self._at == len(self._held):
                self._held = self._next()
                self._at = 0
                if not self._held:
                    return
            end = len(self._held) if remaining is None else min(self._at + remaining, len(self._held))
            chunk = self._held[self._at : end]
            self._at = end
            remaining = None if remaining is None else remaining - len(chunk)
            yield chunk

    def exactly(self, size: int) -> Iterator[bytes]:
        """Yield `size` bytes in chunks. Raise `CorruptStreamError` if the stream ends early."""
        received = 0
        for chunk in self.parts(size):
            received += len(chunk)
            yield chunk
        if received < size:
            raise Damaged(self.damage or CUT)

    def back(self, data: bytes) -> None:
        """Return unused bytes to the front of the stream."""
        if data:
            self._held = data + self._held[self._at :]
            self._at = 0

    def _next(self) -> bytes:
        if self.damage:
            return b""
        try:
            chunk = next(filter(None, self._parts), b"")
        except Damaged as damage:
            self.damage = str(damage)
            return b""
        self.came += len(chunk)
        return chunk


def matching_lines(expression: Any, data: bytes) -> Iterator[tuple[int, int]]:
    """Yield the start and end offset of each line that matches a compiled byte expression."""
    end = 0
    while end < len(data) and (match := expression.search(data, end)):
        end = data.find(b"\n", match.end()) + 1 or len(data)
        yield data.rfind(b"\n", 0, match.start()) + 1, end
