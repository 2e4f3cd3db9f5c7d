"""Decide whether `storage` is the limit of a workload's volume, or only its minimum size."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import date

from meshlab.model import Topology, Workload
from meshlab.model.units import humanize_bytes
from meshlab.planning.capacity.requirements import RequirementCalculator
from meshlab.review.interface import is_specified


def fills_disk(topology: Topology, workload: Workload) -> bool:
    """Return whether every replica's volume can use its whole disk.

    A bring-up sets no ``maxSize`` on a blockchain node's Talos user volume if it has a data disk of its own.
    Where the disks or the size are not stated, that is assumed.
    """
    if workload.group or not workload.is_managed or workload.volume != "local":
        return False
    chains = [other for other in topology.workloads if other.is_blockchain and other.volume == "local"]
    return not is_specified(workload, "storage") or all(
        sum(machine.name in other.machines for other in chains)
        <= sum(not disk.system for disk in machine.disks)
        for machine in topology.machines
        if machine.name in workload.machines and machine.disks and is_specified(machine, "disks")
    )


def describe_small_requests(topology: Topology, day: date) -> Iterator[str]:
    """Describe each blockchain node that requests less storage than its data needs, and whether that matters."""
    calculator = RequirementCalculator(topology, day)
    for workload in topology.workloads:
        storage = calculator.for_storage(workload)
        if workload.is_blockchain and 0 < storage.asked < storage.least:
            effect = (
                "Its volume fills the data disk, so the disk's size was checked"
                if fills_disk(topology, workload)
                else "Its volume is limited to the request, so raise `storage`"
            )
            requested, needed = map(humanize_bytes, (storage.asked, storage.least))
            yield f"{workload.name} requests {requested} but needs {needed}. {effect}."
