"""Hardware of an emulated machine: its disks, addresses and location."""

import hashlib
from dataclasses import dataclass, field, replace
from typing import Literal
from uuid import UUID

from meshlab.live.talos.config_view import ConfigView
from meshlab.live.talos.disk_selector import check_selector, select_disks
from meshlab.live.talos.disks import BlockDevice
from meshlab.live.talos.extensions import Extensions
from meshlab.live.talos.settings import TALOS_VERSION


@dataclass(frozen=True)
class DiskSpec:
    """A physical disk: kernel name, size in bytes, transport (``nvme``, ``sata``, ``virtio``) and model.

    ``holds`` labels the pre-existing partitions, which remain until Talos is installed on the disk. They
    fill all but ``free`` bytes. ``signature`` is a whole-disk format, such as ``xfs`` or ``lvm2-pv``.
    ``mbr_partitions`` is the number of MBR partitions, which the kernel lists but Talos does not recognize.
    """

    name: str
    size: int
    transport: str = "nvme"
    model: str = "Emulated"
    holds: tuple[str, ...] = ()
    free: int = 0
    signature: str = ""
    serial: str = ""
    rotational: bool = False
    readonly: bool = False
    mbr_partitions: int = 0


@dataclass(frozen=True)
class Hardware:
    """The properties of a machine that do not depend on its configuration.

    Attributes
    ----------
    address
        The cluster address (10.x).
    network
        The link's prefix, e.g. ``10.20.1.0/24``.
    location
        The name of the VPC or data centre. Cluster addresses are directly reachable only within one location.
    other_addresses
        Additional link addresses. They are reported after ``address`` but are not reachable.
    external_address
        The public address. If None, the mesh tries ``address``.
    external_known_at_boot
        Whether the public address was assigned at boot. Talos reads it from the platform only once (platform/aws,
        ``NetworkConfiguration``). It learns a later one from the discovery service and uses that only for the mesh.
    installed
        Whether Talos is preinstalled, as on an AMI.
    talos
        The Talos version of the boot image.
    kernel_arguments
        The kernel arguments of the boot image, such as ``siderolink.api=…``.
    extensions
        The system extensions of the preinstalled image.
    """

    name: str
    address: str
    uuid: str = ""
    mac: str = ""
    network: str = "10.0.0.0/8"
    location: str = ""
    other_addresses: tuple[str, ...] = ()
    external_address: str | None = None
    external_known_at_boot: bool = True
    platform: Literal["metal", "aws"] = "metal"
    region: str = ""
    zone: str = ""
    instance_type: str = ""
    instance_id: str = ""
    installed: bool = False
    talos: str = TALOS_VERSION
    disks: tuple[DiskSpec, ...] = (DiskSpec("nvme0n1", 100 * 10**9),)
    memory_bytes: int = 8 * 2**30
    kernel_arguments: tuple[str, ...] = field(default=(), repr=False)
    extensions: Extensions = field(default_factory=Extensions)

    @property
    def platform_addresses(self) -> list[str]:
        """The external addresses that the platform reported at boot."""
        return [self.external_address] if self.external_address and self.external_known_at_boot else []

    @property
    def provider_id(self) -> str:
        """The Node's provider ID in the cloud controller manager's format; empty outside AWS."""
        return f"aws:///{self.zone}/{self.instance_id}" if self.platform == "aws" and self.instance_id else ""

    def with_identity(self, seed: str) -> Hardware:
        """Return a copy whose UUID, MAC address and disk serial numbers are derived from a text."""
        digest = hashlib.sha256(seed.encode()).digest()
        serial = f"EMU{digest[21:24].hex().upper()}"
        return replace(
            self,
            uuid=str(UUID(bytes=digest[:16], version=4)),
            # 0x02 marks a locally administered unicast address.
            mac=":".join(f"{byte:02x}" for byte in (0x02, *digest[16:21])),
            disks=tuple(replace(disk, serial=f"{serial}{number}") for number, disk in enumerate(self.disks)),
        )


def select_install_disk(hardware: Hardware, config: ConfigView) -> str:
    """Return the path of the disk that a config installs Talos on: the selector's first match, or the named disk."""
    selector = config.get_value("machine.install.diskSelector")
    if check_selector(selector):
        return str(config.get_value("machine.install.disk") or "")
    disks = (
        BlockDevice(
            f"/dev/{disk.name}",
            disk.size,
            disk.model,
            disk.serial,
            disk.transport,
            disk.rotational,
            disk.readonly,
        )
        for disk in hardware.disks
    )
    if matches := sorted(disk.path for disk in select_disks(selector, disks)):
        return matches[0]
    raise ValueError("no disks matched the install disk selector")
