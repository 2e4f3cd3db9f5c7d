"""`availability(objective=0.999)` and `chains()` on `hardened`, with 2 and with 20 replicas of each chain.

Targets: at most twice the CPU time of `size_workers` in release 0.4.0 (`--baseline PYTHON`), and at most 15 times as
long for ten times the replicas. Each chain has planned restarts. Each time is that of the first call in a new
process, after the spec is loaded; it includes imports. `--small`: 2 and 3 replicas, one run.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import tempfile
from pathlib import Path

from common import Document, Row, parse_options, print_results

import meshlab

RUNS = 2
CALLS = ("availability(objective=0.999)", "chains()")
TIMER = """
import sys, time, meshlab
cluster = meshlab.load(sys.argv[1])
start = time.process_time()
cluster.{call}.to_frame()
print(time.process_time() - start)
"""


def make_cluster(replicas: int) -> meshlab.Cluster:
    """Return `hardened` with a worker for each replica of each chain, and uplinks that carry them all."""
    cluster = meshlab.load("hardened")
    for uplink in ("isp-a", "isp-b"):
        cluster = cluster.update(uplink, bandwidth=f"{5 * replicas}Gbps")
    for chain in (workload for workload in cluster.workloads if workload.is_blockchain):
        added = [f"{chain.name}-worker-{i}" for i in range(chain.replicas, replicas)]
        for name in added:
            cluster = cluster.add_machine(name, like=chain.machines[0])
        machines = [*chain.machines, *added]
        cluster = cluster.update(chain.name, machines=machines, replicas=replicas, planned_restarts="12/y")
    return cluster


def time_call(python: str, spec: Path | str, call: str, runs: int) -> float:
    """Return the least CPU seconds of a method call. The first run can include the compilation of kernels."""
    command = [python, "-c", TIMER.format(call=call), str(spec)]
    return min(float(subprocess.check_output(command, text=True)) for _ in range(runs))


def measure(small: bool, baseline: str | None) -> list[Document]:
    """Return two rows per call: against the baseline, and with more replicas against two."""
    runs, many = (1, 3) if small else (RUNS, 20)
    sizing_s = time_call(baseline, "hardened", "size_workers()", runs) if baseline else None
    note = "`size_workers` of the baseline; target: twice that" if baseline else "missing: --baseline"
    rows = []
    with tempfile.TemporaryDirectory() as folder:
        specs = {replicas: Path(folder) / f"{replicas}.yaml" for replicas in (2, many)}
        for replicas, spec in specs.items():
            cluster = make_cluster(replicas)
            if cluster.availability().to_frame()["availability"].min() < 0.99:
                raise SystemExit(
                    f"with {replicas} replicas, a service is down; its timing would be meaningless"
                )
            cluster.save(spec)
        for call in CALLS:
            few_s, many_s = (time_call(sys.executable, spec, call, runs) for spec in specs.values())
            rows.append(Row(f"{call}, 2 replicas", few_s, sizing_s, "s", note=note))
            rows.append(
                Row(f"{call}, {many} replicas", many_s, few_s, "s", note="2 replicas; target: 15 times that")
            )
    return [{"benchmark": "promise", "rows": rows}]


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("--baseline", metavar="PYTHON", help="an interpreter with meshlab 0.4.0")
    options = parse_options(parser)
    print_results(measure(options.small, options.baseline), "numpy", "numba")
