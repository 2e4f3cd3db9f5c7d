"""Container logs as the kubelet serves them: per run, filtered by time and optionally timestamped.

Source: kubernetes 1.36, ``staging/src/k8s.io/cri-client/pkg/logs/logs.go``. A real runtime timestamps each
line. The emulated kubelet polls every half second, and lines between two polls share the time of the last one.
"""

import math
import time
from bisect import bisect_left
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path


@dataclass(frozen=True)
class ContainerLogOptions:
    """The options of a log request. `since` is a Unix time; `previous` selects the run before the last restart."""

    tail: int | None = None
    follow: bool = False
    previous: bool = False
    timestamps: bool = False
    since: float = -math.inf

    @classmethod
    def from_query(cls, query: Mapping[str, str]) -> ContainerLogOptions:
        """Parse the query parameters. Raise `ValueError` for an invalid number or timestamp."""
        since = time.time() - float(query.get("sinceSeconds") or math.inf)
        if text := query.get("sinceTime"):
            since = datetime.fromisoformat(text).timestamp()
        follow, previous, timestamps = (
            query.get(key) in ("1", "true") for key in ("follow", "previous", "timestamps")
        )
        tail = int(query["tailLines"]) if query.get("tailLines") else None
        return cls(tail, follow, previous, timestamps, since)


class ContainerLog:
    """A log file that successive runs of a container append to."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._run_offsets = [self._size()]
        """The file offset at which each run of the container starts."""
        self._checkpoints: list[tuple[int, float]] = []
        """The (file size, modification time) at each poll that found new output."""

    def poll(self) -> int:
        """Return the file size, recording the modification time if the file has grown."""
        size = self._size()
        if size > (self._checkpoints[-1][0] if self._checkpoints else 0):
            self._checkpoints.append((size, self._path.stat().st_mtime))
        return size

    def mark_restart(self) -> None:
        """Record that later output belongs to a new run."""
        self._run_offsets.append(self.poll())

    def read(self, options: ContainerLogOptions, after: int | None = None) -> tuple[bytes, int]:
        """Return the selected complete lines and their end offset. `after` resumes from an earlier offset.

        Raises
        ------
        LookupError
            The previous run was requested, but the container has not restarted.
        """
        if options.previous and len(self._run_offsets) < 2:
            raise LookupError("previous terminated container not found")
        begin, end = self._run_offsets[-2:] if options.previous else (self._run_offsets[-1], self.poll())
        offset = begin if after is None else after
        lines = []
        if end > offset:
            with self._path.open("rb") as file:
                file.seek(offset)
                *complete_lines, _ = file.read(end - offset).split(b"\n")
            for line in complete_lines:
                offset += len(line) + 1
                written_at = self._checkpoints[bisect_left(self._checkpoints, (offset,))][1]
                if written_at >= options.since:
                    lines.append(
                        (_format_timestamp(written_at) if options.timestamps else b"") + line + b"\n"
                    )
        start_index = 0 if options.tail is None or after is not None else max(0, len(lines) - options.tail)
        return b"".join(lines[start_index:]), offset

    def _size(self) -> int:
        return self._path.stat().st_size if self._path.exists() else 0


def _format_timestamp(written_at: float) -> bytes:
    return f"{datetime.fromtimestamp(written_at, UTC):%Y-%m-%dT%H:%M:%S.%f}000Z ".encode()
