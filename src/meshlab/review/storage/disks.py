"""Which disks hold a machine's data."""

from __future__ import annotations

from meshlab.model.components import Disk, Machine


def data_disks(machine: Machine) -> list[Disk]:
    """Gives the disks beside the system's, or the system's own where there is no other."""
    return [disk for disk in machine.disks if not disk.system] or list(machine.disks)
