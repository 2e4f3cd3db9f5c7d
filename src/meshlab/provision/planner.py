"""The shared entry point for building bring-up, destroy, maintenance and recovery plans."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import replace

from meshlab.live.target import Target
from meshlab.model import MeshlabError, Topology
from meshlab.model.spec import dump, load_stored
from meshlab.model.spec.talos_options import without_patches
from meshlab.provision.approved_hardware import with_hardware
from meshlab.provision.availability import Availability, has_been_up
from meshlab.provision.compare import (
    compare,
    compare_with_results,
    is_read_only,
    read_completed_steps,
)
from meshlab.provision.guard.data import with_data_losses
from meshlab.provision.observed_state import ObservedState, observe_cluster
from meshlab.provision.ownership import NotOwned, check_plan, find_unowned
from meshlab.provision.plan.builder import Mode, PlanBuilder
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.plan import Action, Plan, Purpose, sort_topologically
from meshlab.provision.plan.step import Step
from meshlab.provision.run.attach import find_open_plan
from meshlab.provision.run.lease_backends import can_reach_aws, has_aws_steps
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.aws.account import require_same_account, require_spec_region
from meshlab.provision.systems.chains.first_pruning import require_safe_stops
from meshlab.provision.systems.chains.logins import require_no_logins
from meshlab.provision.systems.omni.clusters import SyncOmniCluster
from meshlab.provision.systems.talos.cluster_operations import BootstrapEtcd
from meshlab.provision.systems.talos.patches.references import iter_references
from meshlab.provision.systems.vault.configuration import RevokeRoot
from meshlab.provision.systems.workloads import CheckPrerequisites

DECLARATIVE_PURPOSES: tuple[Purpose, ...] = ("bring-up", "destroy")
"""These plans describe a desired state and skip steps whose result exists. Other plans run all of their steps."""
_OPTIONAL_OPERATIONS = frozenset(
    {RevokeRoot.name, BootstrapEtcd.name, SyncOmniCluster.name, CheckPrerequisites.name}
)
"""Operations whose presence in a bring-up depends on its options, or on whether the cluster was adopted."""


def build_plan(
    topology: Topology,
    target: Target,
    name: str,
    add_steps: Callable[[PlanBuilder, ObservedState], object],
    *,
    purpose: Purpose = "maintenance",
    matches: Callable[[Plan], bool] | None = None,
    mode: Mode | None = None,
    fresh: bool = False,
    compare_live: bool = True,
    report_only: bool = False,
) -> Plan:
    """Build a plan from the steps that `add_steps` derives from the cluster's observed state.

    If a matching run is unfinished, its plan is returned, and applying it resumes that run.

    Parameters
    ----------
    matches
        Recognizes the plan of such a run, for plans whose steps depend on the run's progress. By default,
        `Step.work` is compared. It must not read names or titles, which may differ between releases.
    mode
        Who configures the machines. With None, `ObservedState` decides.
    fresh
        Build a new plan even if a matching run is unfinished.
    compare_live
        Whether a bring-up or destroy is compared with the live systems. If false, it has no actions.
    report_only
        The plan will not be run, so locked or unowned resources are not an error.

    Raises
    ------
    CannotPlan
        The operation is impossible in the cluster's current state.
    """
    if matches and not fresh and (open_plan := find_open_plan(target, topology.name, matches)):
        return open_plan
    with observe_cluster(topology, target) as observed:
        builder = PlanBuilder(
            topology,
            target,
            mode=observed.resolve_mode(mode),
            completed_steps=read_completed_steps(observed.journal),
            report_only=report_only,
        )
        add_steps(builder, observed)
        steps = tuple(builder.steps)
        if purpose in DECLARATIVE_PURPOSES:
            steps = sort_topologically(steps)
        plan = Plan(name, purpose, cluster=topology.name, target=target.name, mode=builder.mode, steps=steps)
        # A destroy must stay possible after an edit of the spec. The journal ties it to the right region.
        if has_aws_steps(plan) and purpose != "destroy":
            require_spec_region(topology, target)
        if compare_live and has_aws_steps(plan) and can_reach_aws(target):
            with suppress(StepFailed):  # the steps report an unreachable AWS, and the runner checks again
                require_same_account(observed.context)
        if not (matches or fresh):
            open_plan = find_open_plan(
                target, topology.name, lambda stored: _can_resume(stored, plan, observed)
            )
            if open_plan is not None and not (compare_live and _needs_new_plan(open_plan, plan, observed)):
                return open_plan
        if purpose == "bring-up" and not report_only:
            require_no_logins(topology)
        if purpose in DECLARATIVE_PURPOSES and not compare_live:
            return plan
        journal = observed.journal
        # `life` is the cluster's generation, which advances with each destroy.
        plan = replace(plan, life=journal.read_generation(), serial=journal.next_serial())
        if purpose in DECLARATIVE_PURPOSES:
            if report_only:
                return compare(plan, observed.context, journal)
            return _with_losses(_compare_and_check(plan, observed), builder, observed)
        if compare_live:
            check_plan(plan, observed.context)
            plan = _with_losses(plan, builder, observed)
    actions = {step.id: Action.CHECK if is_read_only(step) else Action.CHANGE for step in steps}
    edits = {step: tuple(edit.masked() for edit in diffs) for step, diffs in builder.edits.items()}
    return replace(plan, actions=actions, edits=edits)


def _can_resume(stored_plan: Plan, plan: Plan, observed: ObservedState) -> bool:
    """Return whether the plan of an unfinished run does the same work as a new plan."""
    has_same_steps = _make_comparison_key(stored_plan) == _make_comparison_key(plan)
    return has_same_steps or _is_same_request(stored_plan, plan, observed)


def _needs_new_plan(stored_plan: Plan, plan: Plan, observed: ObservedState) -> bool:
    return _is_obstructed(stored_plan, plan, observed) or _has_unapproved_machines(
        stored_plan, plan, observed
    )


def _is_obstructed(stored_plan: Plan, plan: Plan, observed: ObservedState) -> bool:
    """Return whether a failed update would fail again, on something unavailable that a new plan can leave out."""
    run = observed.journal.run(stored_plan.run)
    if plan.purpose != "bring-up" or run is None or not run.outcome.final or not has_been_up(observed):
        return False
    try:
        availability = Availability(compare(plan, observed.context, observed.journal), observed)
        return availability.is_update and bool(availability.list_unchecked())
    except StepFailed:  # The resumed run reports it.
        return False


def _with_losses(plan: Plan, builder: PlanBuilder, observed: ObservedState) -> Plan:
    """Return the plan with the data that its steps erase, and the data on the machines that it wipes.

    Raises
    ------
    CannotPlan
        A step would corrupt the data of a chain's replica.
    """
    require_safe_stops(plan, builder, observed.context)
    plan = with_data_losses(plan, observed.topology, observed.context)
    return replace(plan, losses=(*builder.losses, *plan.losses))


def _compare_and_check(plan: Plan, observed: ObservedState) -> Plan:
    """Compare a plan with the live systems, and refuse it if it touches anything locked or not owned."""
    context = observed.context
    try:
        compared, results = compare_with_results(plan, context, observed.journal)
    except StepFailed as error:
        # Advice such as "delete it" or "change the spec" is wrong for someone else's resource.
        if error.reaction == "needs-you" and (unowned := find_unowned(plan, context).distinct):
            raise NotOwned(unowned) from None
        raise
    check_plan(compared, context.with_changes(results=results))
    return with_hardware(compared, observed)


def _has_unapproved_machines(stored_plan: Plan, plan: Plan, observed: ObservedState) -> bool:
    """Return whether a stopped run needs a machine or a data disk that its approval does not name."""
    run = observed.journal.run(stored_plan.run)
    if stored_plan.key_recipients is None or run is None or run.outcome is not Outcome.NEEDS_YOU:
        return False
    try:
        current = with_hardware(compare(plan, observed.context, observed.journal), observed)
    except StepFailed:  # The resumed run reports it.
        return False
    for machine, approved in stored_plan.formattable_disks.items():
        if not set(current.formattable_disks.get(machine, ())) <= set(approved):
            return True
    return any(
        item.identity and item not in stored_plan.key_recipients for item in current.key_recipients or ()
    )


def _make_comparison_key(plan: Plan) -> object:
    if plan.purpose == "bring-up":
        # Ignore the order: it depends on which machines are members, which the run itself changes.
        return {step.id: step.work | {"needs": ()} for step in plan}
    return plan.purpose, [step.work for step in plan]


def _is_same_request(stored_plan: Plan, new_plan: Plan, observed: ObservedState) -> bool:
    """Return whether an interrupted bring-up has the same spec and target, although its steps differ.

    An earlier release made that plan, or it leaves out what was unavailable.
    A run that failed is planned again instead, so that it gets this release's corrections.
    """

    def make_request_key(plan: Plan) -> object:
        left_out = {name for item in stored_plan.unchecked for name in item.steps}
        steps = [step for step in plan if step.id not in left_out]
        operations = {step.operation for step in steps} & _OPTIONAL_OPERATIONS
        return plan.purpose, plan.mode, operations, _list_patches(steps)

    run = observed.journal.run(stored_plan.run)
    target = observed.context.target
    if new_plan.purpose != "bring-up" or make_request_key(stored_plan) != make_request_key(new_plan):
        return False
    if _skips_drains(new_plan) and not _skips_drains(stored_plan):
        return False
    if any(workload.files for workload in observed.topology.workloads):
        return False  # The stored spec does not show the content of these files.
    if run is None or run.outcome.final:
        return False
    run_files = Workspace.ensure(target, stored_plan.cluster).run(stored_plan.run)
    try:
        topology = load_stored(run_files.topology)
        stored_target = target if target.clients or target.state else Target.load(run_files.target)
    except MeshlabError:
        return False
    same_target = (stored_target.dial_rules, stored_target.reach) == (target.dial_rules, target.reach)
    return same_target and dump(topology) == dump(without_patches(observed.topology))


def _skips_drains(plan: Plan) -> bool:
    return any("(--no-drain)" in step.caution for step in plan)


def _list_patches(steps: Iterable[Step]) -> dict[str, list[tuple[str, str]]]:
    """Return the patches of each step. The spec that is stored with a run omits them."""
    patches = {step.id: [(entry.source, entry.digest) for entry in iter_references([step])] for step in steps}
    return {step: entries for step, entries in patches.items() if entries}
