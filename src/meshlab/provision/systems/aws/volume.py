"""The settings of an instance's root EBS volume."""

from dataclasses import dataclass, replace

from meshlab.live.aws.volumes import Volume
from meshlab.model import Disk, Machine
from meshlab.model.tables.loading import load_prices
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.settings import setting
from meshlab.provision.systems.aws.terraform import Attributes, refer_to

GIB = 2**30
MIB = 2**20
DEFAULT_ROOT_DISK = Disk("xvda", 50 * GIB, "gp3", system=True)
EBS_VOLUME_TYPES = ("gp3", "io2")
VOLUME_LABELS = {
    "gib": "volume size (GiB)",
    "type": "volume type",
    "iops": "volume IOPS",
    "throughput": "volume throughput (MiB/s)",
}


@dataclass(frozen=True, kw_only=True)
class RootVolume:
    """An instance's root volume. `iops` and `throughput` (MiB/s) are 0 at the baseline of its type."""

    gib: int = setting(key="volume_gib")
    type: str = setting(key="volume_type", default="gp3")
    iops: int = setting(key="volume_iops", default=0)
    throughput: int = setting(key="volume_throughput", default=0)

    @classmethod
    def from_volume(cls, volume: Volume) -> RootVolume:
        return cls(gib=volume.gib, type=volume.type, **volume.provisioned)

    def to_volume(self) -> Volume:
        return Volume.with_defaults(self.gib, self.type, self.iops, self.throughput)

    def to_disk(self) -> Disk:
        """Return the volume as a spec would state it."""
        volume = self.to_volume()
        return replace(
            DEFAULT_ROOT_DISK,
            size=volume.gib * GIB,
            medium=volume.type,  # type: ignore[arg-type]  # Each EBS type is a medium.
            iops=volume.iops,
            throughput=volume.throughput * MIB,
        )

    def build_terraform_attributes(self) -> Attributes:
        return {
            "volume_size": self.gib,
            "volume_type": self.type,
            "encrypted": True,
            "kms_key_id": refer_to("aws_kms_key", "disks", "arn"),
            "delete_on_termination": True,
            **self.to_volume().provisioned,
        }


def build_root_volume(machine: Machine) -> RootVolume:
    """Return the volume that holds a machine's system disk.

    A system disk specified only as ``ssd`` also becomes gp3, which the plan points out.

    Raises
    ------
    CannotPlan
        The machine has more than one EBS volume.
    """
    system_disk = next((disk for disk in machine.disks if disk.system), DEFAULT_ROOT_DISK)
    extra_volumes = [
        disk.name for disk in machine.disks if disk is not system_disk and disk.medium in EBS_VOLUME_TYPES
    ]
    if extra_volumes:
        raise CannotPlan(
            f"{machine.name}: only one EBS volume per instance is supported; remove {', '.join(extra_volumes)}"
        )
    volume_type = system_disk.medium if system_disk.medium in EBS_VOLUME_TYPES else "gp3"
    iops = system_disk.iops
    if volume_type == "io2" and not iops:  # io2 requires provisioned IOPS
        iops = round(load_prices()["io2-provisioned"].mid)
    throughput = round(system_disk.throughput / MIB) if volume_type == "gp3" else 0
    gib = int((system_disk.size or DEFAULT_ROOT_DISK.size) / GIB)
    return RootVolume.from_volume(Volume.with_defaults(gib, volume_type, iops, throughput))
