"""Benchmark all-pairs shortest delays in a full mesh of 1,000 machines against scipy's floyd_warshall.

Target: 300 ms. Machines are points in a plane, and delays are noisy distances, so many pairs are faster through
a relay (`relayed_pairs`). Reports the best CPU and wall time of several runs; on a busy machine only CPU time
is meaningful. `--small` uses 60 machines.
"""

from __future__ import annotations

import time

import numpy as np
from common import Document, Row, parse_options, print_results, time_best_of
from scipy.sparse.csgraph import floyd_warshall

from meshlab.planning.latency.all_pairs import all_pairs

MACHINES = 1_000
SMALL_MACHINES = 60
REPEATS = 7


def make_delay_matrix(count: int) -> np.ndarray:
    rng = np.random.default_rng(5)
    positions = rng.random((count, 2))
    delay = 0.04 * np.linalg.norm(positions[:, None] - positions[None], axis=2) + 0.005
    delay *= rng.lognormal(0.0, 0.1, (count, count))
    np.fill_diagonal(delay, 0.0)
    return delay


def round_times(cpu: float, wall: float) -> dict[str, float]:
    return {"cpu": round(cpu, 4), "wall": round(wall, 4)}


def measure(small: bool) -> list[Document]:
    machines = SMALL_MACHINES if small else MACHINES
    direct_delays = make_delay_matrix(machines)
    start = time.perf_counter()
    all_pairs(direct_delays[:256, :256])
    first_use_s = time.perf_counter() - start
    *meshlab_times, delays = time_best_of(lambda: all_pairs(direct_delays), REPEATS)
    *single_thread_times, single_thread_delays = time_best_of(
        lambda: all_pairs(direct_delays, threads=1), REPEATS
    )
    *scipy_times, expected = time_best_of(lambda: floyd_warshall(direct_delays), REPEATS)
    if not np.array_equal(delays, single_thread_delays):
        raise SystemExit("the result depends on the number of threads")
    max_error = float(np.abs(delays - expected).max())
    if max_error > 1e-12:
        raise SystemExit(f"scipy and meshlab differ by {max_error} s")
    name = f"all-pairs delays of {machines:,} machines"
    return [
        {
            "benchmark": "all_pairs",
            "machines": machines,
            "relayed_pairs": round(float((delays < direct_delays).mean()), 3),
            "ours_s": round_times(*meshlab_times),
            "ours_one_thread_s": round_times(*single_thread_times),
            "scipy_floyd_warshall_s": round_times(*scipy_times),
            "first_use_s": round(first_use_s, 2),
            "rows": [
                Row(
                    name,
                    single_thread_times[0],
                    scipy_times[0],
                    "s",
                    note="scipy floyd_warshall; budget 0.3 s",
                )
            ],
        }
    ]


if __name__ == "__main__":
    print_results(measure(parse_options().small), "scipy", "numba")
