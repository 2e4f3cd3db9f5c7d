"""What a machine is before any configuration: its disks, addresses, place."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Literal

from meshlab.live.talos.extensions import Extensions
from meshlab.live.talos.settings import TALOS_VERSION


@dataclass(frozen=True)
class DiskSpec:
    """A disk of a machine: kernel name, size in bytes, transport (``nvme``, ``sata``, ``virtio``), model.

    ``holds`` are the labels of partitions that somebody left there, until Talos is installed on it. They fill the disk
    but for ``free`` bytes. ``signature`` is a format of the whole disk, such as ``xfs`` or ``lvm2-pv``.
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
    """What a machine is before any configuration.

    Attributes
    ----------
    address
        Its cluster address (10.x).
    network
        Prefix of its link, e.g. ``10.20.1.0/24``.
    location
        Name of the network it is in (a VPC, a data centre): addresses are reached directly only inside one.
    other_addresses
        What else its links have, behind ``address``: told, and reached by nobody.
    external_address
        Public address that leads to it from elsewhere, None: there is none (the mesh then tries ``address``).
    external_told
        Whether it had that address as it started. Talos reads it from the platform once (platform/aws,
        ``NetworkConfiguration``): a later one it learns from the discovery service, for the mesh alone.
    installed
        Whether the image it boots from is an installed one, as an AMI is.
    talos
        The version of that image.
    kernel_arguments
        Of the medium or the image, as ``siderolink.api=…``.
    extensions
        The system extensions of the preinstalled image.
    """

    name: str
    address: str
    uuid: str
    mac: str
    network: str = "10.0.0.0/8"
    location: str = ""
    other_addresses: tuple[str, ...] = ()
    external_address: str | None = None
    external_told: bool = True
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
    def told_addresses(self) -> list[str]:
        """The external addresses that it has from its platform."""
        return [self.external_address] if self.external_address and self.external_told else []

    @property
    def provider_id(self) -> str:
        """As the cloud's controller writes it."""
        return f"aws:///{self.zone}/{self.instance_id}" if self.platform == "aws" and self.instance_id else ""
