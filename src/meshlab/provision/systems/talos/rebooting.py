"""A machine goes down and comes back, proven by its boot id; as it is, or with another Talos."""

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
    """Reboots one machine and waits until it is back with another boot id, which is noted before the call."""

    name = "talos.reboot"

    # Read back from the journals of earlier releases: do not reword.
    NOTE = "its boot id before: "
    OVER = "it came back with the Talos that it had"

    def probe(self, context: Context) -> Probe:
        before = self._noted(context)
        if not before:
            return Absent("the node has not been rebooted in this run")
        now = self._boot_id(context)
        return Found({"boot_id": now}) if now != before else Absent("the node has not rebooted yet")

    def _noted(self, context: Context) -> str:
        """Gives the boot id that the last unfinished attempt noted; empty where there was none."""
        rows = context.journal.records() if context.journal else []
        noted = ""
        for row in rows:
            if row.step != self.step.id:
                continue
            if row.kind is Kind.PROGRESS and row.text.startswith(self.NOTE):
                noted = row.text.removeprefix(self.NOTE)
            elif row.kind in SETTLED or row.kind is Kind.REFUSED or row.text == self.OVER:
                noted = ""
        return noted

    def _boot_id(self, context: Context) -> str:
        with talos_errors(self.step.title), self._talos(context, timeout_s=LOOK_S) as client:
            return str(client.boot_id())

    def _talos(self, context: Context, **how: Any) -> Any:
        return context.connections.talos(str(self.settings["address"]), **how)

    def go_down(self, client: Any) -> None:
        """Makes the machine boot again."""
        client.reboot()

    def perform(self, context: Context) -> Result:
        before = self._boot_id(context)
        context.say(f"{self.NOTE}{before}")
        with talos_errors(self.step.title, changing=True), self._talos(context) as client:
            self.go_down(client)
        began = time.monotonic()

        def back() -> Probe:
            now = self._boot_id(context)
            return Found({"boot_id": now}) if now != before else Absent("the node has not rebooted yet")

        patience = context.target.patience.machine_running
        result = context.wait_until(lambda: patiently(back), patience, self.step.title)
        return result | {"away_s": round(time.monotonic() - began, 2)}


class Upgrade(Reboot):
    """Boots the Talos that was installed beside the running one.

    A Talos that cannot install beside itself (1.12) installs and reboots in one call. One that does not boot is given
    up by the machine, which comes back with the former: that is told, and not tried again.
    """

    name = "talos.upgrade"

    def probe(self, context: Context) -> Probe:
        wanted = str(self.settings["version"])
        runs = version_of(context, self.step.title, str(self.settings["address"]))
        if runs == wanted:
            return Found({"version": runs})
        if isinstance(super().probe(context), Found):
            context.say(self.OVER)  # whoever asks for it again means it
            raise StepFailed(
                f"{self.step.title}: Talos {wanted} failed to boot and the node rolled back to {runs}. The upgrade"
                " has stopped; check the node's console and `talosctl dmesg`"
            )
        return Absent(f"the node runs Talos {runs}")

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
    """Writes another Talos beside the running one, for the next boot; nothing stops meanwhile."""

    name = "talos.install"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        runs = version_of(context, self.step.title, str(self.settings["address"]))
        if runs == self.settings["version"]:
            return Found({"version": runs})
        if not installs_beside(runs):
            return Found({"version": runs, "said": f"Talos {runs} installs upgrades during the reboot"})
        return Absent(f"the node runs Talos {runs}")

    def perform(self, context: Context) -> Result:
        with (
            talos_errors(self.step.title, changing=True),
            context.connections.talos(str(self.settings["address"])) as client,
        ):
            image = _installer(self.step, client)
            client.upgrade(image, timeout_s=context.target.patience.machine_running)
        return {"image": image}


class Forfeit(Operation):
    """Hands etcd's leadership to another member before this one goes, so that nobody has to miss it first."""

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
    """Gives the Talos that a machine has booted."""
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
