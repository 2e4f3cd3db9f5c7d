"""Benchmark capacity planning: the forecast's sampling, and the planning commands on a large cluster.

`forecast` computes quantiles for all limited resources, vectorised over Monte Carlo samples ("worlds" in the
output). The baseline draws from the same table with numpy, one sample at a time. The medians of both must
agree. Target: 200,000 samples per second.

`capacity --usage`, `explore` and `report` each run in a new process, on a cluster with ten pods per worker and a month
of memory use for every node and workload. Their CPU time includes start-up and reading the files. It is compared with
that of the N+1 table alone, on the loaded cluster. Targets at 600 workers: 3, 8 and 8 times the table, within 1 GiB.

`--date` times only the N+1 date at 30 % growth a year. Target: 5,000 workers take at most 12 times as long as 600,
within 1.5 GiB.

Reports CPU time, which is also meaningful on a busy machine. `--small` uses 2,000 samples, 6 workers and one command.
"""

from __future__ import annotations

import argparse
import json
import os
import resource
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import date, timedelta
from pathlib import Path
from random import Random

import numpy as np
import yaml
from common import Document, Row, parse_options, print_results, time_best_of

import meshlab
from meshlab.capacity.forecast.fits import get_data_disk_bytes
from meshlab.model import Topology
from meshlab.model.reference_date import today
from meshlab.model.scheduling import place
from meshlab.model.tables.clients import RowSelector, build_row_selector
from meshlab.model.tables.loading import UNIT_SCALE, RangeRow, WorkloadRowKey, load_growth_table

sys.path.insert(0, str(Path(__file__).parents[1] / "tests"))
from support.forecasts import forecast, n_plus_one_date
from support.losses import n_plus_one

SAMPLES = 200_000
BASELINE_SAMPLES = 5_000
REPEATS = 5
SMALL_SAMPLES = 2_000
SMALL_BASELINE_SAMPLES = 500
MEDIAN_TOLERANCE = {False: 0.06, True: 0.25}
"""Keyed by `--small`. The largest standard error of a median is 1.5 % with 5,000 samples and 5 % with 500."""
LAST_SAMPLE = date(2026, 12, 30)
MINIMUMS = {"solana": (32, 256e9), "ethereum": (8, 22 * 2**30), "tron": (8, 16e9)}
"""The vendors' minimum threads and memory, from which a chain's demand grows. Solana's are an RPC node's."""
HISTORY_DAYS = 30
GROWTH_TABLE = "workload,quantity,value,unit\n*,memory-growth,30,%/year\n*,cores-growth,30,%/year\n"
MAXRSS_PER_MIB = 2**20 if sys.platform == "darwin" else 2**10
TARGET_RATIOS = {"capacity": 3, "explore": 8, "report": 8}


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
        cores, memory = MINIMUMS[workload.role]
        daily_growth = cores * sum_draws(row_selector, "cores-growth")
        record(f"{machine.name} cores", cores + 0.15, daily_growth, machine.cores)
        daily_growth = memory * sum_draws(row_selector, "memory-growth")
        record(f"{machine.name} memory", memory + reserved_bytes, daily_growth, machine.memory)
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
    # On its own machine, Solana is short of cores already, which leaves no date to compare.
    cluster = meshlab.load("reference").update("worker-1", cores=48).topology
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


def build_spec(workers: int) -> Document:
    """Return a cluster in three AWS zones. A third of the workloads each has anti-affinity or zone spread."""
    rng = Random(0)
    zones = [f"us-east-1{letter}" for letter in "abc"]
    control_plane = [f"cp-{n}" for n in range(3)]
    machines = [
        {
            "name": name,
            "role": "control-plane" if name in control_plane else "worker",
            "zone": zones[n % 3],
            "address": f"10.{n % 3}.{1 + n // 600}.{10 + n // 3 % 200}",
            "instance-type": "m6i.4xlarge",
            "cores": 16,
            "memory": "64GiB",
            "reserved-cores": 0.5,
            "reserved-memory": "1GiB",
            "disks": [{"name": "xvda", "size": "100GiB", "medium": "gp3", "system": True}],
            "fails": "0.5/y",
            "repair": "10m",
        }
        for n, name in enumerate([*control_plane, *(f"worker-{n}" for n in range(workers))])
    ]
    rules: list[Document] = [
        {},
        {"anti-affinity": [{"topology": "node"}]},
        {"spread": [{"topology": "zone"}]},
    ]
    applications = [
        {
            "name": f"app-{n}",
            "replicas": 5,
            "cores": rng.choice((0.25, 0.5, 1, 1.5)),
            "memory": f"{rng.choice((1, 2, 4, 6))}GiB",
            **rules[n % 3],
        }
        for n in range(2 * workers)
    ]
    return {
        "meshlab": "v1",
        "name": "benchmark",
        "sites": [
            {
                "name": "us-east-1",
                "place": "aws-region",
                "region": "us-east-1",
                "network": "10.0.0.0/14",
                "zones": [{"name": zone, "subnet": f"10.{n}.0.0/16"} for n, zone in enumerate(zones)],
            }
        ],
        "networks": {"pods": "10.128.0.0/10"},
        "machines": machines,
        "links": [{"between": ["us-east-1", "us-east-1"], "latency": "0.4ms", "bandwidth": "5Gbps"}],
        "raft-groups": [{"name": "etcd", "engine": "etcd", "voters": control_plane}],
        "services": [{"name": "kubernetes-api", "members": control_plane, "needs": ["etcd"]}],
        "applications": applications,
    }


def write_cluster(folder: Path, workers: int) -> None:
    """Write cluster.yaml, with every pod on a node as after an import, and usage.csv.

    Pods use 60 to 100 % of their memory request and grow by 20 to 60 % a year, so N+1 ends within two years.
    """
    spec = build_spec(workers)
    cluster = meshlab.load(spec)
    nodes = place(cluster).nodes
    rng = np.random.default_rng(0)
    days = np.arange(1 - HISTORY_DAYS, 1)
    columns = {machine.name: np.full(len(days), 0.5) for machine in cluster.workers}
    for application, workload in zip(spec["applications"], cluster.applications, strict=True):
        application["machines"] = list(nodes[workload.name])
        growth = 1 + rng.uniform(0.2, 0.6) * days / 365 + rng.normal(0, 0.002, len(days))
        pod_gib = workload.memory / 2**30 * rng.uniform(0.6, 1.0) * growth
        columns[workload.name] = workload.replicas * pod_gib
        for node in nodes[workload.name]:
            columns[node] += pod_gib
    lines = [",".join(["time", *(f"{name} memory (GiB)" for name in columns)])]
    for row, day in enumerate(days.tolist()):
        cells = (f"{values[row]:.4f}" for values in columns.values())
        lines.append(",".join([str(LAST_SAMPLE + timedelta(day)), *cells]))
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "usage.csv").write_text("\n".join(lines) + "\n")
    (folder / "cluster.yaml").write_text(yaml.safe_dump(json.loads(json.dumps(spec)), sort_keys=False))


def run_command(command: str, folder: Path) -> tuple[float, float]:
    """Run a planning command in a new process, and return its CPU seconds and its peak memory in MiB."""
    options = ["--usage", str(folder / "usage.csv"), "--on", str(LAST_SAMPLE), "--json"]
    options += ["-o", str(folder / "report.html")] if command == "report" else []
    arguments = [sys.executable, "-m", "meshlab", command, str(folder / "cluster.yaml"), *options]
    with (folder / f"{command}.json").open("w") as output:
        process = subprocess.Popen(arguments, stdout=output)
        _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    # Exit code 1 is also an answer, such as "no design meets the limits".
    if process.returncode not in (0, 1) or not (folder / f"{command}.json").stat().st_size:
        raise SystemExit(f"{command} ended with exit code {process.returncode}")
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss / MAXRSS_PER_MIB


def measure_commands(workers: int, commands: Sequence[str], runs: int) -> Document:
    """Time the N+1 table and each command. The best of two runs leaves out the compilation of kernels."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        write_cluster(folder, workers)
        cluster = meshlab.load(folder / "cluster.yaml")
        # `replace` makes a new topology, so no run finds a cached placement.
        table_s, _, _ = time_best_of(lambda: n_plus_one(replace(cluster)), runs)
        results = {command: min(run_command(command, folder) for _ in range(runs)) for command in commands}
    rows = [Row(f"N+1 table, {workers} workers in AWS", table_s, None, "s", note="the unit of the targets")]
    for command, (cpu_s, peak_mib) in results.items():
        note = f"{cpu_s / table_s:.1f} tables (target {TARGET_RATIOS[command]}), {peak_mib:.0f} MiB"
        rows.append(Row(f"{command} --usage, {workers} workers", cpu_s, None, "s", note=note))
    return {
        "benchmark": f"capacity-{workers}",
        "times_the_table": {command: round(cpu_s / table_s, 2) for command, (cpu_s, _) in results.items()},
        "peak_mib": {command: round(peak_mib) for command, (_, peak_mib) in results.items()},
        "rows": rows,
    }


def measure_date(workers: int, growth: Path) -> Document:
    """Time the N+1 date of a cluster whose pods are on stated nodes."""
    cluster = meshlab.load(build_spec(workers)).with_inputs(growth=growth).topology
    nodes = place(cluster).nodes
    placed = (replace(c, machines=nodes[c.name], unscheduled=0) if c.name in nodes else c for c in cluster)
    cluster = replace(cluster, components=tuple(placed))
    cpu_s, _, headroom = time_best_of(
        lambda: n_plus_one_date(cluster, horizon=730 * 86_400, day=LAST_SAMPLE), 1
    )
    peak_mib = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / MAXRSS_PER_MIB
    row = Row(f"N+1 date, {workers} workers", cpu_s, None, "s", note=f"{headroom.date}, {peak_mib:.0f} MiB")
    return {"benchmark": f"capacity-date-{workers}", "rows": [row]}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workers", type=int, help="time only the commands, at this size (default: 600)")
    parser.add_argument("--commands", nargs="+", choices=list(TARGET_RATIOS), help="default: all")
    parser.add_argument("--runs", type=int, default=2, help="runs of each command, of which the best counts")
    parser.add_argument("--write", type=Path, metavar="FOLDER", help="only write the spec and its usage")
    parser.add_argument("--date", action="store_true", help="time only the N+1 date")
    args = parse_options(parser)
    # The spec of 5,000 workers exceeds the default limits of the parser.
    os.environ.setdefault("MESHLAB_LIMITS", "size=200MB,values=5000000,time=30min")
    workers = args.workers or (6 if args.small else 600)
    commands = args.commands or (["capacity"] if args.small else list(TARGET_RATIOS))
    if args.write:
        write_cluster(args.write, workers)
        return
    if args.date:
        with tempfile.TemporaryDirectory() as folder:
            growth = Path(folder, "growth.csv")
            growth.write_text(GROWTH_TABLE)
            result = measure_date(workers, growth)
        print_results([result], "numpy")
        return
    if not args.workers:
        print_results(measure(args.small), "numpy")
    print_results([measure_commands(workers, commands, 1 if args.small else args.runs)], "numpy", "numba")


if __name__ == "__main__":
    main()
