"""Parse files in worker processes and yield the results in file order.

Workers are only an optimization. If one fails to start or to parse a file, the main process parses that file.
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
"""After this much CPU time the input counts as slow to parse, and an eighth of `MIN_PARALLEL_BYTES` is enough."""
AHEAD = 512 << 20
"""Total size of the files parsed in advance. Their results are spooled to disk."""
MOST = 4
"""With more workers, the main process becomes the bottleneck."""
_AT_ONCE = 100
_BLOCKS = 8


class Reading(NamedTuple):
    """A file and its records. `counts` is complete once `records` is exhausted."""

    source: Source
    pieces: Iterator[Piece | Run]
    tally: LineCounts


def readings(sources: Iterable[Source], folder: Path) -> Generator[Reading, None, None]:
    """Yield each file with its records. Close the generator to stop the workers.

    The result does not depend on the number of cores.
    """
    pending = deque(sources)
    started = process_time()
    remaining_bytes = sum(source.size for source in pending)
    while pending:
        threshold_bytes = WORTH // 8 if process_time() - started > SLOW_S else WORTH
        if remaining_bytes >= threshold_bytes and len(pending) > 1 and cores() > 1:
            yield from _read_ahead(pending, folder)
            return
        remaining_bytes -= pending[0].size
        yield _reading(pending.popleft(), None)


def _read_ahead(sources: Iterable[Source], folder: Path) -> Iterator[Reading]:
    submitted: deque[tuple[Source, Future[Path | None]]] = deque()
    with ExitStack() as stack:
        pool = _Helpers(min(cores(), MOST), folder, stack)
        submitted_bytes = 0
        for source in sources:
            submitted.append((source, pool.read(source)))
            submitted_bytes += source.size
            while submitted_bytes > AHEAD and len(submitted) > MOST:
                submitted_bytes -= submitted[0][0].size
                yield _reading(*submitted.popleft())
        yield from starmap(_reading, submitted)


def cores() -> int:
    """Return the number of cores that this process may use."""
    return len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1


def _reading(source: Source, begun: Future[Path | None] | None) -> Reading:
    spool = begun.result() if begun else None
    if spool is None:
        parser = Pieces(READERS)
        return Reading(source, _read(parser, source.path), parser.tally)
    return Reading(source, _unspooled(spool), pickle.loads(spool.with_suffix(".tally").read_bytes()))


def _read(pieces: Pieces, path: Path) -> Iterator[Piece | Run]:
    with path.open("rb") as stream:
        yield from pieces.runs(stream)


class _Helpers:
    """Worker processes that each parse one file at a time. One thread waits on each process."""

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
        """Queue a file for parsing. The future holds the path of its spool file, or None on failure."""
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
    """Start a worker in its own session, so that only the main process receives Ctrl-C."""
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
    """Pickle the records of a file. Line blocks are stored as file positions, without their content."""

    def reduce_to_position(block: Lines) -> tuple[object, ...]:
        return _block, (path, len(block.data), block.number, block.offset, block.cut)

    parser = Pieces(READERS)
    records = _read(parser, path)
    with spool.open("wb") as file:
        while batch := list(_some(records)):
            pickler = pickle.Pickler(file, pickle.HIGHEST_PROTOCOL)
            pickler.dispatch_table = {**copyreg.dispatch_table, Lines: reduce_to_position}  # type: ignore[dict-item]
            pickler.dump(batch)
    spool.with_suffix(".tally").write_bytes(pickle.dumps(parser.tally))


def _some(found: Iterator[Piece | Run]) -> Iterator[Piece | Run]:
    """Yield the next batch. It spans only a few blocks, because each run keeps its block in memory."""
    seen_blocks = set()
    for record in islice(found, _AT_ONCE):
        yield record
        if isinstance(record, Run):
            seen_blocks.add(record.block)
            if len(seen_blocks) == _BLOCKS:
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
