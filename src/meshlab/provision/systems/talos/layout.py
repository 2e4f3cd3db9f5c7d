"""Lay out a machine's user volumes on its disks, by the rules of the Talos volume manager.

User volumes hold workload data. EPHEMERAL is the Talos partition for images, logs and etcd data. A selector is
a Common Expression Language (CEL) expression that tells Talos which disks a volume may use.

Source: Talos 1.13.9, ``controllers/block/internal/volumes`` (``disk.go``, ``locate.go``, ``partition.go``).
"""

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from meshlab.base import units
from meshlab.live.checks import CheckResult
from meshlab.live.talos.disks import BlockDevice, Partition
from meshlab.model import Disk, Machine
from meshlab.model.hardware.volume_layout import PlacedVolume, place_volumes
from meshlab.provision.plan.builder import MIB, PlanBuilder
from meshlab.provision.plan.machine_settings import (
    DiskSettings,
    PlannedVolume,
)
from meshlab.provision.systems.talos.patches.resolution import resolve_patches

GIB = 2**30
BOOT_RESERVE = 5 * GIB
"""Bytes reserved for the boot, META and STATE partitions.

The largest layout, the dual-boot amd64 disk image, takes 4,203 MiB.
"""
INSTALLED_SIZE = 2_202 * MIB
"""The total size of the installer's boot, META and STATE partitions (``imager/quirks/partitions.go``)."""
MIN_EPHEMERAL = 2 * GIB
DEFAULT_EBS_SIZE = 50 * GIB
DEFAULT_EPHEMERAL = 40 * GIB
"""The maximum size of EPHEMERAL on a bare-metal system disk of unknown size that also holds user volumes."""

SYSTEM_DISK_SELECTOR = "system_disk"
NVME_SELECTOR = 'disk.transport == "nvme" && !system_disk'
# Device-mapper and loop devices have no transport.
_NON_LOCAL_TRANSPORTS = ("", "usb", "iscsi")
LOCAL_DISK_SELECTOR = " && ".join(
    [*(f'disk.transport != "{name}"' for name in _NON_LOCAL_TRANSPORTS), "!disk.cdrom", "!system_disk"]
)
SSD_SELECTOR = f"!disk.rotational && {LOCAL_DISK_SELECTOR}"
HDD_SELECTOR = f"disk.rotational && {LOCAL_DISK_SELECTOR}"
_DEVICE_SELECTOR_PREFIX = "!system_disk && disk.dev_path == "


def _is_local_data_disk(disk: BlockDevice) -> bool:
    return not disk.system and disk.transport not in _NON_LOCAL_TRANSPORTS


class DiskMatcher(NamedTuple):
    """The meaning of a selector, in words and as a Python predicate."""

    description: str
    matches: Callable[[BlockDevice], bool]


SELECTORS: Mapping[str, DiskMatcher] = {
    SYSTEM_DISK_SELECTOR: DiskMatcher("the system disk", lambda disk: disk.system),
    NVME_SELECTOR: DiskMatcher(
        "an NVMe data disk", lambda disk: _is_local_data_disk(disk) and disk.transport == "nvme"
    ),
    SSD_SELECTOR: DiskMatcher(
        "an SSD data disk", lambda disk: _is_local_data_disk(disk) and not disk.rotational
    ),
    HDD_SELECTOR: DiskMatcher(
        "a rotational data disk", lambda disk: _is_local_data_disk(disk) and disk.rotational
    ),
    LOCAL_DISK_SELECTOR: DiskMatcher("a data disk", _is_local_data_disk),
}
"""Each CEL disk selector that plans use for a medium."""


def resolve_selector(selector: str) -> DiskMatcher:
    """Return the meaning of one of the `SELECTORS`, or of a selector for one device."""
    if selector in SELECTORS:
        return SELECTORS[selector]
    path = selector.removeprefix(_DEVICE_SELECTOR_PREFIX).strip('"')
    return DiskMatcher(path, lambda disk: disk.path == path)


def build_disk_settings(builder: PlanBuilder, machine: Machine) -> DiskSettings:
    """Return the node settings that concern disks: the install disk, the user volumes and the EPHEMERAL cap.

    If patches select the install disk or add volumes, the result has what the disk inspection needs to know of them.
    """
    disk_layout = build_disk_layout(builder, machine)
    patches = resolve_patches(builder, machine, disk_layout)
    omni = builder.topology.orchestrator if builder.mode == "omni" else None
    return replace(
        disk_layout,
        install_disk=patches.install_disk or disk_layout.install_disk,
        disk_selector=dict(patches.disk_selector),
        selector_must_agree=bool(patches.disk_selector) and builder.mode == "omni",
        patched_volumes=patches.data_volumes,
        encrypt_volumes=bool(omni and omni.disk_encryption and disk_layout.user_volumes),
    )


def build_disk_layout(builder: PlanBuilder, machine: Machine) -> DiskSettings:
    """Return the part of `build_disk_settings` that does not depend on patches."""
    system_disk = next((disk for disk in machine.disks if disk.system), None)
    placed = place_volumes(machine, builder.topology.workloads)
    volumes = tuple(
        PlannedVolume(
            name=name,
            disk_match=_get_selector(builder, machine, volume.disk),
            min_size=_format_mib(volume.size),
            max_size=_format_mib(volume.size),
        )
        for name, volume in placed.items()
    )
    install_disk = f"/dev/{system_disk.name if system_disk else 'xvda'}"
    fixed_sizes = DiskSettings(hostname=machine.name, install_disk=install_disk, user_volumes=volumes)
    if any(volume.disk_match == SYSTEM_DISK_SELECTOR for volume in volumes):
        volume_bytes = sum(volume.size for volume in placed.values())
        cap = _build_ephemeral_cap(_get_system_disk_bytes(builder, machine), volume_bytes)
        return replace(fixed_sizes, extra_documents=(cap,))

    # A volume fills its data disk, unless that leaves no space for another volume.
    filling = {name for name, volume in placed.items() if _can_fill_disk(volume, placed.values())}
    uncapped_volumes = [
        replace(volume, max_size=None) if volume.name in filling else volume for volume in volumes
    ]
    uncapped = replace(fixed_sizes, user_volumes=tuple(uncapped_volumes))
    disks = _build_data_disks(builder, machine)
    # A chain's main volume is named after its role.
    has_extra_volumes = any(
        volume.workload.is_blockchain and name != volume.workload.role for name, volume in placed.items()
    )
    if has_extra_volumes and machine not in builder.cloud_machines:
        return _follow_placement(uncapped, placed, disks)
    fits = len(volumes) == 1 or all(allocate(uncapped, disks).values())
    return uncapped if fits else fixed_sizes


def _build_ephemeral_cap(disk_bytes: float, volume_bytes: float) -> dict[str, Any]:
    """Return the config document that limits EPHEMERAL, which is created first and would take the whole disk."""
    if disk_bytes:
        remaining_bytes = disk_bytes - volume_bytes
        usable_bytes = min(0.9 * remaining_bytes, remaining_bytes - BOOT_RESERVE)
        cap = max(MIN_EPHEMERAL, usable_bytes)
    else:
        cap = DEFAULT_EPHEMERAL
    return {
        "apiVersion": "v1alpha1",
        "kind": "VolumeConfig",
        "name": "EPHEMERAL",
        "provisioning": {"maxSize": _format_mib(cap), "grow": False},
    }


def _can_fill_disk(volume: PlacedVolume, placed: Iterable[PlacedVolume]) -> bool:
    """Return whether a volume is its workload's only one, or is a chain's volume with a disk to itself."""
    is_alone = sum(other.disk is volume.disk for other in placed) == 1
    return len(volume.workload.volumes) == 1 or (volume.workload.is_blockchain and is_alone)


def _follow_placement(
    disk_settings: DiskSettings, placed: Mapping[str, PlacedVolume], disks: Sequence[BlockDevice]
) -> DiskSettings:
    """Select disks by name if Talos would not choose those of the model. Names are a last resort: they can change."""
    planned = {name: volume.disk and volume.disk.name for name, volume in placed.items()}
    chosen_by_talos = {name: disk and disk.name for name, disk in allocate(disk_settings, disks).items()}
    if chosen_by_talos == planned:
        return disk_settings
    volumes = [
        replace(volume, disk_match=f'{_DEVICE_SELECTOR_PREFIX}"/dev/{planned[volume.name]}"')
        for volume in disk_settings.user_volumes
    ]
    return replace(disk_settings, user_volumes=tuple(volumes))


def _get_selector(builder: PlanBuilder, machine: Machine, disk: Disk | None) -> str:
    if disk is None or disk.system:
        return SYSTEM_DISK_SELECTOR
    if machine in builder.cloud_machines:
        return NVME_SELECTOR  # Nitro instances attach every disk over NVMe.
    by_medium = {"nvme": NVME_SELECTOR, "ssd": SSD_SELECTOR, "hdd": HDD_SELECTOR}
    return by_medium.get(disk.medium, LOCAL_DISK_SELECTOR)


def _build_data_disks(builder: PlanBuilder, machine: Machine) -> list[BlockDevice]:
    data_disks = [(disk, _get_selector(builder, machine, disk)) for disk in machine.disks if not disk.system]
    return [
        BlockDevice(
            disk.name,
            int(disk.size),
            transport="nvme" if selector == NVME_SELECTOR else "sata",
            rotational=selector == HDD_SELECTOR,
        )
        for disk, selector in data_disks
    ]


def _get_system_disk_bytes(builder: PlanBuilder, machine: Machine) -> float:
    """Return the size of the system disk; 0 if it is unknown. An EBS volume has whole GiB, and a default size."""
    size = next((disk.size for disk in machine.disks if disk.system), 0.0)
    if machine in builder.cloud_machines:
        return size // GIB * GIB or DEFAULT_EBS_SIZE
    return size


def _format_mib(size: float) -> str:
    return f"{int(size / MIB)}MiB"


def parse_size(text: str | None) -> int:
    """Return a size from the node settings in bytes; 0 if it is not set."""
    return int(units.parse_with_unit(text, "size")) if text else 0


def predict_installed_disk(disk: BlockDevice) -> BlockDevice:
    """Return a disk as the Talos installer leaves it."""
    return replace(disk, system=True, signature="gpt", partitions=(Partition("STATE", MIB, INSTALLED_SIZE),))


def allocate(disk_settings: DiskSettings, disks: Sequence[BlockDevice]) -> dict[str, BlockDevice | None]:
    """Return the disk on which Talos will find or create each user volume; None where no disk qualifies."""
    usable_disks = [disk for disk in disks if not disk.readonly and disk.signature in (None, "", "gpt")]
    free_regions = {disk.path: disk.free_range_sizes for disk in usable_disks}

    def place(label: str, selector: str, min_bytes: int, max_bytes: int) -> BlockDevice | None:
        """Reuse the partition with this label, or take from a largest free range: all of it if `max_bytes` is 0."""
        if existing := next((disk for disk in disks if label in disk.contents), None):
            return existing
        for disk in filter(resolve_selector(selector).matches, usable_disks):
            free_sizes = free_regions[disk.path]
            free_sizes.sort()
            largest = free_sizes[-1]
            if largest >= min_bytes:
                taken = min(max_bytes, largest) if max_bytes else largest
                free_sizes[-1] = largest - taken
                return disk
        return None

    ephemeral_caps = [
        document["provisioning"]["maxSize"]
        for document in disk_settings.extra_documents
        if document["name"] == "EPHEMERAL"
    ]
    max_ephemeral = parse_size(ephemeral_caps[0]) if ephemeral_caps else 0
    place("STATE", SYSTEM_DISK_SELECTOR, min_bytes=100 * MIB, max_bytes=100 * MIB)
    place("EPHEMERAL", SYSTEM_DISK_SELECTOR, min_bytes=MIN_EPHEMERAL, max_bytes=max_ephemeral)
    # Smallest first. Volumes without a maximum size go last, because they fill their disk.
    volumes = sorted(
        disk_settings.user_volumes,
        key=lambda volume: (parse_size(volume.max_size) or math.inf, volume.name),
    )
    return {
        volume.name: place(
            f"u-{volume.name}",
            volume.disk_match,
            parse_size(volume.min_size),
            parse_size(volume.max_size),
        )
        for volume in volumes
    }


def check_volume_sizes(builder: PlanBuilder, machine: Machine) -> CheckResult | None:
    """Check that a machine's user volumes fit on the disks in the spec; None if it has no user volumes."""
    disk_settings = build_disk_layout(builder, machine)
    data_disks = _build_data_disks(builder, machine)
    if not disk_settings.user_volumes:
        return None
    check_id = f"volume.size/{machine.name}"
    if unsized := [
        workload.name
        for workload in builder.topology.workloads
        if machine.name in workload.machines and not workload.storage
    ]:
        return CheckResult(
            check_id,
            "fail",
            f"no volume size is stated for {', '.join(unsized)}",
            "set `storage` in the spec",
        )
    total = sum(parse_size(volume.min_size) for volume in disk_settings.user_volumes)
    volume_names = ", ".join(volume.name for volume in disk_settings.user_volumes)
    volumes = f"{total / GIB:,.0f} GiB of volumes ({volume_names})"
    sizes = [disk.size for disk in data_disks] or [int(_get_system_disk_bytes(builder, machine))]
    if not all(sizes):
        fix = f"list the `disks` of {machine.name} with their sizes"
        return CheckResult(check_id, "unknown", f"the spec has no disk size for {volumes}", fix)
    sizes_gib = " + ".join(f"{size / GIB:,.0f}" for size in sizes)
    disk_description = f"the {sizes_gib} GiB {'data' if data_disks else 'system'} disk"
    min_bytes = total + BOOT_RESERVE + MIN_EPHEMERAL
    if data_disks:
        fits = all(allocate(disk_settings, data_disks).values())
        larger_disk = "a larger data disk"
    else:
        (system_disk_bytes,) = sizes
        fits = system_disk_bytes >= min_bytes
        larger_disk = f"a system disk of at least {math.ceil(min_bytes / GIB):,} GiB"
    if fits:
        return CheckResult(check_id, "pass", f"{volumes} fit on {disk_description} in the spec")
    fix = f"give {machine.name} {larger_disk} in `disks`, or reduce `storage`"
    return CheckResult(check_id, "fail", f"{volumes} do not fit on {disk_description}", fix)
