"""Chain nodes write without pause; whether a disk outlives its machine depends on its endurance."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, names, stated
from meshlab.review.storage.disks import data_disks

SOURCES = ("https://docs.anza.xyz/operations/requirements",)


def look(topology: Topology) -> Iterator[Finding]:
    for workload in topology.workloads:
        if not workload.is_blockchain or workload.volume != "local":
            continue
        for name in (m for m in workload.machines if m in topology):
            machine = topology.machine(name)
            worn = [d.name for d in data_disks(machine) if d.medium != "gp3" and not d.endurance]
            if worn or not stated(machine, "disks"):
                yield Finding(
                    "disk-endurance-unknown",
                    "warning",
                    (workload.name, name),
                    f"disk write endurance is not specified for {name}, where {workload.name} writes continuously",
                    "A busy blockchain node writes terabytes per day, wearing out a read-optimised SSD in 1-2 years.",
                    f"machines {name}: disks {names(worn) or 'are assumed'}: endurance",
                    "Set the disk's `endurance` to the terabytes written (TBW) in its data sheet, "
                    "and monitor the NVMe wear level.",
                )
