"""The shared entry point for building bring-up, destroy, maintenance and recovery plans."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace

from meshlab.live.target import Target
from meshlab.model import MeshlabError, Topology
from meshlab.provision.compare import compare, compare_with_results, waits
from meshlab.provision.observed_state import Situation, situation_of
from meshlab.provision.ownership import NotOwned, check_plan, find_unowned
from meshlab.provision.plan.draft import Draft, Mode
from meshlab.provision.plan.plan import Action, Plan, Purpose, in_order
from meshlab.provision.run.attach import begun
from meshlab.provision.run.lease_backends import reaches_a_cloud, works_on_aws
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.aws.account import require_same_account
from meshlab.provision.systems.outcome import StepFailed

TO_A_STATE: tuple[Purpose, ...] = ("bring-up", "destroy")
"""Plans that describe a desired state and skip what is in place. Other plans run all of their steps."""
_REQUESTED = frozenset({"vault.revoke-root", "talos.bootstrap", "omni.cluster"})
"""Operations whose presence in a bring-up depends on its options, or on whether the cluster was adopted."""


def planned(
    topology: Topology,
    target: Target,
    name: str,
    write: Callable[[Draft, Situation], object],
    *,
    purpose: Purpose = "maintenance",
    same: Callable[[Plan], bool] | None = None,
    mode: Mode | None = None,
    fresh: bool = False,
    looked: bool = True,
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
    if same and not fresh and (open_plan := begun(target, topology.name, same)):
        return open_plan
    with situation_of(topology, target) as observed:
        draft = Draft(topology, target, mode=observed.mode(mode))
        write(draft, observed)
        steps = in_order(tuple(draft.steps)) if purpose in TO_A_STATE else tuple(draft.steps)
        plan = Plan(name, purpose, topology.name, target.name, draft.mode, steps)
        if looked and works_on_aws(plan) and reaches_a_cloud(target):
            with suppress(StepFailed):  # the steps report an unreachable AWS, and the runner checks again
                require_same_account(observed.context)
        if not (same or fresh):
            open_plan = begun(
                target,
                topology.name,
                lambda old: _work(old) == _work(plan) or _same_request(old, plan, observed),
            )
            if open_plan is not None:
                return open_plan
        if purpose in TO_A_STATE and not looked:
            return plan
        journal = observed.journal
        plan = replace(plan, life=journal.life(), serial=journal.next_serial())
        if purpose in TO_A_STATE:
            return compare(plan, observed.context, journal) if report_only else _checked(plan, observed)
        if looked:
            check_plan(plan, observed.context)
    actions = {
        step.id: Action.CHECK if step.intent == "check" or waits(step) else Action.CHANGE for step in steps
    }
    edits = {step: tuple(edit.masked() for edit in diffs) for step, diffs in draft.edits.items()}
    return replace(plan, actions=actions, edits=edits)


def _checked(plan: Plan, situation: Situation) -> Plan:
    """Compare a plan with the live systems, and refuse it if it touches anything locked or not owned."""
    context = situation.context
    try:
        compared, results = compare_with_results(plan, context, situation.journal)
    except StepFailed as error:
        # Advice such as "delete it" or "change the spec" is wrong for someone else's resource.
        if error.reaction == "needs-you" and (unowned := find_unowned(plan, context).distinct):
            raise NotOwned(unowned) from None
        raise
    check_plan(compared, context.within(results=results))
    return compared


def _work(plan: Plan) -> object:
    if plan.purpose == "bring-up":
        # Ignore the order: it depends on which machines are members, which the run itself changes.
        return {step.id: step.work | {"needs": ()} for step in plan}
    return plan.purpose, [step.work for step in plan]


def _same_request(old: Plan, new: Plan, situation: Situation) -> bool:
    """Return whether an earlier release began this bring-up from the same spec and target, and was interrupted.

    A run that failed is planned again instead, so that it gets this release's corrections.
    """
    from meshlab.model.spec import dump, load

    def make_request_key(plan: Plan) -> object:
        return plan.purpose, plan.mode, {step.operation for step in plan} & _REQUESTED

    run = situation.journal.run(old.run)
    target = situation.context.target
    if (
        new.purpose != "bring-up"
        or make_request_key(old) != make_request_key(new)
        or run is None
        or run.outcome.final
    ):
        return False
    stored = Workspace.of(target, old.cluster).run(old.run)
    try:
        topology = load(stored.topology)
        stored_target = target if target.clients is not None else Target.load(stored.target)
    except MeshlabError:
        return False
    same_target = (stored_target.dial_rules, stored_target.reach) == (target.dial_rules, target.reach)
    return same_target and dump(topology) == dump(situation.topology)
