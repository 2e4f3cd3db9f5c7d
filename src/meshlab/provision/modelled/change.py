"""Predict what a change of the spec does, by making the plans that an operator would apply.

A plain `apply` refuses some changes until another operation has run, such as an upgrade or a retirement. So the
operations that the change needs are planned in turn, each for the cluster that the earlier ones leave.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Literal

from meshlab.base.messages.sanitize import join_names
from meshlab.live.clients import Clients
from meshlab.live.target import Target
from meshlab.model import InputError, LiveError, Machine, Topology
from meshlab.model.chains.replicas import ChainReplica
from meshlab.model.components import MachineGroup
from meshlab.model.spec.logins import mask_chain_logins
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.edit_limits import ADDRESS_RANGES, explain_network_edits, replaces_disk
from meshlab.provision.maintenance.resync import plan_resync
from meshlab.provision.maintenance.retire import plan_retirement
from meshlab.provision.maintenance.rotation.seal import plan_reseal
from meshlab.provision.maintenance.upgrade import SOFTWARE, Software, plan_upgrade
from meshlab.provision.modelled.cluster import ModelledCluster, Object, select_image_options
from meshlab.provision.modelled.predicted_change import PredictedChange
from meshlab.provision.modelled.target import build_target
from meshlab.provision.observed_state import observe_cluster
from meshlab.provision.plan.builder import CannotPlan, Mode, PlanBuilder
from meshlab.provision.plan.plan import BadPlan, Plan
from meshlab.provision.systems.chains.data_changes import describe_losses
from meshlab.provision.systems.chains.deployed import get_deployed, list_planned_replicas, load_deployed
from meshlab.provision.systems.chains.existing_data import (
    describe_resync,
    format_resync_subject,
    list_unusable_data,
    require_usable_data,
)
from meshlab.provision.workloads import plan_workloads, with_shamir_seal
from meshlab.review.table import DATA_LOSS_RISK

MIGRATE_SEAL = "--migrate-seal"
RESYNC = "--resync"
_REFUSALS = (BadPlan, CannotPlan, InputError, LiveError)


@dataclass(frozen=True, kw_only=True)
class RunningState:
    """What is known of the running cluster, apart from its spec. By default, it is as that spec would create it.

    Attributes
    ----------
    layout_version
        The Talos version that it was created with.
    objects
        Its Kubernetes objects. Those of the chain replicas count, because a spec's defaults can change with meshlab.
    """

    mode: Mode | None = None
    layout_version: str = ""
    objects: Sequence[Object] = ()


@dataclass(frozen=True)
class _Outcome:
    """A plan, and a function that returns the cluster after it. The last plan's cluster is never needed."""

    plan: Plan
    build_cluster: Callable[[], ModelledCluster]
    option: str = ""


@dataclass(frozen=True)
class _Command:
    """One `meshlab apply`, with its `option`. If it `blocks`, no later command may run before it."""

    option: str
    plan: Callable[[ModelledCluster], _Outcome]
    blocks: bool = False


def predict_change(
    base: Topology | None, spec: Topology, running: RunningState = RunningState()
) -> PredictedChange:
    """Return what applying `spec` does to a healthy cluster that runs `base`. Without a base, no refusal is new."""
    with TemporaryDirectory(prefix="meshlab-model-") as folder:
        prediction = _Prediction(spec, running.mode or get_default_mode(base or spec), Path(folder))
        if base is None:
            return PredictedChange(old_refusal=prediction.find_refusal(spec))
        # An earlier release deployed logins, which a plan now refuses.
        change = prediction.predict(mask_chain_logins(base), running)
    return replace(change, unaccepted_loss=_explain_unaccepted_loss(change, base, spec))


def get_default_mode(topology: Topology) -> Mode:
    """Return the mode in which a spec is brought up, unless the user chooses the other."""
    return "direct" if topology.orchestrator is None else "omni"


def _plan_first_possible(cluster: ModelledCluster, pending: list[_Command]) -> _Outcome | list[str]:
    """Plan the first command that is possible now, and remove it from `pending`. If none is, return the reasons."""
    refusals: list[str] = []
    for command in pending:
        try:
            outcome = command.plan(cluster)
        except _REFUSALS as error:
            if command.option:
                refusals.append(f"`{command.option}`: {error}")
            elif not refusals:  # Otherwise the plain apply asks for the operation that was refused.
                refusals.append(str(error))
            if command.blocks:
                break
        else:
            pending.remove(command)
            return replace(outcome, option=command.option)
    return refusals


class _Prediction:
    """The planning of one change."""

    def __init__(self, spec: Topology, mode: Mode, folder: Path) -> None:
        self._spec = spec
        self._mode = mode
        self._offline = Target("model", folder, clients=Clients())
        self._empty_replicas: list[ChainReplica] = []
        self._data_notes: list[str] = []
        self._data_refusals: list[str] = []
        self._base_refusal = ""

    def find_refusal(self, topology: Topology) -> str:
        """Return why a first bring-up of a spec is refused; empty if it is not."""
        try:
            self._render(
                ModelledCluster.create_empty(topology, self._mode, has_only_workloads=False), topology
            )
        except _REFUSALS as error:
            return str(error)
        return ""

    def predict(self, base: Topology, running: RunningState) -> PredictedChange:
        cluster = self._build_cluster(base, running.layout_version).with_replicas(running.objects)
        old_refusal = self.find_refusal(self._spec) if cluster.has_only_workloads else ""
        refusals = list(_explain_impossible_edits(base, self._spec))
        pending = [] if refusals else self._list_commands(cluster)
        plans, operations = [], []
        while pending:
            outcome = _plan_first_possible(cluster, pending)
            if isinstance(outcome, list):
                refusals = outcome
                break
            plans.append(outcome.plan)
            if outcome.option and not outcome.plan.empty:
                operations.append(outcome.option)
            if pending:
                cluster = outcome.build_cluster()
        return PredictedChange(
            plans=tuple(plans),
            operations=tuple(operations),
            refusals=(*self._data_refusals, *refusals),
            old_refusal=old_refusal,
            base_refusal=self._base_refusal,
            empty_replicas=() if refusals else tuple(self._empty_replicas),
            data_notes=tuple(dict.fromkeys(self._data_notes)),
        )

    # The cluster before the change

    def _build_cluster(self, base: Topology, layout_version: str) -> ModelledCluster:
        """Return the cluster of a spec. If meshlab cannot build it, another tool has, and meshlab its workloads."""
        for has_only_workloads in (False, True):
            cluster = ModelledCluster.create_empty(base, self._mode, has_only_workloads=has_only_workloads)
            if layout_version:
                cluster = replace(cluster, initial_talos_version=layout_version)
            try:
                plan = self._render(cluster, base)
            except _REFUSALS as error:
                self._base_refusal = self._base_refusal or str(error)
                continue
            return cluster.with_spec(base, plan).after(plan)
        return cluster.with_spec(base, ())

    def _render(self, cluster: ModelledCluster, topology: Topology) -> Plan:
        """Return the steps that create what a spec describes."""
        if cluster.has_only_workloads:
            return plan_workloads(topology, self._offline, compare_live=False, report_only=True)
        version = cluster.initial_talos_version
        return plan_bringup(
            topology, self._offline, self._mode, fresh=True, compare_live=False, created_with=version
        )

    def _with_spec(self, cluster: ModelledCluster, topology: Topology) -> ModelledCluster:
        """Return the cluster with other settings, but the same members."""
        if not cluster.steps:
            return replace(cluster, topology=topology)
        return replace(
            cluster.with_spec(topology, self._render(cluster, topology)), machines=cluster.machines
        )

    def _connect(self, cluster: ModelledCluster) -> Target:
        return build_target(cluster, self._spec, self._offline.directory)

    # The commands

    def _list_commands(self, cluster: ModelledCluster) -> list[_Command]:
        """Return the commands that the change needs, in the preferred order."""
        base, spec = cluster.topology, self._spec
        members = {(machine.name, machine.address, machine.role) for machine in spec.machines}
        leaving = [item for item in base.machines if (item.name, item.address, item.role) not in members]
        taken = {text for machine in spec.machines for text in (machine.name, machine.address) if text}
        # A machine must make room for its successor. Another one stays until its replicas have moved, if it may.
        replaced = [machine for machine in leaving if machine.name in taken or machine.address in taken]
        dropped = [machine for machine in leaving if machine not in replaced]

        def retire(machine: Machine, *, blocks: bool) -> _Command:
            return _Command(f"--retire {machine.name}", partial(self._retire, base, machine), blocks)

        commands = [retire(machine, blocks=True) for machine in replaced]
        for software in SOFTWARE:
            if _upgrade_spec(base, spec, software) != base:
                commands.append(_Command(f"--upgrade {software}", partial(self._upgrade, software)))
        # In a cluster that meshlab did not create, Vault has the Shamir seal whatever the base says.
        can_migrate = "vault/init" in cluster.steps and not cluster.has_only_workloads
        if can_migrate and _list_seals(spec) and _list_seals(base) != _list_seals(spec):
            commands.append(_Command(MIGRATE_SEAL, self._migrate_seal))
        # Without the base's own steps, every workload would look new.
        if cluster.steps:
            commands += self._list_resyncs(cluster, {machine.name for machine in leaving})
            commands.append(_Command("", self._apply))
        return [*commands, *(retire(machine, blocks=False) for machine in dropped)]

    def _list_resyncs(self, cluster: ModelledCluster, retired: set[str]) -> list[_Command]:
        """Return the resyncs of the replicas whose data or disk is replaced. Record all that lose data or have none."""
        target = self._connect(cluster)
        builder = PlanBuilder(self._spec, target, completed_steps=frozenset(cluster.steps))
        with observe_cluster(self._spec, target) as observed:
            load_deployed(builder, observed.context)
        commands = []
        replicas: list[ChainReplica] = []
        for workload in builder.list_chain_workloads():
            planned = list_planned_replicas(builder, workload)
            replicas += planned
            try:
                require_usable_data(builder, planned)
            except CannotPlan as error:
                # The edit may be a mistake, so it stays refused although a resync applies it.
                self._data_refusals.append(str(error))
        for replica in replicas:
            deployed = get_deployed(builder).get(replica.name)
            subject = f"{replica.workload.name}@{replica.machine}"
            if deployed is None or replica.machine in retired:
                self._empty_replicas.append(replica)
                continue
            if list_unusable_data(builder, [replica]):
                subject = format_resync_subject(replica, deployed)
                self._data_notes.append(describe_resync(replica, deployed))
            elif not replaces_disk(cluster.topology, replica, [volume.name for volume in deployed.volumes]):
                self._data_notes += describe_losses(deployed, replica)
                continue
            # A new consensus client starts from a checkpoint, and the chain's data stays.
            consensus_clients = [item.program for item in replica.deployment.containers if item.is_consensus]
            if subject.partition(":")[2] not in consensus_clients:
                self._empty_replicas.append(replica)
            commands.append(_Command(f"{RESYNC} {subject}", partial(self._resync, subject, replica.machine)))
        return commands

    def _apply(self, cluster: ModelledCluster) -> _Outcome:
        spec, target = self._spec, self._connect(cluster)
        if cluster.has_only_workloads:
            # Another tool may have deployed Vault too, with any seal. So the model does not refuse the spec's.
            plan = plan_workloads(with_shamir_seal(spec), target)
        else:
            plan = plan_bringup(spec, target)
        return _Outcome(plan, lambda: cluster.with_spec(spec, self._render(cluster, spec)).after(plan))

    def _retire(self, base: Topology, machine: Machine, cluster: ModelledCluster) -> _Outcome:
        # The plan needs a spec that still has the machine and its site.
        topology = cluster.topology.with_component(machine) if machine.site in cluster.topology else base
        plan = plan_retirement(topology, self._connect(cluster), [machine.name])
        return _Outcome(plan, lambda: cluster.after(plan))

    def _upgrade(self, software: Software, cluster: ModelledCluster) -> _Outcome:
        plan = plan_upgrade(self._spec, self._connect(cluster), software)
        upgraded = _upgrade_spec(cluster.topology, self._spec, software)
        machines = {}
        for name, running in cluster.machines.items():
            if software == "kubernetes":
                machines[name] = replace(running, kubernetes_version=upgraded.versions.kubernetes)
            else:
                image = (
                    select_image_options(upgraded, upgraded.machine(name))
                    if name in upgraded
                    else running.image
                )
                machines[name] = replace(running, talos_version=upgraded.versions.talos, image=image)
        return _Outcome(plan, lambda: self._with_spec(replace(cluster, machines=machines), upgraded))

    def _migrate_seal(self, cluster: ModelledCluster) -> _Outcome:
        plan = plan_reseal(self._spec, self._connect(cluster))
        vault = next(workload for workload in cluster.topology.workloads if workload.role == "vault")
        resealed = cluster.topology.with_component(replace(vault, seal=_list_seals(self._spec)[0]))
        return _Outcome(plan, lambda: self._with_spec(cluster, resealed).after(plan))

    def _resync(self, subject: str, machine: str, cluster: ModelledCluster) -> _Outcome:
        plan = plan_resync(self._spec, self._connect(cluster), subject)
        machines = dict(cluster.machines)
        if machines[machine].machine.disks != self._spec.machine(machine).disks:
            # The operator swaps the disk during the resync, and the new one has no partitions.
            machines[machine] = replace(machines[machine], node=None)
        return _Outcome(plan, lambda: replace(cluster, machines=machines).after(plan))


def _upgrade_spec(base: Topology, spec: Topology, software: Software) -> Topology:
    """Return the base with those edits of the spec that an upgrade applies."""
    if software == "kubernetes":
        return replace(base, versions=replace(base.versions, kubernetes=spec.versions.kubernetes))
    versions = replace(base.versions, talos=spec.versions.talos)
    base = replace(base, versions=versions, extensions=spec.extensions, installer_image=spec.installer_image)
    scopes: list[Machine | MachineGroup] = [*base.machines, *base.get_components(MachineGroup)]
    for old in scopes:
        if old.name not in spec:
            continue
        new = spec[old.name]
        if isinstance(new, Machine | MachineGroup):
            upgraded = replace(old, extensions=new.extensions, installer_image=new.installer_image)
            base = base if upgraded == old else base.with_component(upgraded)
    return base


def _list_seals(topology: Topology) -> list[Literal["shamir", "awskms"]]:
    return [workload.seal or "shamir" for workload in topology.workloads if workload.role == "vault"]


def _explain_unaccepted_loss(change: PredictedChange, base: Topology, spec: Topology) -> str:
    """Only a newly accepted risk permits the loss of a last copy. One that the base has was about other data."""
    new_risks = set(spec.accepted_risks).difference(base.accepted_risks)
    last_copies = [*_list_dropped_vaults(base, spec), *change.last_copies]
    if not last_copies or any(risk.rule == DATA_LOSS_RISK for risk in new_risks):
        return ""
    return (
        f"the change removes the last copy of the data of {join_names(last_copies)}. If that is"
        f" intended, add `{{rule: {DATA_LOSS_RISK}, reason: ...}}` to `accepted-risks`"
    )


def _list_dropped_vaults(base: Topology, spec: Topology) -> list[str]:
    """Return the Vaults that the change drops. No plan deletes them, but none unseals or backs them up any more."""
    if any(workload.role == "vault" for workload in spec.workloads):
        return []
    return [workload.name for workload in base.workloads if workload.role == "vault"]


def _explain_impossible_edits(base: Topology, spec: Topology) -> Iterator[str]:
    """Yield the edits that a running cluster cannot follow, and that only a comparison of the two specs reveals."""
    if base.name != spec.name:
        yield f"`name` changes from {base.name} to {spec.name}, so meshlab would build a second cluster: restore it"
    if get_default_mode(base) != get_default_mode(spec):
        yield "a running cluster cannot change between Omni and direct mode: restore `orchestrator`"
    yield from explain_network_edits(base, spec, (*ADDRESS_RANGES, "versions.cni"))
    old_machines = {machine.name: machine for machine in base.machines}
    for new in spec.machines:
        old = old_machines.get(new.name, new)
        if "control-plane" not in (old.role, new.role):
            continue
        for key in ("role", "address"):
            before, after = getattr(old, key), getattr(new, key)
            if before and after and before != after:
                yield (
                    f"the {key} of {new.name} cannot change from {before} to {after}: add a new machine, and retire"
                    " this one"
                )
