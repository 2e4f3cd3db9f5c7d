"""Operations that wait for maintenance mode, apply a machine config, and reset a machine."""

from __future__ import annotations

from dataclasses import fields, replace
from typing import Any

from meshlab.live.registry_auth import with_registry_auth
from meshlab.live.secret import Secret
from meshlab.live.talos.resources import MACHINE_STATUS, VOLUME_STATUS
from meshlab.provision.plan.field_diff import Edit
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation, Waiting
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed, Unreachable
from meshlab.provision.systems.talos.calls import LOOK_S, Answer, answers, not_heard, talos_errors
from meshlab.provision.systems.talos.cluster_operations import patiently
from meshlab.provision.systems.talos.config_drift import applies_in_place, config_drift
from meshlab.provision.systems.talos.disks import (
    disks_in_maintenance,
    disks_of_member,
    guard_data_disks,
    guard_disks,
)
from meshlab.provision.systems.talos.identity import fingerprint_of
from meshlab.provision.systems.talos.versions import kubernetes_upgrades

_INSTALL_HINT = "`talosctl dmesg` shows the output of the installer"


class WaitsForConfig(Waiting):
    """Wait until a machine is in maintenance mode with usable disks, or is already configured."""

    name = "talos.waits-for-config"
    patience = "machine_maintenance"

    def probe(self, context: Context) -> Probe:
        """Report a disk problem instead of raising it: a wipe can only be approved once there is a plan."""
        try:
            return super().probe(context)
        except StepFailed as error:
            if error.reaction != "needs-you":
                raise
            return Absent(str(error))

    def perform(self, context: Context) -> Result:
        deadline = context.target.patience.machine_maintenance
        return context.wait_until(lambda: Waiting.probe(self, context), deadline, self.step.title)

    def look(self, context: Context) -> Probe:
        context.insist(*self.settings["made_by"])
        address = str(self.settings["address"])
        authenticated = Answer()
        if context.connections.talosconfig is not None:
            authenticated = answers(context, address, maintenance=False)
        if authenticated:
            return Found({"version": authenticated.version, "configured": True})
        if insecure := answers(context, address, maintenance=True):
            result = {"version": insecure.version, "configured": False}
            if needs := self.settings.get("disks"):
                result["said"] = guard_disks(context, needs, disks_in_maintenance(context, address))
            return Found(result)
        return not_heard(context, address, authenticated, insecure)


class ApplyConfiguration(Operation):
    """Apply a machine config, and wait until Talos is installed and running with it."""

    name = "talos.config"
    repeatable = True
    _in_place = False

    def probe(self, context: Context) -> Probe:
        context.insist(*self.settings.get("made_by", ()))
        if context.connections.talosconfig is None:
            return Absent("no credentials yet")
        address = str(self.settings["address"])
        if authenticated := answers(context, address, maintenance=False):
            compare_config = "cluster" in self.settings  # destroy only checks that a config exists
            try:
                if compare_config and installing(context, address):
                    return Absent(f"Talos is being installed on {address}", _INSTALL_HINT)
                return Found(
                    {"configured": True}, config_differences(context, self.settings) if compare_config else ()
                )
            except StepFailed as error:
                if not error.silent:
                    raise
                return Unreachable(str(error))  # it became unreachable between two requests
        if insecure := answers(context, address, maintenance=True):
            return Absent("the node is in maintenance mode")
        return not_heard(context, address, authenticated, insecure)

    def perform(self, context: Context) -> Result:
        """Wait for the Talos API, send the config if it is missing or differs, and wait until it is active."""
        timeouts = context.target.patience
        state = context.wait_until(
            lambda: self._reachable(context), timeouts.machine_running, self.step.title
        )
        notice: Result = {}
        if not state["configured"]:
            self._send(context, maintenance=True)
        elif changed := config_differences(context, self.settings):
            address = str(self.settings["address"])
            if any(edit.place == "machine.install.disk" for edit in changed) and installing(context, address):
                problem = f"{address} is installing Talos on another disk, and the new one was not inspected"
                raise StepFailed(f"{problem}: let it finish, or reboot it into maintenance mode", "needs-you")
            if self._send(context, maintenance=False):
                name = self.settings["node"]["hostname"]
                notice = {
                    "staged": True,
                    "said": f"the new config takes effect after `meshlab apply --reboot {name}`",
                }
            elif any(edit.place.startswith("cluster.etcd.") for edit in changed):
                notice = {"said": "the new etcd settings take effect after `meshlab apply --reboot`"}
        result = context.wait_until(
            lambda: patiently(lambda: self.probe(context)), timeouts.machine_running, self.step.title
        )
        return result | notice

    def pending_edits(self, context: Context) -> tuple[Edit, ...]:
        """Return the pending diffs. If none is disruptive, they are later applied in no-reboot mode."""
        probe = self.probe(context) if "cluster" in self.settings else Absent()
        edits = probe.differs if isinstance(probe, Found) else ()
        self._in_place = applies_in_place(edits)
        return edits

    def unmet(self, context: Context) -> tuple[str, ...]:
        if context.connections.talosconfig is None or "cluster" not in self.settings:
            return ()
        if not answers(context, str(self.settings["address"]), maintenance=False):
            return ()
        return tuple(kubernetes_upgrades(config_differences(context, self.settings)))

    def _reachable(self, context: Context) -> Probe:
        address = str(self.settings["address"])
        if authenticated := answers(context, address, maintenance=False):
            return Found({"configured": True})
        if insecure := answers(context, address, maintenance=True):
            return Found({"configured": False})
        if authenticated.refusal and insecure.refusal:
            raise StepFailed(not_heard(context, address, authenticated, insecure).reason, "needs-you")
        return Absent(f"the Talos API on {address} is unreachable (the node may be rebooting)")

    def _send(self, context: Context, *, maintenance: bool) -> bool:
        """Send the configuration, and return whether it was only staged for the next boot."""
        address = str(self.settings["address"])
        fingerprint = ""
        if maintenance:
            fingerprint = fingerprint_of(context, self.settings, self.step.title)
            install = {key: self.settings["node"][key] for key in ("hostname", "install_disk")}
            disks = disks_in_maintenance(context, address)
            guard_disks(context, install, disks)
            guard_data_disks(self.settings["node"], disks)
        elif self.settings["node"]["user_volumes"]:
            guard_data_disks(self.settings["node"], disks_of_member(context, address))
        with (
            talos_errors(self.step.title, changing=True),
            context.connections.talos(address, maintenance=maintenance, fingerprint=fingerprint) as client,
        ):
            config = wanted_config(context, self.settings)
            if not maintenance and self.settings["node"]["role"] == "worker":
                return _apply_or_stage(client, config)
            in_place = self._in_place and not maintenance
            client.apply_configuration(config, mode="no-reboot" if in_place else "auto")
        return False

    def undo(self, context: Context) -> Result:
        """Reset the machine: wipe STATE and EPHEMERAL, and wait until it is in maintenance mode."""
        address = str(self.settings["address"])
        reset_requested = False

        def reset_and_check() -> Probe:
            nonlocal reset_requested
            authenticated = Answer()
            if context.connections.talosconfig is not None:
                authenticated = answers(context, address, maintenance=False)
            if authenticated:
                if not reset_requested:
                    if installing(context, address):  # there are no partitions to reset yet
                        return Absent(f"Talos is being installed on {address}", _INSTALL_HINT)
                    with (
                        talos_errors(self.step.title, changing=True),
                        context.connections.talos(address) as client,
                    ):
                        client.reset(graceful=False, reboot=True, wipe=("STATE", "EPHEMERAL"))
                    reset_requested = True
                return Absent(f"{address} is not back in maintenance mode yet")
            if insecure := answers(context, address, maintenance=True):
                return Found()
            return not_heard(context, address, authenticated, insecure)

        return context.wait_until(reset_and_check, context.target.patience.machine_running, self.step.title)


def _apply_or_stage(client: Any, config: Secret[str]) -> bool:
    """Workers are configured in parallel, so a change that needs a reboot is staged. Return whether it was."""
    from meshlab.live.talos.errors import TalosError

    try:
        client.apply_configuration(config, mode="no-reboot")
    except TalosError as error:
        if error.code != "INVALID_ARGUMENT":
            raise
    else:
        return False
    client.apply_configuration(config, mode="staged")  # an invalid config is rejected again
    return True


def installing(context: Context, address: str) -> bool:
    """Return whether a machine that accepts the cluster's certificate holds its configuration only in memory."""
    with (
        talos_errors("checking the installation"),
        context.connections.talos(address, timeout_s=LOOK_S) as client,
    ):
        state: Any = next(
            (resource.data for resource in client.list(VOLUME_STATUS) if resource.id == "STATE"), {}
        )
        stages = {resource.data["stage"] for resource in client.list(MACHINE_STATUS)}
    located = state.get("location") or state.get("phase") == "ready"
    return not located or bool(stages & {"maintenance", "installing"})


def wanted_config(context: Context, settings: Any) -> Secret[str]:
    """Return the machine config that the plan applies, including its secrets."""
    from meshlab.live.talos.machine_config import machine_config

    config = machine_config(
        context.connections.talos_secrets, cluster_settings(settings), node_settings(settings)
    )
    return with_registry_auth(config, context.target.registry_auth_file)


def config_differences(context: Context, settings: Any) -> tuple[Edit, ...]:
    """Return the differences between a machine's live and planned configs, with secrets masked."""
    address = str(settings["address"])
    with talos_errors("reading the machine config"), context.connections.talos(address) as client:
        live = client.machine_configuration()
    edits = config_drift(wanted_config(context, settings), live)
    return tuple(replace(edit, interrupts=()) for edit in edits) if applies_in_place(edits) else edits


def cluster_settings(settings: Any) -> Any:
    """Build `ClusterSettings` from a step's JSON settings."""
    from meshlab.live.talos.settings import ClusterSettings, KubeSpanSettings

    values = dict(settings["cluster"])
    values["kubespan"] = KubeSpanSettings(**_frozen(KubeSpanSettings, values["kubespan"]))
    return ClusterSettings(**_frozen(ClusterSettings, values))


def node_settings(settings: Any) -> Any:
    """Build `NodeSettings` from a step's JSON settings."""
    from meshlab.live.talos.settings import NodeSettings, UserVolume

    values = dict(settings["node"])
    values["user_volumes"] = [UserVolume(**volume) for volume in values["user_volumes"]]
    return NodeSettings(**_frozen(NodeSettings, values))


def _frozen(cls: type[Any], given: dict[str, Any]) -> dict[str, Any]:
    field_names = {field.name for field in fields(cls)}
    return {
        key: tuple(value) if isinstance(value, list) else value
        for key, value in given.items()
        if key in field_names
    }


OPERATIONS = (
    WaitsForConfig,
    ApplyConfiguration,
)
