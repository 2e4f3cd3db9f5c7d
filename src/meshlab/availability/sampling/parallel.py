"""Run chunks (independently seeded batches of Monte Carlo samples) on threads or a Dask cluster.

Results are bit-identical for any number of workers.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Generator, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from itertools import count
from typing import Protocol

from meshlab.model.errors import InputError

_MAX_BLOCK_CHUNKS = 64


class SamplingTask[T](Protocol):
    """A picklable job whose chunks are deterministic, whichever worker runs them."""

    def run_chunk(self, number: int) -> T:
        """Return the totals of one chunk."""
        ...


def run_chunks[T](task: SamplingTask[T], workers: int = 1, scheduler: str = "") -> Generator[T]:
    """Yield chunk results in order until the generator is closed.

    Workers run a few chunks ahead. Unconsumed results are discarded, so the worker count does not affect the output.

    Parameters
    ----------
    workers
        Number of threads. The kernels release the GIL.
    scheduler
        Address of a Dask scheduler to use instead of threads.

    Raises
    ------
    InputError
        The scheduler is unreachable or has no workers, or the workers lack meshlab.
    """
    if workers < 1:
        raise InputError.single("--workers", f"invalid worker process count {workers}", "use 1 or more")
    if scheduler:
        from meshlab.simulate.run.dask_jobs import map_on_dask

        for results in map_on_dask(partial(_run_block, task), _iter_blocks(), scheduler):
            yield from results
    elif workers == 1:
        for number in count():
            yield task.run_chunk(number)
    else:
        yield from _run_on_threads(task, workers)


def _run_block[T](task: SamplingTask[T], numbers: range) -> list[T]:
    return [task.run_chunk(number) for number in numbers]


def _iter_blocks() -> Iterator[range]:
    """Yield chunk numbers in growing blocks, so that discarded work stays a fraction of the total."""
    first_chunk = 0
    while True:
        size = max(1, min(_MAX_BLOCK_CHUNKS, first_chunk // 16))
        yield range(first_chunk, first_chunk + size)
        first_chunk += size


def _run_on_threads[T](task: SamplingTask[T], workers: int) -> Generator[T]:
    pool = ThreadPoolExecutor(workers)
    pending: deque[Future[T]] = deque()
    try:
        for number in count():
            pending.append(pool.submit(task.run_chunk, number))
            if len(pending) > 2 * workers:
                yield pending.popleft().result()
    finally:
        pool.shutdown(wait=True, cancel_futures=True)
