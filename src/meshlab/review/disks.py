"""Select the disks that store a machine's workload data."""

from __future__ import annotations

from meshlab.model.components import Disk, Machine


def find_data_disks(machine: Machine) -> list[Disk]:
    """Return the non-system disks, or the system disk if there are no others."""
    return [disk for disk in machine.disks if not disk.system] or list(machine.disks)
