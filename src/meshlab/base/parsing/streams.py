"""Forward-only byte streams that support lookahead and keep the readable part of corrupt input."""

from collections.abc import Iterable, Iterator
from typing import Any

STREAM_CHUNK_BYTES = 1 << 20
TRUNCATED_REASON = "it is truncated"


class CorruptStreamError(Exception):
    """The rest of a stream is unreadable. The bytes read so far are valid."""


class ByteStream:
    """A buffered, forward-only stream over an iterable of chunks.

    If the source raises `CorruptStreamError`, the stream ends and `damage` holds the message. `bytes_read`
    counts the bytes received from the source.
    """

    def __init__(self, chunks: Iterable[bytes]) -> None:
        self._chunks = iter(chunks)
        self._buffer = b""
        self._offset = 0
        self.damage = ""
        self.bytes_read = 0

    def peek(self, size: int) -> bytes:
        """Return up to `size` bytes without consuming them."""
        if len(self._buffer) - self._offset < size:
            chunks = [self._buffer[self._offset :]]
            count = len(chunks[0])
            while count < size and (chunk := self._fetch_chunk()):
                chunks.append(chunk)
                count += len(chunk)
            self._buffer = b"".join(chunks)
            self._offset = 0
        return self._buffer[self._offset : self._offset + size]

    def take(self, size: int) -> bytes:
        """Consume and return up to `size` bytes."""
        data = self.peek(size)
        self._offset += len(data)
        return data

    def iter_chunks(self, size: int | None = None) -> Iterator[bytes]:
        """Yield the rest of the stream in chunks, or at most `size` bytes of it."""
        remaining = size
        while remaining is None or remaining > 0:
            if self._offset == len(self._buffer):
                self._buffer = self._fetch_chunk()
                self._offset = 0
                if not self._buffer:
                    return
            end = len(self._buffer) if remaining is None else min(self._offset + remaining, len(self._buffer))
            chunk = self._buffer[self._offset : end]
            self._offset = end
            remaining = None if remaining is None else remaining - len(chunk)
            yield chunk

    def iter_exactly(self, size: int) -> Iterator[bytes]:
        """Yield `size` bytes in chunks. Raise `CorruptStreamError` if the stream ends early."""
        received = 0
        for chunk in self.iter_chunks(size):
            received += len(chunk)
            yield chunk
        if received < size:
            raise CorruptStreamError(self.damage or TRUNCATED_REASON)

    def push_back(self, data: bytes) -> None:
        """Return unused bytes to the front of the stream."""
        if data:
            self._buffer = data + self._buffer[self._offset :]
            self._offset = 0

    def _fetch_chunk(self) -> bytes:
        if self.damage:
            return b""
        try:
            chunk = next(filter(None, self._chunks), b"")
        except CorruptStreamError as damage:
            self.damage = str(damage)
            return b""
        self.bytes_read += len(chunk)
        return chunk


def matching_lines(expression: Any, data: bytes) -> Iterator[tuple[int, int]]:
    """Yield the start and end offset of each line that matches a compiled byte expression."""
    end = 0
    while end < len(data) and (match := expression.search(data, end)):
        end = data.find(b"\n", match.end()) + 1 or len(data)
        yield data.rfind(b"\n", 0, match.start()) + 1, end
