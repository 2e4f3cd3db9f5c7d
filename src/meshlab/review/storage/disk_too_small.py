"""The data must fit the disks beside the system's, with room to grow."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.model.units import size
from meshlab.review.interface import Finding, names
from meshlab.review.storage.disks import data_disks

SOURCES = ("https://geth.ethereum.org/docs/getting-started/hardware-requirements",)


def look(topology: Topology) -> Iterator[Finding]:
    from meshlab.model.scheduling import place

    for machine in topology.machines:
        pods = place(topology).pods_on(machine.name)
        here = [w for w in map(topology.workload, pods) if w.local_storage()]
        disks = data_disks(machine)
        need = sum(w.local_storage(pods[w.name]) for w in here)
        have = sum(disk.size for disk in disks)
        if have and need > 0.85 * have:
            yield Finding(
                "disk-too-small",
                "error" if need > have else "warning",
                (machine.name, *(w.name for w in here)),
                f"the volumes of {names([w.name for w in here])} need {size(need)} on {machine.name}, which has only "
                f"{size(have)} for data",
                "A full disk stops the pods that write to it, and some databases do not recover.",
                f"machines {machine.name}: disks; workloads: storage",
                "Use a larger disk, or prune the data.",
            ).on((machine, "disks"), *((workload, "storage") for workload in here))
