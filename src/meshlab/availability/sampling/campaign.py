"""Run sampling chunks on threads or a Dask cluster. Results are bit-identical for any number of workers."""

from __future__ import annotations

from collections import deque
from collections.abc import Generator, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from itertools import count
from typing import Protocol, TypeVar

from meshlab.model.errors import InputError

T = TypeVar("T", covariant=True)
_LARGEST_BLOCK = 64


class Task(Protocol[T]):
    """A picklable job whose chunks are deterministic, whichever worker runs them."""

    def chunk(self, number: int) -> T:
        """Return the totals of one chunk."""
        ...


def chunks(task: Task[T], workers: int = 1, scheduler: str = "") -> Generator[T, None, None]:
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
        from meshlab.simulate.run.cluster import spread

        for results in spread(partial(_several, task), _blocks(), scheduler):
            yield from results
    elif workers == 1:
        for number in count():
            yield task.chunk(number)
    else:
        yield from _over_threads(task, workers)


def _several(task: Task[T], numbers: range) -> list[T]:
    return [task.chunk(number) for number in numbers]


def _blocks() -> Iterator[range]:
    """Yield chunk numbers in growing blocks, so that discarded work stays a fraction of the total."""
    first = 0
    while True:
        size = max(1, min(_LARGEST_BLOCK, first // 16))
        yield range(first, first + size)
        first += size


def _over_threads(task: Task[T], workers: int) -> Generator[T, None, None]:
    pool = ThreadPoolExecutor(workers)
    pending: deque[Future[T]] = deque()
    try:
        for number in count():
            pending.append(pool.submit(task.chunk, number))
            if len(pending) > 2 * workers:
                yield pending.popleft().result()
    finally:
        pool.shutdown(wait=True, cancel_futures=True)
