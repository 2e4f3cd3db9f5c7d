"""Limit the update of an existing cluster to the machines and systems that are available.

An update has all the steps of a bring-up, and each of them would wait for a dead machine, Omni or Vault. So after the
comparison, the steps that need something unavailable are left out, and the plan lists it as `Unchecked`. There are
three exceptions:

- The plan may repair it, for example by starting an instance or unsealing Vault. Its steps stay and wait.
- A change, or a guard of a change, needs it. The plan is refused. The rollout of a chain does not need a dead machine.
- The Kubernetes API cannot be read and no change is known. There is nothing to approve.

Steps are selected by what they need, not by what their probes returned. Kubernetes and Omni take up to five minutes
to notice a dead machine, and the plan's hash must not change meanwhile.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cache

from meshlab.base.messages.sanitize import join_names
from meshlab.live.target import Target
from meshlab.model import LiveError, Topology
from meshlab.provision.availability import OMNI_ACCOUNT_STEP, SATISFIED, Availability
from meshlab.provision.compare import is_wait_step
from meshlab.provision.maintenance.replacement import explain_absence
from meshlab.provision.observed_state import ObservedState, observe_cluster
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.plan.unchecked import Unchecked
from meshlab.provision.state.records import COMPLETION_KINDS
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.chains.disruptions import ApplyReplica
from meshlab.provision.systems.kubernetes.steps import API_READY_STEP
from meshlab.provision.systems.omni.calls import BYPASS_OMNI_HINT
from meshlab.provision.systems.omni.credentials import FetchOmniTalosconfig, IssueOmniKubeconfig
from meshlab.provision.systems.verify import VERIFY_STEP_ID, exclude_from_verification

_CREDENTIAL_OPERATIONS = (FetchOmniTalosconfig, IssueOmniKubeconfig)
"""These follow the sync of the cluster to Omni only because the cluster must exist."""
_API_REMEDY = (
    "`meshlab status SPEC` shows what responds. Only if most control-plane nodes are lost for good, use"
    " `--recover etcd`"
)
_ROLLOUT_REMEDY = "A rollout skips a dead machine once its Node is Unknown, so try again in a minute"


class ClusterUnreadable(LiveError):
    """The cluster exists, but too little of it responds to plan a change."""


def limit_to_available(plan: Plan, topology: Topology, target: Target) -> Plan:
    """Return an update without the steps that need an unavailable machine or system. Other plans are unchanged.

    Raises
    ------
    ClusterUnreadable
        The Kubernetes API does not respond, and no change is known that could repair it.
    CannotPlan
        A change needs what is unavailable.
    """
    is_all_in_place = all(action in (*SATISFIED, Action.CHECK) for action in plan.actions.values())
    if plan.purpose != "bring-up" or is_all_in_place:
        return plan
    with observe_cluster(topology, target) as observed:
        availability = Availability(plan, observed)
        if not availability.is_update or observed.journal.run(plan.run):
            return plan
        _require_readable(availability)
        unchecked = [_explain(item, availability) for item in availability.list_unchecked()]
        _require_independent(availability, unchecked)
        return _leave_out(_with_stable_waits(availability), unchecked)


def _explain(item: Unchecked, availability: Availability) -> Unchecked:
    if item.kind == "machine":
        reason, remedy = explain_absence(availability.observed, item.name)
        item = replace(item, reason=reason, remedy=remedy)
    steps = (availability.plan[name] for name in item.steps)
    return replace(item, deferred=tuple(_iter_edited(steps, availability.observed)))


def _iter_edited(steps: Iterable[Step], observed: ObservedState) -> Iterator[str]:
    """Yield the ids of the steps whose settings differ from those with which they last completed."""
    workspace = Workspace.locate(observed.context.target, observed.topology.name)
    runs = {
        row.step: row.run for row in observed.context.ownership.current_rows if row.kind in COMPLETION_KINDS
    }
    load_plan = cache(Plan.load)
    for step in steps:
        if is_wait_step(step) or step.id not in runs:
            continue
        path = workspace.run(runs[step.id]).plan
        if not path.exists():
            continue
        if step.has_edits_since(load_plan(path)[step.id]):
            yield step.id


def _require_readable(availability: Availability) -> None:
    if availability.is_api_ready or availability.writes:
        return
    if availability.is_omni_down:
        error = availability.get_error(OMNI_ACCOUNT_STEP)
        problem = f"Omni does not respond ({error}). Try again when Omni is back. {BYPASS_OMNI_HINT}"
    else:
        problem = f"{availability.get_error(API_READY_STEP)}. {_API_REMEDY}"
    raise ClusterUnreadable(
        f"{availability.plan.cluster} exists, but cannot be read, so there is no plan: {problem}"
    )


def _require_independent(availability: Availability, unchecked: Sequence[Unchecked]) -> None:
    """Refuse the plan if leaving these steps out would skip a change, or what protects or confirms one."""
    for item in unchecked:
        if blocked := next(_iter_blocked(availability, item.steps), None):
            problem = f"the step {blocked.title!r} needs {item.name}, so nothing was changed"
            if blocked.runs(ApplyReplica) and not ApplyReplica.from_step(blocked).machine_is_down:
                problem += f". {_ROLLOUT_REMEDY}"
            raise CannotPlan(f"{problem}. {item.explanation}")


def _iter_blocked(availability: Availability, left_out: Collection[str]) -> Iterator[Step]:
    """Yield the changes that depend on a step in `left_out`, and then the steps there that cannot be skipped."""
    for step in availability.writes:
        required = [step]
        if not step.runs(*_CREDENTIAL_OPERATIONS):
            required += _iter_unmet_needs(availability, step)
        required += _list_confirmations(availability.plan, step)
        if any(other.id in left_out for other in required):
            yield step
    for step_id in left_out:
        step = availability.plan[step_id]
        is_new = step.id not in availability.completed and availability.get_action(step) not in SATISFIED
        if is_new or step.intent != "ensure":
            yield step


def _list_confirmations(plan: Plan, step: Step) -> list[Step]:
    """Return the waits that directly follow a change on its machines. A change for a dead machine awaits nothing."""
    if step.runs(ApplyReplica) and ApplyReplica.from_step(step).machine_is_down:
        return []
    waits = [other for other in plan if step.id in other.needs and is_wait_step(other)]
    return [wait for wait in waits if wait.declaration.machine in step.declaration.machines]


def _iter_unmet_needs(availability: Availability, step: Step) -> Iterator[Step]:
    """Yield a step's direct needs, and those of the needs that are not in place."""
    pending, seen = list(step.needs), set(step.needs)
    while pending:
        need = availability.plan[pending.pop()]
        yield need
        if availability.get_action(need) not in SATISFIED:
            pending += [name for name in need.needs if name not in seen]
            seen.update(need.needs)


def _with_stable_waits(availability: Availability) -> Plan:
    """Return the plan with one action and reason for the steps that wait for a machine which it repairs."""
    if not (machines := availability.awaited_machines):
        return availability.plan
    waiting = availability.with_readers(
        [step.id for step in availability.steps if availability.waits_for(step, machines)]
    )
    unknown = []
    for step in availability.steps:
        is_repeated_wait = (
            step.id in availability.completed and is_wait_step(step) and step.intent == "ensure"
        )
        if availability.get_action(step) is Action.UNREACHABLE or (is_repeated_wait and step.id in waiting):
            unknown.append(step.id)
    reason = f"not checked (no response from {join_names(machines)})"
    return replace(
        availability.plan,
        actions={**availability.plan.actions, **dict.fromkeys(unknown, Action.UNREACHABLE)},
        reasons={**availability.plan.reasons, **dict.fromkeys(unknown, reason)},
        unlooked=tuple(name for name in availability.plan.unlooked if name not in unknown),
    )


def _leave_out(plan: Plan, unchecked: Sequence[Unchecked]) -> Plan:
    """Remove the steps of `unchecked`. The other steps keep their order, including that through a removed step."""
    if not unchecked:
        return plan
    needs_of_removed: dict[str, tuple[str, ...]] = {}
    left_out = {name for item in unchecked for name in item.steps}
    steps = []
    for step in plan:
        inherited = (name for need in step.needs for name in needs_of_removed.get(need, (need,)))
        needs = tuple(dict.fromkeys(inherited))
        if step.id in left_out:
            needs_of_removed[step.id] = needs
        elif step.id == VERIFY_STEP_ID:
            steps.append(exclude_from_verification(replace(step, needs=needs), unchecked))
        else:
            steps.append(replace(step, needs=needs))
    actions = {name: action for name, action in plan.actions.items() if name not in left_out}
    reasons = {name: reason for name, reason in plan.reasons.items() if name not in left_out}
    return replace(
        plan,
        steps=tuple(steps),
        actions=actions,
        reasons=reasons,
        unlooked=tuple(name for name in plan.unlooked if name not in left_out),
        unchecked=tuple(unchecked),
    )
