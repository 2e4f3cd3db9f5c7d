"""Check the N+1 fix against an exhaustive search and a real kube-scheduler, and time it on large clusters.

The exhaustive search tries every mix of new workers of any priced type in any zone, with the present workers as they
are or all resized to one larger type. It shares only the pod scheduler with the search under test. Target: within 5 %.

`--scheduler N` gives kube-scheduler the first N fixed clusters after their worst loss. `--export FILE` instead times
`size_workers` and `report` on a kubectl export; when repeated, the targets are 3 and 10 times the CPU time of
`availability`. Set NUMBA_CACHE_DIR to a new folder to measure with an empty cache.
"""

from __future__ import annotations

import argparse
import resource
import sys
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import islice
from pathlib import Path
from random import Random

from common import Document, Row, parse_options, print_results
from kube_scheduler.clusters import HOSTNAME, node_object
from kube_scheduler.servers import ControlPlane, control_plane, wait_for

import meshlab
from meshlab.capacity.explore.sizing import size_workers
from meshlab.capacity.forecast.checks import MEDIAN, ClusterDemand
from meshlab.capacity.forecast.demand import REQUESTS
from meshlab.model import Machine, Topology, Workload
from meshlab.model.hardware.instances import get_instance_size
from meshlab.model.reference_date import today
from meshlab.model.scheduling import allocatable, place
from meshlab.model.scheduling.nodes import node_labels
from meshlab.model.scheduling.redundancy import DOMAINS

sys.path.insert(0, str(Path(__file__).parents[1] / "tests"))
from support.losses import n_plus_one, survives

GIB = 2**30
CURRENT_TYPE = "n2-standard-4"
OTHER_TYPES = (
    "n2-standard-2",
    "n2-standard-8",
    "n2-highmem-2",
    "n2-highmem-4",
    "n2-highcpu-8",
    "n2-highmem-8",
)
TOLERANCE = 1.05
Prices = dict[str, float]


def draw_cluster(seed: int) -> tuple[Topology, Prices]:
    """Return 3 to 5 workers in no, two or three zones, at least 60 % full, and the prices of four instance types."""
    rng = Random(seed)
    zones = rng.choice(([], ["a", "b"], ["a", "b", "c"], ["a", "b", "c"]))
    prices = {}
    for name in (CURRENT_TYPE, *rng.sample(OTHER_TYPES, 3)):
        cores, memory = get_instance_size(name)
        prices[name] = round((23 * cores + 3 * memory / GIB) * rng.uniform(0.9, 1.1))
    count = rng.randint(3, 5)
    size = {"instance-type": CURRENT_TYPE, "cores": 4, "memory": "16GiB"}
    size |= {"reserved-cores": 0.25, "reserved-memory": "1GiB"}
    machines = [
        {"name": f"node-{n}", "role": "worker" if n else "control-plane", "site": "cloud", **size}
        | ({"zone": zones[n % len(zones)]} if zones else {})
        for n in range(count + 1)
    ]
    rules = ({}, {}, {}, {"anti-affinity": [{"topology": "node"}], "replicas": 2})
    rules += ({"node-selector": f"node.kubernetes.io/instance-type={CURRENT_TYPE}", "replicas": 2},)
    applications: list[Document] = []
    load = rng.uniform(0.6, 0.9) * count
    total_cores = total_gib = 0.0
    while max(total_cores / 3.75, total_gib / 15) < load:
        cores, gib = rng.choice((0.1, 0.25, 0.5, 1, 1.5)), rng.choice((0.5, 1, 2, 3, 4, 6))
        application = {
            "replicas": rng.randint(1, 4),
            "cores": cores,
            "memory": f"{gib}GiB",
            **rng.choice(rules),
        }
        applications.append({"name": f"app-{len(applications)}", **application})
        total_cores += cores * application["replicas"]
        total_gib += gib * application["replicas"]
    spec = {
        "meshlab": "v1",
        "name": "small",
        "sites": [
            {"name": "cloud", "place": "cloud", "provider": "gcp", "zones": [{"name": z} for z in zones]}
        ],
        "links": [{"between": ["cloud", "cloud"], "latency": "0.4ms"}],
        "machines": machines,
        "applications": applications,
        "prices": [{"item": name, "price": f"{usd} USD/month"} for name, usd in prices.items()],
    }
    cluster = meshlab.load(spec).topology
    # As after an import, the pods that fit are on stated nodes.
    for name, nodes in place(cluster).nodes.items():
        if running := tuple(filter(None, nodes)):
            cluster = cluster.with_component(
                replace(cluster.workload(name), machines=running, unscheduled=len(nodes) - len(running))
            )
    return cluster, prices


def with_type(machine: Machine, name: str) -> Machine:
    cores, memory = get_instance_size(name)
    return replace(machine, instance_type=name, cores=cores, memory=memory)


def iter_mixes(offers: Sequence[Machine], prices: Prices, usd: float) -> Iterator[tuple[Machine, ...]]:
    """Yield every multiset of the offers that costs less than `usd`."""
    if usd > 0:
        yield ()
        for index, offer in enumerate(offers):
            for rest in iter_mixes(offers[index:], prices, usd - prices[offer.instance_type]):
                yield offer, *rest


def has_enough_in_total(cluster: Topology, workers: Sequence[Machine]) -> bool:
    """Return whether the pods fit after each loss if they are divisible, or cut into pieces of any one pod's size."""
    domains = [machine.zone or number for number, machine in enumerate(workers)]
    fewest_nodes = len(workers) - max(map(domains.count, domains))
    counts = [min(w.replicas, fewest_nodes) if w.anti_affinity else w.replicas for w in cluster.applications]
    for key in ("cores", "memory"):
        requests = [round(1000 * getattr(workload, key)) for workload in cluster.applications]
        for size in sorted({1, *requests}):
            pieces = dict.fromkeys(domains, 0)
            for domain, machine in zip(domains, workers, strict=True):
                pieces[domain] += (
                    round(1000 * (getattr(machine, key) - getattr(machine, f"reserved_{key}"))) // size
                )
            needed = sum(count * (request // size) for count, request in zip(counts, requests, strict=True))
            if sum(pieces.values()) - max(pieces.values()) < needed:
                return False
    return True


def find_cheapest(cluster: Topology, prices: Prices, ceiling: float) -> float | None:
    """Return the price of the cheapest change below `ceiling` that has N+1 capacity, or None."""
    templates = {machine.zone: machine for machine in cluster.workers}.values()
    offers = [with_type(machine, name) for name in prices for machine in templates]
    is_selected = any(w.node_selector and w.machines for w in cluster.applications)
    candidates = []
    for name in [CURRENT_TYPE] if is_selected else prices:
        resized = [with_type(machine, name) for machine in cluster.workers]
        if resized[0].cores >= 4 and resized[0].memory >= 16 * GIB:
            usd = len(resized) * (prices[name] - prices[CURRENT_TYPE])
            for mix in iter_mixes(offers, prices, ceiling - usd):
                if has_enough_in_total(cluster, [*resized, *mix]):
                    candidates.append((usd + sum(prices[m.instance_type] for m in mix), resized, mix))
    demand = ClusterDemand(cluster, today())
    others = [component for component in cluster if component not in cluster.workers]
    for usd, resized, mix in sorted(candidates, key=lambda candidate: candidate[0]):
        added = (replace(machine, name=f"new-{n}") for n, machine in enumerate(mix))
        variant = Topology("variant", (*others, *resized, *added))
        check = demand.check_variant(variant, DOMAINS, {machine.name: "all" for machine in variant.machines})
        if not check.find_shortfall(REQUESTS, MEDIAN, 0):
            return usd
    return None


def iter_fixes(first_seed: int) -> Iterator[tuple[int, Topology, Prices, Topology]]:
    """Yield the seed, the cluster, its prices and the fixed cluster, for the seeds that lack N+1 capacity."""
    for seed in range(first_seed, 2**31):
        cluster, prices = draw_cluster(seed)
        if not survives(cluster, capacity_only=True):
            fix = size_workers(cluster, horizon=0).fix
            fixed = fix and fix.apply(cluster)
            if fixed is None or not survives(fixed, capacity_only=True) or place(fixed).violations():
                raise SystemExit(f"seed {seed} has no valid fix")
            yield seed, cluster, prices, fixed


def compare_with_exhaustive(first_seed: int, count: int) -> Document:
    misses = {}
    for seed, cluster, prices, fixed in islice(iter_fixes(first_seed), count):
        usd = (
            sum(prices[m.instance_type] for m in fixed.workers) - len(cluster.workers) * prices[CURRENT_TYPE]
        )
        if cheapest := find_cheapest(cluster, prices, usd / TOLERANCE):
            misses[seed] = round(usd / cheapest, 3)
    row = Row(
        "fixes within 5 % of the cheapest", count - len(misses), None, "clusters", note=f"target: all {count}"
    )
    return {"benchmark": "fixes", "price_ratio_by_missed_seed": misses, "rows": [row]}


def build_pod(workload: Workload, name: str, node: str) -> Document:
    requests = {"cpu": str(workload.cores), "memory": str(int(workload.memory))}
    spec: Document = {"containers": [{"name": "main", "image": "pause", "resources": {"requests": requests}}]}
    if workload.node_selector:
        spec["nodeSelector"] = dict([workload.node_selector.split("=")])
    if workload.anti_affinity:
        term = {"topologyKey": HOSTNAME, "labelSelector": {"matchLabels": {"app": workload.name}}}
        spec["affinity"] = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
    spec |= {"nodeName": node, "terminationGracePeriodSeconds": 0}
    return {"metadata": {"name": name, "labels": {"app": workload.name}}, "spec": spec}


def count_pending(plane: ControlPlane, fixed: Topology, rng: Random | None) -> int:
    """Let kube-scheduler place the pods of the largest loss: in random order, or else the hardest to place first."""
    workers = {machine.name: machine for machine in fixed.workers}
    loss = max(
        n_plus_one(fixed),
        key=lambda loss: (
            sum(allocatable(workers[m])["memory"] for m in loss.machines if m in workers),
            loss.moved,
        ),
    )
    for name in sorted(workers.keys() - set(loss.machines)):
        labels = tuple(node_labels(workers[name], fixed).items())
        plane.call("POST", "nodes", node_object(replace(workers[name], labels=labels)))
    pods = [
        (fixed.workload(name), "" if node in loss.machines else node)
        for name, nodes in place(fixed).nodes.items()
        for node in nodes
    ]
    pods.sort(key=lambda pod: (not pod[0].node_selector, -pod[0].memory, -pod[0].cores))
    if rng:
        rng.shuffle(pods)
    for number, (workload, node) in enumerate(sorted(pods, key=lambda pod: not pod[1])):
        plane.call("POST", "namespaces/default/pods", build_pod(workload, f"pod-{number}", node))

    def list_unbound() -> list[Document]:
        return [pod for pod in plane.call("GET", "pods")["items"] if not pod["spec"].get("nodeName")]

    wait_for(lambda: all(pod["status"].get("conditions") for pod in list_unbound()), "every decision")
    pending_count = len(list_unbound())
    plane.call("DELETE", "namespaces/default/pods")
    plane.call("DELETE", "nodes")
    return pending_count


def compare_with_scheduler(first_seed: int, count: int) -> Document:
    pending: dict[str, dict[int, int]] = {"largest first": {}, "random order": {}}
    with control_plane() as plane:
        for seed, _, _, fixed in islice(iter_fixes(first_seed), count):
            for order, rng in zip(pending, (None, Random(seed)), strict=True):
                if pods := count_pending(plane, fixed, rng):
                    pending[order][seed] = pods
    rows = [
        Row(
            f"kube-scheduler places every pod, {order}",
            count - len(seeds),
            None,
            "clusters",
            note=f"target: all {count}",
        )
        for order, seeds in pending.items()
    ]
    return {"benchmark": "fixes-scheduler", "pending_pods_by_seed": pending, "rows": rows}


def time_export(export: Path, growth: Path | None) -> Document:
    """Time each analysis twice in one process, each time on a fresh copy of the cluster."""
    cluster = meshlab.load(export) if export.suffix == ".yaml" else meshlab.load_snapshot(export).cluster()
    cpu_s: dict[str, list[float]] = {}
    for name in (*2 * ("availability", "size_workers"), "report", "report"):
        copy = replace(cluster).with_inputs(growth=growth)
        start = time.process_time()
        repr(getattr(copy, name)())
        cpu_s.setdefault(name, []).append(time.process_time() - start)
    rows = [
        Row(
            f"{name}, {len(cluster.workers)} workers, {run}",
            seconds,
            None,
            "s",
            note=f"{seconds / baseline:.1f} times availability; targets when repeated: 3 and 10",
        )
        for name, runs in cpu_s.items()
        for run, seconds, baseline in zip(("first", "repeated"), runs, cpu_s["availability"], strict=True)
    ]
    return {
        "benchmark": "fixes-speed",
        "peak_mib": resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // 1024,
        "rows": rows,
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--clusters", type=int, default=200)
    parser.add_argument("--first-seed", type=int, default=1_000)
    parser.add_argument("--scheduler", type=int, metavar="N")
    parser.add_argument("--export", type=Path, metavar="FILE", help="a kubectl export, or a spec")
    parser.add_argument("--growth", type=Path, metavar="FILE", help="the growth table of --export")
    args = parse_options(parser)
    if args.export:
        result = time_export(args.export, args.growth)
    elif args.scheduler:
        result = compare_with_scheduler(args.first_seed, args.scheduler)
    else:
        result = compare_with_exhaustive(args.first_seed, 2 if args.small else args.clusters)
    print_results([result], "scipy")


if __name__ == "__main__":
    main()
