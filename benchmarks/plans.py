"""Benchmark offline planning, exports, the safety guard, steady-state evaluation and the topology plot.

Targets: 200 ms for an offline plan, 5 s to plan and print one for 600 workers, and 5 ms for the steady state after a
fault, which the guard computes before each step.
"""

from __future__ import annotations

import tempfile
from functools import partial
from pathlib import Path

import yaml
from common import Document, Row, parse_options, print_results, time_best_of

RUNS = 20
HARDENED = Path(__file__).parent.parent / "data" / "hardened.yaml"


def make_spec(workers: int) -> Document:
    """Return `hardened` with more replicas, and with uplinks that carry them."""
    spec: Document = yaml.safe_load(HARDENED.read_text(encoding="utf-8"))
    templates = {machine["name"]: machine for machine in spec["machines"]}
    site = spec["sites"][1]
    site["network"] = "10.42.0.0/16"
    site["uplinks"] = [uplink | {"bandwidth": "1000Gbps"} for uplink in site["uplinks"]]
    machines = list[Document]()
    for number, chain in enumerate(spec["workloads"][1:]):
        template = templates[chain["machines"][0]]
        own = [
            template | {"name": f"{chain['name']}-{i}", "address": f"10.42.{number}.{10 + i}"}
            for i in range(workers // 3)
        ]
        machines += own
        del chain["replica-names"]
        chain |= {"replicas": len(own), "machines": [machine["name"] for machine in own]}
        chain |= {"requests-per-second": 100 * len(own), "max-requests-per-second": 400, "daily-low": "40%"}
    spec["machines"] = [*spec["machines"][:3], *machines]
    for members in (spec["groups"][0], spec["firewalls"][1]):
        members["machines"] = [machine["name"] for machine in machines]
    return spec


def measure(small: bool) -> list[Document]:
    from matplotlib.backends.backend_agg import FigureCanvasAgg

    from meshlab import load, reference
    from meshlab.live.target import Target
    from meshlab.provision.bringup import plan_bringup
    from meshlab.provision.guard.guard import Guard
    from meshlab.simulate.run.steady_state import compute_steady_state
    from meshlab.views.topology.plot import plot_topology

    cluster = reference()
    with tempfile.TemporaryDirectory() as folder:
        target = Target("nowhere", Path(folder))
        plan = plan_bringup(cluster, target, compare_live=False)
        cases = {
            ("offline plan", "budget 200 ms"): lambda: plan_bringup(cluster, target, compare_live=False),
            ("safety guard on all plan steps", "budget 1 s"): lambda: Guard(cluster).verdicts(plan),
            ("steady state after a zone loss", "budget 5 ms"): lambda: compute_steady_state(
                cluster, {"us-east-1a"}
            ),
            ("topology plot", "budget 750 ms"): lambda: FigureCanvasAgg(plot_topology(cluster)).draw(),
        }
        rows = []
        for (name, budget), work in cases.items():
            cpu, _, _ = time_best_of(work, 2 if small else RUNS)
            rows.append(Row(name, round(1000 * cpu, 2), None, "ms", note=f"CPU; {budget}"))
    workers = 6 if small else 600
    for mode in ("omni", "direct"):
        # Each mode gets its own cluster, because a cluster keeps what it has derived from its spec.
        large = load(make_spec(workers))
        cpu, _, _ = time_best_of(lambda large=large, mode=mode: str(large.plan(mode=mode)), 1)
        name = f"offline plan, {workers} workers, {mode} mode"
        rows.append(Row(name, round(1000 * cpu, 2), None, "ms", note="CPU; target 5 s at 600 workers"))
    for size in (6,) if small else (6, 60):
        rows += measure_exports(size)
    return [{"benchmark": "plans", "unit": "ms", "rows": rows}]


def measure_exports(workers: int) -> list[Row]:
    """Time a first export, and a second one with a new image, which the planner checks."""
    from meshlab import load
    from meshlab.provision.export.folder import write_export

    first = load(make_spec(workers))
    first = first.update(first.name, backups={"url": "s3://example/backups", "region": "us-east-1"})
    second = first.update("ethereum", image="ethereum/client-go:v1.99.0")
    rows = []
    with tempfile.TemporaryDirectory() as folder:
        for name, cluster in (("first export", first), ("export of a change", second)):
            cpu, _, _ = time_best_of(partial(write_export, cluster.topology, None, Path(folder)), 1)
            note = "CPU; target 1 s at 6 workers, and 2 s at 60"
            rows.append(Row(f"{name}, {workers} workers", round(1000 * cpu, 2), None, "ms", note=note))
    return rows


if __name__ == "__main__":
    print_results(measure(parse_options().small))
