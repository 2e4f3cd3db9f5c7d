"""`meshlab availability --json` at 60 and 600 workers with ten pods each, and on a mesh with seven control-plane sites.

Target at 600 workers: 10 CPU seconds, 1 GiB and twelve times the cost at 60, for the whole process. Workers are in
three zones, four to a host. Workloads have one to five replicas and are left to the scheduler; every tenth is a
StatefulSet, which three others need. There is no peer to compare with. `--small`: 6 and 12 workers, four sites.
"""

from __future__ import annotations

import os
import random
import subprocess
import sys
import tempfile
from itertools import combinations_with_replacement
from pathlib import Path
from typing import Any

import yaml
from common import Document, Row, parse_options, print_results


def make_component(per_year: float, **fields: Any) -> Document:
    """Return a component with an uncertain failure rate."""
    rate_range = [f"{per_year / 2}/y", f"{per_year * 2}/y"]
    return fields | {"fails": f"{per_year}/y", "fails-between": rate_range, "repair": "2h"}


def make_spec(places: list[Document], voters: int, workers: int) -> Document:
    """Return a cluster whose machines are distributed over `places` in turn."""
    names = [f"cp-{i}" for i in range(voters)]
    endpoints = [place.get("zone", place["site"]) for place in places]
    return {
        "meshlab": "v1",
        "name": "benchmark",
        "sites": [
            make_component(0.02, name=s, place="datacentre") for s in dict.fromkeys(p["site"] for p in places)
        ],
        "machines": [
            make_component(
                1, name=f"{prefix}-{i}", role=role, cores=16, memory="64GiB", **places[i % len(places)]
            )
            for prefix, role, count in (("cp", "control-plane", voters), ("worker", "worker", workers))
            for i in range(count)
        ],
        "links": [
            make_component(0.5, between=[a, b], latency="1ms")
            for a, b in combinations_with_replacement(endpoints, 2)
        ],
        "overlay": {"name": "kubespan"},
        "raft-groups": [{"name": "etcd", "engine": "etcd", "voters": names}],
        "services": [
            {"name": "kubernetes-api", "role": "api", "members": list(names)},
            {"name": "mesh", "role": "mesh", "members": ["kubespan"]},
        ],
    }


def make_workload_spec(workers: int) -> Document:
    """Return a cluster with a DaemonSet and nine more pods per worker."""
    cluster = make_spec([{"site": "dc", "zone": f"zone-{zone}"} for zone in "abc"], 3, workers)
    cluster["sites"][0]["zones"] = [make_component(0.2, name=f"zone-{zone}") for zone in "abc"]
    for i, machine in enumerate(cluster["machines"][3:]):
        machine["host"] = f"host-{i % 3}-{i // 12}"
    cluster["hosts"] = [
        make_component(0.3, name=h) for h in dict.fromkeys(m["host"] for m in cluster["machines"][3:])
    ]
    rng = random.Random(0)
    pods = 9 * workers
    workloads = list[Document]()
    while pods:
        i = len(workloads)
        replicas = min(pods, rng.randint(1, 5))
        workload = {"name": f"app-{i}", "replicas": replicas, "cores": rng.choice([0.25, 1, 2])}
        workload["memory"] = f"{rng.randint(1, 8)}GiB"
        if i % 10 == 0:
            workload |= {"controller": "statefulset", "storage": "10GiB", "volume": "zonal"}
        elif i % 10 <= 3:
            workload["needs"] = [f"app-{i - i % 10}"]
        workloads.append(workload)
        pods -= replicas
    return cluster | {
        "applications": [*workloads, {"name": "agent", "controller": "daemonset", "cores": 0.1}]
    }


def measure_command(cluster: Document) -> tuple[float, float]:
    """Return the CPU seconds and peak MiB of the command."""
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / "cluster.yaml"
        file.write_text(yaml.safe_dump(cluster, sort_keys=False))
        command = [sys.executable, "-m", "meshlab", "availability", str(file), "--json"]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
            _, status, usage = os.wait4(process.pid, 0)
    if status:
        raise SystemExit("meshlab availability failed")
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss / (2**20 if sys.platform == "darwin" else 2**10)


def measure(small: bool) -> list[Document]:
    """Return one row per cluster."""
    clusters = {
        f"{n} workers, {10 * n} pods": make_workload_spec(n) for n in ((6, 12) if small else (60, 600))
    }
    for voters, sites in [(3, 4)] if small else [(7, 7), (7, 20)]:
        places = [{"site": f"site-{i}"} for i in range(sites)]
        clusters[f"{voters} control-plane sites of {sites}"] = make_spec(places, voters, sites)
    if not small:
        measure_command(make_workload_spec(6))  # compiles the kernels
    rows = []
    for name, cluster in clusters.items():
        seconds, mebibytes = measure_command(cluster)
        note = f"{len(cluster.get('applications', ()))} workloads, {mebibytes:.0f} MiB"
        note += "; target: 10 s, 1 GiB" if "applications" in cluster else "; target: finishes"
        rows.append(Row(f"availability, {name}", seconds, None, "s", note=note))
    return [{"benchmark": "workload_availability", "rows": rows}]


if __name__ == "__main__":
    print_results(measure(parse_options().small), "numpy", "numba")
