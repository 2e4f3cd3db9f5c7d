"""Inspect a machine's disks before Talos is installed, and wait for its user volumes afterwards.

The installer wipes the install disk whatever ``install.wipe`` says (Talos 1.13.9, ``WithForce`` in the task ``Install``
and in ``LifecycleService.Install``). On a data disk, Talos uses the unpartitioned space of a GPT, but writes a new GPT
over any format that it does not recognize, including MBR (``volumes/disk.go``, ``volumes/partition.go``).

A disk's `signature` is its format: None until Talos has probed it, and empty if Talos recognizes none. Its `contents`
name what is on it. Talos labels a user volume's partition ``u-NAME``.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from meshlab.live.checks import CheckResult
from meshlab.live.talos.disk_selector import select_disks
from meshlab.live.talos.disks import BlockDevice, read_disks
from meshlab.live.talos.resources import VOLUME_STATUS
from meshlab.provision.plan.machine_settings import DiskSettings
from meshlab.provision.plan.outcome import Absent, Found, Probe, StepFailed
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import WaitOperation
from meshlab.provision.systems.talos import layout
from meshlab.provision.systems.talos.calls import MachineOperation, probe_talos
from meshlab.provision.systems.talos.layout import GIB
from meshlab.provision.systems.talos.layout import build_disk_settings as build_disk_settings


@dataclass(frozen=True)
class OccupiedDisk(CheckResult):
    """A failed check for an install disk that holds data.

    The user overrules it by adding ``wipe DISK`` to the approval phrase. `disk` has the form
    ``machine:device:serial``.
    """

    disk: str = ""


def read_maintenance_disks(context: OperationContext, address: str) -> tuple[BlockDevice, ...]:
    """Read the disks of a machine in maintenance mode, without Omni."""
    with probe_talos(context, address, f"reading the disks of {address}", maintenance=True) as client:
        return read_disks(client)


def read_member_disks(context: OperationContext, address: str) -> tuple[BlockDevice, ...]:
    """Read the disks of a configured machine."""
    with probe_talos(context, address, f"reading the disks of {address}") as client:
        return read_disks(client)


def check_disks(disk_settings: DiskSettings, disks: Sequence[BlockDevice]) -> list[CheckResult]:
    """Check an unconfigured machine's disks against `build_disk_settings`. The install disk's result is first."""
    machine = disk_settings.hostname
    path = disk_settings.install_disk
    check_id = f"disk.install/{machine}"
    if system_disk := next((disk for disk in disks if disk.system), None):
        installed_result = CheckResult(
            check_id, "pass", f"Talos is already installed on {system_disk}; no disk is wiped"
        )
        return [installed_result, *_check_volumes(disk_settings, disks)]
    candidates = _find_install_disks(disk_settings, disks)
    if disk_settings.disk_selector and (failed := _check_selection(disk_settings, candidates, disks)):
        return [failed]
    disk = next(iter(candidates), None)
    min_size_bytes = layout.INSTALLED_SIZE + layout.MIN_EPHEMERAL
    if disk is None:
        problem = f"there is no disk {path}; found {', '.join(map(str, disks)) or 'none'}"
    elif disk.readonly:
        problem = f"{disk} is read-only"
    elif disk.size < min_size_bytes:
        problem = f"{disk} is smaller than the {min_size_bytes / GIB:.1f} GiB that Talos needs"
    else:
        disks_after_install = [
            layout.predict_installed_disk(device) if device is disk else device for device in disks
        ]
        install_result = CheckResult(check_id, "pass", f"Talos will be installed on {disk}")
        return [
            install_result,
            _check_contents(machine, disk),
            *_check_volumes(disk_settings, disks_after_install),
        ]
    return [
        CheckResult(check_id, "fail", problem, f"correct the `system: true` disk of {machine} in the spec")
    ]


def _find_install_disks(disk_settings: DiskSettings, disks: Sequence[BlockDevice]) -> list[BlockDevice]:
    """Return the disks that Talos could be installed on. A selector takes precedence over a device name."""
    if selector := disk_settings.disk_selector:
        return select_disks(selector, disks)
    return [disk for disk in disks if disk_settings.install_disk in (disk.path, *disk.symlinks)]


def _check_selection(
    disk_settings: DiskSettings, matches: Sequence[BlockDevice], disks: Sequence[BlockDevice]
) -> CheckResult | None:
    """Fail unless the selector identifies one disk. Talos wipes the first match, and their order can change."""
    machine = disk_settings.hostname
    fix = "correct `machine.install.diskSelector` in its patches"
    if not matches:
        problem = f"the disk selector matches no disk; found {', '.join(map(str, disks)) or 'none'}"
    elif len(matches) > 1:
        problem = f"the disk selector matches several disks: {', '.join(map(str, matches))}"
        fix = "add `serial` or `wwid` to `machine.install.diskSelector`"
    elif disk_settings.selector_must_agree and disk_settings.install_disk != matches[0].path:
        problem = (
            f"the disk selector matches {matches[0]}, but Omni would install on {disk_settings.install_disk}"
        )
        fix = f"make {matches[0].name} the `system: true` disk of {machine} in the spec"
    else:
        return None
    return CheckResult(f"disk.install/{machine}", "fail", problem, fix)


def _check_contents(machine: str, disk: BlockDevice) -> CheckResult:
    check_id = f"disk.contents/{machine}"
    if disk.signature is not None and not disk.contents:
        return CheckResult(check_id, "pass", f"Talos detects no partition or file system on {disk.path}")
    # The serial comes from the machine and ends up in a shell command.
    name = re.sub(r"[^\w.:/-]+", "_", ":".join(filter(None, (machine, disk.name, disk.serial.strip()))))
    state = f"is not empty ({', '.join(disk.contents)})" if disk.contents else "has unknown contents"
    fix = f"choose another install disk, or destroy that data by adding `wipe {name}` to the approval phrase"
    return OccupiedDisk(check_id, "fail", f"{disk} {state}, and installing Talos would erase it", fix, name)


def _list_unrecognized_disks(disk_settings: DiskSettings, disks: Sequence[BlockDevice]) -> list[BlockDevice]:
    """Return the data disks without a known format that a volume which does not exist yet may be created on."""
    if not any(disk.system for disk in disks):
        install_disks = _find_install_disks(disk_settings, disks)
        disks = [disk for disk in disks if disk not in install_disks]
    disk_predicates = [
        layout.resolve_selector(volume.disk_match).matches
        for volume in disk_settings.user_volumes
        if not any(f"u-{volume.name}" in disk.contents for disk in disks)
    ]
    # The selector of a patch's volume is not evaluated, so it is taken to match every disk.
    labels = {label for disk in disks for label in disk.contents}
    has_new_patched_volume = not labels.issuperset(disk_settings.patched_volumes)
    unrecognized = [disk for disk in disks if not (disk.signature or disk.readonly or disk.system)]
    if has_new_patched_volume:
        return unrecognized
    return [disk for disk in unrecognized if any(matches(disk) for matches in disk_predicates)]


def list_formattable_disks(disk_settings: DiskSettings, disks: Sequence[BlockDevice]) -> tuple[str, ...]:
    """Describe the data disks that Talos may format. It takes whole-disk NTFS or mdraid for a blank disk."""
    return tuple(sorted(map(str, _list_unrecognized_disks(disk_settings, disks))))


def _check_overwrite(disk_settings: DiskSettings, disks: Sequence[BlockDevice]) -> CheckResult | None:
    """Fail if a volume that does not exist yet could be created over unrecognized partitions."""
    problems = [
        f"{disk} has partitions ({', '.join(disk.contents)}) but no partition table that Talos recognizes"
        for disk in _list_unrecognized_disks(disk_settings, disks)
        if disk.partitions
    ]
    if not problems:
        return None
    detail = f"{'; '.join(problems)}; creating a user volume could overwrite them"
    fix = "remove the disk, or destroy its data with `talosctl wipe disk`"
    return CheckResult(f"disk.data/{disk_settings.hostname}", "fail", detail, fix)


def _is_still_probing(disks: Sequence[BlockDevice]) -> bool:
    return any(disk.partitions and disk.signature is None for disk in disks)


def guard_data_disks(
    context: OperationContext, disk_settings: DiskSettings, disks: Sequence[BlockDevice]
) -> None:
    """Raise `StepFailed` if the user volumes could overwrite partitions, or a disk that the approval does not name."""
    machine = disk_settings.hostname
    if failed := _check_overwrite(disk_settings, disks):
        raise StepFailed(f"{machine}: {failed}", "retry" if _is_still_probing(disks) else "needs-you")
    approved = context.formattable_disks.get(machine)
    if approved is None:
        return
    for disk in _list_unrecognized_disks(disk_settings, disks):
        if str(disk) not in approved:
            raise StepFailed(
                f"{machine}: Talos could format {disk}, which the approval does not name. Remove the disk, or repeat"
                " the command and approve the new plan",
                "retry" if disk.signature is None else "needs-you",
            )


def _check_volumes(disk_settings: DiskSettings, disks: Sequence[BlockDevice]) -> list[CheckResult]:
    """Predict where Talos puts each user volume. Return one result for all of them; none if there are no volumes."""
    if failed := _check_overwrite(disk_settings, disks):
        return [failed]
    check_id = f"disk.data/{disk_settings.hostname}"
    disk_by_volume = layout.allocate(disk_settings, disks)
    details = []
    missing = []
    undersized = False
    fix = "correct `disks` or `storage` in the spec"
    erasable_disks: list[BlockDevice] = []
    for volume in disk_settings.user_volumes:
        name = volume.name
        size = layout.parse_size(volume.min_size)
        if (disk := disk_by_volume[name]) is None:
            medium, matches = layout.resolve_selector(volume.disk_match)
            missing.append(f"{name} needs {size / GIB:,.0f} GiB on {medium}")
            erasable_disks += [
                device
                for device in disks
                if matches(device) and device.contents and not device.system and device.size > size
            ]
            continue
        existing = next((partition for partition in disk.partitions if partition.label == f"u-{name}"), None)
        if existing:
            if existing.signature == "luks" and disk_settings.encrypt_volumes:
                problem = (
                    f"{name} on {disk} is encrypted with the key of an earlier cluster, and cannot be opened"
                )
                return [CheckResult(check_id, "fail", problem, "destroy its data with `talosctl wipe disk`")]
            details.append(f"{name} reuses its {existing.size / GIB:,.0f} GiB partition and data on {disk}")
            undersized |= existing.size < size
        else:
            preserved = f", keeping {', '.join(disk.contents)}" if disk.contents and not disk.system else ""
            details.append(f"{name} will be created on {disk}{preserved}")
    if spare_disk := next((disk for disk in erasable_disks if disk not in disk_by_volume.values()), None):
        fix += f", or destroy the data on {spare_disk.path} with `talosctl wipe disk {spare_disk.name} --insecure`"
    if missing:
        return [CheckResult(check_id, "fail", "; ".join([*missing, *map(_describe_disk, disks)]), fix)]
    if undersized:
        fix = "Talos does not grow it to the spec's size: delete the partition, or reduce `storage`"
        return [CheckResult(check_id, "unknown", "; ".join(details), fix)]
    if any(disk and disk.signature is None for disk in disk_by_volume.values()):
        return [CheckResult(check_id, "unknown", "Talos has not probed the data disk", "run the check again")]
    return [CheckResult(check_id, "pass", "; ".join(details))] if details else []


def _describe_disk(disk: BlockDevice) -> str:
    if disk.system:
        return f"{disk} is the system disk and also holds EPHEMERAL"
    kind = disk.transport or "virtual"
    if disk.rotational:
        kind = f"rotational {kind}"
    if disk.readonly:
        kind = f"read-only {kind}"
    if disk.signature not in (None, "", "gpt"):
        return f"{disk} is {kind}, formatted as {disk.signature}"
    contents = f" beside {', '.join(disk.contents)}" if disk.contents else ""
    return f"{disk} is {kind}, with {max(disk.free_range_sizes) / GIB:,.0f} GiB unpartitioned{contents}"


def guard_disks(context: OperationContext, disk_settings: DiskSettings, disks: Sequence[BlockDevice]) -> str:
    """Return a description of the install disk if it is safe to configure the machine.

    Raises
    ------
    StepFailed
        A disk is missing or unusable, or the install disk is occupied and the run's approval does not name it.
    """
    results = check_disks(disk_settings, disks)
    approved = context.journal.approved_wipes() if context.journal else ()
    failed = []
    for result in results:
        is_approved_wipe = isinstance(result, OccupiedDisk) and result.disk in approved
        if result.status == "fail" and not is_approved_wipe:
            failed.append(str(result))
    if failed:
        # The API is up before Talos has probed the disks.
        install_disks = _find_install_disks(disk_settings, disks)
        not_probed = not disks or any(device.signature is None for device in install_disks)
        raise StepFailed(
            f"{disk_settings.hostname}: {'. '.join(failed)}",
            "retry" if not_probed or _is_still_probing(disks) else "needs-you",
        )
    return results[0].detail


NOT_CONFIGURED = "has not been created yet"


def describe_unready_volumes(context: OperationContext, address: str, names: Sequence[str]) -> list[str]:
    """Describe each of a configured machine's user volumes that is not ready, with the error from Talos."""
    with probe_talos(context, address, "checking volumes") as client:
        statuses = {resource.id: resource.data for resource in client.list(VOLUME_STATUS)}
    problems = []
    for name in names:
        if (status := statuses.get(f"u-{name}")) is None:
            problems.append(f"volume {name} {NOT_CONFIGURED}")
        elif status["phase"] != "ready":
            problem = f"volume {name} is in phase {status['phase']}: {status.get('errorMessage', '')}"
            problems.append(problem.removesuffix(": "))
    return problems


VOLUME_HINT = (
    "Compare `talosctl get disks` and `talosctl get discoveredvolumes` with the machine's `disks` in the spec"
)


@dataclass(kw_only=True)
class VolumesReady(MachineOperation, WaitOperation):
    """Wait until Talos has provisioned every user volume of a machine."""

    name = "talos.volumes"

    volumes: list[str]

    def check(self, context: OperationContext) -> Probe:
        context.require_present(*self.step.reads)
        unready = describe_unready_volumes(context, self.address, self.volumes)
        return Absent("; ".join(unready), VOLUME_HINT) if unready else Found()
