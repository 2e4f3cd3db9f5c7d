"""The settings of an instance's root EBS volume."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from meshlab.live.aws.volumes import Volume
from meshlab.model import Disk, Machine
from meshlab.model.tables.loading import load_prices
from meshlab.provision.plan.builder import CannotPlan

GIB = 2**30
MIB = 2**20
DEFAULT_ROOT_DISK = Disk("xvda", 50 * GIB, "gp3", system=True)
EBS_VOLUME_TYPES = ("gp3", "io2")


def build_volume_settings(machine: Machine) -> dict[str, Any]:
    """Return the step settings of a machine's root volume: its size and anything that differs from gp3 defaults.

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
    volume = Volume.with_defaults(
        int((system_disk.size or DEFAULT_ROOT_DISK.size) / GIB), volume_type, iops, throughput
    )
    settings = {
        "gib": volume.gib,
        **({"type": volume_type} if volume_type != "gp3" else {}),
        **volume.provisioned,
    }
    return {f"volume_{key}": value for key, value in settings.items()}


def parse_volume_settings(settings: Mapping[str, Any]) -> Volume:
    """Return the volume that a step's settings describe."""
    iops = int(settings.get("volume_iops", 0))
    throughput = int(settings.get("volume_throughput", 0))
    return Volume.with_defaults(
        int(settings["volume_gib"]), str(settings.get("volume_type", "gp3")), iops, throughput
    )
