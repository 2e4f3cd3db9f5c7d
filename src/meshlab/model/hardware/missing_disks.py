"""Find the data disks of a spec that a running machine no longer has."""

from collections.abc import Iterable

from meshlab.model.components import Machine

_NOT_DISK_PREFIXES = ("loop", "sr", "dm-", "md", "zram", "rbd", "nbd")


def find_missing_disks(machine: Machine, devices: Iterable[str]) -> list[str]:
    """Return the spec's data disks that are not among a machine's block devices, such as ``nvme1n1``.

    Linux can give a disk another name at each boot. So none is missing while the machine has as many as the spec.
    """
    present = {name for name in devices if not name.startswith(_NOT_DISK_PREFIXES)}
    data_disks = [disk.name for disk in machine.disks if not disk.system]
    if not present or len(present) > len(data_disks):  # One of them is the system disk.
        return []
    return [name for name in data_disks if name not in present] or data_disks


def describe_missing_disks(machine: str, disks: Iterable[str]) -> str:
    """Say which disks are missing, and what to do."""
    return (
        f"{machine} is missing a data disk ({', '.join(disks)} in the spec): power it off, reseat or replace the disk,"
        " and boot it (docs/chains.md#replace-a-disk)"
    )
