"""Check that volume sizes come from the spec, so that no real volume is created with a guessed size.

A missing or unusable volume size stops planning. A usable size that was assumed can be previewed and rehearsed, but
fails the preflight checks of a real bring-up.
"""

from collections.abc import Iterator

from meshlab.base import units
from meshlab.base.messages.sanitize import join_truncated
from meshlab.live.checks import CheckResult
from meshlab.model import Machine, Topology
from meshlab.model.components import is_specified
from meshlab.model.hardware.volume_layout import place_volumes
from meshlab.provision.plan.builder import MIB, CannotPlan, PlanBuilder
from meshlab.provision.systems.talos.layout import (
    DEFAULT_EBS_SIZE,
    DEFAULT_EPHEMERAL,
    GIB,
)


def require_volume_sizes(builder: PlanBuilder) -> None:
    """Raise `CannotPlan` if a volume has no size, or one that cannot be created."""
    if unsized := [workload.name for workload in builder.topology.workloads if not workload.storage]:
        raise CannotPlan(
            f"{join_truncated(unsized)}: the data volume has no size."
            " Set `storage` on the workload, such as 10GiB for Vault"
        )
    for machine in builder.cloud_machines:
        if any(disk.system and disk.size < GIB for disk in machine.disks):
            raise CannotPlan(f"{machine.name}: an EBS volume has at least 1 GiB; correct `size` in `disks`")
    for workload in builder.topology.workloads:
        if tiny := [name for name, size in workload.volumes.items() if size < MIB]:
            raise CannotPlan(
                f"{workload.name}: volume {join_truncated(tiny)} is smaller than 1 MiB; check the unit of its size"
            )


def check_assumed_sizes(topology: Topology) -> Iterator[CheckResult]:
    """Yield a failed check for each size that a plan would take from a default or from an import's assumption.

    An imported spec marks each assumed value with a `gap` note.
    """
    for workload in topology.workloads:
        if workload.storage and not is_specified(workload, "storage"):
            yield CheckResult(
                f"volume.assumed/{workload.name}",
                "fail",
                f"the data volume size ({units.humanize_bytes(workload.storage)}) was assumed",
                "set `storage` in the spec and delete its `gap` note",
            )
    for machine in topology.machines:
        if assumption := _describe_disk_assumption(topology, machine):
            fix = "list the system disk and any others in `disks`, with their sizes"
            if not is_specified(machine, "disks"):
                fix += ", and delete its `gap` note"
            yield CheckResult(f"volume.assumed/{machine.name}", "fail", assumption, fix)


def format_size_notices(topology: Topology) -> list[str]:
    """Return notices of assumed sizes and of volumes that fit no disk, grouping the components that share one."""
    subjects: dict[str, list[str]] = {}
    for check in check_assumed_sizes(topology):
        subjects.setdefault(f"{check.detail}; before a real bring-up, {check.fix}", []).append(check.subject)
    for machine in topology.machines:
        for volume in place_volumes(machine, topology.workloads).values():
            if volume.disk and not volume.fits:
                notice = (
                    f"no disk has space for volume {volume.name} ({units.humanize_bytes(volume.size)}), so Talos"
                    " cannot create it; `meshlab capacity SPEC` lists the disks to order"
                )
                subjects.setdefault(notice, []).append(machine.name)
    return [f"{join_truncated(names)}: {notice}" for notice, names in subjects.items()]


def _describe_disk_assumption(topology: Topology, machine: Machine) -> str:
    on_ec2 = any(site.name == machine.site and site.place == "aws-region" for site in topology.sites)
    has_volumes = any(machine.name in workload.machines for workload in topology.workloads)
    if on_ec2 and not any(disk.system for disk in machine.disks):
        return f"the root volume size is not stated, so {DEFAULT_EBS_SIZE // GIB} GiB is assumed"
    if has_volumes and not machine.disks:
        return f"the disk size is not stated, so {DEFAULT_EPHEMERAL // GIB} GiB is assumed for EPHEMERAL"
    if (on_ec2 or has_volumes) and not is_specified(machine, "disks"):
        return "the disk sizes were assumed on import"
    return ""
