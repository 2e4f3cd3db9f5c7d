"""`meshlab explore` and `meshlab report` on an imported cluster with ten pods per worker, against its N+1 table.

Target at 600 workers: at most eight times the CPU time of the N+1 table, and 1 GiB, for the whole process. The
cluster is a kubectl export of m6i.4xlarge workers in three zones. Its Deployments have five replicas; a third each
has anti-affinity or zone spread. Memory grows fast enough to end N+1 capacity before the horizon, so both commands
search for a date and a fix. `capacity.py` measures them with usage series instead. `--workers 5000` measures
another size. `--small`: 6 workers.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
from dataclasses import replace
from pathlib import Path
from random import Random

from common import Document, Row, parse_options, print_results, time_best_of

import meshlab

sys.path.insert(0, str(Path(__file__).parents[1] / "tests"))
from support.losses import n_plus_one

HOSTNAME = "kubernetes.io/hostname"
ZONE = "topology.kubernetes.io/zone"
REPLICAS = 5
GROWTH_TABLE = "workload,quantity,value,unit\n*,memory-growth,10,%/year\n"


def make_node(name: str, index: int, control_plane: bool) -> Document:
    zone = f"us-east-1{'abc'[index % 3]}"
    labels = {
        HOSTNAME: name,
        ZONE: zone,
        "topology.kubernetes.io/region": "us-east-1",
        "node.kubernetes.io/instance-type": "m6i.4xlarge",
    }
    taints = []
    if control_plane:
        labels["node-role.kubernetes.io/control-plane"] = ""
        taints.append({"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"})
    resources = {"cpu": "16", "memory": "64Gi", "ephemeral-storage": "500Gi", "pods": "110"}
    address = f"10.{70 + index % 3}.{index // 600}.{10 + index // 3 % 200}"
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": name, "labels": labels},
        "spec": {"taints": taints, "providerID": f"aws:///{zone}/i-{index}"},
        "status": {
            "capacity": resources,
            "allocatable": resources | {"cpu": "15500m", "memory": "63Gi"},
            "conditions": [{"type": "Ready", "status": "True"}],
            "addresses": [{"type": "InternalIP", "address": address}],
            "nodeInfo": {"kubeletVersion": "v1.36.3", "osImage": "Talos (v1.13.9)"},
        },
    }


def make_pods(index: int, nodes: list[str], rng: Random) -> list[Document]:
    """Return the pods of one Deployment, one on each of `nodes`."""
    name = f"app-{index}"
    requests = {"cpu": rng.choice(("250m", "500m", "1")), "memory": f"{rng.choice((2, 3, 4, 5))}Gi"}
    spec: Document = {"containers": [{"name": "main", "image": name, "resources": {"requests": requests}}]}
    selector = {"labelSelector": {"matchLabels": {"app": name}}}
    if index % 3 == 1:
        terms = [{"topologyKey": HOSTNAME, **selector}]
        spec["affinity"] = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}
    if index % 3 == 2:
        spread = {"topologyKey": ZONE, "maxSkew": 1, "whenUnsatisfiable": "ScheduleAnyway", **selector}
        spec["topologySpreadConstraints"] = [spread]
    owner = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": f"{name}-7d9f8c6b5d", "controller": True}
    return [
        {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {
                "name": f"{name}-7d9f8c6b5d-{replica}",
                "namespace": "kube-system" if index == 0 else f"team-{index % 20}",
                "labels": {"app": name, "pod-template-hash": "7d9f8c6b5d"},
                "ownerReferences": [owner],
            },
            "spec": spec | {"nodeName": node},
            "status": {"phase": "Running"},
        }
        for replica, node in enumerate(nodes)
    ]


def make_export(workers: int) -> Document:
    """Return the output of ``kubectl get nodes,pods -A -o json``."""
    rng = Random(0)
    items = [make_node(f"cp-{i}", i, control_plane=True) for i in range(3)]
    items += [make_node(f"worker-{i}", 3 + i, control_plane=False) for i in range(workers)]
    for index in range(2 * workers):
        nodes = [f"worker-{(REPLICAS * index + replica) % workers}" for replica in range(REPLICAS)]
        items += make_pods(index, nodes, rng)
    return {"apiVersion": "v1", "kind": "List", "items": items}


def run_command(*arguments: str | Path) -> tuple[float, float]:
    """Return the CPU seconds and peak MiB of a meshlab command."""
    command = [sys.executable, "-m", "meshlab", *map(str, arguments)]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        _, status, usage = os.wait4(process.pid, 0)
    if status:
        raise SystemExit(f"meshlab {arguments[0]} failed")
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss / (2**20 if sys.platform == "darwin" else 2**10)


def measure(workers: int) -> Document:
    with tempfile.TemporaryDirectory() as name:
        export, spec, growth, page = (
            Path(name) / file for file in ("export.json", "cluster.yaml", "rates.csv", "plan.html")
        )
        export.write_text(json.dumps(make_export(workers)))
        growth.write_text(GROWTH_TABLE)
        run_command("import", export, "-o", spec)
        cluster = meshlab.load(spec)
        # `replace` makes a new topology, so no run finds a cached placement.
        table_s, _, _ = time_best_of(lambda: n_plus_one(replace(cluster)), 2)
        results = {
            "explore": run_command("explore", spec, "--growth", growth),
            "report": run_command("report", spec, "--growth-table", growth, "-o", page),
        }
    rows = [Row(f"N+1 table, {workers} imported workers", table_s, None, "s", note="the unit of the targets")]
    for command, (seconds, mebibytes) in results.items():
        note = (
            f"{seconds / table_s:.1f} times the N+1 table, {mebibytes:.0f} MiB; target at 600: 8 times, 1 GiB"
        )
        rows.append(Row(f"{command}, {workers} workers", seconds, None, "s", note=note))
    return {"benchmark": f"reports-{workers}", "rows": rows}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workers", type=int, default=600, help="number of workers")
    options = parse_options(parser)
    print_results([measure(6 if options.small else options.workers)], "numpy", "numba")


if __name__ == "__main__":
    main()
