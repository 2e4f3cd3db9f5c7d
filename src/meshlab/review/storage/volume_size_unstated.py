"""A volume cannot be shrunk, and a StatefulSet's claim template cannot be changed, so its size must be a decision."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.sanitize import listed
from meshlab.model.topology import Topology
from meshlab.model.units import size
from meshlab.review.interface import Finding, stated

SOURCES = ("https://kubernetes.io/docs/concepts/storage/persistent-volumes/#capacity",)


def look(topology: Topology) -> Iterator[Finding]:
    for workload in topology.workloads:
        if workload.storage and stated(workload, "storage"):
            continue
        assumed = f"; {size(workload.storage)} was assumed" if workload.storage else ""
        yield Finding(
            "volume-size-unstated",
            "info" if assumed else "warning",
            (workload.name,),
            f"the data volume of {workload.name} has no stated size{assumed}",
            "A bring-up needs the size, and capacity checks cannot tell whether the data fits.",
            f"workloads {workload.name}: storage",
            "Set `storage` on the workload.",
        )
    regions = {site.name for site in topology.sites if site.place == "aws-region"}
    instances = (machine for machine in topology.machines if machine.site in regions)
    if unsized := tuple(one.name for one in instances if not any(disk.system for disk in one.disks)):
        yield Finding(
            "volume-size-unstated",
            "info",
            unsized,
            f"no root volume size is stated for {listed(unsized)}",
            "A bring-up on AWS needs the size, and cost estimates omit these volumes.",
            "machines: disks",
            "List a disk with `system: true` and its `size` for each instance.",
        )
