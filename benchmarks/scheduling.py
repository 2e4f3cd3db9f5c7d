"""Benchmark the N+1 table at 60 and 600 workers with ten pods each, and pod placement against kube-scheduler.

The N+1 table shows whether all pods can be rescheduled after each single loss, such as that of a node.

kube-scheduler's rate is per CPU second of its own process, with client throttling lifted. It also watches and binds
through the API server, which meshlab does not. `--agreement 200` instead compares decisions on that many seeded
clusters. kube-apiserver and kube-scheduler come from MESHLAB_VENDOR_BIN or PATH. `--small`: 6 and 60 workers.
"""

from __future__ import annotations

import argparse
import resource
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from random import Random

from common import Document, Row, parse_options, print_results, time_best_of
from kube_scheduler.agreement import compare
from kube_scheduler.clusters import GIB, HOSTNAME, ZONE, node_object
from kube_scheduler.servers import PROGRAMS, Object, control_plane, find, wait_for
from tqdm import tqdm

from meshlab.model.components import Application, Component, Host, Machine, Site, Zone
from meshlab.model.constraints import PodAffinity, TopologySpread
from meshlab.model.scheduling import place
from meshlab.model.topology import Topology

sys.path.insert(0, str(Path(__file__).parents[1] / "tests"))
from support.losses import n_plus_one


def build_cluster(workers: int) -> Topology:
    """Return three zones with two workers per host. A third of the workloads each has anti-affinity or zone spread."""
    rng = Random(0)
    components: list[Component] = [Site(name="lab"), *(Zone(name=zone, site="lab") for zone in "abc")]
    components += [Host(name=f"host-{i}") for i in range(workers // 2)]
    for i in range(workers):
        zone = "abc"[i // 2 % 3]
        components.append(
            Machine(
                name=f"worker-{i}",
                role="worker",
                site="lab",
                zone=zone,
                host=f"host-{i // 2}",
                labels=((ZONE, zone),),
                cores=16,
                memory=64 * GIB,
                reserved_cores=0.5,
                reserved_memory=GIB,
            )
        )
    for i in range(2 * workers):
        components.append(
            Application(
                name=f"app-{i}",
                replicas=5,
                cores=rng.choice((0.25, 0.5, 1, 2)),
                memory=rng.choice((1, 2, 4, 8)) * GIB,
                anti_affinity=(PodAffinity("node"),) if i % 3 == 1 else (),
                spread=(TopologySpread("zone"),) if i % 3 == 2 else (),
            )
        )
    return Topology("benchmark", tuple(components))


def time_kube_scheduler(topology: Topology) -> float:
    """Return the CPU seconds that kube-scheduler takes to place every pod, after one warm-up pod."""
    with control_plane() as plane:

        def create(name: str, app: str, spec: Object) -> None:
            plane.call(
                "POST",
                "namespaces/default/pods",
                {"metadata": {"name": name, "labels": {"app": app}}, "spec": spec},
            )

        def finish() -> float:
            wait_for(
                lambda: not plane.call("GET", "pods?limit=1&fieldSelector=spec.nodeName%3D")["items"],
                "all pods",
                600,
            )
            return float(sum(plane.scheduler.cpu_times()[:2]))

        for machine in topology.machines:
            plane.call("POST", "nodes", node_object(machine))
        container = {"name": "main", "image": "pause"}
        create("warm-up", "warm-up", {"containers": [container]})
        warm_up_cpu_s = finish()
        for workload in topology.applications:
            requests = {"cpu": str(workload.cores), "memory": str(workload.memory)}
            spec: Object = {"containers": [{**container, "resources": {"requests": requests}}]}
            selector = {"labelSelector": {"matchLabels": {"app": workload.name}}}
            if workload.anti_affinity:
                terms = {
                    "requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": HOSTNAME, **selector}]
                }
                spec["affinity"] = {"podAntiAffinity": terms}
            if workload.spread:
                spec["topologySpreadConstraints"] = [
                    {"topologyKey": ZONE, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule", **selector}
                ]
            for replica in range(workload.replicas):
                create(f"{workload.name}-{replica}", workload.name, spec)
        return finish() - warm_up_cpu_s


def measure(workers: int, with_baseline: bool) -> Document:
    topology = build_cluster(workers)
    pods = 10 * workers
    # `replace` makes a new topology, so no run finds a cached placement.
    table_s, _, losses = time_best_of(lambda: n_plus_one(replace(topology)), 3)
    placement_s, _, placement = time_best_of(lambda: place(replace(topology)), 3)
    if placement.pending:
        raise SystemExit(f"pods were left Pending: {placement.pending[0]}")
    baseline_rate = pods / time_kube_scheduler(topology) if with_baseline else None
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / (2**20 if sys.platform == "darwin" else 2**10)
    return {
        "benchmark": f"scheduling-{workers}",
        "losses": len(losses),
        "peak_mib": round(peak),
        "rows": [
            Row(f"N+1 table, {workers} workers", table_s, None, "s", note="budget 10 s, including placement"),
            Row(
                f"placement, {workers} workers",
                pods / placement_s,
                baseline_rate,
                "pods/s",
                note="kube-scheduler" if with_baseline else "missing: kube-scheduler",
            ),
        ],
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--agreement", type=int, metavar="CLUSTERS", help="compare decisions instead of speed"
    )
    parser.add_argument("--seed", type=int, default=0, help="seed of the first cluster")
    args = parse_options(parser)
    missing = [program for program in PROGRAMS if not find(program)]
    if not args.agreement:
        print_results(
            (measure(n, not missing and not args.small) for n in ((6, 60) if args.small else (60, 600))),
            "numpy",
        )
    elif missing:
        parser.error(f"not found: {', '.join(missing)}")
    else:
        version = subprocess.check_output([find("kube-scheduler"), "--version"], text=True).strip()
        result = compare(tqdm(range(args.seed, args.seed + args.agreement), unit="cluster"))
        print_results([{"benchmark": "scheduling-agreement", "kube-scheduler": version, **vars(result)}])


if __name__ == "__main__":
    main()
