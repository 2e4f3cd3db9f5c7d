"""Inspect on-premises machines before Omni installs Talos on them.

Omni wipes the install disk as soon as a machine is in a machine set, whatever the disk holds. A schematic is
the Image Factory definition of a boot image: its kernel arguments and system extensions.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from urllib.parse import unquote

from meshlab.live.checks import CheckResult
from meshlab.live.omni import install_disks, machine_labels
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient
from meshlab.live.omni.clusters import TemplateChange
from meshlab.live.omni.roles import read_omni_version
from meshlab.live.talos.disks import BlockDevice, read_disks
from meshlab.live.talos.resources import Resource
from meshlab.provision.plan.declaration import Declaration
from meshlab.provision.plan.machine_settings import DiskSettings
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.plan.traits import Trait
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import WaitOperation
from meshlab.provision.systems.omni.calls import (
    connect_to_machine,
    connect_to_omni,
    find_machine,
    has_address,
    list_eligible_machines,
)
from meshlab.provision.systems.omni.joining import boots_with, is_valid, list_installed_machines
from meshlab.provision.systems.omni.ownership import classify
from meshlab.provision.systems.omni.rendering import ClusterTemplate
from meshlab.provision.systems.results import MachineResult
from meshlab.provision.systems.talos.calls import translate_talos_errors
from meshlab.provision.systems.talos.disks import guard_data_disks, guard_disks
from meshlab.provision.systems.talos.identity import require_approved
from meshlab.review.compatibility import parse_version

# Infrastructure providers use encoded tokens, which start with a version and are not listed.
_PLAIN_TOKEN_PATTERN = re.compile(r"jointoken=(?!v\d+:)")
_UNCONFIGURED_INSTALL_MINOR = (1, 13)
"""From this Talos version, a machine reboots unconfigured after Omni has installed it."""
_KEEPS_JOIN_CONFIG_SINCE = (1, 13)
"""From this Omni version, the installed image has the machine's join config (``imagefactory/joinconfig.go``)."""
BOOT_MEDIA_HINT = "boot it from an Image Factory image of the schematic that `meshlab media` writes"


def read_machine_disks(
    context: OperationContext, omni: OmniClient, uuid: str, cluster: str = ""
) -> tuple[BlockDevice, ...]:
    """Read a machine's disks through Omni's proxy; ``MachineStatus`` does not have their contents."""
    with (
        translate_talos_errors(f"reading the disks of {uuid}"),
        connect_to_machine(context, omni, cluster, uuid) as client,
    ):
        return read_disks(client)


def check_image(
    omni: OmniClient, name: str, machine: Resource, renewed_token: Resource | None = None
) -> CheckResult:
    """Check that a machine can reconnect after the reboot that follows its installation.

    From Talos 1.13 it reboots unconfigured, with only the kernel arguments of its schematic (Omni v1.10.4,
    ``GetSchematicInfo`` and ``talos/lifecycle/decide.go``). `renewed_token` is a join token that the run will
    make valid.
    """
    check_id = f"omni.image/{name}"
    schematic = machine.spec.schematic
    if machine.id in list_installed_machines(omni):
        return CheckResult(check_id, "pass", f"Talos is already installed on {name}")
    tokens = [token for token in omni.resources(types.JOIN_TOKEN) if boots_with(machine, token)]
    token_deleted = not tokens and any(
        _PLAIN_TOKEN_PATTERN.search(unquote(argument)) for argument in schematic.kernel_args
    )
    renewed_id = None if renewed_token is None else renewed_token.id
    token_stays_invalid = any(not is_valid(token) and token.id != renewed_id for token in tokens)
    if token_deleted or token_stays_invalid:
        detail = f"the join token in the image of {name} is no longer valid, but is needed after installation"
        return CheckResult(
            check_id, "fail", detail, "run `meshlab media`; if the schematic changed, boot its image"
        )
    keys = {argument.partition("=")[0] for argument in schematic.kernel_args}
    if "siderolink.api" in keys or "SideroLinkConfig" in schematic.raw:
        return CheckResult(check_id, "pass", f"the image of {name} contains Omni's address")
    # Omni cannot add to an image that is not from Image Factory.
    is_factory_image = schematic.full_id and not schematic.invalid
    if is_factory_image and parse_version(read_omni_version(omni)) >= _KEEPS_JOIN_CONFIG_SINCE:
        return CheckResult(check_id, "pass", f"Omni adds its address to the image that it installs on {name}")
    may_have_another_source = (
        not _is_schematic_known(machine)
        or schematic.in_agent_mode
        or "talos.config" in keys
        or machine.spec.platform_metadata.platform not in ("", "metal")
        or parse_version(machine.spec.talos_version) < _UNCONFIGURED_INSTALL_MINOR
    )
    return CheckResult(
        check_id,
        "unknown" if may_have_another_source else "fail",
        f"the schematic of {name} has no siderolink.api, and arguments added at boot are lost at installation",
        BOOT_MEDIA_HINT,
    )


def check_boot_version(omni: OmniClient, name: str, machine: Resource, desired: str) -> CheckResult:
    """Check that Omni would add a machine to a cluster of the `desired` version (v1.10.4 ``version_compat.go``)."""
    check_id = f"talos.version/{name}"
    booted = machine.spec.talos_version
    booted_minor = parse_version(booted)[:2]
    desired_minor = parse_version(desired)[:2]
    fix = f"boot an image of Talos {desired}"
    if machine.spec.schematic.in_agent_mode:
        return CheckResult(check_id, "pass", "the infrastructure provider chooses the image")
    if not booted_minor:
        return CheckResult(check_id, "unknown", f"Omni reports no Talos version for {name}", fix)
    is_too_new = booted_minor > desired_minor
    is_too_old_to_install = booted_minor < min(desired_minor, _UNCONFIGURED_INSTALL_MINOR)
    if is_too_new or (is_too_old_to_install and machine.id not in list_installed_machines(omni)):
        return CheckResult(
            check_id, "fail", f"{name} booted Talos {booted}, from which Omni cannot install {desired}", fix
        )
    return CheckResult(check_id, "pass", f"booted Talos {booted}")


def check_identity(context: OperationContext, name: str, machine: Resource) -> CheckResult | None:
    """Compare a machine's UUID with the target file. None on an emulated target that names none.

    Another site of the same Omni account can use the same private address. Omni does not expose certificates.
    """
    check_id = f"talos.fingerprint/{name}"
    fingerprints = context.target.fingerprints
    address = next((address for address in fingerprints if has_address(machine, address)), None)
    expected = "" if address is None else fingerprints[address]
    fix = "copy the UUID on the machine's console to `fingerprints` in the target file"
    if not expected:
        detail = f"{machine.id} is matched by its address: compare that UUID with the console"
        return CheckResult(check_id, "unknown", detail, fix) if context.target.real else None
    if _is_certificate_fingerprint(expected):
        return CheckResult(
            check_id, "unknown", "a certificate fingerprint cannot be checked through Omni", fix
        )
    if expected.lower() != machine.id.lower():
        detail = f"the machine at {address} is {machine.id}, not {expected}"
        return CheckResult(check_id, "fail", detail, f"correct the address of {name}, or {fix}")
    return CheckResult(check_id, "pass", "the UUID matches the target file")


def read_uuid(context: OperationContext, address: str) -> str:
    """Return the UUID that the target file states for an address, or else that of Omni's machine there, if any."""
    stated = context.target.fingerprints.get(address, "")
    if stated and not _is_certificate_fingerprint(stated):
        return stated.lower()
    try:
        with connect_to_omni(context, f"identifying the machine at {address}") as omni:
            machine = find_machine(list_eligible_machines(context, omni), address)
    except StepFailed:  # The machine's own steps report it.
        return ""
    return machine.id.lower() if machine else ""


def read_disks_at(context: OperationContext, address: str) -> tuple[BlockDevice, ...]:
    """Read the disks of Omni's machine at an address; none if Omni has no such machine."""
    with connect_to_omni(context, f"reading the disks of {address}") as omni:
        machine = find_machine(list_eligible_machines(context, omni), address)
        return read_machine_disks(context, omni, machine.id, machine.spec.cluster) if machine else ()


def _is_certificate_fingerprint(identity: str) -> bool:
    """A certificate fingerprint is Base64 and ends with ``=``; a UUID does not."""
    return identity.endswith("=")


def _is_schematic_known(machine: Resource) -> bool:
    schematic = machine.spec.schematic
    return bool(schematic.full_id or schematic.invalid or schematic.in_agent_mode)


def inspect_machine(
    context: OperationContext,
    omni: OmniClient,
    machine: Resource,
    disk_settings: DiskSettings,
    talos: str,
) -> str:
    """Return a description of an unallocated machine's install disk, if Talos may be installed on it.

    Raises
    ------
    StepFailed
        It is the wrong machine, its image or a disk is unsuitable, or no approval names an occupied install disk.
    """
    if not _is_schematic_known(machine):
        raise StepFailed(f"Omni has not read the schematic of {disk_settings.hostname} yet", "retry")
    name = disk_settings.hostname
    version = check_boot_version(omni, name, machine, talos) if talos else None
    for result in (check_identity(context, name, machine), version, check_image(omni, name, machine)):
        if result and result.status == "fail":
            raise StepFailed(str(result), "needs-you")
        if result and result.status == "unknown":
            context.report_progress(f"warning: {result}")
    require_approved(context, name, machine.id.lower())
    _refuse_other_disk(context, omni, machine.id, disk_settings)
    return guard_disks(context, disk_settings, read_machine_disks(context, omni, machine.id))


def _refuse_other_disk(
    context: OperationContext, omni: OmniClient, uuid: str, disk_settings: DiskSettings
) -> None:
    """Up to Omni 1.10, someone else's patch can override the disk that was inspected."""
    if install_disks.uses_resources(omni):
        return
    for patch in omni.resources(types.CONFIG_PATCH):
        cluster = patch.labels.get(types.LABEL_CLUSTER, "")
        machine = install_disks.get_patch_machine(patch)
        is_for_cluster = cluster == context.cluster and machine == ""
        is_for_machine = machine == uuid and cluster in (context.cluster, "")
        is_managed = (
            patch.id == f"000-cm-{uuid}-install-disk"
            or patch.labels.get(machine_labels.CLUSTER_LABEL) == context.cluster
        )
        if is_managed or not (is_for_cluster or is_for_machine):
            continue
        if patch.spec.compressed_data:
            raise StepFailed(
                f"config patch {patch.id} is compressed, so meshlab cannot tell whether it selects another install"
                f" disk for {disk_settings.hostname}: delete the patch in Omni until Talos is installed",
                "needs-you",
            )
        if install_disks.get_disk_selection(patch) not in ("", disk_settings.install_disk):
            raise StepFailed(
                f"config patch {patch.id} would install {disk_settings.hostname} on a disk other than"
                f" {disk_settings.install_disk}: delete the patch in Omni",
                "needs-you",
            )


def guard_installation(
    context: OperationContext,
    omni: OmniClient,
    template: ClusterTemplate,
    uuids: Mapping[str, str],
    changes: Sequence[TemplateChange],
) -> None:
    """Inspect every machine that a sync would have Omni install, by name or through a machine class.

    Disks can change after the inspection steps, and stored plans have no such steps. `uuids` has the spec's machines
    by name.

    Raises
    ------
    StepFailed
        The sync could wipe a disk without approval.
    """
    names = {uuid: name for name, uuid in uuids.items()}
    classes = {f"{context.cluster}-{group}" for group in template.groups}
    machines = {machine.id: machine for machine in omni.machines()}
    installed_uuids = list_installed_machines(omni)
    for uuid, machine in machines.items():
        matches_class = machine.labels.get(machine_labels.CLASS_LABEL) in classes
        if matches_class and uuid not in names and not machine.spec.cluster:
            raise StepFailed(
                f"machine {uuid} is not in the spec, but a machine class of this cluster would take and wipe it:"
                f" remove its label {machine_labels.CLASS_LABEL} in Omni",
                "needs-you",
            )
    nodes = omni.resources(types.MACHINE_SET_NODE, {types.LABEL_CLUSTER: context.cluster})
    allocated_uuids = {node.id for node in nodes}
    for uuid, name in names.items():
        node = template.nodes[name]
        disk = node.install_disk
        if not disk:  # EC2 instances boot an installed image
            continue
        if uuid in allocated_uuids:
            if uuid not in installed_uuids and any(_changes_disk(change, uuid) for change in changes):
                raise StepFailed(
                    f"{name} is waiting to be installed on another disk, and {disk} cannot be inspected while it is"
                    f" in the cluster: restore the spec's system disk, or remove {name} from the cluster in Omni",
                    "needs-you",
                )
        elif uuid in machines:
            disk_settings = node.without_volumes()
            disk_description = inspect_machine(
                context, omni, machines[uuid], disk_settings, template.cluster.talos_version
            )
            context.report_progress(f"{name}: {disk_description}")
        else:
            raise StepFailed(f"{name} ({uuid}) is no longer in Omni: {BOOT_MEDIA_HINT}", "needs-you")
        pending = uuid not in allocated_uuids or any(_changes_volumes(change, uuid) for change in changes)
        if pending and node.has_volumes and uuid in machines:
            guard_data_disks(
                context, node, read_machine_disks(context, omni, uuid, machines[uuid].spec.cluster)
            )


def _changes_volumes(change: TemplateChange, uuid: str) -> bool:
    if change.desired is None or install_disks.get_patch_machine(change.desired) not in ("", uuid):
        return False
    existing_volumes = install_disks.get_user_volumes(change.existing) if change.existing else []
    return any(volume not in existing_volumes for volume in install_disks.get_user_volumes(change.desired))


def _changes_disk(change: TemplateChange, uuid: str) -> bool:
    if change.desired is None or uuid not in (change.id, install_disks.get_patch_machine(change.desired)):
        return False
    current_disk = install_disks.get_disk_selection(change.existing) if change.existing else ""
    return install_disks.get_disk_selection(change.desired) not in ("", current_disk)


@dataclass(kw_only=True)
class InspectMachine(WaitOperation):
    """Check that the machine at `address` is in the cluster, or passes `inspect_machine`.

    It is looked up again, because one way to pass a failed inspection is to replace the machine.
    """

    name = "omni.inspected"
    traits = Trait.PREPARES_MACHINES
    systems = ("omni",)

    address: str
    disks: DiskSettings
    talos_version: str = setting(key="talos", default="")

    def list_machines(self) -> tuple[str, ...]:
        return (self.disks.hostname,)

    def declare(self) -> Declaration:
        return replace(super().declare(), address=self.address)

    def find_resources(self, context: OperationContext) -> list[LiveResource]:
        """Return the machine's install disk selection if the spec would overwrite it."""
        with connect_to_omni(context, self.step.title) as omni:
            if not install_disks.uses_resources(omni):
                return []
            machine = find_machine(list_eligible_machines(context, omni), self.address)
            selection = omni.find(types.INSTALL_DISK, machine.id) if machine else None
        if selection is None or install_disks.get_disk_selection(selection) == self.disks.install_disk:
            return []
        return [classify(context.ownership, selection)]

    def check(self, context: OperationContext) -> Probe:
        context.require_present(*self.step.reads)
        with connect_to_omni(context, self.step.title) as omni:
            machine = find_machine(list_eligible_machines(context, omni), self.address)
        if machine is None or not machine.spec.cluster:
            return Absent("the machine is not in the cluster yet")
        return Found(MachineResult(uuid=machine.id))

    def perform(self, context: OperationContext) -> Result:
        with connect_to_omni(context, self.step.title) as omni:
            machine = find_machine(list_eligible_machines(context, omni), self.address)
            if machine is None:
                raise StepFailed(f"Omni has no machine at {self.address}: {BOOT_MEDIA_HINT}", "retry")
            disk_description = (
                ""
                if machine.spec.cluster
                else inspect_machine(context, omni, machine, self.disks, self.talos_version)
            )
        return MachineResult(uuid=machine.id, message=disk_description)
