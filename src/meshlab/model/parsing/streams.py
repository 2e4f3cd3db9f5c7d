"""Bytes that come once: looked at before they are taken, and had up to where they are damaged."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

PART = 1 << 20
CUT = "it is truncated"


class Damaged(Exception):
    """What comes next cannot be had; the message says why. What came before it is sound."""


class Stream:
    """Bytes that come once.

    It ends where its parts end or are damaged; `damage` says what is wrong then, and `came` how many bytes came.
    """

    def __init__(self, parts: Iterable[bytes]) -> None:
        self._parts = iter(parts)
        self._held = b""
        self._at = 0
        self.damage = ""
        self.came = 0

    def peek(self, size: int) -> bytes:
        """Gives the next bytes, which stay; fewer where it ends."""
        if len(self._held) - self._at < size:
            parts = [self._held[self._at :]]
            count = len(parts[0])
            while count < size and (part := self._next()):
                parts.append(part)
                count += len(part)
            self._held = b"".join(parts)
            self._at = 0
        return self._held[self._at : self._at + size]

    def take(self, size: int) -> bytes:
        """Gives the next bytes and leaves them behind; fewer where it ends."""
        data = self.peek(size)
        self._at += len(data)
        return data

    def parts(self, size: int | None = None) -> Iterator[bytes]:
        """Gives what is left, or so many bytes of it, in parts as they come."""
        left = size
        while left is None or left > 0:
            if self._at == len(self._held):
                self._held = self._next()
                self._at = 0
                if not self._held:
                    return
            end = len(self._held) if left is None else min(self._at + left, len(self._held))
            part = self._held[self._at : end]
            self._at = end
            left = None if left is None else left - len(part)
            yield part

    def exactly(self, size: int) -> Iterator[bytes]:
        """Gives so many bytes in parts, and says where there are fewer."""
        begun = 0
        for part in self.parts(size):
            begun += len(part)
            yield part
        if begun < size:
            raise Damaged(self.damage or CUT)

    def back(self, data: bytes) -> None:
        """Puts bytes back that were taken too many."""
        if data:
            self._held = data + self._held[self._at :]
            self._at = 0

    def _next(self) -> bytes:
        if self.damage:
            return b""
        try:
            part = next(filter(None, self._parts), b"")
        except Damaged as damage:
            self.damage = str(damage)
            return b""
        self.came += len(part)
        return part


def matching_lines(expression: Any, data: bytes) -> Iterator[tuple[int, int]]:
    """Yield the start and end offset of each line that matches a compiled byte expression."""
    end = 0
    while end < len(data) and (match := expression.search(data, end)):
        end = data.find(b"\n", match.end()) + 1 or len(data)
        yield data.rfind(b"\n", 0, match.start()) + 1, end
