"""Benchmark the model of a chain's requests against SimPy, and against the simulation that it follows.

Both sides serve an hour of 3,000 requests a second with two replicas, of which one crashes for 20 minutes. meshlab's
time includes the simulation of the cluster, and SimPy is given the replica's downtime. Target: 50 times faster.

The requests through a rolling upgrade should take at most twice the time of simulating it, with 6 and 60 workers.
`--small` uses 30 requests a second, and 6 workers.
"""

from __future__ import annotations

import math
import sys
import time
from collections.abc import Callable
from pathlib import Path

from common import Document, Row, parse_options, print_results

sys.path.insert(0, str(Path(__file__).parents[1] / "tests"))
from support.chain_designs import add_replica, build_pair
from support.simpy_requests import Outage, Replica, run_requests

MEDIAN_S, SIGMA = 0.002, 1.0
WORKERS = 8
LIMIT = WORKERS / (MEDIAN_S * math.exp(SIGMA**2 / 2))
CRASH = {"horizon": "1h", "faults": [{"at": "10m", "fail": "worker-2", "for": "20m"}]}


def time_call[T](call: Callable[[], T]) -> tuple[float, T]:
    start = time.process_time()
    result = call()
    return time.process_time() - start, result


def compare_with_simpy(rate: float) -> tuple[Row, dict[str, float]]:
    cluster = build_pair().update(
        "ethereum",
        requests_per_second=rate,
        max_requests_per_second=LIMIT,
        service_time={"median": f"{MEDIAN_S}s", "sigma": SIGMA},
        queueing="fifo",
        abandoned_requests="dropped",
    )
    # Another load loads the libraries, and leaves no result in a cache.
    cluster.update("ethereum", requests_per_second=rate / 2).simulate(CRASH, replicates=1).requests()
    simulation_s, result = time_call(lambda: cluster.simulate(CRASH, replicates=1))
    requests_s, rows = time_call(result.requests)
    our_s = simulation_s + requests_s

    [timeline] = result.prediction.timelines
    down = [i for i in timeline.chain_layers.replicas["ethereum", "worker-2"] if not i.state.serving]
    unknown_s = next(event.time for event in timeline.events if event.kind == "node")
    replica = Replica(WORKERS, lambda rng: rng.lognormvariate(math.log(MEDIAN_S), SIGMA), "fifo", "dropped")
    simpy_s, requests = time_call(
        lambda: run_requests(
            replicas=[replica, replica],
            rate=rate,
            timeout_s=30,
            outages=[Outage(0, down[0].start, unknown_s, down[-1].end)],
            horizon_s=timeline.horizon,
            seed=0,
        )
    )
    failed = {
        "meshlab": round(rows.eval("failed_per_s * duration_s").sum()),
        "simpy": sum(math.isinf(seconds) for _, seconds in requests),
    }
    return Row(f"an hour of {rate:,} requests a second", our_s, simpy_s, "CPU s", note="SimPy"), failed


def compare_with_simulation(workers: int, replicates: int) -> list[Row]:
    cluster = build_pair()
    while len(cluster.workers) < workers:
        cluster = add_replica(cluster)
    cluster = cluster.update("ethereum", requests_per_second=1500 * workers)
    cluster.simulate("rolling-upgrade", replicates=1).requests()
    simulation_s, result = time_call(lambda: cluster.simulate("rolling-upgrade", replicates=replicates))
    requests_s, _ = time_call(lambda: (result.to_frame(), result.requests()))
    latency_s, _ = time_call(
        lambda: cluster.latency(request="ethereum", scenario="rolling-upgrade", replicates=replicates)
    )
    note = "simulate alone; target: at most twice"
    return [
        Row(f"requests(), {workers} workers", requests_s, simulation_s, "CPU s", note=note),
        Row(f"latency with its simulation, {workers} workers", latency_s, simulation_s, "CPU s", note=note),
    ]


def measure(small: bool) -> list[Document]:
    row, failed = compare_with_simpy(30 if small else 3000)
    sizes = [(6, 1)] if small else [(6, 10), (60, 10)]
    rows = [row, *(row for size in sizes for row in compare_with_simulation(*size))]
    return [{"benchmark": "chain_requests", "failed_requests": failed, "rows": rows}]


if __name__ == "__main__":
    print_results(measure(parse_options().small), "simpy")
