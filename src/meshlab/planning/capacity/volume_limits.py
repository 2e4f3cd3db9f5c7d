"""Decide whether `storage` is the limit of a workload's volume, or only its minimum size."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from datetime import date

from meshlab.model import Machine, Topology, Workload
from meshlab.model.hardware.disks import find_volume_disk
from meshlab.model.hardware.volume_layout import DATA_VOLUME, place_volumes
from meshlab.model.units import humanize_bytes
from meshlab.planning.capacity.requirements import RequirementCalculator
from meshlab.review.interface import is_specified


def fills_disk(topology: Topology, workload: Workload, volume: str = DATA_VOLUME) -> bool:
    """Return whether a volume of every replica can use its whole disk.

    A bring-up sets no ``maxSize`` on a chain's Talos user volume if it has a data disk of its own.
    Where the disks or the size are not stated, that is assumed.
    """
    if not workload.is_blockchain or workload.volume != "local":
        return False
    return not is_specified(workload, "storage") or all(
        _has_own_disk(topology, machine, workload, volume)
        for machine in topology.machines
        if machine.name in workload.machines and machine.disks and is_specified(machine, "disks")
    )


def _has_own_disk(topology: Topology, machine: Machine, workload: Workload, volume: str) -> bool:
    """A chain's only volume also takes the space that Vault leaves on its disk."""
    disk = find_volume_disk(topology, machine, workload, volume)
    users = [
        placed
        for placed in place_volumes(machine, topology.workloads).values()
        if placed.disk is disk and (placed.workload.is_blockchain or len(workload.volumes) > 1)
    ]
    return disk is not None and not disk.system and len(users) == 1


def resize_claim(workload: Workload, name: str, size: float) -> Workload:
    """Return the workload with a new size for one of its volumes."""
    if any(volume.name == name for volume in workload.extra_volumes):
        volumes = (
            replace(volume, size=size) if volume.name == name else volume for volume in workload.extra_volumes
        )
        return replace(workload, extra_volumes=tuple(volumes))
    if name == "data":
        return replace(workload, storage=size)
    return (
        replace(workload, audit_storage=size) if name == "audit" else replace(workload, snapshot_storage=size)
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
