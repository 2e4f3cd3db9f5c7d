"""Benchmark the capacity forecast of the reference design against a per-sample Python loop.

`forecast` computes quantiles for all limited resources, vectorised over Monte Carlo samples ("worlds" in the
output). The baseline draws from the same table with numpy, one sample at a time. The medians of both must
agree.

Target: 200,000 samples per second. Reports the best CPU and wall time of several runs; on a busy machine only
CPU time is meaningful. `--small` uses 2,000 samples, and 500 for the baseline.
"""

from __future__ import annotations

from collections.abc import Mapping

import numpy as np
from common import Document, Row, parse_options, print_results, time_best_of

from meshlab.model import Topology
from meshlab.model.spec import reference
from meshlab.planning.capacity import forecast
from meshlab.planning.capacity.fits import get_data_disk_bytes
from meshlab.planning.clients import RowSelector, build_row_selector
from meshlab.planning.reference_date import today
from meshlab.planning.tables import UNIT_SCALE, RangeRow, WorkloadRowKey, load_growth_table

SAMPLES = 200_000
BASELINE_SAMPLES = 5_000
REPEATS = 5
SMALL_SAMPLES = 2_000
SMALL_BASELINE_SAMPLES = 500
MEDIAN_TOLERANCE = {False: 0.06, True: 0.25}
"""Keyed by `--small`. The largest standard error of a median is 1.5 % with 5,000 samples and 5 % with 500."""


def forecast_one_sample(
    cluster: Topology, rng: np.random.Generator, table: Mapping[WorkloadRowKey, RangeRow]
) -> dict[str, float]:
    """Return the days until each resource is exhausted, for one Monte Carlo sample."""
    draws = {}
    for key, row in table.items():
        value = row.low if row.low == row.high else rng.triangular(row.low, row.mid, row.high)
        draws[key] = value * UNIT_SCALE[row.unit]
    days = {}

    def record(name: str, used: float, daily: float, limit: float) -> None:
        days[name] = max(0.0, limit - used) / daily if daily > 0 else float("inf")

    def sum_draws(row_selector: RowSelector, quantity: str) -> float:
        return sum(draws[key] for key, _ in row_selector.select_rows(table, quantity))

    def compute_current_size(row_selector: RowSelector) -> float:
        daily = {key.workload: draws[key] for key, _ in row_selector.select_rows(table, "growth")}
        ages = {
            key: (today() - row.day).days if row.day else 0
            for key, row in row_selector.select_rows(table, "size")
        }
        return sum(draws[key] + age_days * daily.get(key.workload, 0.0) for key, age_days in ages.items())

    blockchains = [workload for workload in cluster.workloads if not workload.group]
    row_selectors = {workload.name: build_row_selector(workload, cluster) for workload in cluster.workloads}
    for workload in blockchains:
        machine = cluster.machine(workload.machines[0])
        row_selector = row_selectors[workload.name]
        nvme = max(machine.disks, key=lambda disk: disk.size)
        traffic = sum_draws(row_selector, "traffic")
        reserved_bytes = 534 * 2.0**20
        record(
            f"{machine.name} disk space",
            compute_current_size(row_selector),
            sum_draws(row_selector, "growth"),
            get_data_disk_bytes(machine),
        )
        record(
            f"{machine.name} endurance of {nvme.name}", 0.0, sum_draws(row_selector, "writes"), nvme.endurance
        )
        daily_growth = traffic * sum_draws(row_selector, "traffic-growth")
        record(f"{machine.name} network", traffic, daily_growth, machine.network_rate)
        record(
            f"{machine.name} cores",
            workload.cores + 0.15,
            workload.cores * sum_draws(row_selector, "cores-growth"),
            machine.cores,
        )
        daily_growth = workload.memory * sum_draws(row_selector, "memory-growth")
        record(f"{machine.name} memory", workload.memory + reserved_bytes, daily_growth, machine.memory)
    traffic_by_chain = {
        workload.name: sum_draws(row_selectors[workload.name], "traffic") for workload in blockchains
    }
    daily_growth = sum(
        traffic_by_chain[workload.name] * sum_draws(row_selectors[workload.name], "traffic-growth")
        for workload in blockchains
    )
    record("dc-1 uplink", sum(traffic_by_chain.values()), daily_growth, 1e9)
    record(
        "etcd database quota",
        compute_current_size(RowSelector("etcd")),
        sum_draws(RowSelector("etcd"), "growth"),
        2.0**31,
    )
    vault = cluster.workload("vault-server")
    record(
        "vault-server volume",
        compute_current_size(row_selectors[vault.name]),
        sum_draws(row_selectors[vault.name], "growth"),
        vault.storage,
    )
    return days


def measure(small: bool) -> list[Document]:
    samples, baseline_samples = (
        (SMALL_SAMPLES, SMALL_BASELINE_SAMPLES) if small else (SAMPLES, BASELINE_SAMPLES)
    )
    cluster = reference()
    table = load_growth_table()
    forecast(cluster, samples=1_000)
    cpu, wall, forecasts = time_best_of(lambda: forecast(cluster, samples=samples), REPEATS)

    def run_baseline() -> list[dict[str, float]]:
        rng = np.random.default_rng(7)
        return [forecast_one_sample(cluster, rng, table) for _ in range(baseline_samples)]

    baseline_cpu, baseline_wall, baseline = time_best_of(run_baseline, 2)
    medians = {f"{result.subject} {result.resource}": result.days_left.mid for result in forecasts}
    shared_resources = sorted(medians.keys() & baseline[0].keys())
    if len(shared_resources) < len(baseline[0]):
        raise SystemExit(f"only the baseline has {sorted(baseline[0].keys() - medians.keys())}")
    max_difference = max(
        abs(float(np.median([w[name] for w in baseline])) / medians[name] - 1) for name in shared_resources
    )
    if not max_difference <= MEDIAN_TOLERANCE[small]:
        raise SystemExit(f"the medians of the two differ by {max_difference:.1%}")
    rates = (samples / cpu, baseline_samples / baseline_cpu)
    return [
        {
            "benchmark": "capacity",
            "worlds": samples,
            "resources": len(forecasts),
            "ours_worlds_per_s": {"cpu": round(rates[0]), "wall": round(samples / wall)},
            "numpy_loop_worlds_per_s": {
                "cpu": round(rates[1]),
                "wall": round(baseline_samples / baseline_wall),
            },
            "largest_difference_of_medians": round(max_difference, 4),
            "rows": [Row("capacity forecast", *rates, "worlds/s", note="loop with numpy; target 200,000")],
        }
    ]


if __name__ == "__main__":
    print_results(measure(parse_options().small), "numpy")
