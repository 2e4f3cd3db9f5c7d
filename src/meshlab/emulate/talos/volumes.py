"""The partitions of an emulated machine, provisioned from its disks and its configuration.

Source: Talos 1.13.9, ``controllers/block/internal/volumes`` and ``imager/quirks/partitions.go``.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from meshlab.base import units
from meshlab.emulate.talos.hardware import DiskSpec
from meshlab.live.talos.system_volumes import DEDICATED_MOUNTS

if TYPE_CHECKING:
    from meshlab.emulate.talos.environment import MachineProtocol

MIB = 2**20
ROOT_IMAGE = DiskSpec("loop0", 75 * MIB, transport="", model="", signature="squashfs", readonly=True)
_METAL_PARTITIONS_MIB = {"EFI": 2_101, "META": 1, "STATE": 100}
_CLOUD_PARTITIONS_MIB = {"EFI": 2_101, "BIOS": 1, "BOOT": 2_000, "META": 1, "STATE": 100}
"""Partition sizes in MiB. A cloud image boots with either firmware, so it has both boot loaders."""
_SELECTOR_TERM_PATTERN = re.compile(r"""(!?)([\w.]+)(?: *([=!])= *["'](.*)["'])?""")


@dataclass(frozen=True)
class Volume:
    """A partition with its offset and size in bytes, or the ``error`` that kept Talos from creating it."""

    id: str
    disk: str = ""
    number: int = 0
    offset: int = 0
    size: int = 0
    mounted_at: str = ""
    error: str = ""

    @property
    def partition(self) -> str:
        """The device path."""
        return self.disk and f"/dev/{self.disk}{'p' if self.disk[-1].isdigit() else ''}{self.number}"


def list_volumes(machine: MachineProtocol) -> list[Volume]:
    """Return every partition of a machine, and the configured volumes that could not be created."""
    table = _PartitionTables(machine)
    config = machine.config
    if not table.system_disk or config is None:
        leftover_partitions = (
            [replace(volume, mounted_at="") for volume in machine.disk.user_partitions]
            if table.system_disk
            else []
        )
        return [*table.volumes, *(volume for volume in leftover_partitions if volume not in table.volumes)]

    def read_provisioning(kind: str) -> dict[str, Mapping[str, Any]]:
        return {
            str(volume.get("name")): volume.get("provisioning") or {} for volume in config.get_documents(kind)
        }

    for label, provisioning in read_provisioning("VolumeConfig").items():
        if provisioning and label in DEDICATED_MOUNTS:
            table.provision(label, DEDICATED_MOUNTS[label], provisioning)
    if offsets := [
        volume.offset for volume in machine.disk.user_partitions if volume.disk == table.system_disk
    ]:
        table.fill_up_to("EPHEMERAL", min(offsets))
    table.provision(
        "EPHEMERAL", "/var", {"minSize": "2GiB", **read_provisioning("VolumeConfig").get("EPHEMERAL", {})}
    )
    user_volumes = read_provisioning("UserVolumeConfig")
    # Smallest maximum size first. Volumes without one go last, because they take all the free space.
    for name in sorted(
        user_volumes, key=lambda name: (_parse_size(user_volumes[name].get("maxSize"), 0) or 2**64, name)
    ):
        table.provision(f"u-{name}", f"/var/mnt/{name}", user_volumes[name])
    return table.volumes


class _PartitionTables:
    """The partition tables of one machine."""

    def __init__(self, machine: MachineProtocol) -> None:
        self.disks = machine.hardware.disks
        self.system_disk = machine.disk.device
        self.volumes: list[Volume] = []
        for disk in self.disks:
            if disk.name == self.system_disk:
                layout = (
                    _METAL_PARTITIONS_MIB if machine.hardware.platform == "metal" else _CLOUD_PARTITIONS_MIB
                )
                for label, size in layout.items():
                    self._add(disk, label, size * MIB)
            else:
                for label in disk.holds:
                    self._add(disk, label, (disk.size - 2 * MIB - disk.free) // len(disk.holds))

    def _get_free_bytes(self, disk: DiskSpec) -> int:
        # The first and the last MiB of a disk are left for the partition table.
        return disk.size - 2 * MIB - sum(volume.size for volume in self.volumes if volume.disk == disk.name)

    def _add(self, disk: DiskSpec, label: str, size: int, path: str = "") -> None:
        number = 1 + sum(volume.disk == disk.name for volume in self.volumes)
        self.volumes.append(
            Volume(label, disk.name, number, disk.size - MIB - self._get_free_bytes(disk), size, path)
        )

    def fill_up_to(self, label: str, offset: int) -> None:
        """Add a system disk partition that ends where an existing one begins: Talos never moves a partition."""
        disk = next(disk for disk in self.disks if disk.name == self.system_disk)
        if (gap_bytes := offset - (disk.size - MIB - self._get_free_bytes(disk))) > 0:
            self._add(disk, label, gap_bytes)

    def provision(self, label: str, path: str, provisioning: Mapping[str, Any]) -> None:
        """Mount the partition with this label, or create it on the first matching disk that has space."""
        if any(volume.id == label for volume in self.volumes):
            self.volumes = [
                replace(volume, mounted_at=path) if volume.id == label else volume for volume in self.volumes
            ]
            return
        selector = str((provisioning.get("diskSelector") or {}).get("match", "system_disk"))
        matched = [
            d for d in self.disks if not d.readonly and _matches(selector, d, d.name == self.system_disk)
        ]
        usable = [disk for disk in matched if disk.name == self.system_disk or not disk.signature]
        for disk in usable:
            free_bytes = self._get_free_bytes(disk)
            if free_bytes >= (_parse_size(provisioning.get("minSize"), free_bytes) or 100 * MIB):
                self._add(
                    disk,
                    label,
                    min(_parse_size(provisioning.get("maxSize"), free_bytes) or free_bytes, free_bytes),
                    path,
                )
                return
        error = (
            f"no disks matched for volume ({len(matched)} matched selector): {len(usable)} have not enough space,"
            f" {len(matched) - len(usable)} have wrong format, 0 have other issues"
        )
        self.volumes.append(Volume(label, error=error if matched else "no disks matched selector for volume"))


def _matches(selector: str, disk: DiskSpec, is_system_disk: bool) -> bool:
    """Evaluate flags and string comparisons joined by ``&&`` and ``||``. Any other CEL term counts as true."""
    values = {f"disk.{name}": value for name, value in vars(disk).items()}
    values |= {"system_disk": is_system_disk, "disk.dev_path": f"/dev/{disk.name}"}

    def evaluate_term(term: str) -> bool:
        match = _SELECTOR_TERM_PATTERN.fullmatch(term.strip())
        if match is None or match[2] not in values:
            return True
        negated, name, operator, text = match.groups()
        result = values[name] == text if operator else values[name]
        inverted = "!" in (negated, operator)
        return bool(result) != inverted

    return any(all(map(evaluate_term, clause.split("&&"))) for clause in selector.split("||"))


def _parse_size(value: object, free_bytes: int) -> int:
    """Return a size in bytes, 0 if unset. Percentages and negative sizes are relative to the free space."""
    text = str(value or "0%").removeprefix("-")
    size = int(
        free_bytes * float(text[:-1]) / 100 if text.endswith("%") else units.parse_with_unit(text, "size")
    )
    return max(0, free_bytes - size) if str(value).startswith("-") else size
