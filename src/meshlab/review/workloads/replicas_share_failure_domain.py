"""Replicas give no redundancy against the loss of a node, host or zone that they share."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding

SOURCES = ("https://kubernetes.io/docs/concepts/scheduling-eviction/topology-spread-constraints/",)


def look(topology: Topology) -> Iterator[Finding]:
    zones = {machine.place for machine in topology.workers or topology.machines}
    domains = {"node": "name", "host": "host"} | ({"zone": "zone"} if len(zones) > 1 else {})
    for workload in topology.all_workloads:
        spare = len(workload.bound) - workload.min_ready
        if spare < 1 or workload.group or workload.controller not in ("deployment", "statefulset"):
            continue
        machines = [topology.machine(name) for name in workload.bound if name in topology]
        for domain, field in domains.items():
            counts = Counter(getattr(machine, field) for machine in machines)
            if shared := next((name for name, count in counts.items() if name and count > spare), ""):
                yield Finding(
                    "replicas-share-failure-domain",
                    "warning",
                    (workload.name, shared),
                    f"{domain} {shared} runs {counts[shared]} of the {len(workload.bound)} pods of {workload.name}",
                    f"Losing that {domain} stops the workload until its pods are evicted and replaced.",
                    f"workloads {workload.name}: machines, min-ready {workload.min_ready}",
                    f"Spread the pods across {domain}s with a topology spread constraint or pod anti-affinity.",
                ).on((workload, "machines"), *((machine, domain) for machine in machines))
                break
