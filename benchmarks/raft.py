"""Benchmark the compiled Raft kernel against the plain Python implementation that `simulate` uses.

Targets: 10 million messages per second on one core, 10,000 three-voter failovers in 2 s, and a fault-free year
of the reference cluster through `simulate` in 50 ms. Reports the best single-thread CPU time of several runs.
`--small` runs 100 failovers in the kernel and 5 in Python.
"""

from __future__ import annotations

from collections.abc import Callable

import numpy as np
from common import Document, Row, parse_options, print_results, time_best_of

from meshlab.model.distribution import Distribution
from meshlab.model.spec import reference
from meshlab.simulate import Scenario, simulate
from meshlab.simulate.kernels import raft
from meshlab.simulate.raft.timed.environment import RaftEnvironment
from meshlab.simulate.raft_groups.etcd import EtcdGroup
from meshlab.simulate.raft_groups.failovers import (
    GroupSettings,
    sample_failovers,
    warm_up_kernel,
)
from meshlab.simulate.tracks import Track

YEAR = 365.25 * 86400
RUNS = 5


def time_cpu(work: Callable[[], object], runs: int = RUNS) -> float:
    return time_best_of(work, runs)[0]


def time_heartbeats(members: int, horizon: float) -> tuple[float, int]:
    """Return the CPU seconds and message count for simulating every heartbeat, with lognormal delays."""
    from meshlab.simulate.raft_groups import failovers

    group = GroupSettings(members, delay=Distribution.lognormal(0.0005, 0.4))
    bound, arrays = failovers._build_delay_tables(group)
    settings = failovers._build_kernel_settings(
        group, bound, horizon=horizon, measure_from=1e18, stop_early=False
    )._replace(skip=False)
    keys = failovers._generate_keys(1, 0, 1)
    times = np.zeros((1, 2))
    counts = np.zeros((1, 8), np.int64)
    state = failovers._allocate_group(arrays, [], capacity_factor=1)
    cpu_s = time_cpu(lambda: raft.run_replicates(state, settings, keys, times, counts))
    return cpu_s, int(counts[0, 4])


def run_python_failovers(count: int) -> None:
    """Simulate three-voter failovers with the Python implementation."""
    for seed in range(count):
        names = ("m0", "m1", "m2")
        environment = RaftEnvironment(
            members=names,
            running={m: Track(True) for m in names},
            frozen={m: Track(False) for m in names},
            flows={(a, b): Track(True) for a in names for b in names if a != b},
            delay=lambda a, b, time: 0.0003,
            fsync=lambda member: 0.0015,
        )
        environment.running["m0"].set(10.0, False, "killed")
        EtcdGroup(environment, heartbeat=0.1, election=1.0, rng=np.random.default_rng(seed), leader="m0").run(
            14.0
        )


def measure(small: bool) -> list[Document]:
    first_use_s = warm_up_kernel()
    rates = {}
    for members in (3, 5):
        cpu_s, messages = time_heartbeats(members, 200.0 if small else 20_000.0)
        rates[str(members)] = round(messages / cpu_s / 1e6, 2)
    group = GroupSettings()
    count, python_failovers = (100, 5) if small else (10_000, 100)
    failovers_s = time_cpu(lambda: sample_failovers(group, n=count))
    python_s = time_cpu(lambda: run_python_failovers(python_failovers), 2) / python_failovers
    topology = reference()
    fault_free_scenario = Scenario("a quiet year", YEAR, (), {})
    simulate(topology, fault_free_scenario, replicates=1)
    year_s = time_cpu(lambda: simulate(topology, fault_free_scenario, replicates=1))
    kernel_s = failovers_s / count
    return [
        {
            "benchmark": "raft",
            "clock": "CPU seconds of one thread, best of several",
            "million_messages_per_s": rates,
            f"failovers_{count}_s": round(failovers_s, 3),
            "failover_us": {"kernel": round(kernel_s * 1e6, 2), "layer": round(python_s * 1e6, 1)},
            "quiet_year_reference_ms": round(year_s * 1e3, 2),
            "first_use_s": round(first_use_s, 2),
            "rows": [
                Row(
                    "raft failover, 3 voters", kernel_s * 1e6, python_s * 1e6, "us", note="the same in Python"
                ),
                *(
                    Row(f"raft messages, {n} members", rate, None, "million/s", note="target 10")
                    for n, rate in rates.items()
                ),
                Row("fault-free year, reference cluster", year_s * 1e3, None, "ms", note="budget 50"),
            ],
        }
    ]


if __name__ == "__main__":
    print_results(measure(parse_options().small), "numba", "numpy")
