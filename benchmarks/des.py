"""Benchmark the compiled discrete-event queue against SimPy, on repeating timers and an M/M/1 queue.

Both use the same pre-drawn random numbers, and must agree on the timer count and the customers' waiting times.
The SimPy processes follow its documentation, with method lookups hoisted out of loops.

Target: 20 times SimPy's events per second. Reports the best CPU time of several runs. `--small` uses ten timers
and 500 customers.
"""

from __future__ import annotations

import time
from collections.abc import Generator

import numpy as np
import simpy
from common import Document, Row, parse_options, print_results
from numpy.typing import NDArray

from meshlab.simulate.kernels.event_queue import create_queue, run_single_server, run_timers

ROUNDS = 1024
COUNTS = (10, 100, 1000, 10_000)
EVENTS = 200_000
CUSTOMERS = 50_000
SMALL_COUNTS = (10,)
SMALL_EVENTS = 2_000
SMALL_CUSTOMERS = 500
Floats = NDArray[np.float64]


def run_simpy_timers(gaps: Floats, until: float) -> tuple[float, int, float]:
    """Return the CPU seconds, the number of timers fired, and the sum of their firing times."""
    env = simpy.Environment()
    totals = [0, 0.0]

    def timer(waits: list[float]) -> Generator[simpy.Event]:
        timeout = env.timeout
        while True:
            for wait in waits:
                yield timeout(wait)
                totals[0] += 1
                totals[1] += env.now

    for row in gaps.tolist():
        env.process(timer(row))
    start = time.process_time()
    env.run(until=until)
    return time.process_time() - start, int(totals[0]), totals[1]


def run_meshlab_timers(gaps: Floats, until: float) -> tuple[float, int, float]:
    queue = create_queue(len(gaps) + 1)
    gap_indices = np.zeros(len(gaps), np.int64)
    start = time.process_time()
    fired, total = run_timers(queue, gaps, gap_indices, until)
    return time.process_time() - start, fired, total


def run_simpy_server(interarrival: Floats, service: Floats) -> tuple[float, Floats]:
    """Return the CPU seconds and each customer's waiting time."""
    env = simpy.Environment()
    server = simpy.Resource(env)
    waits: list[float] = []

    def customer(service_time: float) -> Generator[simpy.Event]:
        arrival = env.now
        with server.request() as request:
            yield request
            waits.append(env.now - arrival)
            yield env.timeout(service_time)

    def arrivals() -> Generator[simpy.Event]:
        for gap, service_time in zip(interarrival.tolist(), service.tolist(), strict=True):
            yield env.timeout(gap)
            env.process(customer(service_time))

    env.process(arrivals())
    start = time.process_time()
    env.run()
    return time.process_time() - start, np.array(waits)


def run_meshlab_server(interarrival: Floats, service: Floats) -> tuple[float, Floats]:
    arrival = np.empty(len(interarrival))
    waits = np.empty(len(interarrival))
    queue = create_queue(4)
    start = time.process_time()
    run_single_server(queue, interarrival, service, arrival, waits)
    return time.process_time() - start, waits


def compare_timers(count: int, events: int) -> dict[str, float]:
    gaps = np.random.default_rng(1).exponential(1.0, (count, ROUNDS))
    until = events / count
    simpy_runs = [run_simpy_timers(gaps, until) for _ in range(3)]
    check_run = run_meshlab_timers(gaps, until)
    if simpy_runs[0][1] != check_run[1] or not np.isclose(simpy_runs[0][2], check_run[2], rtol=1e-9):
        raise SystemExit(f"{count} timers: the two sides do not agree: {simpy_runs[0][1:]}, {check_run[1:]}")
    meshlab_runs = [run_meshlab_timers(gaps, 10 * until) for _ in range(5)]
    simpy_s = min(t / n for t, n, _ in simpy_runs)
    meshlab_s = min(t / n for t, n, _ in meshlab_runs)
    return {
        "simpy_M_per_s": round(1e-6 / simpy_s, 3),
        "meshlab_M_per_s": round(1e-6 / meshlab_s, 2),
        "ratio": round(simpy_s / meshlab_s, 1),
    }


def compare_servers(customers: int) -> dict[str, float]:
    rng = np.random.default_rng(2)
    interarrival = rng.exponential(1.0, customers)
    service = rng.exponential(0.7, customers)
    simpy_runs = [run_simpy_server(interarrival, service) for _ in range(3)]
    meshlab_runs = [run_meshlab_server(interarrival, service) for _ in range(5)]
    if not np.allclose(simpy_runs[0][1], meshlab_runs[0][1], rtol=0, atol=1e-6):
        raise SystemExit("M/M/1: the two sides' waits differ")
    simpy_s, meshlab_s = (min(t for t, _ in runs) / customers for runs in (simpy_runs, meshlab_runs))
    return {
        "simpy_M_per_s": round(1e-6 / simpy_s, 3),
        "meshlab_M_per_s": round(1e-6 / meshlab_s, 2),
        "ratio": round(simpy_s / meshlab_s, 1),
        "mean_wait": round(float(meshlab_runs[0][1].mean()), 3),
        "mean_wait_theory": round(0.7 * 0.7 / 0.3, 3),
    }


def make_row(name: str, result: dict[str, float]) -> Row:
    meshlab_rate = result["meshlab_M_per_s"]
    simpy_rate = result["simpy_M_per_s"]
    return Row(name, meshlab_rate, simpy_rate, "million/s", note="SimPy; target 20 times")


def measure(small: bool) -> list[Document]:
    run_meshlab_timers(np.ones((2, 4)), 3.0)
    run_meshlab_server(np.ones(3), np.ones(3))
    counts, events = (SMALL_COUNTS, SMALL_EVENTS) if small else (COUNTS, EVENTS)
    timer_results = {str(count): compare_timers(count, events) for count in counts}
    server_result = compare_servers(SMALL_CUSTOMERS if small else CUSTOMERS)
    return [
        {
            "benchmark": "des",
            "clock": "CPU seconds, best of several, both sides in one run",
            "timers": timer_results,
            "mm1_customers": server_result,
            "rows": [
                *(
                    make_row(f"events, {int(count):,} timers", result)
                    for count, result in timer_results.items()
                ),
                make_row("customers of M/M/1", server_result),
            ],
        }
    ]


if __name__ == "__main__":
    print_results(measure(parse_options().small), "simpy", "numba")
