"""Operations that reboot a machine or upgrade Talos. A changed boot ID confirms each reboot."""

import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from meshlab.live.talos.config_schema.minors import get_nearest_minor
from meshlab.live.talos.extensions import read_extensions
from meshlab.provision.plan.declaration import Disruption
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.step import Step
from meshlab.provision.plan.traits import Trait
from meshlab.provision.state.records import COMPLETION_KINDS, RecordKind
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.retries import tolerate_transient_errors
from meshlab.provision.systems.talos.calls import (
    MachineOperation,
    change_talos,
    probe_talos,
    translate_talos_errors,
)
from meshlab.provision.systems.talos.installer import Installation, register_schematic

# Journal notes for the boot ID before a reboot, and for a rollback. Existing journals contain them: do not reword.
BOOT_ID_PREFIX = "its boot id before: "
ROLLBACK_NOTE = "it came back with the Talos that it had"


def _request_reboot(client: Any) -> None:
    client.reboot()


@dataclass(frozen=True)
class TrackedReboot:
    """One reboot of the machine at `address`, as part of a step. The journal keeps the boot ID from before it."""

    step: Step
    address: str

    def probe(self, context: OperationContext) -> Probe:
        """Check whether the machine has rebooted since the step's last unfinished attempt."""
        old_boot_id = self._get_recorded_boot_id(context)
        if not old_boot_id:
            return Absent("the node has not been rebooted in this run")
        return self._check_rebooted(context, old_boot_id)

    def perform(self, context: OperationContext, trigger: Callable[[Any], None] = _request_reboot) -> Result:
        """Call `trigger` with a Talos client, and wait until the machine reports another boot ID."""
        old_boot_id = self.record_boot_id(context)
        with change_talos(context, self.address, self.step.title) as client:
            trigger(client)
        started_at = time.monotonic()
        result = context.wait_until(
            lambda: tolerate_transient_errors(lambda: self._check_rebooted(context, old_boot_id)),
            context.target.timeouts.machine_running,
            self.step.title,
        )
        downtime_s = round(time.monotonic() - started_at, 2)
        return result.merge(Result(details={"away_s": downtime_s}))

    def read_boot_id(self, context: OperationContext) -> str:
        with probe_talos(context, self.address, self.step.title) as client:
            return str(client.boot_id())

    def record_boot_id(self, context: OperationContext) -> str:
        """Journal and return the current boot ID, so that `probe` can detect a later reboot."""
        boot_id = self.read_boot_id(context)
        context.report_progress(f"{BOOT_ID_PREFIX}{boot_id}")
        return boot_id

    def _check_rebooted(self, context: OperationContext, old_boot_id: str) -> Probe:
        boot_id = self.read_boot_id(context)
        if boot_id == old_boot_id:
            return Absent("the node has not rebooted yet")
        return Found.with_details(boot_id=boot_id)

    def _get_recorded_boot_id(self, context: OperationContext) -> str:
        """Return the boot ID that the last unfinished attempt wrote to the journal; empty if none."""
        rows = context.journal.records() if context.journal else []
        boot_id = ""
        for row in rows:
            if row.step != self.step.id:
                continue
            if row.kind is RecordKind.PROGRESS and row.text.startswith(BOOT_ID_PREFIX):
                boot_id = row.text.removeprefix(BOOT_ID_PREFIX)
            elif row.kind in COMPLETION_KINDS or row.kind is RecordKind.REFUSED or row.text == ROLLBACK_NOTE:
                boot_id = ""
        return boot_id


@dataclass(kw_only=True)
class RebootMachine(MachineOperation):
    """Reboot a machine, and wait until its Talos API is back."""

    name = "talos.reboot"
    restarts_machines = True
    disruption = Disruption(reboots=True)
    traits = Trait.RUNS_WITHOUT_STATE
    destroys = Destroys.POD_SCRATCH

    def probe(self, context: OperationContext) -> Probe:
        return TrackedReboot(self.step, self.address).probe(context)

    def perform(self, context: OperationContext) -> Result:
        return TrackedReboot(self.step, self.address).perform(context)


@dataclass(kw_only=True)
class _UpgradePhase(MachineOperation):
    """One of the two steps that bring a machine to a Talos `version`.

    Attributes
    ----------
    image
        The installer. By default, it is one that keeps the extensions that the machine runs.
    schematic_extensions
        The extensions from which meshlab derived that image.
    new_schematic
        The ID of the image's schematic, if the machine has the version already and only its image changes.
    """

    version: str
    image: str = ""
    schematic_extensions: tuple[str, ...] = ()
    new_schematic: str | None = None

    def _read_running_version(self, context: OperationContext) -> str:
        with probe_talos(context, self.address, self.step.title) as client:
            return str(client.talos_version())

    def _is_upgraded(self, context: OperationContext, running_version: str) -> bool:
        if running_version != self.version:
            return False
        if self.new_schematic is None:
            return True
        with probe_talos(context, self.address, self.step.title) as client:
            return read_extensions(client).schematic == self.new_schematic

    def _select_installer(self, client: Any) -> str:
        if self.image:
            return self.image
        installation = Installation.read(client)
        image = installation.select_image(self.version)
        if image is None:
            raise StepFailed(f"{self.step.title}: {installation.refusal}", "needs-you")
        return image


@dataclass(kw_only=True)
class StageTalosUpgrade(_UpgradePhase):
    """Install a new Talos version for the next boot, without interrupting the node."""

    name = "talos.install"
    repeatable = True
    destroys = Destroys.NOTHING

    def probe(self, context: OperationContext) -> Probe:
        running = self._read_running_version(context)
        if self._is_upgraded(context, running):
            return Found.with_details(version=running)
        if not supports_staged_upgrade(running):
            return Found.with_details(f"Talos {running} installs upgrades during the reboot", version=running)
        return Absent(f"the node runs Talos {running}")

    def perform(self, context: OperationContext) -> Result:
        register_schematic(context, self.schematic_extensions)
        with translate_talos_errors(self.step.title, mutating=True), self.connect(context) as client:
            image = self._select_installer(client)
            client.upgrade(image, timeout_s=context.target.timeouts.machine_running)
        return Result(details={"image": image})


@dataclass(kw_only=True)
class UpgradeTalos(_UpgradePhase):
    """Reboot into the Talos version that `StageTalosUpgrade` installed.

    Talos 1.12 cannot stage an upgrade, so it installs and reboots in one call. If the new version fails to
    boot, the machine rolls back and the step fails without retrying.
    """

    name = "talos.upgrade"
    restarts_machines = True
    disruption = Disruption(upgrades="talos")
    destroys = Destroys.POD_SCRATCH

    def probe(self, context: OperationContext) -> Probe:
        running = self._read_running_version(context)
        if self._is_upgraded(context, running):
            return Found.with_details(version=running)
        if isinstance(TrackedReboot(self.step, self.address).probe(context), Found):
            context.report_progress(ROLLBACK_NOTE)  # lets an explicit resume try again
            raise StepFailed(
                f"{self.step.title}: Talos {self.version} failed to boot and the node rolled back to {running}. The"
                " upgrade has stopped; check the node's console and `talosctl dmesg`"
            )
        return Absent(f"the node runs Talos {running}")

    def perform(self, context: OperationContext) -> Result:
        if not supports_staged_upgrade(self._read_running_version(context)):
            register_schematic(context, self.schematic_extensions)
        result = TrackedReboot(self.step, self.address).perform(context, self._boot_new_version)
        probe = self.probe(context)
        assert isinstance(probe, Found)  # any other version is a failure
        return result.merge(probe.result)

    def _boot_new_version(self, client: Any) -> None:
        image = self._select_installer(client)  # also refuses what an earlier release has staged
        if supports_staged_upgrade(client.talos_version()):
            client.reboot()
        else:
            client.upgrade_and_reboot(image)


@dataclass(kw_only=True)
class ForfeitEtcdLeadership(MachineOperation):
    """Transfer etcd leadership before a node goes down, which avoids an election timeout."""

    name = "talos.forfeit"
    traits = Trait.RUNS_WITHOUT_STATE
    repeatable = True
    destroys = Destroys.NOTHING

    def probe(self, context: OperationContext) -> Probe:
        with probe_talos(context, self.address, self.step.title) as client:
            status = client.etcd_status()
            if len(client.etcd_member_list(query_local=True)) == 1:
                return Found(Result(message="etcd has no other member"))
        return Absent("the node is the etcd leader") if status.leader == status.member_id else Found()

    def perform(self, context: OperationContext) -> Result:
        with translate_talos_errors(self.step.title), self.connect(context) as client:
            return Result(details={"leads_now": client.etcd_forfeit_leadership()})


def supports_staged_upgrade(version: str) -> bool:
    """Return whether a Talos version has ``LifecycleService``, which installs an upgrade while the node runs."""
    return "machine.LifecycleService" not in get_nearest_minor(version).unsupported_services
