"""Operations that reboot a machine or upgrade Talos. A changed boot ID confirms each reboot."""

from __future__ import annotations

import time
from typing import Any

from meshlab.live.talos.config_schema.minors import unmanaged
from meshlab.provision.plan.step import Step
from meshlab.provision.state.records import SETTLED, Kind
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.talos.calls import LOOK_S, talos_errors
from meshlab.provision.systems.talos.cluster_operations import patiently
from meshlab.provision.systems.talos.installer import Installation
from meshlab.review.versions.compatibility import numbers


class Reboot(Operation):
    """Record a machine's boot ID, reboot it, and wait until it reports a different ID."""

    name = "talos.reboot"

    # Journal notes for the boot ID before a reboot, and for a rollback. Existing journals contain them: do not
    # reword.
    NOTE = "its boot id before: "
    OVER = "it came back with the Talos that it had"

    def probe(self, context: Context) -> Probe:
        before = self._noted(context)
        if not before:
            return Absent("the node has not been rebooted in this run")
        current = self._boot_id(context)
        return Found({"boot_id": current}) if current != before else Absent("the node has not rebooted yet")

    def _noted(self, context: Context) -> str:
        """Return the boot ID that the last unfinished attempt wrote to the journal; empty if none."""
        rows = context.journal.records() if context.journal else []
        boot_id = ""
        for row in rows:
            if row.step != self.step.id:
                continue
            if row.kind is Kind.PROGRESS and row.text.startswith(self.NOTE):
                boot_id = row.text.removeprefix(self.NOTE)
            elif row.kind in SETTLED or row.kind is Kind.REFUSED or row.text == self.OVER:
                boot_id = ""
        return boot_id

    def _boot_id(self, context: Context) -> str:
        with talos_errors(self.step.title), self._talos(context, timeout_s=LOOK_S) as client:
            return str(client.boot_id())

    def _talos(self, context: Context, **how: Any) -> Any:
        return context.connections.talos(str(self.settings["address"]), **how)

    def go_down(self, client: Any) -> None:
        client.reboot()

    def perform(self, context: Context) -> Result:
        before = self._boot_id(context)
        context.say(f"{self.NOTE}{before}")
        with talos_errors(self.step.title, changing=True), self._talos(context) as client:
            self.go_down(client)
        started_at = time.monotonic()

        def check_rebooted() -> Probe:
            current = self._boot_id(context)
            return (
                Found({"boot_id": current}) if current != before else Absent("the node has not rebooted yet")
            )

        timeout_s = context.target.patience.machine_running
        result = context.wait_until(lambda: patiently(check_rebooted), timeout_s, self.step.title)
        return result | {"away_s": round(time.monotonic() - started_at, 2)}


class Upgrade(Reboot):
    """Reboot into the Talos version that `StageTalosUpgrade` installed.

    Talos 1.12 cannot stage an upgrade, so it installs and reboots in one call. If the new version fails to
    boot, the machine rolls back and the step fails without retrying.
    """

    name = "talos.upgrade"

    def probe(self, context: Context) -> Probe:
        desired = str(self.settings["version"])
        running = version_of(context, self.step.title, str(self.settings["address"]))
        if running == desired:
            return Found({"version": running})
        if isinstance(super().probe(context), Found):
            context.say(self.OVER)  # lets an explicit resume try again
            raise StepFailed(
                f"{self.step.title}: Talos {desired} failed to boot and the node rolled back to {running}. The upgrade"
                " has stopped; check the node's console and `talosctl dmesg`"
            )
        return Absent(f"the node runs Talos {running}")

    def go_down(self, client: Any) -> None:
        image = _installer(self.step, client)  # also refuses what an earlier release has staged
        if installs_beside(client.talos_version()):
            client.reboot()
        else:
            client.upgrade_at_once(image)

    def perform(self, context: Context) -> Result:
        result = super().perform(context)
        probe = self.probe(context)
        assert isinstance(probe, Found)  # any other version is a failure
        return result | probe.result


class Install(Operation):
    """Install a new Talos version for the next boot, without interrupting the node."""

    name = "talos.install"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        running = version_of(context, self.step.title, str(self.settings["address"]))
        if running == self.settings["version"]:
            return Found({"version": running})
        if not installs_beside(running):
            return Found({"version": running, "said": f"Talos {running} installs upgrades during the reboot"})
        return Absent(f"the node runs Talos {running}")

    def perform(self, context: Context) -> Result:
        with (
            talos_errors(self.step.title, changing=True),
            context.connections.talos(str(self.settings["address"])) as client,
        ):
            image = _installer(self.step, client)
            client.upgrade(image, timeout_s=context.target.patience.machine_running)
        return {"image": image}


class Forfeit(Operation):
    """Transfer etcd leadership before a node goes down, which avoids an election timeout."""

    name = "talos.forfeit"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        with talos_errors(self.step.title), self._talos(context, timeout_s=LOOK_S) as client:
            status = client.etcd_status()
            if len(client.etcd_member_list(query_local=True)) == 1:
                return Found({"said": "etcd has no other member"})
        return Absent("the node is the etcd leader") if status.leader == status.member_id else Found()

    def _talos(self, context: Context, **how: Any) -> Any:
        return context.connections.talos(str(self.settings["address"]), **how)

    def perform(self, context: Context) -> Result:
        with talos_errors(self.step.title), self._talos(context) as client:
            return {"leads_now": client.etcd_forfeit_leadership()}


def version_of(context: Context, what: str, address: str) -> str:
    with talos_errors(what), context.connections.talos(address, timeout_s=LOOK_S) as client:
        return str(client.talos_version())


def installs_beside(version: str) -> bool:
    """Return whether a Talos version has ``LifecycleService``, which installs an upgrade while the node runs."""
    return numbers(version)[:2] >= (1, 13)


def _installer(step: Step, client: Any) -> str:
    """Return the step's explicit image, or one that keeps the extensions that the machine runs now."""
    version = str(step.settings["version"])
    if problem := unmanaged("talos", version):
        raise StepFailed(f"{step.title}: {problem}", "needs-you")
    if "image" in step.settings:
        return str(step.settings["image"])
    installation = Installation.read(client)
    image = installation.image(version)
    if image is None:
        raise StepFailed(f"{step.title}: {installation.refusal}", "needs-you")
    return image


OPERATIONS = (Reboot, Upgrade, Install, Forfeit)
