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

from meshlab.incident.parse.blocks import LineBlock
from meshlab.incident.parse.located import LineCounts, LineRun, LocatedRecord
from meshlab.incident.parse.parsers.plugins import list_parsers
from meshlab.incident.parse.records import FileParser

if TYPE_CHECKING:
    from meshlab.incident.collect.files import EvidenceFile

MIN_PARALLEL_BYTES = 128 << 20
"""Workers start when this many bytes remain. The speedup then exceeds their startup cost, even for simple logs."""
SLOW_INPUT_CPU_S = 5.0
"""After this much CPU time the input counts as slow to parse, and an eighth of `MIN_PARALLEL_BYTES` is enough."""
READ_AHEAD_BYTES = 512 << 20
"""Total size of the files parsed in advance. Their results are spooled to disk."""
MAX_WORKERS = 4
"""With more workers, the main process becomes the bottleneck."""
_MAX_BATCH_RECORDS = 100
_MAX_BATCH_BLOCKS = 8


class ParsedFile(NamedTuple):
    """A file and its records. `counts` is complete once `records` is exhausted."""

    source: EvidenceFile
    records: Iterator[LocatedRecord | LineRun]
    counts: LineCounts


def parse_files(sources: Iterable[EvidenceFile], folder: Path) -> Generator[ParsedFile]:
    """Yield each file with its records. Close the generator to stop the workers.

    The result does not depend on the number of cores.
    """
    pending = deque(sources)
    started = process_time()
    remaining_bytes = sum(source.size for source in pending)
    while pending:
        threshold_bytes = (
            MIN_PARALLEL_BYTES // 8 if process_time() - started > SLOW_INPUT_CPU_S else MIN_PARALLEL_BYTES
        )
        if remaining_bytes >= threshold_bytes and len(pending) > 1 and count_cores() > 1:
            yield from _read_ahead(pending, folder)
            return
        remaining_bytes -= pending[0].size
        yield _load_or_parse(pending.popleft(), None)


def _read_ahead(sources: Iterable[EvidenceFile], folder: Path) -> Iterator[ParsedFile]:
    submitted: deque[tuple[EvidenceFile, Future[Path | None]]] = deque()
    with ExitStack() as stack:
        pool = _ParserPool(min(count_cores(), MAX_WORKERS), folder, stack)
        submitted_bytes = 0
        for source in sources:
            submitted.append((source, pool.submit(source)))
            submitted_bytes += source.size
            while submitted_bytes > READ_AHEAD_BYTES and len(submitted) > MAX_WORKERS:
                submitted_bytes -= submitted[0][0].size
                yield _load_or_parse(*submitted.popleft())
        yield from starmap(_load_or_parse, submitted)


def count_cores() -> int:
    """Return the number of cores that this process may use."""
    return len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1


def _load_or_parse(source: EvidenceFile, future: Future[Path | None] | None) -> ParsedFile:
    parsers = list_parsers()  # also when a worker parses, because its warnings about plug-ins are discarded
    spool = future.result() if future else None
    if spool is None:
        parser = FileParser(parsers)
        return ParsedFile(source, _parse_path(parser, source.path), parser.counts)
    return ParsedFile(source, _read_spool(spool), pickle.loads(spool.with_suffix(".tally").read_bytes()))


def _parse_path(parser: FileParser, path: Path) -> Iterator[LocatedRecord | LineRun]:
    with path.open("rb") as stream:
        yield from parser.read_runs(stream)


class _ParserPool:
    """Worker processes that each parse one file at a time. One thread waits on each process."""

    def __init__(self, count: int, folder: Path, stack: ExitStack) -> None:
        self._spool_folder = Path(
            stack.enter_context(tempfile.TemporaryDirectory(prefix=".read-", dir=folder))
        )
        self._submitted_count = 0
        # None is a worker that failed to start. Its files are parsed in the main process.
        self._idle_workers: SimpleQueue[Popen[bytes] | None] = SimpleQueue()
        self._threads = ThreadPoolExecutor(count, "meshlab-reads")
        processes = [_start_worker() for _ in range(count)]
        for started in filter(None, processes):
            stack.enter_context(started)
        stack.callback(self._threads.shutdown, cancel_futures=True)
        for process in processes:
            self._idle_workers.put(process)
            if process is not None:
                stack.callback(process.kill)

    def submit(self, source: EvidenceFile) -> Future[Path | None]:
        """Queue a file for parsing. The future holds the path of its spool file, or None on failure."""
        self._submitted_count += 1
        return self._threads.submit(
            self._parse_in_worker,
            source.path.resolve(),
            self._spool_folder.resolve() / str(self._submitted_count),
        )

    def _parse_in_worker(self, path: Path, spool: Path) -> Path | None:
        process = self._idle_workers.get()
        try:
            if process is not None and process.stdin and process.stdout:
                with suppress(OSError):
                    process.stdin.write(f"{json.dumps([str(path), str(spool)])}\n".encode())
                    return spool if process.stdout.read(1) else None
            return None
        finally:
            self._idle_workers.put(process)


def _start_worker() -> Popen[bytes] | None:
    """Start a worker in its own session, so that only the main process receives Ctrl-C."""
    argv = [sys.executable, "-P", "-c", f"from {__name__} import _serve; _serve()"]
    try:
        return Popen(argv, 0, stdin=PIPE, stdout=PIPE, stderr=DEVNULL, start_new_session=True)
    except OSError:
        return None


def _serve() -> None:
    """Run a worker: read a JSON [input path, spool path] per line, and print a dot when that file is done."""
    for line in sys.stdin:
        _write_spool(*map(Path, json.loads(line)))
        print(end=".", flush=True)


def _write_spool(path: Path, spool: Path) -> None:
    """Pickle the records of a file. Line blocks are stored as file positions, without their content."""

    def reduce_to_position(block: LineBlock) -> tuple[object, ...]:
        return _reload_block, (path, len(block.data), block.number, block.offset, block.truncated)

    parser = FileParser(list_parsers())
    records = _parse_path(parser, path)
    with spool.open("wb") as file:
        while batch := list(_take_batch(records)):
            pickler = pickle.Pickler(file, pickle.HIGHEST_PROTOCOL)
            pickler.dispatch_table = {**copyreg.dispatch_table, LineBlock: reduce_to_position}  # type: ignore[dict-item]
            pickler.dump(batch)
    spool.with_suffix(".tally").write_bytes(pickle.dumps(parser.counts))


def _take_batch(records: Iterator[LocatedRecord | LineRun]) -> Iterator[LocatedRecord | LineRun]:
    """Yield the next batch. It spans only a few blocks, because each run keeps its block in memory."""
    seen_blocks = set()
    for record in islice(records, _MAX_BATCH_RECORDS):
        yield record
        if isinstance(record, LineRun):
            seen_blocks.add(record.block)
            if len(seen_blocks) == _MAX_BATCH_BLOCKS:
                return


def _reload_block(path: Path, size: int, number: int, offset: int, truncated: bool) -> LineBlock:
    with path.open("rb") as file:
        file.seek(offset)
        return LineBlock(file.read(size), number, offset, truncated)


def _read_spool(spool: Path) -> Iterator[LocatedRecord | LineRun]:
    size = spool.stat().st_size
    with spool.open("rb") as file:
        while file.tell() < size:
            yield from pickle.load(file)
    spool.unlink()
