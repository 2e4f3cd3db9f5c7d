"""What a container has written, as a kubelet gives it: of one of its runs, from a moment on, each line with its time.

Source: kubernetes 1.36, ``staging/src/k8s.io/cri-client/pkg/logs/logs.go``. A runtime stamps each line as it comes;
here those between two looks of the kubelet, half a second apart, have the time of the last of them.
"""

from __future__ import annotations

import math
import time
from bisect import bisect_left
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path


@dataclass(frozen=True)
class Wish:
    """Which part of a log is asked for; `since` is Unix time, `previous` the run before the latest start."""

    tail: int | None = None
    follow: bool = False
    previous: bool = False
    stamped: bool = False
    since: float = -math.inf

    @classmethod
    def of(cls, query: Mapping[str, str]) -> Wish:
        """Reads the options of a request.

        Raises
        ------
        ValueError
            One of them is no number, or no time.
        """
        since = time.time() - float(query.get("sinceSeconds") or math.inf)
        if text := query.get("sinceTime"):
            since = datetime.fromisoformat(text).timestamp()
        follow, previous, stamped = (
            query.get(key) in ("1", "true") for key in ("follow", "previous", "timestamps")
        )
        return cls(
            int(query["tailLines"]) if query.get("tailLines") else None, follow, previous, stamped, since
        )


class Output:
    """One file that all runs of a container write to, one after the other."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._begins = [self._size()]
        self._seen: list[tuple[int, float]] = []

    def look(self) -> int:
        """Notes when the file was last written, where it has grown; gives its length."""
        size = self._size()
        if size > (self._seen[-1][0] if self._seen else 0):
            self._seen.append((size, self._path.stat().st_mtime))
        return size

    def run_again(self) -> None:
        """Notes that what comes now is of another run."""
        self._begins.append(self.look())

    def read(self, wish: Wish, after: int | None = None) -> tuple[bytes, int]:
        """Gives the whole lines that are wished for, or all after a place in the file; and the place where they end.

        Raises
        ------
        LookupError
            No run was before this one.
        """
        if wish.previous and len(self._begins) < 2:
            raise LookupError("previous terminated container not found")
        begin, end = self._begins[-2:] if wish.previous else (self._begins[-1], self.look())
        place = begin if after is None else after
        lines = []
        if end > place:
            with self._path.open("rb") as file:
                file.seek(place)
                *whole, _ = file.read(end - place).split(b"\n")
            for line in whole:
                place += len(line) + 1
                at = self._seen[bisect_left(self._seen, (place,))][1]
                if at >= wish.since:
                    lines.append((_stamp(at) if wish.stamped else b"") + line + b"\n")
        first = 0 if wish.tail is None or after is not None else max(0, len(lines) - wish.tail)
        return b"".join(lines[first:]), place

    def _size(self) -> int:
        return self._path.stat().st_size if self._path.exists() else 0


def _stamp(at: float) -> bytes:
    return f"{datetime.fromtimestamp(at, UTC):%Y-%m-%dT%H:%M:%S.%f}000Z ".encode()
