"""Operations that wait for maintenance mode, apply a machine config, and reset a machine.

The setting `made_by` lists the steps that launch an EC2 machine; it is empty on premises. In a result, `said`
is the message shown to the user.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import fields, replace
from typing import Any

from meshlab.live.registry_auth import with_registry_auth
from meshlab.live.secret import Secret
from meshlab.live.talos.patch import parse_documents
from meshlab.live.talos.resources import MACHINE_STATUS, VOLUME_STATUS
from meshlab.live.talos.setting_effects import SettingEffect
from meshlab.live.talos.system_volumes import list_runtime_partitions
from meshlab.live.talos.volume_formats import read_volume_formats
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation, WaitOperation
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed, Unreachable
from meshlab.provision.systems.talos.calls import (
    PROBE_TIMEOUT_S,
    VersionReply,
    explain_unreachable,
    query_version,
    translate_talos_errors,
)
from meshlab.provision.systems.talos.cluster_operations import tolerate_transient_errors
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
    select_install_settings,
)
from meshlab.provision.systems.talos.identity import resolve_fingerprint
from meshlab.provision.systems.talos.installer import register_schematic
from meshlab.provision.systems.talos.patches.references import hide_patch_secrets, read_patch_texts
from meshlab.provision.systems.talos.rebooting import RebootMachine
from meshlab.provision.systems.talos.reconfiguring import try_network_changes
from meshlab.provision.systems.talos.versions import describe_implicit_upgrades
from meshlab.provision.systems.talos.volume_changes import find_impossible_changes, list_impossible

_INSTALL_HINT = "`talosctl dmesg` shows the output of the installer"


class WaitForMaintenanceMode(WaitOperation):
    """Wait until a machine is in maintenance mode with usable disks, or is already configured."""

    name = "talos.waits-for-config"
    timeout_name = "machine_maintenance"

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
        context.require_present(*self.settings["made_by"])
        address = str(self.settings["address"])
        authenticated = VersionReply()
        if context.connections.talosconfig is not None:
            authenticated = query_version(context, address, maintenance=False)
        if authenticated:
            return Found({"version": authenticated.version, "configured": True})
        if insecure := query_version(context, address, maintenance=True):
            result = {"version": insecure.version, "configured": False}
            if disk_settings := self.settings.get("disks"):
                result["said"] = guard_disks(context, disk_settings, read_maintenance_disks(context, address))
            return Found(result)
        return explain_unreachable(context, address, authenticated, insecure)


class ApplyConfiguration(Operation):
    """Apply a machine config, and wait until Talos is installed and running with it."""

    name = "talos.config"
    repeatable = True
    _in_place = False
    """Whether `pending_edits` found only changes that interrupt nothing, so that no reboot is allowed."""

    def probe(self, context: OperationContext) -> Probe:
        context.require_present(*self.settings.get("made_by", ()))
        if context.connections.talosconfig is None:
            return Absent("no credentials yet")
        address = str(self.settings["address"])
        if authenticated := query_version(context, address, maintenance=False):
            compare_config = "cluster" in self.settings  # destroy only checks that a config exists
            try:
                if compare_config and is_installing(context, address):
                    return Absent(f"Talos is being installed on {address}", _INSTALL_HINT)
                return Found(
                    {"configured": True}, read_config_diffs(context, self.settings) if compare_config else ()
                )
            except StepFailed as error:
                if not error.silent:
                    raise
                return Unreachable(str(error))  # it became unreachable between two requests
        if insecure := query_version(context, address, maintenance=True):
            return Absent("the node is in maintenance mode")
        return explain_unreachable(context, address, authenticated, insecure)

    def perform(self, context: OperationContext) -> Result:
        """Wait for the Talos API, send the config if it is missing or differs, and wait until it is active."""
        try:
            return self._configure(context)
        except StepFailed as error:
            error.args = (hide_patch_secrets(str(error), context.secret_store),)
            raise error from None

    def _configure(self, context: OperationContext) -> Result:
        timeouts = context.target.timeouts
        state = context.wait_until(
            lambda: self._check_reachable(context), timeouts.machine_running, self.step.title
        )
        notice: Result = {}
        if not state["configured"]:
            self._install(context)
        elif diffs := read_config_diffs(context, self.settings):
            address = str(self.settings["address"])
            if any(edit.path.startswith("machine.install.disk") for edit in diffs) and is_installing(
                context, address
            ):
                problem = f"{address} is installing Talos on another disk, and the new one was not inspected"
                raise StepFailed(f"{problem}: let it finish, or reboot it into maintenance mode", "needs-you")
            if self._reconfigure(context, diffs):
                name = self.settings["node"]["hostname"]
                notice = {
                    "staged": True,
                    "said": f"the new config takes effect after `meshlab apply --reboot {name}`",
                }
            elif not self.settings.get("may_reboot") and any(
                edit.effect == SettingEffect.NEXT_BOOT for edit in diffs
            ):
                notice = {"said": "some new settings take effect only after `meshlab apply --reboot`"}
        elif self.settings.get("may_reboot") and not isinstance(
            RebootMachine(self.step).probe(context), Found
        ):
            RebootMachine(self.step).perform(context)  # An interrupted attempt has only staged the config.
        result = context.wait_until(
            lambda: tolerate_transient_errors(lambda: self.probe(context)),
            timeouts.machine_running,
            self.step.title,
        )
        return result | notice

    def pending_edits(self, context: OperationContext) -> tuple[FieldDiff, ...]:
        """Return the pending diffs. If none is disruptive, they are later applied in no-reboot mode."""
        probe = self.probe(context) if "cluster" in self.settings else Absent()
        edits = probe.differs if isinstance(probe, Found) else ()
        self._in_place = applies_in_place(edits) and not self.settings.get("may_reboot")
        return edits

    def find_unmet_preconditions(self, context: OperationContext) -> tuple[str, ...]:
        if context.connections.talosconfig is None or "cluster" not in self.settings:
            return ()
        if not query_version(context, str(self.settings["address"]), maintenance=False):
            return ()
        diffs = read_config_diffs(context, self.settings)
        return (*describe_implicit_upgrades(diffs), *list_impossible(diffs))

    def _check_reachable(self, context: OperationContext) -> Probe:
        address = str(self.settings["address"])
        if authenticated := query_version(context, address, maintenance=False):
            return Found({"configured": True})
        if insecure := query_version(context, address, maintenance=True):
            return Found({"configured": False})
        if authenticated.refusal and insecure.refusal:
            raise StepFailed(
                explain_unreachable(context, address, authenticated, insecure).reason, "needs-you"
            )
        return Absent(f"the Talos API on {address} is unreachable (the node may be rebooting)")

    def _install(self, context: OperationContext) -> None:
        """Send the first config to a machine in maintenance mode, after a last inspection of its disks."""
        address = str(self.settings["address"])
        fingerprint = resolve_fingerprint(context, self.settings, self.step.title)
        disks = read_maintenance_disks(context, address)
        guard_disks(context, select_install_settings(self.settings["node"]), disks)
        guard_data_disks(self.settings["node"], disks)
        register_schematic(context, self.settings["node"].get("schematic_extensions", ()))
        with (
            translate_talos_errors(self.step.title, mutating=True),
            context.connections.talos(address, maintenance=True, fingerprint=fingerprint) as client,
        ):
            client.apply_configuration(render_desired_config(context, self.settings))

    def _reconfigure(self, context: OperationContext, diffs: Sequence[FieldDiff]) -> bool:
        """Change the config of a running machine, and return whether it was only staged for the next boot.

        A worker is rebooted only in a rollout, which waits for its workloads. A reboot is never a surprise: if the
        differences do not call for one, Talos is told to refuse the config instead.
        """
        address, node = str(self.settings["address"]), self.settings["node"]
        if self.settings.get("unchecked") and any(edit.effect != SettingEffect.IMMEDIATE for edit in diffs):
            raise StepFailed(
                f"{node['hostname']} did not answer when this plan was made, and its config differs: plan again, so"
                " that the machines change one at a time",
                "needs-you",
            )
        if problems := list_impossible(
            diffs
        ):  # The machine may not have answered the check of preconditions.
            raise StepFailed(f"{self.step.title} cannot start: {'; '.join(problems)}")
        if node["user_volumes"] or node.get("patched_volumes"):
            guard_data_disks(node, read_member_disks(context, address))
        config = render_desired_config(context, self.settings)
        if any(changes_network(edit) for edit in diffs):
            try_network_changes(context, self.step.title, address, config)
        may_reboot = bool(self.settings.get("may_reboot"))
        reboots = may_reboot or (any(edit.reboots for edit in diffs) and not self._in_place)
        with (
            translate_talos_errors(self.step.title, mutating=True),
            context.connections.talos(address) as client,
        ):
            client.apply_configuration(config, mode="staged" if reboots else "no-reboot")
        if may_reboot or (reboots and node["role"] != "worker"):
            RebootMachine(self.step).perform(context)
            return False
        return reboots

    def undo(self, context: OperationContext) -> Result:
        """Reset the machine: wipe STATE and EPHEMERAL, and wait until it is in maintenance mode."""
        address = str(self.settings["address"])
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
                    with (
                        translate_talos_errors(self.step.title, mutating=True),
                        context.connections.talos(address) as client,
                    ):
                        client.reset(
                            graceful=False, reboot=True, wipe=("STATE", *list_runtime_partitions(client))
                        )
                    reset_requested = True
                return Absent(f"{address} is not back in maintenance mode yet")
            if insecure := query_version(context, address, maintenance=True):
                return Found()
            return explain_unreachable(context, address, authenticated, insecure)

        return context.wait_until(reset_and_check, context.target.timeouts.machine_running, self.step.title)


def is_installing(context: OperationContext, address: str) -> bool:
    """Return whether a machine that accepts the cluster's certificate holds its configuration only in memory."""
    with (
        translate_talos_errors("checking the installation"),
        context.connections.talos(address, timeout_s=PROBE_TIMEOUT_S) as client,
    ):
        state: Any = next(
            (resource.data for resource in client.list(VOLUME_STATUS) if resource.id == "STATE"), {}
        )
        stages = {resource.data["stage"] for resource in client.list(MACHINE_STATUS)}
    has_state_partition = state.get("location") or state.get("phase") == "ready"
    return not has_state_partition or bool(stages & {"maintenance", "installing"})


def render_desired_config(context: OperationContext, settings: Any) -> Secret[str]:
    """Return the machine config that the plan applies, including its secrets."""
    from meshlab.live.talos.machine_config import generate_machine_config

    config = generate_machine_config(
        context.connections.talos_secrets,
        parse_cluster_settings(settings),
        parse_node_settings(settings),
        read_patch_texts(settings["node"], context.secret_store),
    )
    return with_registry_auth(config, context.target.registry_auth_file)


def read_config_diffs(context: OperationContext, settings: Any) -> tuple[FieldDiff, ...]:
    """Return the differences between a machine's live and planned configs, with secrets masked."""
    address = str(settings["address"])
    with translate_talos_errors("reading the machine config"), context.connections.talos(address) as client:
        live = client.machine_configuration()
        desired = render_desired_config(context, settings)
        edits = diff_machine_config(desired, live, settings["cluster"]["talos_version"])
        if edits:
            require_known_cas(context, address, live)
        if edits or settings["node"].get("patches"):  # A patch that is already applied can be as fatal.
            formats = (read_volume_formats(parse_documents(config.reveal())) for config in (desired, live))
            edits += find_impossible_changes(client, settings["node"]["hostname"], *formats)
    if applies_in_place(edits) and not settings.get("may_reboot"):
        return tuple(replace(edit, interrupts=()) for edit in edits)
    return edits


def require_known_cas(context: OperationContext, address: str, config: Secret[str]) -> None:
    """Refuse to reconfigure a machine whose issuing CA is not in the store: another copy has rotated it."""
    from meshlab.live.talos.config_view import ConfigView
    from meshlab.live.talos.pki import compute_fingerprints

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


def parse_cluster_settings(settings: Any) -> Any:
    """Build `ClusterSettings` from a step's JSON settings."""
    from meshlab.live.talos.settings import ClusterSettings, KubeSpanSettings

    values = dict(settings["cluster"])
    if values["kubespan"] is not None:
        values["kubespan"] = KubeSpanSettings(**_to_dataclass_arguments(KubeSpanSettings, values["kubespan"]))
    return ClusterSettings(**_to_dataclass_arguments(ClusterSettings, values))


def parse_node_settings(settings: Any) -> Any:
    """Build `NodeSettings` from a step's JSON settings."""
    from meshlab.live.talos.settings import NodeSettings, UserVolume

    values = dict(settings["node"])
    values["user_volumes"] = [UserVolume(**volume) for volume in values["user_volumes"]]
    return NodeSettings(**_to_dataclass_arguments(NodeSettings, values))


def _to_dataclass_arguments(cls: type[Any], values: dict[str, Any]) -> dict[str, Any]:
    field_names = {field.name for field in fields(cls)}
    return {
        key: tuple(value) if isinstance(value, list) else value
        for key, value in values.items()
        if key in field_names
    }


OPERATIONS = (
    WaitForMaintenanceMode,
    ApplyConfiguration,
)
