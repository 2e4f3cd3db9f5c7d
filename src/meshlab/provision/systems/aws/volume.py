"""The system disk of an instance: an EBS volume as the spec has it, and what it costs."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from meshlab.live.aws.volumes import INCLUDED, Volume
from meshlab.model import Disk, Machine
from meshlab.planning.tables import priced_in, prices
from meshlab.provision.plan.draft import CannotPlan

GIB = 2**30
MIB = 2**20
DEFAULT = Disk("xvda", 50 * GIB, "gp3", system=True)
SOLD = ("gp3", "io2")


def system_volume(machine: Machine) -> dict[str, Any]:
    """Gives the settings that say what volume an instance gets: its size, and what is not as gp3 comes.

    A spec that says of the system disk only that it is an ssd gets gp3, too; who approves the plan is told.

    Raises
    ------
    CannotPlan
        The spec has a disk that no instance gets from a plan.
    """
    system = next((disk for disk in machine.disks if disk.system), DEFAULT)
    more = [disk.name for disk in machine.disks if disk is not system and disk.medium in SOLD]
    if more:
        raise CannotPlan(
            f"{machine.name}: only one EBS volume per instance is supported; remove {', '.join(more)}"
        )
    kind = system.medium if system.medium in SOLD else "gp3"
    iops = system.iops
    if kind == "io2" and not iops:  # it is sold by them, and none can be made without
        iops = round(prices()["io2-provisioned"].mid)
    throughput = round(system.throughput / MIB) if kind == "gp3" else 0
    volume = Volume.of(int((system.size or DEFAULT.size) / GIB), kind, iops, throughput)
    said = {"gib": volume.gib, **({"type": kind} if kind != "gp3" else {}), **volume.bought}
    return {f"volume_{key}": value for key, value in said.items()}


def volume_of(settings: Mapping[str, Any]) -> Volume:
    """Gives the volume that a step's settings say."""
    iops = int(settings.get("volume_iops", 0))
    throughput = int(settings.get("volume_throughput", 0))
    return Volume.of(int(settings["volume_gib"]), str(settings.get("volume_type", "gp3")), iops, throughput)


def monthly(volume: Volume, region: str) -> float:
    """Gives what a volume costs a month, in US dollars."""
    table = prices()
    stored = table.get(priced_in(volume.type, region), table[volume.type]).mid * volume.gib
    if volume.type == "io2":
        return float(stored + table["io2-iops"].mid * volume.iops)
    more = {key: max(0, getattr(volume, key) - included) for key, included in INCLUDED.items()}
    return float(stored + sum(table[f"gp3-{key}"].mid * beyond for key, beyond in more.items()))
