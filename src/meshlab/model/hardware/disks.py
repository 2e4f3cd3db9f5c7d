"""Select the disks that store a machine's workload data."""

from collections.abc import Sequence
from typing import NamedTuple

from meshlab.model.components import Disk, Machine, Workload
from meshlab.model.hardware.volume_layout import DATA_VOLUME, place_volumes
from meshlab.model.topology import Topology


class DiskLoad(NamedTuple):
    """The bytes that each workload claims on a disk, by name. `size` includes other disks that they may use."""

    disk: Disk
    size: float
    claimed: dict[str, float]


def find_data_disks(machine: Machine) -> list[Disk]:
    """Return the non-system disks, or the system disk if there are no others."""
    return [disk for disk in machine.disks if not disk.system] or list(machine.disks)


def find_data_disk(machine: Machine) -> Disk | None:
    """Return the largest non-system disk, falling back to the system disk; None if there are no disks."""
    return max(find_data_disks(machine), key=lambda disk: disk.size, default=None)


def find_volume_disk(
    topology: Topology, machine: Machine, workload: Workload, volume: str = DATA_VOLUME
) -> Disk | None:
    """Return the disk of a local volume. One that meshlab does not lay out is assumed to be on the largest."""
    if workload.role:
        name = workload.role if volume == DATA_VOLUME else f"{workload.role}-{volume}"
        placed = place_volumes(machine, topology.workloads).get(name)
        if placed and placed.size and placed.workload.name == workload.name:
            return placed.disk
    return find_data_disk(machine)


def list_disk_loads(
    topology: Topology, machine: Machine, pods: Sequence[tuple[Workload, int]]
) -> list[DiskLoad]:
    """Return the largest data disk, and each other one that holds a local volume of these pods.

    A volume cannot span disks. Without Vault or a chain, a provisioner may put each volume on any data disk.
    """
    largest = find_data_disk(machine)
    if largest is None:
        return []
    claimed: dict[Disk, dict[str, float]] = {largest: {}}
    largest_claim = 0.0
    for workload, count in pods:
        for claim in workload.claims:
            if claim.type != "local":
                continue
            disk = find_volume_disk(topology, machine, workload, claim.name) or largest
            sizes = claimed.setdefault(disk, {})
            copies = 1 if claim.shared else count
            sizes[workload.name] = sizes.get(workload.name, 0.0) + claim.size * copies
            largest_claim = max(largest_claim, claim.size)
    has_vault_or_chain = any(workload.role for workload, _ in pods)
    if 0 < largest_claim <= largest.size and not has_vault_or_chain:
        return [DiskLoad(largest, sum(disk.size for disk in find_data_disks(machine)), claimed[largest])]
    return [DiskLoad(disk, disk.size, sizes) for disk, sizes in claimed.items()]


def name_disk_resource(resource: str, machine: Machine, disk: Disk) -> str:
    """Return a name such as ``disk space of nvme1n1``. That of the largest data disk is only ``disk space``."""
    return resource if disk is find_data_disk(machine) else f"{resource} of {disk.name}"


def find_resource_disk(resource: str, machine: Machine) -> Disk | None:
    """Return the disk that a name from `name_disk_resource` refers to."""
    _, _, name = resource.partition(" of ")
    return next((disk for disk in machine.disks if disk.name == name), find_data_disk(machine))
