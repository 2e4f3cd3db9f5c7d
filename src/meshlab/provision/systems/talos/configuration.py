"""Operations that wait for maintenance mode, apply a machine config, and reset a machine.

Each operation tells a machine's state from the API that answers. A configured machine accepts the cluster's certificate
(`authenticated`), and one in maintenance mode accepts a call without one (`insecure`). In a rollout, machines take
turns: one gets its new config, and must be healthy before the next does.

`launched_by` lists the steps that launch an EC2 machine; it is empty on premises.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from meshlab.live.registry_auth import with_registry_auth
from meshlab.live.secret import Secret
from meshlab.live.talos.config_view import ConfigView
from meshlab.live.talos.machine_config import generate_machine_config
from meshlab.live.talos.patch import parse_documents
from meshlab.live.talos.pki import compute_fingerprints
from meshlab.live.talos.resources import MACHINE_STATUS, VOLUME_STATUS
from meshlab.live.talos.setting_effects import SettingEffect
from meshlab.live.talos.system_volumes import list_runtime_partitions
from meshlab.live.talos.volume_formats import read_volume_formats
from meshlab.model import Topology
from meshlab.provision.plan.declaration import ConfigChange, Declaration, Disruption
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.machine_settings import DiskSettings, PlannedCluster, PlannedNode
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed, Unreachable
from meshlab.provision.plan.settings import setting
from meshlab.provision.plan.step import Step
from meshlab.provision.plan.traits import Trait
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.exported import Export
from meshlab.provision.systems.interface import WaitOperation
from meshlab.provision.systems.results import MachineResult
from meshlab.provision.systems.talos import exporting
from meshlab.provision.systems.talos.calls import (
    MachineOperation,
    VersionReply,
    change_talos,
    explain_unreachable,
    probe_talos,
    query_version,
    translate_talos_errors,
)
from meshlab.provision.systems.talos.config_drift import (
    applies_in_place,
    changes_network,
    diff_machine_config,
)
from meshlab.provision.systems.talos.disks import (
    guard_data_disks,
    guard_disks,
    read_maintenance_disks,
    read_member_disks,
)
from meshlab.provision.systems.talos.identity import resolve_fingerprint
from meshlab.provision.systems.talos.installer import register_schematic
from meshlab.provision.systems.talos.patches.references import hide_secrets_in_failures, read_patch_texts
from meshlab.provision.systems.talos.rebooting import TrackedReboot
from meshlab.provision.systems.talos.reconfiguring import try_network_changes
from meshlab.provision.systems.talos.versions import describe_implicit_upgrades
from meshlab.provision.systems.talos.volume_changes import find_impossible_changes, list_impossible

_INSTALL_HINT = "`talosctl dmesg` shows the output of the installer"
_PREVIEW_HEADER = "# Merged in this order into the Talos defaults and the cluster's secrets.\n"


@dataclass(kw_only=True)
class WaitForMaintenanceMode(MachineOperation, WaitOperation):
    """Wait until a machine is in maintenance mode, or is already configured. On premises, inspect its `disks`."""

    name = "talos.waits-for-config"
    traits = Trait.PREPARES_MACHINES
    timeout_name = "machine_maintenance"

    launched_by: tuple[str, ...] = setting(key="made_by", default=(), always=True)
    disks: DiskSettings | None = None

    def list_machines(self) -> tuple[str, ...]:
        return (self.disks.hostname,) if self.disks else super().list_machines()

    def declare(self) -> Declaration:
        return replace(super().declare(), launched_by=self.launched_by)

    def probe(self, context: OperationContext) -> Probe:
        """Report a disk problem instead of raising it: a wipe can only be approved once there is a plan."""
        try:
            return super().probe(context)
        except StepFailed as error:
            if error.reaction != "needs-you":
                raise
            return Absent(str(error))

    def perform(self, context: OperationContext) -> Result:
        deadline = context.target.timeouts.machine_maintenance
        return context.wait_until(lambda: WaitOperation.probe(self, context), deadline, self.step.title)

    def check(self, context: OperationContext) -> Probe:
        context.require_present(*self.launched_by)
        address = self.address
        authenticated = VersionReply()
        if context.connections.talosconfig is not None:
            authenticated = query_version(context, address, maintenance=False)
        if authenticated:
            return Found(MachineResult(configured=True, details={"version": authenticated.version}))
        if insecure := query_version(context, address, maintenance=True):
            message = ""
            if self.disks:
                message = guard_disks(context, self.disks, read_maintenance_disks(context, address))
            return Found(
                MachineResult(configured=False, message=message, details={"version": insecure.version})
            )
        return explain_unreachable(context, address, authenticated, insecure)


@dataclass(kw_only=True)
class ResetMachine(MachineOperation):
    """Remove a machine's config. This is the form of `ApplyConfiguration` in a step whose intent is ``remove``."""

    name = "talos.config"
    repeatable = True
    destroys_when_undone = Destroys.SYSTEM_VOLUMES

    def probe(self, context: OperationContext) -> Probe:
        return _probe_config(context, self.address, lambda: Found(MachineResult(configured=True)))

    def perform(self, context: OperationContext) -> Result:
        raise StepFailed(f"{self.step.title}: this step can only reset a machine")

    def undo(self, context: OperationContext) -> Result:
        """Reset the machine: wipe STATE and EPHEMERAL, and wait until it is in maintenance mode."""
        address = self.address
        reset_requested = False

        def reset_and_check() -> Probe:
            nonlocal reset_requested
            authenticated = VersionReply()
            if context.connections.talosconfig is not None:
                authenticated = query_version(context, address, maintenance=False)
            if authenticated:
                if not reset_requested:
                    if is_installing(context, address):  # there are no partitions to reset yet
                        return Absent(f"Talos is being installed on {address}", _INSTALL_HINT)
                    with change_talos(context, address, self.step.title) as client:
                        client.reset(
                            graceful=False, reboot=True, wipe=("STATE", *list_runtime_partitions(client))
                        )
                    reset_requested = True
                return Absent(f"{address} is not back in maintenance mode yet")
            if insecure := query_version(context, address, maintenance=True):
                return Found()
            return explain_unreachable(context, address, authenticated, insecure)

        return context.wait_until(reset_and_check, context.target.timeouts.machine_running, self.step.title)


@dataclass(kw_only=True)
class ApplyConfiguration(MachineOperation):
    """Apply a machine config, and wait until Talos is installed and running with it.

    Attributes
    ----------
    may_reboot
        Whether the machine reboots during its turn in a rollout; None if it has no turn.
    unchecked
        Whether a running machine did not answer when the plan was made. Only a change that interrupts nothing is
        then applied.
    """

    name = "talos.config"
    repeatable = True
    destroys = Destroys.INSTALL_DISK

    launched_by: tuple[str, ...] = setting(key="made_by", default=(), always=True)
    cluster: PlannedCluster
    node: PlannedNode
    may_reboot: bool | None = None
    unchecked: bool = False
    _in_place: bool = field(default=False, init=False)
    """Whether `pending_edits` found only changes that interrupt nothing, so that no reboot is allowed."""

    @classmethod
    def from_step(cls, step: Step) -> Any:
        return ResetMachine.from_step(step) if step.intent == "remove" else super().from_step(step)

    def list_machines(self) -> tuple[str, ...]:
        return (self.node.hostname,)

    def declare(self) -> Declaration:
        hostname = self.node.hostname
        disk = self.node.install_disk or "the install disk"
        return replace(
            super().declare(),
            launched_by=self.launched_by,
            erases=(f"{disk} on {hostname}",),
            restarts=(hostname,) if self.may_reboot else (),
            config=ConfigChange(
                nodes=(self.node,), install_disks={hostname: disk}, is_unchecked=self.unchecked
            ),
            disruption=Disruption(reboots=bool(self.may_reboot)),
        )

    def render(self, topology: Topology) -> str:
        files = exporting.build_patch_files(self.cluster, self.node)
        # The comments at the top of a file are instructions for the user of an export.
        patches = (re.sub(r"\A(#.*\n)+", "", text) for text in files.values())
        return _PREVIEW_HEADER + "---\n".join(patches)

    def export(self, export: Export) -> None:
        exporting.require_exportable(self.node)
        files = exporting.build_patch_files(self.cluster, self.node)
        schematics = exporting.build_schematic_files(self.node)
        uploads = [exporting.format_upload_command(name) for name in schematics]
        export.files |= files | schematics
        export.commands.insert(0, exporting.describe_talosctl_version(self.cluster))
        export.commands += [
            *uploads,
            exporting.format_talosctl_command(self.cluster, self.node, files),
            f"talosctl apply-config --insecure --nodes {self.address} --file {self.node.hostname}.config.yaml",
        ]
        export.change_commands[:0] = uploads
        export.change_commands += exporting.list_change_commands(self.cluster)
        export.differences += exporting.describe_export_differences(self.node)

    def generate_config(self, context: OperationContext) -> Secret[str]:
        """Return the machine config that the step applies, including its secrets."""
        config = generate_machine_config(
            context.connections.talos_secrets,
            self.cluster.to_talos(),
            self.node.to_talos(),
            read_patch_texts(self.node, context.secret_store),
        )
        return with_registry_auth(config, context.target.registry_auth_file, self.cluster.registry_logins)

    def read_config_diffs(self, context: OperationContext) -> tuple[FieldDiff, ...]:
        """Return the differences between the machine's live and planned configs, with secrets masked."""
        with translate_talos_errors("reading the machine config"), self.connect(context) as client:
            live = client.machine_configuration()
            desired = self.generate_config(context)
            edits = diff_machine_config(desired, live, self.cluster.talos_version)
            if edits:
                require_known_cas(context, self.address, live)
            if edits or self.node.patches:  # A patch that is already applied can be as fatal.
                formats = (
                    read_volume_formats(parse_documents(config.reveal())) for config in (desired, live)
                )
                edits += find_impossible_changes(client, self.node.hostname, *formats)
        if applies_in_place(edits) and not self.may_reboot:
            return tuple(replace(edit, interrupts=()) for edit in edits)
        return edits

    def probe(self, context: OperationContext) -> Probe:
        context.require_present(*self.launched_by)
        return _probe_config(context, self.address, lambda: self._compare_config(context))

    def _compare_config(self, context: OperationContext) -> Probe:
        try:
            if is_installing(context, self.address):
                return Absent(f"Talos is being installed on {self.address}", _INSTALL_HINT)
            return Found(MachineResult(configured=True), self.read_config_diffs(context))
        except StepFailed as error:
            if not error.unresponsive:
                raise
            return Unreachable(str(error))  # it became unreachable between two requests

    def perform(self, context: OperationContext) -> Result:
        """Wait for the Talos API, send the config if it is missing or differs, and wait until it is active."""
        with hide_secrets_in_failures(context.secret_store):
            return self._configure(context)

    def _configure(self, context: OperationContext) -> Result:
        timeouts = context.target.timeouts
        state = context.wait_until(
            lambda: self._check_reachable(context), timeouts.machine_running, self.step.title
        )
        reboot = TrackedReboot(self.step, self.address)
        notice = Result()
        if not state.read_as(MachineResult).configured:
            self._install(context)
        elif diffs := self.read_config_diffs(context):
            self._require_same_install_disk(context, diffs)
            is_staged = self._reconfigure(context, diffs)
            notice = self._describe_delay(diffs, is_staged)
        elif self.may_reboot and not isinstance(reboot.probe(context), Found):
            reboot.perform(context)  # An interrupted attempt has only staged the config.
        result = self.wait_for_probe(context, timeouts.machine_running)
        return result.merge(notice)

    def _require_same_install_disk(self, context: OperationContext, diffs: Sequence[FieldDiff]) -> None:
        """Refuse to send another install disk to a machine that is being installed."""
        changes_disk = any(edit.path.startswith("machine.install.disk") for edit in diffs)
        if changes_disk and is_installing(context, self.address):
            problem = f"{self.address} is installing Talos on another disk, and the new one was not inspected"
            raise StepFailed(f"{problem}: let it finish, or reboot it into maintenance mode", "needs-you")

    def _describe_delay(self, diffs: Sequence[FieldDiff], is_staged: bool) -> Result:
        """Return the part of the result that tells of changes that wait for a reboot."""
        if is_staged:
            command = f"meshlab apply --reboot {self.node.hostname}"
            return Result(message=f"the new config takes effect after `{command}`", details={"staged": True})
        if not self.may_reboot and any(edit.effect == SettingEffect.NEXT_BOOT for edit in diffs):
            return Result(message="some new settings take effect only after `meshlab apply --reboot`")
        return Result()

    def pending_edits(self, context: OperationContext) -> tuple[FieldDiff, ...]:
        """Return the pending diffs. If none is disruptive, they are later applied in no-reboot mode."""
        probe = self.probe(context)
        edits = probe.differs if isinstance(probe, Found) else ()
        self._in_place = applies_in_place(edits) and not self.may_reboot
        return edits

    def find_unmet_preconditions(self, context: OperationContext) -> tuple[str, ...]:
        if context.connections.talosconfig is None:
            return ()
        if not query_version(context, self.address, maintenance=False):
            return ()
        diffs = self.read_config_diffs(context)
        return (*describe_implicit_upgrades(diffs), *list_impossible(diffs))

    def _check_reachable(self, context: OperationContext) -> Probe:
        address = self.address
        if authenticated := query_version(context, address, maintenance=False):
            return Found(MachineResult(configured=True))
        if insecure := query_version(context, address, maintenance=True):
            return Found(MachineResult(configured=False))
        if authenticated.refusal and insecure.refusal:
            raise StepFailed(
                explain_unreachable(context, address, authenticated, insecure).reason, "needs-you"
            )
        return Absent(f"the Talos API on {address} is unreachable (the node may be rebooting)")

    def _install(self, context: OperationContext) -> None:
        """Send the first config to a machine in maintenance mode, after a last inspection of its disks."""
        address = self.address
        fingerprint = resolve_fingerprint(
            context, self.node.hostname, address, self.launched_by, self.step.title
        )
        disks = read_maintenance_disks(context, address)
        guard_disks(context, self.node.without_volumes(), disks)
        guard_data_disks(context, self.node, disks)
        register_schematic(context, self.node.schematic_extensions)
        with change_talos(
            context, address, self.step.title, maintenance=True, fingerprint=fingerprint
        ) as client:
            client.apply_configuration(self.generate_config(context))

    def _reconfigure(self, context: OperationContext, diffs: Sequence[FieldDiff]) -> bool:
        """Change the config of a running machine, and return whether it was only staged for the next boot.

        A worker is rebooted only in a rollout, which waits for its workloads. A reboot is never a surprise: if the
        differences do not call for one, Talos is told to refuse the config instead.
        """
        address = self.address
        if self.unchecked and any(edit.effect != SettingEffect.IMMEDIATE for edit in diffs):
            raise StepFailed(
                f"{self.node.hostname} did not answer when this plan was made, and its config differs: plan again, so"
                " that the machines change one at a time",
                "needs-you",
            )
        # The machine may not have answered the check of preconditions.
        if problems := list_impossible(diffs):
            raise StepFailed(f"{self.step.title} cannot start: {'; '.join(problems)}")
        if self.node.has_volumes:
            guard_data_disks(context, self.node, read_member_disks(context, address))
        config = self.generate_config(context)
        if any(changes_network(edit) for edit in diffs):
            try_network_changes(context, self.step.title, address, config)
        reboots_in_rollout = bool(self.may_reboot)
        needs_reboot = any(edit.reboots for edit in diffs) and not self._in_place
        is_staged = reboots_in_rollout or needs_reboot
        with change_talos(context, address, self.step.title) as client:
            client.apply_configuration(config, mode="staged" if is_staged else "no-reboot")
        if reboots_in_rollout or (needs_reboot and self.node.role != "worker"):
            TrackedReboot(self.step, address).perform(context)
            return False
        return is_staged


def _probe_config(context: OperationContext, address: str, probe_configured: Callable[[], Probe]) -> Probe:
    """Return `probe_configured()` if a machine accepts the cluster's certificate, and otherwise why it does not."""
    if context.connections.talosconfig is None:
        return Absent("no credentials yet")
    if authenticated := query_version(context, address, maintenance=False):
        return probe_configured()
    if insecure := query_version(context, address, maintenance=True):
        return Absent("the node is in maintenance mode")
    return explain_unreachable(context, address, authenticated, insecure)


def is_installing(context: OperationContext, address: str) -> bool:
    """Return whether a machine that accepts the cluster's certificate holds its configuration only in memory."""
    with probe_talos(context, address, "checking the installation") as client:
        state: Any = next(
            (resource.data for resource in client.list(VOLUME_STATUS) if resource.id == "STATE"), {}
        )
        stages = {resource.data["stage"] for resource in client.list(MACHINE_STATUS)}
    has_state_partition = state.get("location") or state.get("phase") == "ready"
    return not has_state_partition or bool(stages & {"maintenance", "installing"})


def require_known_cas(context: OperationContext, address: str, config: Secret[str]) -> None:
    """Refuse to reconfigure a machine whose issuing CA is not in the store: another copy has rotated it."""
    view = ConfigView(parse_documents(config.reveal()))
    bundle = context.connections.talos_secrets
    known = compute_fingerprints(bundle.get_trusted_cas("os") + bundle.get_trusted_cas("kubernetes"))
    for path in ("machine.ca", "cluster.ca"):
        if compute_fingerprints(view.certificate(path) or "") - known:
            raise StepFailed(
                f"{path} of {address} is not in this state, and meshlab does not replace it. Run `meshlab restore`"
                " with a backup from after its rotation",
                "needs-you",
            )
