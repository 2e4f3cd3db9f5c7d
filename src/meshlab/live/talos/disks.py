"""Read a machine's disks and their contents from the Talos API."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from meshlab.live.talos import resources

if TYPE_CHECKING:
    from meshlab.live.talos.client import TalosClient

MIB = 2**20


@dataclass(frozen=True)
class Partition:
    """A partition, with its label (or file system, or device path) and its offset and size in bytes.

    The size is 0 if only the kernel lists the partition. `signature` is its format, such as ``xfs`` or ``luks``.
    """

    label: str
    offset: int
    size: int
    signature: str = ""


@dataclass(frozen=True)
class BlockDevice:
    """A disk as Talos reports it.

    Attributes
    ----------
    size
        In bytes.
    system
        Whether Talos is installed on it.
    signature
        The format of the whole disk, such as ``gpt``, ``xfs`` or ``lvm2-pv``. Empty if Talos recognized none, and
        None if the contents have not been probed.
    """

    path: str
    size: int
    model: str = ""
    serial: str = ""
    transport: str = ""
    rotational: bool = False
    readonly: bool = False
    system: bool = False
    signature: str | None = None
    partitions: tuple[Partition, ...] = ()
    symlinks: tuple[str, ...] = ()
    wwid: str = ""
    uuid: str = ""
    modalias: str = ""
    bus_path: str = ""

    @property
    def name(self) -> str:
        """The kernel name, such as ``nvme0n1``."""
        return self.path.removeprefix("/dev/")

    @property
    def contents(self) -> tuple[str, ...]:
        """The known data that wiping the disk would destroy. Whole-disk NTFS or mdraid is not detected."""
        disk_format = (self.signature,) if self.signature and self.signature != "gpt" else ()
        return (*disk_format, *(partition.label for partition in self.partitions))

    @property
    def free_range_sizes(self) -> list[int]:
        """The sizes of the unpartitioned ranges in bytes, less 1 MiB at each end for the GPT."""
        ordered = sorted(self.partitions, key=lambda partition: partition.offset)
        starts = [MIB, *(partition.offset + partition.size for partition in ordered)]
        ends = [*(partition.offset for partition in ordered), self.size - MIB]
        return [max(0, end - start) for start, end in zip(starts, ends, strict=True)]

    def __str__(self) -> str:
        serial = f"serial {self.serial}" if self.serial else "no serial"
        return f"{self.path} ({self.model or 'unknown model'}, {self.size / 1e9:,.0f} GB, {serial})"


def read_disks(client: TalosClient) -> tuple[BlockDevice, ...]:
    """Return a machine's disks, without loop devices and optical drives. Works in maintenance mode.

    Raises
    ------
    TalosError
        The machine does not respond or refuses the request.
    """
    system_disk_paths = {resource.spec.dev_path for resource in client.list(resources.SYSTEM_DISK)}
    volumes = [resource.spec for resource in client.list(resources.DISCOVERED_VOLUME)]
    # Talos has no MBR prober, so such partitions appear only among the kernel's block devices.
    probed_paths = {volume.dev_path for volume in volumes}
    parent_by_path = {
        f"/dev/{device.id}": f"/dev/{device.spec.parent}" for device in client.list(resources.BLOCK_DEVICE)
    }
    return tuple(
        BlockDevice(
            path=disk.dev_path,
            size=disk.size,
            model=disk.model,
            serial=disk.serial or disk.wwid,
            transport=disk.transport,
            rotational=disk.rotational,
            readonly=disk.readonly,
            system=disk.dev_path in system_disk_paths,
            signature=next((volume.name for volume in volumes if volume.dev_path == disk.dev_path), None),
            partitions=tuple(
                Partition(path, MIB, 0)
                for path, parent in parent_by_path.items()
                if parent == disk.dev_path and path not in probed_paths
            )
            + tuple(
                Partition(
                    volume.partition_label or volume.label or volume.name or volume.dev_path,
                    volume.offset,
                    volume.size,
                    volume.name,
                )
                for volume in volumes
                if volume.parent_dev_path == disk.dev_path
            ),
            symlinks=tuple(disk.symlinks),
            wwid=disk.wwid,
            uuid=disk.uuid,
            modalias=disk.modalias,
            bus_path=disk.bus_path,
        )
        for disk in (resource.spec for resource in client.list(resources.DISK))
        if not disk.cdrom and not disk.dev_path.startswith("/dev/loop")
    )
