"""A machine's configuration: waited for, applied, compared, taken away."""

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
    """The machine has booted and waits in maintenance mode with usable disks, or has its configuration already."""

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
        known = Answer()
        if context.connections.talosconfig is not None and (
            known := answers(context, address, maintenance=False)
        ):
            return Found({"version": known.version, "configured": True})
        if fresh := answers(context, address, maintenance=True):
            result = {"version": fresh.version, "configured": False}
            if needs := self.settings.get("disks"):
                result["said"] = guard_disks(context, needs, disks_in_maintenance(context, address))
            return Found(result)
        return not_heard(context, address, known, fresh)


class ApplyConfiguration(Operation):
    """Sends a machine its configuration in maintenance mode, and waits until Talos is installed with it."""

    name = "talos.config"
    repeatable = True
    _in_place = False

    def probe(self, context: Context) -> Probe:
        context.insist(*self.settings.get("made_by", ()))
        if context.connections.talosconfig is None:
            return Absent("no credentials yet")
        address = str(self.settings["address"])
        if known := answers(context, address, maintenance=False):
            wanted = "cluster" in self.settings  # a destroy asks only whether the machine has a configuration
            try:
                if wanted and installing(context, address):
                    return Absent(f"Talos is being installed on {address}", _INSTALL_HINT)
                return Found(
                    {"configured": True}, config_differences(context, self.settings) if wanted else ()
                )
            except StepFailed as error:
                if not error.silent:
                    raise
                return Unreachable(str(error))  # it went away between two questions
        if fresh := answers(context, address, maintenance=True):
            return Absent("the node is in maintenance mode")
        return not_heard(context, address, known, fresh)

    def perform(self, context: Context) -> Result:
        """Sends the configuration as soon as the machine asks for one; a machine that has it only has to come back."""
        patience = context.target.patience
        state = context.wait_until(
            lambda: self._reachable(context), patience.machine_running, self.step.title
        )
        said: Result = {}
        if not state["configured"]:
            self._send(context, maintenance=True)
        elif changed := config_differences(context, self.settings):
            address = str(self.settings["address"])
            if any(edit.place == "machine.install.disk" for edit in changed) and installing(context, address):
                problem = f"{address} is installing Talos on another disk, and the new one was not inspected"
                raise StepFailed(f"{problem}: let it finish, or reboot it into maintenance mode", "needs-you")
            if self._send(context, maintenance=False):
                name = self.settings["node"]["hostname"]
                said = {
                    "staged": True,
                    "said": f"the new config takes effect after `meshlab apply --reboot {name}`",
                }
            elif any(edit.place.startswith("cluster.etcd.") for edit in changed):
                said = {"said": "the new etcd settings take effect after `meshlab apply --reboot`"}
        back = context.wait_until(
            lambda: patiently(lambda: self.probe(context)), patience.machine_running, self.step.title
        )
        return back | said

    def pending_edits(self, context: Context) -> tuple[Edit, ...]:
        """If the edits interrupt nothing, Talos is later told to refuse them rather than reboot."""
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
        if known := answers(context, address, maintenance=False):
            return Found({"configured": True})
        if fresh := answers(context, address, maintenance=True):
            return Found({"configured": False})
        if known.refusal and fresh.refusal:
            raise StepFailed(not_heard(context, address, known, fresh).reason, "needs-you")
        return Absent(f"the Talos API on {address} is unreachable (the node may be rebooting)")

    def _send(self, context: Context, *, maintenance: bool) -> bool:
        """Send the configuration, and return whether it was only staged for the next boot."""
        address = str(self.settings["address"])
        meant = ""
        if maintenance:
            meant = fingerprint_of(context, self.settings, self.step.title)
            install = {key: self.settings["node"][key] for key in ("hostname", "install_disk")}
            disks = disks_in_maintenance(context, address)
            guard_disks(context, install, disks)
            guard_data_disks(self.settings["node"], disks)
        elif self.settings["node"]["user_volumes"]:
            guard_data_disks(self.settings["node"], disks_of_member(context, address))
        with (
            talos_errors(self.step.title, changing=True),
            context.connections.talos(address, maintenance=maintenance, fingerprint=meant) as client,
        ):
            config = wanted_config(context, self.settings)
            if not maintenance and self.settings["node"]["role"] == "worker":
                return _apply_or_stage(client, config)
            in_place = self._in_place and not maintenance
            client.apply_configuration(config, mode="no-reboot" if in_place else "auto")
        return False

    def undo(self, context: Context) -> Result:
        """Resets the machine: its state and data are wiped, and it comes back in maintenance mode."""
        address = str(self.settings["address"])
        asked = False

        def back() -> Probe:
            nonlocal asked
            known = Answer()
            if context.connections.talosconfig is not None and (
                known := answers(context, address, maintenance=False)
            ):
                if not asked:
                    if installing(context, address):  # there are no partitions to reset yet
                        return Absent(f"Talos is being installed on {address}", _INSTALL_HINT)
                    with (
                        talos_errors(self.step.title, changing=True),
                        context.connections.talos(address) as client,
                    ):
                        client.reset(graceful=False, reboot=True, wipe=("STATE", "EPHEMERAL"))
                    asked = True
                return Absent(f"{address} is not back in maintenance mode yet")
            if fresh := answers(context, address, maintenance=True):
                return Found()
            return not_heard(context, address, known, fresh)

        return context.wait_until(back, context.target.patience.machine_running, self.step.title)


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
        state: Any = next((one.data for one in client.list(VOLUME_STATUS) if one.id == "STATE"), {})
        stages = {one.data["stage"] for one in client.list(MACHINE_STATUS)}
    located = state.get("location") or state.get("phase") == "ready"
    return not located or bool(stages & {"maintenance", "installing"})


def wanted_config(context: Context, settings: Any) -> Secret[str]:
    """Gives the machine configuration that the plan applies, secrets and all."""
    from meshlab.live.talos.machine_config import machine_config

    config = machine_config(
        context.connections.talos_secrets, cluster_settings(settings), node_settings(settings)
    )
    return with_registry_auth(config, context.target.registry_auth_file)


def config_differences(context: Context, settings: Any) -> tuple[Edit, ...]:
    """Gives where a machine's live configuration is not the plan's, without showing what is secret."""
    address = str(settings["address"])
    with talos_errors("reading the machine config"), context.connections.talos(address) as client:
        live = client.machine_configuration()
    edits = config_drift(wanted_config(context, settings), live)
    return tuple(replace(edit, interrupts=()) for edit in edits) if applies_in_place(edits) else edits


def cluster_settings(settings: Any) -> Any:
    """Gives the settings of the whole cluster from a step's plain values."""
    from meshlab.live.talos.settings import ClusterSettings, KubeSpanSettings

    given = dict(settings["cluster"])
    given["kubespan"] = KubeSpanSettings(**_frozen(KubeSpanSettings, given["kubespan"]))
    return ClusterSettings(**_frozen(ClusterSettings, given))


def node_settings(settings: Any) -> Any:
    """Gives the settings of one machine from a step's plain values."""
    from meshlab.live.talos.settings import NodeSettings, UserVolume

    given = dict(settings["node"])
    given["user_volumes"] = [UserVolume(**volume) for volume in given["user_volumes"]]
    return NodeSettings(**_frozen(NodeSettings, given))


def _frozen(cls: type[Any], given: dict[str, Any]) -> dict[str, Any]:
    known = {f.name for f in fields(cls)}
    return {k: tuple(v) if isinstance(v, list) else v for k, v in given.items() if k in known}


OPERATIONS = (
    WaitsForConfig,
    ApplyConfiguration,
)
