"""Benchmark `meshlab.connect` against `kubectl get nodes,pods -A -o json` at 60 and 600 nodes, ten pods each.

Both are whole processes that read the same kube-apiserver, so imports count. `connect` also lists a Deployment and a
ReplicaSet for every five pods, and builds the model. kube-apiserver and kubectl come from MESHLAB_VENDOR_BIN or
PATH.
`--small`: 6 nodes.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
from itertools import cycle, islice

from common import Document, Row, parse_options, print_results
from kube_scheduler import running
from kube_scheduler.servers import ControlPlane, control_plane, find

from meshlab.live.kubernetes_snapshot import reader_role

CONNECT = """
import sys, meshlab
cluster = meshlab.connect(sys.argv[1], context="lab")
assert sum(len(app.machines) for app in cluster.applications) == int(sys.argv[2])
"""


def populate(plane: ControlPlane, node_count: int) -> None:
    plane.grant(reader_role())
    for node in running.nodes(node_count):
        plane.create(node)
    workers = cycle(f"node-{number}" for number in range(3, node_count))
    for number in range(2 * node_count):
        namespace = "default" if number else "kube-system"
        for item in running.deployment(namespace, f"app-{number}", list(islice(workers, 5))):
            plane.create(item)


def measure_process(command: list[str]) -> tuple[float, float]:
    """Run a command and return its CPU seconds and its peak memory in MiB."""
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        _, status, usage = os.wait4(process.pid, 0)
    if status:
        raise SystemExit(f"{command[0]} failed")
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss / (2**20 if sys.platform == "darwin" else 2**10)


def measure(node_count: int, runs: int) -> Document:
    name = f"connect, {node_count} nodes"
    if missing := [program for program in ("etcd", "kube-apiserver", "kubectl") if not find(program)]:
        return {
            "benchmark": f"connect-{node_count}",
            "rows": [Row(name, None, None, "s", note=f"missing: {missing[0]}")],
        }
    with control_plane(scheduler=False) as plane:
        populate(plane, node_count)
        kubeconfig = plane.kubeconfigs["reader"]
        connect = [sys.executable, "-c", CONNECT, kubeconfig, str(10 * node_count)]
        kubectl = [find("kubectl"), f"--kubeconfig={kubeconfig}", f"--cache-dir={kubeconfig}.cache"]
        kubectl += ["get", "nodes,pods", "-A", "-o", "json"]
        pairs = [(measure_process(connect), measure_process(kubectl)) for _ in range(runs)]
    our_s, our_mib = min(ours for ours, _ in pairs)
    their_s, their_mib = min(theirs for _, theirs in pairs)
    rows = [
        Row(f"{name}, CPU", our_s, their_s, "s", note="kubectl; budget: twice its time at 600 nodes"),
        Row(f"{name}, peak memory", our_mib, their_mib, "MiB", note="kubectl; budget 1 GiB"),
    ]
    return {"benchmark": f"connect-{node_count}", "rows": rows}


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=(60, 600))
    parser.add_argument("--runs", type=int, default=5, help="pairs of runs; each side's best counts")
    args = parse_options(parser)
    print_results(
        [measure(6, 1)] if args.small else (measure(count, args.runs) for count in args.nodes), "urllib3"
    )
