"""Upgrade Talos or Kubernetes through Omni: request the version, then track Omni's rollout.

Source: siderolabs/omni v1.10.4, ``omni/controllers/omni/talosupgrade/status.go`` (control plane first, one
machine at a time, continuing when all are ready), ``talos/lifecycle/manager.go`` (drain, then reboot) and
``kubernetes_upgrade_status.go``.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from meshlab.live.talos.config_schema.minors import unmanaged
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation, Waiting
from meshlab.provision.systems.omni.calls import asking_omni, is_at
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.talos.cluster_operations import patiently

RUNNING = 4
"""A value of ``ClusterMachineStatusSpec.Stage``."""
DONE = 2
"""The final phase of both Talos and Kubernetes upgrades."""
ROLLING = 1
"""The only machine set strategy that can upgrade several machines at once."""
TRIES = 2
"""After this many reboots into the old Talos version, the new one is considered unbootable."""
NOT_FROM_FACTORY = (
    "Omni upgrades an image that was not built by Image Factory with the stock installer, which has no extensions."
    " Reinstall the machine from an Image Factory image first"
)
"""Source: Omni b1ea5df2, ``internal/backend/installimage``."""


class Version(Operation):
    """Set the cluster's version in Omni. Settings: `software` (``talos`` or ``kubernetes``) and `version`."""

    name = "omni.version"

    @property
    def _field(self) -> str:
        return f"{self.settings['software']}_version"

    def probe(self, context: Context) -> Probe:
        current = getattr(self._cluster(context).spec, self._field)
        requested = f"v{current}" == self.settings["version"]
        return (
            Found({"version": f"v{current}"}) if requested else Absent(f"the version in Omni is v{current}")
        )

    def _cluster(self, context: Context) -> Any:
        from meshlab.live.omni import resources as types

        with asking_omni(context, self.step.title) as omni:
            cluster = omni.find(types.CLUSTER, context.cluster)
        if cluster is None:
            raise StepFailed(f"{self.step.title}: Omni has no cluster {context.cluster}")
        return cluster

    def unmet(self, context: Context) -> tuple[str, ...]:
        if problem := unmanaged(self.settings["software"], self.settings["version"]):
            return (problem,)
        return (*self._parallel_control_plane(context), *self._lost_extensions(context))

    def _lost_extensions(self, context: Context) -> Iterator[str]:
        if self.settings["software"] != "talos":
            return
        with asking_omni(context, self.step.title) as omni:
            members = [machine for machine in omni.machines() if machine.spec.cluster == context.cluster]
        for member in members:
            name = member.spec.network.hostname or member.id
            if member.spec.schematic.invalid:
                yield f"{name}: {NOT_FROM_FACTORY}"
            elif not member.spec.schematic.full_id:
                yield f"Omni has not read the system extensions of {name}"

    def _parallel_control_plane(self, context: Context) -> tuple[str, ...]:
        """Reject an upgrade strategy that lets Omni take down several control-plane nodes at once."""
        from meshlab.live.omni import resources as types

        control_plane_labels = {types.LABEL_CLUSTER: context.cluster, types.LABEL_CONTROL_PLANE: ""}
        with asking_omni(context, self.step.title) as omni:
            sets = omni.resources(types.MACHINE_SET, control_plane_labels)
        rolling = [machine_set.spec for machine_set in sets if machine_set.spec.upgrade_strategy == ROLLING]
        max_parallel = max(
            (spec.upgrade_strategy_config.rolling.max_parallelism for spec in rolling), default=0
        )
        if max_parallel < 2:
            return ()
        return (
            f"Omni may upgrade {max_parallel} control-plane nodes at once: limit its `upgradeStrategy` to one",
        )

    def perform(self, context: Context) -> Result:
        cluster = self._cluster(context)
        setattr(cluster.spec, self._field, str(self.settings["version"]).removeprefix("v"))
        with asking_omni(context, self.step.title, changing=True) as omni:
            omni.update(cluster, cluster.spec)
        return {"version": self.settings["version"]}


@dataclass(frozen=True)
class _Seen:
    """The state of an upgrade at one poll of Omni.

    Parameters
    ----------
    states, talos_versions
        The ``ClusterMachineStatusSpec`` and running Talos version of each machine, by name.
    names
        Machine names by UUID.
    upgrade
        Omni's upgrade status; None if there is none yet.
    """

    states: Mapping[str, Any]
    runs: Mapping[str, str]
    names: Mapping[str, str]
    upgrade: Any

    def ready(self, name: str) -> bool:
        return name in self.states and self.states[name].ready and self.states[name].stage == RUNNING

    @property
    def finished(self) -> str:
        """The version of the last completed upgrade; empty while one is in progress."""
        done = self.upgrade is not None and self.upgrade.phase == DONE
        return f"v{self.upgrade.last_upgrade_version}" if done else ""

    def told(self) -> Iterator[str]:
        """Yield Omni's status and error messages, with machine names in place of UUIDs."""
        if self.upgrade is not None:
            text = ", ".join(filter(None, (self.upgrade.status, self.upgrade.step, self.upgrade.error)))
            for id, name in self.names.items():
                text = text.replace(id, name)
            if text:
                yield f"Omni: {text}"
        for name, spec in self.states.items():
            if spec.last_config_error:
                yield f"{name}: {spec.last_config_error}"


@dataclass
class Following:
    """Tracks the progress of an Omni upgrade across polls.

    Parameters
    ----------
    step
        Settings: `software`, `version`, and `machines` (addresses by name).
    """

    step: Step
    clock: Callable[[], float] = time.time
    left: int = 0
    """How many machines do not run the version yet."""
    away: dict[str, tuple[float, float]] = field(default_factory=dict)
    """The start and end of each rebooted machine's observed downtime, in Unix time."""
    _gone: dict[str, float] = field(default_factory=dict)
    _in_vain: dict[str, int] = field(default_factory=dict)

    def look(self, context: Context) -> Probe:
        """Check once whether the upgrade is complete.

        Raises
        ------
        StepFailed
            A machine has repeatedly rolled back to its old version.
        """
        is_talos = self.step.settings["software"] == "talos"
        desired = str(self.step.settings["version"])
        snapshot = self._seen(context, is_talos)
        machines = self.step.settings["machines"]
        if is_talos:
            self._note(snapshot, desired)
        upgraded = [
            name
            for name in machines
            if snapshot.ready(name) and (not is_talos or snapshot.runs[name] == desired)
        ]
        self.left = len(machines) - len(upgraded)
        if not self.left and snapshot.finished == desired:
            downtime = {name: list(span) for name, span in self.away.items()}
            return Found({"machines": len(machines), "away": downtime})
        count = f"{len(upgraded)} of {len(machines)} " + (f"run {desired}" if is_talos else "are ready")
        return Absent("; ".join([count, *snapshot.told()]))

    def _seen(self, context: Context, talos: bool) -> _Seen:
        from meshlab.live.omni import resources as types

        kind = types.TALOS_UPGRADE_STATUS if talos else types.KUBERNETES_UPGRADE_STATUS
        with asking_omni(context, self.step.title) as omni:
            upgrade = omni.find(kind, context.cluster)
            cluster_labels = {types.LABEL_CLUSTER: context.cluster}
            states = {
                machine.id: machine.spec
                for machine in omni.resources(types.CLUSTER_MACHINE_STATUS, cluster_labels)
            }
            joined = [machine for machine in omni.machines() if machine.id in states]
        by_name = {
            name: machine
            for name, address in self.step.settings["machines"].items()
            for machine in joined
            if is_at(machine, address)
        }
        return _Seen(
            {name: states[machine.id] for name, machine in by_name.items()},
            {name: f"v{machine.spec.talos_version.removeprefix('v')}" for name, machine in by_name.items()},
            {machine.id: name for name, machine in by_name.items()},
            upgrade.spec if upgrade is not None else None,
        )

    def _note(self, seen: _Seen, wanted: str) -> None:
        """Record each machine's downtime, and count the reboots that ended on the old version."""
        now = self.clock()
        versions = seen.runs
        for name, spec in seen.states.items():
            if spec.stage != RUNNING:
                self._gone.setdefault(name, now)
            elif spec.ready and name in self._gone:
                self.away[name] = self._gone.pop(name), now
                if versions[name] != wanted:
                    self._in_vain[name] = self._in_vain.get(name, 0) + 1
        for name, count in self._in_vain.items():
            if count >= TRIES and versions.get(name, wanted) != wanted:
                raise StepFailed(
                    f"{self.step.title}: {name} rolled back to Talos {versions[name]} {count} times because {wanted}"
                    " fails to boot. To stop Omni's retries, restore the previous version in Omni; check the node's"
                    " console for the cause",
                    "needs-you",
                )


def follow(step: Step, context: Context, meanwhile: Callable[[], str] | None = None) -> Result:
    """Wait until Omni has finished. The boot timeout restarts whenever another machine completes.

    Parameters
    ----------
    on_poll
        Called at every poll to describe what else is pending. Its text replaces Omni's progress message.
    """
    tracker = Following(step)
    timeout_s = context.target.patience.machine_running
    remaining = len(step.settings["machines"]) + 1

    def check_progress() -> Probe:
        missing = meanwhile() if meanwhile else ""
        probe = tracker.look(context)
        if isinstance(probe, Absent) and tracker.left < remaining:
            return Found({"left": tracker.left})
        return Absent(missing) if missing or (meanwhile and not isinstance(probe, Found)) else probe

    while True:
        result = context.wait_until(lambda: patiently(check_progress), timeout_s, step.title)
        if "left" not in result:
            return result
        remaining = int(result["left"])


class Upgraded(Waiting):
    """Wait until Omni has upgraded every machine. Settings: those of `UpgradeTracker`."""

    name = "omni.upgraded"

    def look(self, context: Context) -> Probe:
        return Following(self.step).look(context)

    def perform(self, context: Context) -> Result:
        return follow(self.step, context)


OPERATIONS = (Version, Upgraded)
