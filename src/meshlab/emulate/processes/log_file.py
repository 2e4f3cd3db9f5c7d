"""Tail and follow the log file of a process."""

import asyncio
from collections.abc import AsyncGenerator, Callable
from pathlib import Path

CHUNK_BYTES = 64 * 1024
"""The maximum chunk size, well below gRPC's limit of 4 MiB per message."""
POLL_S = 0.1


async def stream_chunks(log: Path, tail: int, follow: Callable[[], bool]) -> AsyncGenerator[bytes]:
    """Yield a log in chunks that may split lines.

    Parameters
    ----------
    tail
        The number of trailing lines to start with. Negative means the whole file.
    follow
        Called before each poll to decide whether to continue. A truncated log is reread from the start.
    """
    end = _size(log)
    position = _find_tail_offset(log, tail, end) if tail >= 0 else 0
    while True:
        while position < end and (block := _read(log, position, min(CHUNK_BYTES, end - position))):
            position += len(block)
            yield block
        if not follow():
            return
        await asyncio.sleep(POLL_S)
        end = _size(log)
        if end < position:
            position = 0


def describe_tail(log: Path, count: int = 1) -> str:
    """Return the last lines of a log as one line, for an error message."""
    lines = log.read_text(errors="replace").splitlines() if log.exists() else []
    return " / ".join(lines[-count:]) or "(nothing)"


def _find_tail_offset(log: Path, lines: int, end: int) -> int:
    """Return the offset of the last `lines` lines before ``end``, counting an unterminated line."""
    if lines == 0:
        return end
    position = end
    remaining = lines
    while position > 0:
        size = min(CHUNK_BYTES, position)
        block = _read(log, position - size, size)
        if position == end and block.endswith(b"\n"):
            remaining += 1
        count = block.count(b"\n")
        if count >= remaining:
            newline_index = len(block)
            for _ in range(remaining):
                newline_index = block.rindex(b"\n", 0, newline_index)
            return position - size + newline_index + 1
        remaining -= count
        position -= size
    return 0


def _size(log: Path) -> int:
    try:
        return log.stat().st_size
    except FileNotFoundError:
        return 0


def _read(log: Path, position: int, size: int) -> bytes:
    try:
        with log.open("rb") as file:
            file.seek(position)
            return file.read(size)
    except FileNotFoundError:
        return b""
