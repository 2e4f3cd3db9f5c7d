"""The requests of the pods on a machine must not exceed its allocatable resources."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from meshlab.model.topology import Topology
from meshlab.model.units import size
from meshlab.review.interface import Finding

SOURCES = ("https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/",)


def look(topology: Topology) -> Iterator[Finding]:
    from meshlab.model.scheduling import allocatable, place
    from meshlab.model.scheduling.redundancy import first_few

    placement = place(topology)
    for machine in topology.machines:
        here = list(placement.pods_on(machine.name))
        limits = placement.allocatable(machine.name) | allocatable(replace(machine, gaps=()))
        for resource, requested in placement.requested(machine.name).items():
            limit = limits[resource]
            if not here or requested <= limit + 1e-6:
                continue
            text = [
                size(n) if resource in ("memory", "ephemeral-storage") else f"{n:g}"
                for n in (requested, limit)
            ]
            yield Finding(
                "machine-overcommitted",
                "error",
                (machine.name, *here),
                f"requests on {machine.name} ({first_few(here)}) total {text[0]} {resource}, "
                f"with {text[1]} allocatable",
                "A pod that does not fit stays Pending.",
                f"machines {machine.name}: {resource}; workloads: {resource}, replicas",
                "Use a larger machine, or move a workload to another node.",
            ).on(
                (machine, "disks" if resource == "ephemeral-storage" else resource),
                *((topology[name], resource) for name in here),
            )
