"""Another Talos or Kubernetes for a cluster of Omni's: it is asked for once, then Omni goes from machine to machine.

Source: siderolabs/omni v1.10.4, ``omni/controllers/omni/talosupgrade/status.go`` (masters first, one machine at a time,
the next one when all are ready), ``talos/lifecycle/manager.go`` (drained, then rebooted) and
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
"""Of ``ClusterMachineStatusSpec.Stage``."""
DONE = 2
"""Of the phases of both upgrades."""
ROLLING = 1
"""Of the strategies of a machine set; by any other one a single machine goes at a time."""
TRIES = 2
"""After so many reboots with the Talos that it had, a machine does not boot the other one."""
NOT_FROM_FACTORY = (
    "Omni upgrades an image that was not built by Image Factory with the stock installer, which has no extensions."
    " Reinstall the machine from an Image Factory image first"
)
"""Source: Omni b1ea5df2, ``internal/backend/installimage``."""


class Version(Operation):
    """The cluster in Omni has another version. Settings: `software` (``talos``, ``kubernetes``) and `version`."""

    name = "omni.version"

    @property
    def _field(self) -> str:
        return f"{self.settings['software']}_version"

    def probe(self, context: Context) -> Probe:
        there = getattr(self._cluster(context).spec, self._field)
        asked = f"v{there}" == self.settings["version"]
        return Found({"version": f"v{there}"}) if asked else Absent(f"the version in Omni is v{there}")

    def _cluster(self, context: Context) -> Any:
        from meshlab.live.omni import resources as types

        with asking_omni(context, self.step.title) as omni:
            found = omni.find(types.CLUSTER, context.cluster)
        if found is None:
            raise StepFailed(f"{self.step.title}: Omni has no cluster {context.cluster}")
        return found

    def unmet(self, context: Context) -> tuple[str, ...]:
        if problem := unmanaged(self.settings["software"], self.settings["version"]):
            return (problem,)
        return (*self._parallel_control_plane(context), *self._lost_extensions(context))

    def _lost_extensions(self, context: Context) -> Iterator[str]:
        if self.settings["software"] != "talos":
            return
        with asking_omni(context, self.step.title) as omni:
            members = [one for one in omni.machines() if one.spec.cluster == context.cluster]
        for member in members:
            name = member.spec.network.hostname or member.id
            if member.spec.schematic.invalid:
                yield f"{name}: {NOT_FROM_FACTORY}"
            elif not member.spec.schematic.full_id:
                yield f"Omni has not read the system extensions of {name}"

    def _parallel_control_plane(self, context: Context) -> tuple[str, ...]:
        """Refuses where Omni would take several masters down at once: somebody has allowed it that."""
        from meshlab.live.omni import resources as types

        of_masters = {types.LABEL_CLUSTER: context.cluster, types.LABEL_CONTROL_PLANE: ""}
        with asking_omni(context, self.step.title) as omni:
            sets = omni.resources(types.MACHINE_SET, of_masters)
        rolling = [one.spec for one in sets if one.spec.upgrade_strategy == ROLLING]
        most = max((spec.upgrade_strategy_config.rolling.max_parallelism for spec in rolling), default=0)
        if most < 2:
            return ()
        return (f"Omni may upgrade {most} control-plane nodes at once: limit its `upgradeStrategy` to one",)

    def perform(self, context: Context) -> Result:
        there = self._cluster(context)
        setattr(there.spec, self._field, str(self.settings["version"]).removeprefix("v"))
        with asking_omni(context, self.step.title, changing=True) as omni:
            omni.update(there, there.spec)
        return {"version": self.settings["version"]}


@dataclass(frozen=True)
class _Seen:
    """One look at Omni.

    Parameters
    ----------
    states, runs
        By the machine's name, how it is (``ClusterMachineStatusSpec``), and the Talos that it runs.
    names
        By Omni's id of a machine.
    upgrade
        How Omni says that the upgrade stands; None where it says nothing yet.
    """

    states: Mapping[str, Any]
    runs: Mapping[str, str]
    names: Mapping[str, str]
    upgrade: Any

    def ready(self, name: str) -> bool:
        return name in self.states and self.states[name].ready and self.states[name].stage == RUNNING

    @property
    def finished(self) -> str:
        """The version to which Omni has brought the whole cluster; empty while it is at work."""
        done = self.upgrade is not None and self.upgrade.phase == DONE
        return f"v{self.upgrade.last_upgrade_version}" if done else ""

    def told(self) -> Iterator[str]:
        """Gives what Omni says, with machines by their names."""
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
    """What Omni does to the machines of a cluster while it upgrades them, from look to look.

    Parameters
    ----------
    step
        Its settings: `software`, `version`, and `machines`, the address of each by its name.
    """

    step: Step
    clock: Callable[[], float] = time.time
    left: int = 0
    """How many machines do not run the version yet."""
    away: dict[str, tuple[float, float]] = field(default_factory=dict)
    """When each machine that was rebooted was seen away, in Unix time."""
    _gone: dict[str, float] = field(default_factory=dict)
    _in_vain: dict[str, int] = field(default_factory=dict)

    def look(self, context: Context) -> Probe:
        """Looks once.

        Raises
        ------
        StepFailed
            A machine comes back again and again with the version that it had.
        """
        talos = self.step.settings["software"] == "talos"
        wanted = str(self.step.settings["version"])
        seen = self._seen(context, talos)
        machines = self.step.settings["machines"]
        if talos:
            self._note(seen, wanted)
        over = [name for name in machines if seen.ready(name) and (not talos or seen.runs[name] == wanted)]
        self.left = len(machines) - len(over)
        if not self.left and seen.finished == wanted:
            away = {name: list(span) for name, span in self.away.items()}
            return Found({"machines": len(machines), "away": away})
        count = f"{len(over)} of {len(machines)} " + (f"run {wanted}" if talos else "are ready")
        return Absent("; ".join([count, *seen.told()]))

    def _seen(self, context: Context, talos: bool) -> _Seen:
        from meshlab.live.omni import resources as types

        kind = types.TALOS_UPGRADE_STATUS if talos else types.KUBERNETES_UPGRADE_STATUS
        with asking_omni(context, self.step.title) as omni:
            upgrade = omni.find(kind, context.cluster)
            mine = {types.LABEL_CLUSTER: context.cluster}
            states = {one.id: one.spec for one in omni.resources(types.CLUSTER_MACHINE_STATUS, mine)}
            joined = [one for one in omni.machines() if one.id in states]
        found = {
            name: one
            for name, address in self.step.settings["machines"].items()
            for one in joined
            if is_at(one, address)
        }
        return _Seen(
            {name: states[one.id] for name, one in found.items()},
            {name: f"v{one.spec.talos_version.removeprefix('v')}" for name, one in found.items()},
            {one.id: name for name, one in found.items()},
            upgrade.spec if upgrade is not None else None,
        )

    def _note(self, seen: _Seen, wanted: str) -> None:
        """Notes who is away, and who is back with which version."""
        now = self.clock()
        runs = seen.runs
        for name, spec in seen.states.items():
            if spec.stage != RUNNING:
                self._gone.setdefault(name, now)
            elif spec.ready and name in self._gone:
                self.away[name] = self._gone.pop(name), now
                if runs[name] != wanted:
                    self._in_vain[name] = self._in_vain.get(name, 0) + 1
        for name, count in self._in_vain.items():
            if count >= TRIES and runs.get(name, wanted) != wanted:
                raise StepFailed(
                    f"{self.step.title}: {name} rolled back to Talos {runs[name]} {count} times because {wanted}"
                    " fails to boot. To stop Omni's retries, restore the previous version in Omni; check the node's"
                    " console for the cause",
                    "needs-you",
                )


def follow(step: Step, context: Context, meanwhile: Callable[[], str] | None = None) -> Result:
    """Waits until Omni is done; each machine may take as long as one that boots.

    Parameters
    ----------
    meanwhile
        Called at every look; gives what else is missing, in words. Whoever asks that tells of nothing else.
    """
    following = Following(step)
    patience = context.target.patience.machine_running
    left = len(step.settings["machines"]) + 1

    def news() -> Probe:
        missing = meanwhile() if meanwhile else ""
        probe = following.look(context)
        if isinstance(probe, Absent) and following.left < left:
            return Found({"left": following.left})
        return Absent(missing) if missing or (meanwhile and not isinstance(probe, Found)) else probe

    while True:
        result = context.wait_until(lambda: patiently(news), patience, step.title)
        if "left" not in result:
            return result
        left = int(result["left"])


class Upgraded(Waiting):
    """Omni has brought every machine to the version. Settings: those of `Following`."""

    name = "omni.upgraded"

    def look(self, context: Context) -> Probe:
        return Following(self.step).look(context)

    def perform(self, context: Context) -> Result:
        return follow(self.step, context)


OPERATIONS = (Version, Upgraded)
