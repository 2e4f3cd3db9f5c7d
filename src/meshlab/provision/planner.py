"""The one way to a plan: for bring-up, destroy, maintenance and recovery alike."""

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
"""Plans that say how things are to be, and do what is missing. The others say what is to be done, and do all of it."""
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
    """Gives the plan whose steps `write` adds to a draft, by the cluster's situation.

    Where a run for the same was begun and is not finished, its plan is given again: going on with it is what applying
    it does.

    Parameters
    ----------
    same
        Tells the plan of such a run, where the steps depend on what it has changed by now. None: its steps do the same
        `Step.work`. It must not read names or titles, which may differ between releases.
    mode
        Who configures the machines; None: as the situation has it.
    fresh
        Make a new plan although one is open.
    looked
        Whether a bring-up or destroy is compared with the live systems; without it no action is known.
    report_only
        The plan will not be run, so locks and resources that are not owned do not refuse it.

    Raises
    ------
    CannotPlan
        There is no such plan in this situation; says what to do.
    """
    if same and not fresh and (open_plan := begun(target, topology.name, same)):
        return open_plan
    with situation_of(topology, target) as situation:
        draft = Draft(topology, target, mode=situation.mode(mode))
        write(draft, situation)
        steps = in_order(tuple(draft.steps)) if purpose in TO_A_STATE else tuple(draft.steps)
        plan = Plan(name, purpose, topology.name, target.name, draft.mode, steps)
        if looked and works_on_aws(plan) and reaches_a_cloud(target):
            with suppress(StepFailed):  # the steps report an unreachable AWS, and the runner checks again
                require_same_account(situation.context)
        if not (same or fresh):
            open_plan = begun(
                target,
                topology.name,
                lambda old: _work(old) == _work(plan) or _same_request(old, plan, situation),
            )
            if open_plan is not None:
                return open_plan
        if purpose in TO_A_STATE and not looked:
            return plan
        journal = situation.journal
        plan = replace(plan, life=journal.life(), serial=journal.next_serial())
        if purpose in TO_A_STATE:
            return compare(plan, situation.context, journal) if report_only else _checked(plan, situation)
        if looked:
            check_plan(plan, situation.context)
    actions = {s.id: Action.CHECK if s.intent == "check" or waits(s) else Action.CHANGE for s in steps}
    edits = {step: tuple(edit.masked() for edit in foreseen) for step, foreseen in draft.edits.items()}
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
    if (
        plan.purpose == "bring-up"
    ):  # its order depends on which machines are members, which its own run changes
        return {step.id: step.work | {"needs": ()} for step in plan}
    return plan.purpose, [step.work for step in plan]


def _same_request(old: Plan, new: Plan, situation: Situation) -> bool:
    """Return whether an earlier release began this bring-up from the same spec and target, and was interrupted.

    A run that failed is planned again instead, so that it gets this release's corrections.
    """
    from meshlab.model.spec import dump, load

    def request(plan: Plan) -> object:
        return plan.purpose, plan.mode, {step.operation for step in plan} & _REQUESTED

    run = situation.journal.run(old.run)
    target = situation.context.target
    if new.purpose != "bring-up" or request(old) != request(new) or run is None or run.outcome.final:
        return False
    stored = Workspace.of(target, old.cluster).run(old.run)
    try:
        topology = load(stored.topology)
        before = target if target.clients is not None else Target.load(stored.target)
    except MeshlabError:
        return False
    same_target = (before.dial_rules, before.reach) == (target.dial_rules, target.reach)
    return same_target and dump(topology) == dump(situation.topology)
