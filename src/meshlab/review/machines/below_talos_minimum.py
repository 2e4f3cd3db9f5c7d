"""Below Talos' minimum a machine does not start its pods; below what is recommended it has nothing left."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from meshlab.model.components import Machine
from meshlab.model.instances import of_instance
from meshlab.model.topology import Topology
from meshlab.model.units import size
from meshlab.review.interface import Finding, names, stated

SOURCES = ("https://docs.siderolabs.com/talos/v1.13/getting-started/system-requirements",)
GIB = 2.0**30
NEEDS = {
    "control-plane": {"minimum": (2 * GIB, 2), "recommended": (4 * GIB, 4)},
    "worker": {"minimum": (1 * GIB, 1), "recommended": (2 * GIB, 2)},
}
"""Memory and cores, from Talos' documentation."""
MEANT = 0.93
"""Who writes 2GB of a machine's memory means 2 GiB."""


def look(topology: Topology) -> Iterator[Finding]:
    found: dict[tuple[str, str, str], list[str]] = defaultdict(list)
    for machine in topology.machines:
        for level in ("minimum", "recommended"):
            lacks = _lacks(machine, level)
            if lacks:
                found[machine.role, level, lacks].append(machine.name)
                break
    for (role, level, lacks), machines in found.items():
        what = "control-plane node" if role == "control-plane" else "worker"
        rule = "minimum" if level == "minimum" else "recommendation"
        yield Finding(
            "below-talos-minimum",
            "error" if level == "minimum" else "warning",
            tuple(machines),
            f"{names(machines)}: only {lacks}; the Talos {rule} for a {what} is {_words(*NEEDS[role][level])}",
            "etcd, the API server, controllers and the kubelet share memory. All control-plane nodes carry the same "
            "load, so OOM kills hit them at about the same time."
            if role == "control-plane"
            else "Talos, the kubelet and CNI pods use part of each node before any workload starts.",
            f"machines {names(machines)}: memory, cores",
            f"Provide at least {_words(*NEEDS[role]['recommended'])}, plus capacity for your pods.",
        )


def _lacks(machine: Machine, level: str) -> str:
    """What a machine has less of than a level asks for, in words; "" where that is nothing, or is not known."""
    memory, cores = NEEDS[machine.role][level]
    typed = of_instance(machine.instance_type) if stated(machine, "instance-type") else None
    has_cores, has_memory = typed or (0, 0.0)
    if machine.memory and stated(machine, "memory"):
        has_memory = machine.memory
    if machine.cores and stated(machine, "cores"):
        has_cores = machine.cores
    return _words(has_memory if has_memory < MEANT * memory else 0, has_cores if has_cores < cores else 0)


def _words(memory: float, cores: int) -> str:
    """Memory and cores in words, each only where there is any."""
    said = [size(memory) if memory else "", f"{cores} core{'s' * (cores > 1)}" if cores else ""]
    return " and ".join(filter(None, said))
