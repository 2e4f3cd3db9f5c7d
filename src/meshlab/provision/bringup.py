"""Build the plans that cover a whole cluster, and detect drift between a live cluster and its spec.

A bring-up creates the cluster or reconciles it with the spec, and a destroy removes it. An adoption records
existing resources as owned, so that later plans may change them.
"""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace

from meshlab.live.aws.errors import ErrorKind
from meshlab.live.circuit_breaker import share_breaker
from meshlab.live.target import Target
from meshlab.model import InputError, Topology
from meshlab.model.network.reachability import cannot_join_cluster, describe_blocker
from meshlab.provision import workloads
from meshlab.provision.adopt import (
    add_adopted_cluster_steps,
    add_bound_cluster_checks,
    is_adopted,
    require_created_by_meshlab,
)
from meshlab.provision.compare import read_completed_steps
from meshlab.provision.connectivity import require_connectivity, require_usable_pod_mtu
from meshlab.provision.doctor.checklist import Checklist, check_plan, check_unplannable
from meshlab.provision.doctor.first_bring_up import Evidence, assess_steps
from meshlab.provision.edit_limits import explain_network_edits
from meshlab.provision.maintenance.config_rollout import (
    Rollout,
    add_rollout,
    find_rollout,
    mark_recovery_steps,
)
from meshlab.provision.maintenance.replacement import require_retired_predecessors, with_machine_cautions
from meshlab.provision.maintenance.resize import Resize, add_resize_turns, find_resize
from meshlab.provision.notices import AWS_ONLY_HINT
from meshlab.provision.observed_state import ObservedState, observe_cluster
from meshlab.provision.ordering import order_free_steps_first
from meshlab.provision.ownership import find_unowned, read_cluster_resources
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.builder import CannotPlan, Mode, PlanBuilder
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.plan import PENDING_ACTIONS, Action, Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.planner import build_plan
from meshlab.provision.run.applied_spec import find_spec_edits
from meshlab.provision.run.billing import DESTROY_POLICY_HINT
from meshlab.provision.run.kept_versions import with_running_versions
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.systems import verify
from meshlab.provision.systems.aws.attribution import describe_last_change
from meshlab.provision.systems.aws.reachability import require_reachable_machines
from meshlab.provision.systems.aws.steps import add_aws_removal_steps, add_leftover_check
from meshlab.provision.systems.aws.unsupported import require_supported_design
from meshlab.provision.systems.backups import add_backup_steps
from meshlab.provision.systems.chains.deployed import load_deployed, set_exported
from meshlab.provision.systems.chains.disruptions import EraseVolumes, ScaleReplica
from meshlab.provision.systems.chains.running import DeployedChains
from meshlab.provision.systems.chains.volumes import require_space_to_grow
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.flannel import add_flannel_step
from meshlab.provision.systems.kubernetes.unknown_nodes import find_unknown_nodes
from meshlab.provision.systems.monitoring import add_monitoring_steps
from meshlab.provision.systems.omni.steps import (
    add_stale_machine_steps,
    describe_omni_leftovers,
    load_config_layout,
)
from meshlab.provision.systems.secret_store.operations import AdoptResources
from meshlab.provision.systems.secret_store.steps import SECRET_STORE_DURATION
from meshlab.provision.systems.table import SYSTEMS
from meshlab.provision.systems.talos.maintenance.etcd_recovery import open_snapshot_store
from meshlab.provision.systems.vault.rollout import add_vault_rollout, describe_deferred_rollout
from meshlab.review.interface import is_specified, join_names


@dataclass(frozen=True)
class DriftEntry:
    """A difference between the live cluster and the spec, with the step and action that would fix it."""

    step: str
    title: str
    action: str
    text: str


@dataclass(frozen=True)
class Drift:
    """The result of comparing the live cluster with the spec.

    `unreachable` lists the steps whose system did not respond. `missing_prerequisites` lists those not checked
    because a prerequisite is missing.
    """

    differences: tuple[DriftEntry, ...]
    unreachable: tuple[DriftEntry, ...]
    missing_prerequisites: tuple[DriftEntry, ...] = ()

    def __bool__(self) -> bool:
        return bool(self.differences or self.unreachable)


_EXTRA_NODE_MESSAGE = "not in the spec: `apply --retire` removes it. A control-plane node must be in the spec"
_EXTRA_OBJECT_MESSAGE = "created by meshlab, but no longer in the spec: delete it with kubectl"
_DEPARTING_MESSAGE = "no longer in the spec: `meshlab apply` removes it"
_REMOVAL_STAGES = (ScaleReplica, EraseVolumes)
"""The operations that precede the deletion of a replica's objects. Drift lists the objects instead."""
_UNOWNED_MESSAGE = "not created or adopted by this meshlab state: `apply --adopt` takes it over"
_EXTRA_MEMBER_MESSAGE = "not a control-plane node in the spec: `apply --repair-members` removes it from etcd"


@share_breaker()
def plan_bringup(
    topology: Topology,
    target: Target,
    mode: Mode | None = None,
    *,
    fresh: bool = False,
    compare_live: bool = True,
    exported: DeployedChains | None = None,
    report_only: bool = False,
    drain: bool | None = None,
    read_layout: bool = False,
    created_with: str = "",
) -> Plan:
    """Return the plan that reconciles the target with the topology. An imported cluster is only checked.

    If an unfinished run has the same steps, its plan is returned, and applying it resumes that run.

    Parameters
    ----------
    mode
        Who configures the machines: Omni (``omni``) or meshlab (``direct``). With None, `ObservedState` decides.
    fresh
        Build a new plan even if a matching run is unfinished.
    compare_live
        Whether to compare with the live systems. If false, the plan is an offline preview without actions.
    exported
        For the plan of an export, the chains of the one that it replaces. Their Services keep their names and
        selectors. An Omni template has no addresses, so assumed ones are accepted.
    report_only
        The plan will not be run, so locked or unowned resources are not an error.
    drain
        Whether to drain a node before a config change reboots it. By default, if Kubernetes is bound.
    read_layout
        Ask Omni for the config layout that patches must have, even in a preview. Otherwise a preview asks only about
        a cluster that this state has created, and an export is for a new cluster.
    created_with
        The Talos version that Omni created the cluster with, for a preview that cannot ask. By default, the spec's.
    """
    created_by_meshlab = not is_adopted(topology, target)
    is_for_run = compare_live and not report_only
    for_export = exported is not None
    dropped_workers: tuple[str, ...] = ()

    def add_steps(
        builder: PlanBuilder, observed: ObservedState, rollout: Rollout | None, resize: Resize | None
    ) -> None:
        nonlocal dropped_workers
        if not created_by_meshlab:
            if observed.context.connections.is_foreign_cluster:
                return add_bound_cluster_checks(builder)
            return add_adopted_cluster_steps(builder)
        if is_for_run:
            _require_supported_mode(builder)
        has_own_cluster = KUBECONFIG in observed.context.secret_store
        if not has_own_cluster and workloads.list_deployed_steps(topology, target):
            raise CannotPlan(
                f"{topology.name} names workloads on an existing cluster: for a new one, change `name` in the spec"
            )
        workloads.require_default_storage(topology)
        _require_control_plane_routes(topology)
        without_omni = for_export or (target.clients is not None and target.clients.omni is None)
        if builder.mode == "direct" or not without_omni:
            _require_explicit_addresses(builder)
        require_supported_design(builder)
        if exported is not None:
            set_exported(builder, exported)
        if compare_live:
            load_deployed(builder, observed.context)
        if is_for_run:
            dropped_workers = require_retired_predecessors(builder, observed)
        if not report_only:
            require_space_to_grow(builder, observed.context)
        builder.initial_talos_version = created_with
        previews_own_cluster = "omni/cluster" in builder.completed_steps and not for_export
        if compare_live or read_layout or previews_own_cluster:
            load_config_layout(builder, observed.context, is_required=is_for_run)
        for system in SYSTEMS:
            system.bring_up(builder)
        if not report_only:
            require_usable_pod_mtu(topology)
            require_connectivity(builder, compare_live=compare_live and not observed.context.is_modelled)
        if compare_live:
            if not report_only:
                add_stale_machine_steps(builder, observed.context)
            add_rollout(builder, observed, rollout, drain)
            add_resize_turns(builder, observed, resize, drain)
            add_vault_rollout(builder, observed.context, report_only=report_only)
            if "kubernetes/nodes" in builder.completed_steps:
                add_flannel_step(builder, observed.context)
        add_backup_steps(builder, observed.context if compare_live else None)
        add_monitoring_steps(builder, observed.context if compare_live else None)
        verify.SYSTEM.bring_up(builder)
        builder.steps = order_free_steps_first(builder, builder.completed_steps)

    def build(rollout: Rollout | None, resize: Resize | None = None) -> Plan:
        return build_plan(
            topology,
            target,
            f"Bring up {topology.name}",
            lambda builder, observed: add_steps(builder, observed, rollout, resize),
            purpose="bring-up",
            mode=mode,
            fresh=fresh,
            compare_live=compare_live,
            report_only=report_only,
        )

    plan = build(None)
    if is_for_run and not plan.empty:
        _require_same_networks(plan, topology, target)
    # Only the comparison shows which running machines get a new config or type, and so must take turns.
    if not report_only:
        rollout, resize = find_rollout(plan), find_resize(plan)
        if rollout or resize:
            plan = mark_recovery_steps(build(rollout, resize))
    if created_by_meshlab and plan.mode == "direct":
        require_reachable_machines(PlanBuilder(topology, target), plan)
    if created_by_meshlab and is_for_run:
        plan = with_machine_cautions(plan, topology, target)
    return replace(plan, dropped_workers=dropped_workers)


def _require_same_networks(plan: Plan, topology: Topology, target: Target) -> None:
    applied = find_spec_edits(plan, topology, target).applied_machines
    if applied and (problems := list(explain_network_edits(applied, topology))):
        raise CannotPlan("\n".join(problems))


def _require_supported_mode(builder: PlanBuilder) -> None:
    """Refuse a mode in which the run would wait for machines that never appear."""
    topology, target = builder.topology, builder.target
    has_bare_metal = len(builder.cloud_machines) < len(topology.machines)
    if not target.real and has_bare_metal and target.mode not in ("", builder.mode):
        raise CannotPlan(
            f"the emulator booted its bare-metal machines for {target.mode} mode: omit --mode {builder.mode}, or run"
            f" `meshlab emulate down` and `meshlab emulate up{' --omni' if builder.mode == 'omni' else ''}`"
        )
    is_omni_bound = target.clients is not None and target.clients.omni is not None
    if builder.mode == "omni" and not (target.omni_endpoint or topology.orchestrator or is_omni_bound):
        raise CannotPlan("Omni mode needs Omni's URL: add `orchestrator` to the spec, or use --mode direct")


def _require_control_plane_routes(topology: Topology) -> None:
    """Reject a topology in which a worker cannot reach any control-plane node."""
    for machine in topology.machines:
        if cannot_join_cluster(topology, machine):
            blocker = describe_blocker(topology, machine, topology.control_plane[0])
            raise CannotPlan(
                f"{machine.name} has no route to any control-plane node ({blocker}); run"
                " `meshlab review` for fixes"
            )


def _require_explicit_addresses(builder: PlanBuilder) -> None:
    """Refuse to contact real on-premises machines at addresses that an import assumed (a `gap` in the spec)."""
    hostnames = [
        machine.name
        for machine in builder.topology.machines
        if machine not in builder.cloud_machines and not is_specified(machine, "address")
    ]
    if builder.target.real and hostnames:
        raise CannotPlan(
            f"the addresses of {join_names(hostnames)} were assumed on import and may belong to other hosts: set each"
            " machine's `address` in the spec and delete its `gap` note"
        )


def doctor(topology: Topology, target: Target, mode: Mode | None = None) -> Checklist:
    """Check whether a bring-up can finish on a target. No live system is changed.

    Raises
    ------
    CannotPlan
        The cluster was not created by meshlab, or was created in the other mode.
    """
    if is_adopted(topology, target):
        raise CannotPlan(
            f"meshlab did not create {topology.name}, so there is no bring-up to check: use status or drift"
        )
    topology = with_running_versions(topology, target)
    with observe_cluster(topology, target) as observed:
        builder = PlanBuilder(topology, target, mode=observed.resolve_mode(mode))
        context = observed.context
        try:
            _require_supported_mode(builder)
            plan = plan_bringup(
                topology, target, builder.mode, fresh=True, compare_live=False, read_layout=True
            )
        except (CannotPlan, InputError) as error:
            checklist = check_unplannable(error, context, builder)
        else:
            checklist = check_plan(plan, topology, context)
        builder.completed_steps = read_completed_steps(observed.journal)
        return replace(checklist, steps=assess_steps(Evidence(checklist.results, builder, context)))


def destroy(
    topology: Topology,
    target: Target,
    mode: Mode | None = None,
    *,
    leave_out: tuple[str, ...] = (),
    aws_only: bool = False,
    fresh: bool = False,
    compare_live: bool = True,
) -> Plan:
    """Return the plan that removes the cluster, dependents first, and then verifies the removal.

    Where meshlab deployed only workloads, it removes only those.

    Parameters
    ----------
    leave_out
        Unreachable machines that are not wiped, so that they do not delay deleting the cloud resources. The
        cluster's keys remain on their disks.
    aws_only
        Remove only the AWS resources, without contacting Omni or any machine. A later full destroy removes the rest.
    """
    if not (aws_only or leave_out) and workloads.has_only_workloads(topology, target):
        return workloads.plan_workload_removal(topology, target, compare_live=compare_live)
    require_created_by_meshlab(topology, target)

    def add_steps(builder: PlanBuilder, observed: ObservedState) -> None:
        builder.left_out = leave_out
        snapshots = open_snapshot_store(observed.context, local_only=not compare_live).names()
        builder.vault_snapshots = tuple(name for name in snapshots if name.startswith("vault-"))
        if aws_only:
            return _destroy_aws(builder)
        for system in reversed(SYSTEMS):
            system.removal(builder)
        for system in reversed(SYSTEMS):
            system.after_removal(builder)

    name = f"Destroy the AWS resources of {topology.name}" if aws_only else f"Destroy {topology.name}"
    try:
        return build_plan(
            topology,
            target,
            name,
            add_steps,
            purpose="destroy",
            mode=mode,
            fresh=fresh,
            compare_live=compare_live,
        )
    except StepFailed as error:
        if str(error).endswith(f"[{ErrorKind.DENIED}]"):
            error.add_note(DESTROY_POLICY_HINT)
        elif not aws_only and topology.orchestrator and PlanBuilder(topology, target).cloud_machines:
            error.add_note(f"The AWS resources were not deleted; {AWS_ONLY_HINT}")
        raise


def _destroy_aws(builder: PlanBuilder) -> None:
    if not builder.cloud_machines:
        raise CannotPlan(f"{builder.topology.name} has no machines on AWS: omit --aws-only")
    leftovers = describe_omni_leftovers(builder)
    on_premises_names = ", ".join(
        machine.name for machine in builder.topology.machines if machine not in builder.cloud_machines
    )
    if on_premises_names and builder.mode == "direct":
        leftovers.append(f"the machine config and cluster keys on {on_premises_names}")
    add_aws_removal_steps(builder)
    add_leftover_check(builder, [*leftovers, "the cluster's secret store and journal on this computer"])


def plan_adoption(
    topology: Topology, target: Target, mode: Mode | None = None, *, only_workloads: bool = False
) -> Plan:
    """Return the plan that records the spec's existing resources as owned, with one step for each.

    The steps hold unique ids, so an approval does not cover a resource of the same name that is created later.

    Raises
    ------
    CannotPlan
        There is nothing to adopt.
    """
    steps: list[Step] = []
    if only_workloads:
        steps += workloads.plan_workloads(topology, target, report_only=True)
    elif not is_adopted(topology, target):
        steps += plan_bringup(topology, target, mode, fresh=True, compare_live=False, read_layout=True)
        steps += destroy(topology, target, mode, fresh=True, compare_live=False)

    def add_steps(builder: PlanBuilder, observed: ObservedState) -> None:
        context = observed.context
        unowned = find_unowned(steps, context)
        resources = (
            unowned.distinct if steps else read_cluster_resources(context.connections.systems, context)
        )
        uids: dict[str, list[str]] = {}
        for resource in resources:
            if not resource.owned:
                uids.setdefault(str(resource), []).append(resource.uid)
        unchecked_note = "".join(
            f"; {system} was not checked ({reason})" for system, reason in unowned.read_errors.items()
        )
        if not uids:
            raise CannotPlan(f"found nothing to adopt for {topology.name}{unchecked_note}")
        if steps:
            deletion = ", and `destroy` deletes it with its data"
        else:
            deletion = "; `destroy` does not delete this cluster"
        caution = f"later plans can change what is adopted{deletion}{unchecked_note}"
        for number, name in enumerate(uids, 1):
            builder.add(
                step_ids.ADOPTION.format(str(number)),
                AdoptResources(uids=uids[name]),
                title=f"Adopt {name}",
                why="Records the resource as owned by this meshlab state. The resource itself is not changed.",
                duration=SECRET_STORE_DURATION,
                caution=caution if number == 1 else "",
            )

    return build_plan(topology, target, f"Adopt the resources of {topology.name}", add_steps, mode=mode)


def list_skipped_machines(plan: Plan, topology: Topology) -> list[str]:
    """Return the machines that a destroy plan leaves untouched."""
    removed = {effect.component for step in plan for effect in step.effects}
    return [machine.name for machine in topology.machines if machine.name not in removed]


def detect_drift(topology: Topology, target: Target, mode: Mode | None = None) -> Drift:
    """Return how the live systems differ from the topology, and which steps could not be checked."""
    if workloads.has_only_workloads(topology, target):
        return _detect_workload_drift(topology, target)
    with observe_cluster(topology, target) as observed, ThreadPoolExecutor(1) as pool:
        context = observed.context
        nodes_future = pool.submit(
            find_unknown_nodes, context, [machine.name for machine in topology.machines]
        )
        membership_future = pool.submit(lambda: observed.etcd)
        plan = plan_bringup(topology, target, mode, fresh=True, report_only=True)
        extras = [
            DriftEntry("kubernetes/nodes", f"Node {name}", "extra", _EXTRA_NODE_MESSAGE)
            for name in nodes_future.result()
        ]
        is_etcd_reachable = plan.actions.get("talos/etcd-voters") is not Action.UNREACHABLE
        if is_etcd_reachable and (etcd := membership_future.result()):
            extras += [
                DriftEntry("talos/etcd-voters", f"etcd member {member.name}", "extra", _EXTRA_MEMBER_MESSAGE)
                for member in etcd.unknown_members
            ]
        return _describe_drift(plan, context, extras)


def _detect_workload_drift(topology: Topology, target: Target) -> Drift:
    plan = workloads.plan_workloads(topology, target, report_only=True)
    planned = workloads.index_objects(plan.steps)  # This includes what the plan removes.
    deployed = workloads.index_objects(workloads.list_deployed_steps(topology, target))
    with observe_cluster(topology, target) as observed:
        extras = [
            DriftEntry("workloads", name, "extra", _EXTRA_OBJECT_MESSAGE)
            for name, item in deployed.items()
            if name not in planned and observed.context.connections.kubernetes.read(item)
        ]
        return _describe_drift(plan, observed.context, extras)


def _describe_drift(plan: Plan, context: OperationContext, extras: list[DriftEntry]) -> Drift:
    """Convert a compared plan. `extras` are the live resources that the spec does not have."""
    unowned = find_unowned((step for step in plan if step not in plan.unreachable_steps), context)
    changed_steps = [step for step in plan if plan.actions[step.id] in PENDING_ACTIONS]
    last_changes = {
        step.id: describe_last_change(context, step.id) for step in changed_steps if step.system == "aws"
    }

    def make_entry(step: Step, text: str) -> DriftEntry:
        return DriftEntry(step.id, step.title, str(plan.actions[step.id]), text)

    unowned_steps: dict[str, str] = {}
    for step_id, resources in unowned.by_step.items():
        for resource in resources:
            unowned_steps.setdefault(str(resource), step_id)
    unchecked = [
        make_entry(
            step, f"not checked: depends on {plan.missing_prerequisites[step.id]}, which does not exist"
        )
        for step in changed_steps
        if step.id in plan.missing_prerequisites
    ]
    removals = [step for step in changed_steps if step.intent == "remove"]
    # Reversed, so that a replica's StatefulSet precedes its other objects.
    differences = [
        DriftEntry(step.id, step.natural_key, "extra", _DEPARTING_MESSAGE) for step in removals[::-1]
    ]
    for step in (step for step in changed_steps if step not in removals):
        if step.id not in plan.missing_prerequisites and not step.runs(*_REMOVAL_STAGES):
            details = (plan.reasons.get(step.id) or "does not exist", last_changes.get(step.id))
            differences.append(make_entry(step, ": ".join(filter(None, details))))
    for name, step_id in unowned_steps.items():
        differences.append(DriftEntry(step_id, name, "unowned", _UNOWNED_MESSAGE))
    if deferred := describe_deferred_rollout(plan):
        differences.append(DriftEntry("kubernetes/vault-pods", "Vault pods", "change", deferred))
    unreachable = tuple(make_entry(step, plan.reasons[step.id]) for step in plan.unreachable_steps)
    return Drift((*differences, *extras), unreachable, tuple(unchecked))
