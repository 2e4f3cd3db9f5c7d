"""Upgrade Talos or Kubernetes through Omni: request the version, then track Omni's rollout.

Source: siderolabs/omni v1.10.4, ``omni/controllers/omni/talosupgrade/status.go`` (control plane first, one
machine at a time, continuing when all are ready), ``talos/lifecycle/manager.go`` (drain, then reboot) and
``kubernetes_upgrade_status.go``.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from meshlab.live.omni import clusters
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient
from meshlab.live.omni.clusters import TemplateChange
from meshlab.live.talos.resources import Resource
from meshlab.provision.plan.declaration import Declaration, Disruption
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation, WaitOperation
from meshlab.provision.systems.omni import locks
from meshlab.provision.systems.omni.calls import connect_to_omni, has_address
from meshlab.provision.systems.omni.extensions import SystemExtensions, diff_extensions
from meshlab.provision.systems.omni.ownership import add_owner_annotation, classify, preserve_unmanaged
from meshlab.provision.systems.talos.patches.references import hide_patch_secrets

STAGE_RUNNING = 4
"""A value of ``ClusterMachineStatusSpec.Stage``."""
PHASE_DONE = 2
"""The final phase of both Talos and Kubernetes upgrades."""
STRATEGY_ROLLING = 1
"""The only machine set strategy that can upgrade several machines at once."""
MAX_ROLLBACKS = 2
"""After this many reboots into the old Talos version, the new one is considered unbootable."""
NON_FACTORY_IMAGE_MESSAGE = (
    "Omni upgrades an image that was not built by Image Factory with the stock installer, which has no extensions."
    " Reinstall the machine from an Image Factory image first"
)
"""Source: Omni b1ea5df2, ``internal/backend/installimage``."""


def list_nodes(omni: OmniClient, cluster: str, addresses: Collection[str]) -> list[Resource]:
    """Return the ``MachineSetNode`` of each of the cluster's machines that has one of these addresses."""
    uuids = {
        machine.id for machine in omni.machines() for address in addresses if has_address(machine, address)
    }
    nodes = omni.resources(types.MACHINE_SET_NODE, {types.LABEL_CLUSTER: cluster})
    return [node for node in nodes if node.id in uuids]


@dataclass(kw_only=True)
class SetOmniVersion(Operation):
    """Lock the workers, and set the cluster's version in Omni, with the system extensions if the spec lists any.

    Attributes
    ----------
    software
        ``talos`` or ``kubernetes``.
    addresses
        The machines that get the `extensions`, by name.
    locked_addresses
        The workers that must wait for their turns.
    """

    name = "omni.version"
    marks_resources = True
    systems = ("omni",)
    destroys = Destroys.POD_SCRATCH

    software: str
    version: str
    extensions: SystemExtensions = setting(inline=True, default_factory=SystemExtensions)
    addresses: dict[str, str] = setting(key="machines", default_factory=dict)
    locked_addresses: list[str] = field(default_factory=list)

    def list_machines(self) -> tuple[str, ...]:
        return self.step.affected_components

    def declare(self) -> Declaration:
        return replace(
            super().declare(),
            restarts=self.list_machines() if self.software == "talos" else (),
            disruption=Disruption(upgrades=self.software, drains=True),
        )

    @property
    def _field(self) -> str:
        return f"{self.software}_version"

    def probe(self, context: OperationContext) -> Probe:
        current = getattr(self._read_cluster(context).spec, self._field)
        requested = f"v{current}" == self.version
        if not requested:
            return Absent(f"the version in Omni is v{current}")
        if self._diff_extensions(context):
            return Absent("Omni has other system extensions")
        return Found.with_details(version=f"v{current}")

    def _diff_extensions(self, context: OperationContext) -> list[TemplateChange]:
        if not self.addresses:
            return []
        with connect_to_omni(context, self.step.title) as omni:
            members = [machine for machine in omni.machines() if machine.spec.cluster == context.cluster]
            uuids = {
                name: member.id
                for name, address in self.addresses.items()
                for member in members
                if has_address(member, address)
            }
            return diff_extensions(omni, context.cluster, self.extensions, uuids)

    def find_resources(self, context: OperationContext) -> list[LiveResource]:
        changes = self._diff_extensions(context)
        return [classify(context.ownership, change.existing) for change in changes if change.existing]

    def _read_cluster(self, context: OperationContext) -> Any:
        with connect_to_omni(context, self.step.title) as omni:
            cluster = omni.find(types.CLUSTER, context.cluster)
        if cluster is None:
            raise StepFailed(f"{self.step.title}: Omni has no cluster {context.cluster}")
        return cluster

    def find_unmet_preconditions(self, context: OperationContext) -> tuple[str, ...]:
        if locks.has_own_lock(self._read_cluster(context)):
            return (
                "an interrupted run has left the cluster locked in Omni: apply the running spec again first",
            )
        return (*self._check_control_plane_parallelism(context), *self._check_extensions_preserved(context))

    def _check_extensions_preserved(self, context: OperationContext) -> Iterator[str]:
        if self.software != "talos":
            return
        with connect_to_omni(context, self.step.title) as omni:
            members = [machine for machine in omni.machines() if machine.spec.cluster == context.cluster]
        for member in members:
            name = member.spec.network.hostname or member.id
            if member.spec.schematic.invalid:
                yield f"{name}: {NON_FACTORY_IMAGE_MESSAGE}"
            elif not member.spec.schematic.full_id:
                yield f"Omni has not read the system extensions of {name}"

    def _check_control_plane_parallelism(self, context: OperationContext) -> tuple[str, ...]:
        """Reject an upgrade strategy that lets Omni take down several control-plane nodes at once."""
        control_plane_labels = {types.LABEL_CLUSTER: context.cluster, types.LABEL_CONTROL_PLANE: ""}
        with connect_to_omni(context, self.step.title) as omni:
            sets = omni.resources(types.MACHINE_SET, control_plane_labels)
        rolling = [
            machine_set.spec for machine_set in sets if machine_set.spec.upgrade_strategy == STRATEGY_ROLLING
        ]
        max_parallel = max(
            (spec.upgrade_strategy_config.rolling.max_parallelism for spec in rolling), default=0
        )
        if max_parallel < 2:
            return ()
        return (
            f"Omni may upgrade {max_parallel} control-plane nodes at once: limit its `upgradeStrategy` to one",
        )

    def perform(self, context: OperationContext) -> Result:
        changes = [
            add_owner_annotation(change, context.ownership.owner_id())
            for change in preserve_unmanaged(context, self._diff_extensions(context))
        ]
        cluster = self._read_cluster(context)
        setattr(cluster.spec, self._field, self.version.removeprefix("v"))
        with connect_to_omni(context, self.step.title, mutating=True) as omni:
            for node in list_nodes(omni, context.cluster, self.locked_addresses):
                locks.lock(omni, node)
            omni.update(cluster, cluster.spec)
            clusters.sync(omni, changes, wait=lambda list_remaining: None)  # nothing is removed
        return Result(details={"version": self.version})


@dataclass(frozen=True)
class UpgradeGoal:
    """The state in which an upgrade is complete.

    Attributes
    ----------
    software
        ``talos`` or ``kubernetes``.
    addresses
        The machines that must run the `version`, by name.
    extensions
        By machine, the system extensions that it must run, if the spec lists any.
    is_partial
        Whether other machines follow, so that Omni does not call the upgrade complete yet.
    """

    software: str
    version: str
    addresses: dict[str, str] = setting(key="machines")
    extensions: dict[str, list[str]] = field(default_factory=dict)
    is_partial: bool = False


@dataclass(frozen=True)
class _UpgradeSnapshot:
    """The state of an upgrade at one poll of Omni.

    Parameters
    ----------
    states, talos_versions
        The ``ClusterMachineStatusSpec`` and running Talos version of each machine, by name.
    names
        Machine names by UUID.
    upgrade
        Omni's upgrade status; None if there is none yet.
    other_extensions
        The machines that do not run the goal's `extensions` yet.
    """

    states: Mapping[str, Any]
    talos_versions: Mapping[str, str]
    names: Mapping[str, str]
    upgrade: Any
    other_extensions: frozenset[str] = frozenset()

    def is_ready(self, name: str) -> bool:
        return name in self.states and self.states[name].ready and self.states[name].stage == STAGE_RUNNING

    @property
    def completed_version(self) -> str:
        """The version of the last completed upgrade; empty while one is in progress."""
        done = self.upgrade is not None and self.upgrade.phase == PHASE_DONE
        return f"v{self.upgrade.last_upgrade_version}" if done else ""

    def iter_messages(self, context: OperationContext) -> Iterator[str]:
        """Yield Omni's status and error messages, with machine names in place of UUIDs."""
        if self.upgrade is not None:
            text = ", ".join(filter(None, (self.upgrade.status, self.upgrade.step, self.upgrade.error)))
            for id, name in self.names.items():
                text = text.replace(id, name)
            if text:
                yield f"Omni: {text}"
        for name, spec in self.states.items():
            if spec.last_config_error:
                yield f"{name}: {hide_patch_secrets(spec.last_config_error, context.secret_store)}"


@dataclass
class UpgradeTracker:
    """Tracks the progress of an Omni upgrade across polls. Its errors start with `title`."""

    goal: UpgradeGoal
    title: str
    clock: Callable[[], float] = time.time
    remaining: int = 0
    """How many machines do not run the version yet."""
    downtime: dict[str, tuple[float, float]] = field(default_factory=dict)
    """The start and end of each rebooted machine's observed downtime, in Unix time."""
    _down_since: dict[str, float] = field(default_factory=dict)
    """When each machine that is down now was first seen down, in Unix time."""
    _rollbacks: dict[str, int] = field(default_factory=dict)
    """By machine, the number of reboots that ended on the old version."""

    def poll(self, context: OperationContext) -> Probe:
        """Check once whether the upgrade is complete.

        Raises
        ------
        StepFailed
            A machine has repeatedly rolled back to its old version.
        """
        is_talos = self.goal.software == "talos"
        desired = self.goal.version
        snapshot = self._read_snapshot(context, is_talos)
        machines = self.goal.addresses
        if is_talos:
            self._record_reboots(snapshot, desired)
        upgraded = [
            name for name in machines if snapshot.is_ready(name) and name not in snapshot.other_extensions
        ]
        if is_talos:
            upgraded = [name for name in upgraded if snapshot.talos_versions[name] == desired]
        self.remaining = len(machines) - len(upgraded)
        if not self.remaining and (self.goal.is_partial or snapshot.completed_version == desired):
            downtime = {name: list(span) for name, span in self.downtime.items()}
            # The run's timeline reads each machine's downtime from the key "away".
            return Found.with_details(machines=len(machines), away=downtime)
        count = f"{len(upgraded)} of {len(machines)} " + (f"run {desired}" if is_talos else "are ready")
        if self.goal.extensions:
            count += " with the spec's extensions"
        return Absent("; ".join([count, *snapshot.iter_messages(context)]))

    def _read_snapshot(self, context: OperationContext, is_talos: bool) -> _UpgradeSnapshot:
        kind = types.TALOS_UPGRADE_STATUS if is_talos else types.KUBERNETES_UPGRADE_STATUS
        with connect_to_omni(context, self.title) as omni:
            upgrade = omni.find(kind, context.cluster)
            cluster_labels = {types.LABEL_CLUSTER: context.cluster}
            states = {
                machine.id: machine.spec
                for machine in omni.resources(types.CLUSTER_MACHINE_STATUS, cluster_labels)
            }
            joined = [machine for machine in omni.machines() if machine.id in states]
        by_name = {
            name: machine
            for name, address in self.goal.addresses.items()
            for machine in joined
            if has_address(machine, address)
        }
        other_extensions = frozenset(
            name
            for name, extensions in self.goal.extensions.items()
            if name in by_name and set(by_name[name].spec.schematic.extensions) != set(extensions)
        )
        versions = {
            name: f"v{machine.spec.talos_version.removeprefix('v')}" for name, machine in by_name.items()
        }
        upgrade_status = upgrade.spec if upgrade is not None else None
        return _UpgradeSnapshot(
            states={name: states[machine.id] for name, machine in by_name.items()},
            talos_versions=versions,
            names={machine.id: name for name, machine in by_name.items()},
            upgrade=upgrade_status,
            other_extensions=other_extensions,
        )

    def _record_reboots(self, snapshot: _UpgradeSnapshot, desired: str) -> None:
        """Record each machine's downtime, and count the reboots that ended on the old version."""
        now = self.clock()
        versions = snapshot.talos_versions
        for name, spec in snapshot.states.items():
            if spec.stage != STAGE_RUNNING:
                self._down_since.setdefault(name, now)
            elif spec.ready and name in self._down_since:
                self.downtime[name] = self._down_since.pop(name), now
                if versions[name] != desired:
                    self._rollbacks[name] = self._rollbacks.get(name, 0) + 1
        for name, count in self._rollbacks.items():
            if count >= MAX_ROLLBACKS and versions.get(name, desired) != desired:
                raise StepFailed(
                    f"{self.title}: {name} rolled back to Talos {versions[name]} {count} times because {desired}"
                    " fails to boot. To stop Omni's retries, restore the previous version in Omni, and then unlock the"
                    " workers there. Check the node's console for the cause",
                    "needs-you",
                )


@dataclass(kw_only=True)
class FollowsUpgrade(Operation):
    """An operation that lasts until Omni has reached the goal of an upgrade."""

    goal: UpgradeGoal = setting(inline=True)

    def list_machines(self) -> tuple[str, ...]:
        return tuple(self.goal.addresses)

    def poll_upgrade(self, context: OperationContext) -> Probe:
        """Check once whether the upgrade is complete."""
        return UpgradeTracker(self.goal, self.step.title).poll(context)

    def wait_for_upgrade(self, context: OperationContext, on_poll: Callable[[], str] | None = None) -> Result:
        """Wait until Omni has finished. The boot timeout restarts whenever another machine completes.

        Parameters
        ----------
        on_poll
            Called at every poll to describe what else is pending. Its text replaces Omni's progress message.
        """
        tracker = UpgradeTracker(self.goal, self.step.title)
        timeout_s = context.target.timeouts.machine_running
        # Start above any possible count, so that the first poll records the real one.
        remaining_count = len(self.goal.addresses) + 1

        progressed = Result()

        def check_progress() -> Probe:
            pending_message = on_poll() if on_poll else ""
            probe = tracker.poll(context)
            if isinstance(probe, Absent) and tracker.remaining < remaining_count:
                # Partial progress ends this wait, and the loop below starts one with a new timeout.
                return Found(progressed)
            if pending_message or (on_poll and not isinstance(probe, Found)):
                return Absent(pending_message)
            return probe

        while True:
            result = self.poll(context, check_progress, timeout_s)
            if result is not progressed:
                return result
            remaining_count = tracker.remaining


@dataclass(kw_only=True)
class WaitForOmniUpgrade(FollowsUpgrade, WaitOperation):
    """Wait until Omni has upgraded the goal's machines."""

    name = "omni.upgraded"
    systems = ("omni",)

    def check(self, context: OperationContext) -> Probe:
        return self.poll_upgrade(context)

    def perform(self, context: OperationContext) -> Result:
        return self.wait_for_upgrade(context)
