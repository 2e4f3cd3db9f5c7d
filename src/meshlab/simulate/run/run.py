"""The `simulate` entry point, which distributes the replicates (random runs) of a scenario over worker processes."""

from __future__ import annotations

import sys
import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, NamedTuple

from meshlab.base.errors import InputError
from meshlab.base.gc_tuning import reduce_gc_frequency
from meshlab.model.failover import failover_assumptions, with_ready_pods
from meshlab.model.network.internet import list_uplink_assumptions
from meshlab.model.omissions import list_omissions
from meshlab.model.providers import list_restart_notes
from meshlab.model.resolved_design import resolve
from meshlab.simulate.layers.maintenance.operations import list_operations
from meshlab.simulate.layers.members import list_wiped_quorum_notes
from meshlab.simulate.layers.objectives import summarize_services
from meshlab.simulate.layers.underlay import build_underlay
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.run.dask_jobs import map_on_dask
from meshlab.simulate.run.maintenance_outlook import list_maintenance_assumptions
from meshlab.simulate.run.prediction import Prediction
from meshlab.simulate.run.replicate import simulate_layers
from meshlab.simulate.scenario.checks import check_scenario
from meshlab.simulate.scenario.not_ready import with_not_ready_nodes
from meshlab.simulate.scenario.scenario import Scenario

if TYPE_CHECKING:
    from multiprocessing.synchronize import Event
    from types import FrameType

    from meshlab.model.timeline import Timeline
    from meshlab.model.topology import Topology
    from meshlab.simulate.run.parts import LayerResults


class _Job(NamedTuple):
    """The replicates `numbers` of a validated scenario, whose parameters are merged with the topology."""

    topology: Topology
    scenario: Scenario
    parameters: Parameters
    seed: int
    numbers: range

    def iter_runs(self, parts: bool = False) -> Iterator[tuple[Timeline, LayerResults]]:
        topology, scenario, parameters, seed, numbers = self
        underlay = build_underlay(topology, scenario)
        for number in numbers:
            if _stop_event is not None and _stop_event.is_set():
                return
            yield simulate_layers(
                topology, scenario, parameters, underlay, seed=seed, number=number, parts=parts
            )


def simulate(
    topology: Topology,
    scenario: Scenario,
    *,
    replicates: int = 100,
    seed: int = 0,
    parameters: Parameters | None = None,
    workers: int = 1,
    scheduler: str = "",
    progress: Callable[[int, int], None] | None = None,
    fail_not_ready: bool = True,
) -> Prediction:
    """Simulate a scenario on a cluster and predict each service's downtime.

    Parameters
    ----------
    replicates
        Number of Monte Carlo runs. Each samples its own timings from the parameters.
    seed
        Random seed. The same seed gives identical results with any number of workers.
    parameters
        Model parameters, or None for the defaults. They are merged with the values in the topology.
    workers
        Number of processes; 1 runs in the current process.
    scheduler
        Address of a Dask scheduler to run on instead, with identical results.
    progress
        Called with (done, total) as replicates are finished.
    fail_not_ready
        Whether the NotReady nodes of the spec are down throughout. Turn it off to replay how they failed.

    Raises
    ------
    InputError
        The scenario does not fit the topology, a count is below 1, or the scheduler cannot be used.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> from meshlab.simulate.scenario.scenario import Fault, Scenario
    >>> from meshlab.simulate.run.run import simulate
    >>> night = Scenario("leader fails", 600.0, (Fault.fail("master-1", at=60.0),), {"etcd": "master-1"})
    >>> prediction = simulate(reference(), night, replicates=5, seed=1)
    >>> 0.5 < prediction.services["etcd"].p50 < 2.5
    True
    """
    if replicates < 1 or workers < 1:
        raise InputError.single(
            "simulate", f"replicates ({replicates}) and worker processes ({workers}) must be >= 1"
        )
    check_scenario(scenario, topology)
    scope = resolve(topology).coverage
    targets = {name for fault in scenario.faults for name in fault.names}
    assumptions = (
        *list_wiped_quorum_notes(topology, scenario),
        *list_restart_notes(topology, targets),
        *list_uplink_assumptions(topology, targets),
        *failover_assumptions(topology),
        *list_omissions(topology, "simulate"),
    )
    if list_operations(scenario):
        assumptions += list_maintenance_assumptions(topology)
    if fail_not_ready:
        scenario = with_not_ready_nodes(scenario, topology)
        assumptions = (*scope.not_ready_notes(), *assumptions)
    else:
        topology = with_ready_pods(topology)
    merged_parameters = (parameters or Parameters.defaults()).joined(topology)
    timelines: list[Timeline] = []
    job = _Job(topology, scenario, merged_parameters, seed, range(replicates))
    for batch in _run_batches(job, workers, scheduler):
        timelines += batch
        if progress:
            progress(len(timelines), replicates)
    return Prediction(
        seed,
        scenario.horizon,
        replicates,
        timelines=tuple(timelines),
        services=summarize_services(timelines, scenario.horizon, topology.service_names),
        assumptions=assumptions,
        coverage=scope,
    )


def iter_replicate_layers(
    topology: Topology, scenario: Scenario, *, replicates: int, seed: int
) -> Iterator[tuple[Timeline, LayerResults]]:
    """Yield the replicates that `simulate` gives with the default parameters, each with the output of its layers."""
    check_scenario(scenario, topology)
    scenario = with_not_ready_nodes(scenario, topology)
    parameters = Parameters.defaults().joined(topology)
    yield from _Job(topology, scenario, parameters, seed, range(replicates)).iter_runs()


def simulate_with_parts(
    topology: Topology, scenario: Scenario, parameters: Parameters, *, replicates: int, seed: int
) -> list[Timeline]:
    """Return the same replicates as `simulate`, with `Timeline.parts` filled in.

    The scenario must already be validated, and the parameters merged with the topology.
    """
    job = _Job(topology, scenario, parameters, seed, range(replicates))
    return [timeline for timeline, _ in job.iter_runs(parts=True)]


def _run_batches(job: _Job, workers: int, scheduler: str) -> Iterator[list[Timeline]]:
    replicates = len(job.numbers)
    if not scheduler and (workers == 1 or replicates == 1):
        yield from ([timeline] for timeline, _ in job.iter_runs())
        return
    # Aim for four chunks per worker. The size of a Dask cluster is not known here, so assume eight workers.
    target_chunks = 4 * (8 if scheduler else workers)
    size = max(1, min(25, -(-replicates // target_chunks)))
    jobs = (job._replace(numbers=job.numbers[start : start + size]) for start in range(0, replicates, size))
    yield from map_on_dask(_run_job, jobs, scheduler) if scheduler else _map_on_processes(jobs, workers)


def _map_on_processes(jobs: Iterable[_Job], workers: int) -> Iterator[list[Timeline]]:
    """Yield the jobs' results in order. On an interrupt, running replicates finish and no more start.

    Workers are never killed, because a partly written result would hang the pool. Ctrl-C reaches the whole
    foreground process group, but only this process handles it and then stops the workers. They are spawned with
    SIGINT blocked, since an interrupt during startup would print a traceback.
    """
    from concurrent.futures import Future, ProcessPoolExecutor
    from multiprocessing import get_context

    context = get_context("spawn")
    stop = context.Event()
    pool = ProcessPoolExecutor(workers, mp_context=context, initializer=_init_worker, initargs=(stop,))
    pending: deque[Future[list[Timeline]]] = deque()
    try:
        for job in jobs:
            with _defer_interrupts():
                pending.append(pool.submit(_run_job, job))
            if len(pending) > 2 * workers:
                yield pending.popleft().result()
        while pending:
            yield pending.popleft().result()
    except BaseException:
        stop.set()
        raise
    finally:
        pool.shutdown(wait=True, cancel_futures=True)


@contextmanager
def _defer_interrupts() -> Iterator[None]:
    """Defer SIGINT until the block ends, and block it in child processes. This only works in the main thread.

    Children inherit the signal mask. The mask is not enough for this process: another thread may receive the
    signal, and Python then runs the handler in the main thread. The handler is therefore deferred as well.
    """
    import signal

    if threading.current_thread() is not threading.main_thread():
        yield
        return
    deferred: list[tuple[int, FrameType | None]] = []
    handler = signal.signal(signal.SIGINT, lambda number, frame: deferred.append((number, frame)))
    if sys.platform != "win32":
        original_mask = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
    try:
        yield
    finally:
        if sys.platform != "win32":
            signal.pthread_sigmask(signal.SIG_SETMASK, original_mask)
        signal.signal(signal.SIGINT, handler)
    if deferred and callable(handler):
        handler(*deferred[0])


_stop_event: Event | None = None


def _init_worker(stop: Event) -> None:
    """Make a worker ignore SIGINT and stop when `stop` is set."""
    import signal

    global _stop_event
    _stop_event = stop
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    reduce_gc_frequency()


def _run_job(job: _Job) -> list[Timeline]:
    return [timeline for timeline, _ in job.iter_runs()]
