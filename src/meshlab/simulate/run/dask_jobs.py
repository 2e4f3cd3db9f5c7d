"""Run jobs on a Dask cluster, for simulations that are too large for one machine."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from importlib import import_module
from typing import Any

from meshlab.base.environment.extras import require_modules
from meshlab.base.errors import InputError
from meshlab.base.version import __version__

_CONNECT_TIMEOUT_S = 10.0
_JOBS_PER_THREAD = 4
_make_error = partial(InputError.single, "--scheduler")


def map_on_dask[J, R](work: Callable[[J], R], jobs: Iterable[J], address: str) -> Iterator[R]:
    """Yield ``work(job)`` for each job in order, submitting a bounded number of jobs ahead.

    The workers must have the same meshlab version. Closing the iterator cancels pending jobs.

    Parameters
    ----------
    address
        The scheduler's address, such as ``tcp://10.0.0.5:8786``.

    Raises
    ------
    InputError
        Dask is not installed, the scheduler is unreachable or has no workers, or the workers cannot run the jobs.
    """
    client = _connect(address)
    try:
        max_pending = _JOBS_PER_THREAD * sum(_check_workers(client, address))
        pending: deque[Any] = deque()
        for job in jobs:
            pending.append(client.submit(work, job, pure=False))
            if len(pending) >= max_pending:
                yield _wait_for_result(pending.popleft(), address)
        while pending:
            yield _wait_for_result(pending.popleft(), address)
    finally:
        client.close()


def _connect(address: str) -> Any:
    require_modules("distributed")
    distributed: Any = import_module("distributed")
    try:
        return distributed.Client(address, timeout=_CONNECT_TIMEOUT_S, set_as_default=False)
    except (OSError, ValueError, TimeoutError) as error:
        raise _make_error(
            f"cannot reach a Dask scheduler at {address} ({type(error).__name__})",
            "run `dask scheduler` and `dask worker ADDRESS`, then pass the scheduler's address",
        ) from None


def _check_workers(client: Any, address: str) -> list[int]:
    """Verify that the workers run this meshlab version, and return their thread counts."""
    try:
        client.wait_for_workers(1, timeout=_CONNECT_TIMEOUT_S)
    except TimeoutError:
        raise _make_error(
            f"the Dask scheduler at {address} has no workers", "run `dask worker ADDRESS`"
        ) from None
    try:
        versions = client.run(_get_worker_version)
    except Exception as error:  # a worker without meshlab raises no specific exception type
        raise _make_error(
            f"the Dask workers at {address} cannot run meshlab ({error})",
            "install the same meshlab version on every worker",
        ) from None
    for worker, version in sorted(versions.items()):
        if version != __version__:
            raise _make_error(
                f"Dask worker {worker} has meshlab {version}, expected {__version__}",
                "install the same meshlab version on every worker so that results are reproducible",
            )
    return list(client.nthreads().values())


def _get_worker_version() -> str:
    return __version__


def _wait_for_result(future: Any, address: str) -> Any:
    from distributed.client import FutureCancelledError
    from distributed.scheduler import KilledWorker

    try:
        return future.result()
    except (KilledWorker, FutureCancelledError, ModuleNotFoundError) as error:
        raise _make_error(
            f"the Dask workers at {address} did not finish: {error}",
            "check that the workers have meshlab installed and enough memory",
        ) from None
