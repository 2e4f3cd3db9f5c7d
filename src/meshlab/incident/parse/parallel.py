"""Files on several cores: other processes read some ahead, and this one takes what they found in the files' order.

They only save time. Where one cannot be started, or fails at a file, the file is read here.
"""

from __future__ import annotations

import copyreg
import json
import os
import pickle
import sys
import tempfile
from collections import deque
from collections.abc import Generator, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, suppress
from itertools import islice, starmap
from pathlib import Path
from queue import SimpleQueue
from subprocess import DEVNULL, PIPE, Popen
from time import process_time
from typing import TYPE_CHECKING, NamedTuple

from meshlab.incident.parse.blocks import Lines
from meshlab.incident.parse.parsers.table import READERS
from meshlab.incident.parse.records import LineCounts, Piece, Pieces, Run

if TYPE_CHECKING:
    from meshlab.incident.collect.files import Source

WORTH = 128 << 20
"""Remaining bytes from which worker processes repay their start, even if the lines have few shapes."""
SLOW_S = 5.0
"""After this many CPU seconds the input counts as slow to parse, and an eighth of `WORTH` is enough."""
AHEAD = 512 << 20
"""Bytes of files that are read ahead; what was found in them waits on the disk."""
MOST = 4
"""With more processes this one is the slowest."""
_AT_ONCE = 100
_BLOCKS = 8


class Reading(NamedTuple):
    """A file, and what it says; `tally` is complete when the last piece was given."""

    source: Source
    pieces: Iterator[Piece | Run]
    tally: LineCounts


def readings(sources: Iterable[Source], folder: Path) -> Generator[Reading, None, None]:
    """Gives each file with what it says; the same on any number of cores. Close it, so that the processes end."""
    waiting = deque(sources)
    started = process_time()
    left = sum(source.size for source in waiting)
    while waiting:
        worth = WORTH // 8 if process_time() - started > SLOW_S else WORTH
        if left >= worth and len(waiting) > 1 and cores() > 1:
            yield from _read_ahead(waiting, folder)
            return
        left -= waiting[0].size
        yield _reading(waiting.popleft(), None)


def _read_ahead(sources: Iterable[Source], folder: Path) -> Iterator[Reading]:
    begun: deque[tuple[Source, Future[Path | None]]] = deque()
    with ExitStack() as stack:
        helpers = _Helpers(min(cores(), MOST), folder, stack)
        size = 0
        for source in sources:
            begun.append((source, helpers.read(source)))
            size += source.size
            while size > AHEAD and len(begun) > MOST:
                size -= begun[0][0].size
                yield _reading(*begun.popleft())
        yield from starmap(_reading, begun)


def cores() -> int:
    """Return the number of cores that this process may use."""
    return len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1


def _reading(source: Source, begun: Future[Path | None] | None) -> Reading:
    spool = begun.result() if begun else None
    if spool is None:
        pieces = Pieces(READERS)
        return Reading(source, _read(pieces, source.path), pieces.tally)
    return Reading(source, _unspooled(spool), pickle.loads(spool.with_suffix(".tally").read_bytes()))


def _read(pieces: Pieces, path: Path) -> Iterator[Piece | Run]:
    with path.open("rb") as stream:
        yield from pieces.runs(stream)


class _Helpers:
    """Processes that read one file after the other; a thread waits for each."""

    def __init__(self, count: int, folder: Path, stack: ExitStack) -> None:
        self._spools = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix=".read-", dir=folder)))
        self._asked = 0
        self._idle: SimpleQueue[Popen[bytes] | None] = SimpleQueue()
        self._threads = ThreadPoolExecutor(count, "meshlab-reads")
        processes = [_started() for _ in range(count)]
        for started in filter(None, processes):
            stack.enter_context(started)
        stack.callback(self._threads.shutdown, cancel_futures=True)
        for process in processes:
            self._idle.put(process)
            if process is not None:
                stack.callback(process.kill)

    def read(self, source: Source) -> Future[Path | None]:
        """Has a file read; gives where what it says is then kept, or None."""
        self._asked += 1
        return self._threads.submit(
            self._ask, source.path.resolve(), self._spools.resolve() / str(self._asked)
        )

    def _ask(self, path: Path, spool: Path) -> Path | None:
        process = self._idle.get()
        try:
            if process is not None and process.stdin and process.stdout:
                with suppress(OSError):
                    process.stdin.write(f"{json.dumps([str(path), str(spool)])}\n".encode())
                    return spool if process.stdout.read(1) else None
            return None
        finally:
            self._idle.put(process)


def _started() -> Popen[bytes] | None:
    """Starts a helper in a session of its own, so that Ctrl-C is answered here alone."""
    argv = [sys.executable, "-P", "-c", f"from {__name__} import _serve; _serve()"]
    try:
        return Popen(argv, 0, stdin=PIPE, stdout=PIPE, stderr=DEVNULL, start_new_session=True)
    except OSError:
        return None


def _serve() -> None:
    for line in sys.stdin:
        _spool(*map(Path, json.loads(line)))
        print(end=".", flush=True)


def _spool(path: Path, spool: Path) -> None:
    """Keeps what a file says; of its lines only where they stand."""

    def by_its_place(block: Lines) -> tuple[object, ...]:
        return _block, (path, len(block.data), block.number, block.offset, block.cut)

    pieces = Pieces(READERS)
    found = _read(pieces, path)
    with spool.open("wb") as file:
        while some := list(_some(found)):
            pickler = pickle.Pickler(file, pickle.HIGHEST_PROTOCOL)
            pickler.dispatch_table = {**copyreg.dispatch_table, Lines: by_its_place}  # type: ignore[dict-item]
            pickler.dump(some)
    spool.with_suffix(".tally").write_bytes(pickle.dumps(pieces.tally))


def _some(found: Iterator[Piece | Run]) -> Iterator[Piece | Run]:
    """Gives the next pieces, of a few blocks at most: each holds its block in memory."""
    held = set()
    for one in islice(found, _AT_ONCE):
        yield one
        if isinstance(one, Run):
            held.add(one.block)
            if len(held) == _BLOCKS:
                return


def _block(path: Path, size: int, number: int, offset: int, cut: bool) -> Lines:
    with path.open("rb") as file:
        file.seek(offset)
        return Lines(file.read(size), number, offset, cut)


def _unspooled(spool: Path) -> Iterator[Piece | Run]:
    size = spool.stat().st_size
    with spool.open("rb") as file:
        while file.tell() < size:
            yield from pickle.load(file)
    spool.unlink()
