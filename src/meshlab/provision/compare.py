"""Compare a plan with the live systems before it is approved.

Each step is probed: a read-only call checks whether its result already exists. That decides whether the step
creates, adopts, changes, deletes or does nothing.

A probe returns `Found` (with any differences from the plan), `Absent`, `Unreachable` or `Unclear`. A step's `intent` is
``ensure``, ``remove`` or ``check``, and its `reads` are the steps whose results its probe uses. The journal is the
record of earlier runs.
"""

import re
from collections.abc import Collection, Mapping
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from contextlib import ExitStack
from dataclasses import dataclass, replace

from meshlab.base.single_flight import SingleFlightCache
from meshlab.live.clients import describe_unbound
from meshlab.provision.plan.outcome import (
    Absent,
    Found,
    MissingPrerequisiteError,
    Probe,
    Result,
    StepFailed,
    Unclear,
    Unreachable,
)
from meshlab.provision.plan.plan import BOOTSTRAP_STEPS, Action, Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import COMPLETION_KINDS
from meshlab.provision.state.secret_store import SecretStoreError
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import WaitOperation
from meshlab.provision.systems.operations import OPERATIONS, create_operation
from meshlab.provision.systems.vault.keys import TokenRejected
from meshlab.provision.systems.verify import VERIFY_STEP_ID

_OMNI_KUBECONFIG = "omni/kubeconfig"
VAULT_TOKEN = "a token that Vault accepts"
"""The missing prerequisite of a step whose token was rejected."""
PROBE_THREADS_PER_SYSTEM = 4
"""Each system has its own pool, so a slow one does not delay the others."""


@dataclass(frozen=True)
class MissingPrerequisite:
    """A step cannot be probed because another step's resource, or a credential, is missing."""

    missing: str
    """The id of the step whose resource is missing, or a description of the credential."""
    rejection: str = ""
    """Why an existing credential does not work."""


ProbeOutcome = Probe | MissingPrerequisite


def compare(plan: Plan, context: OperationContext, journal: Journal | None = None) -> Plan:
    """Return the plan with each step's action filled in, without changing the live systems.

    A step is probed as soon as the steps in its `reads` have been, even if earlier resources are missing. An
    existing resource is therefore never planned for creation. A step whose system does not respond is
    `unreachable`. So is an unmet wait that depends on it, since the outage may be the cause.

    Raises
    ------
    StepFailed
        A probe was inconclusive, or the result of a completed irreversible step is missing.
    """
    return compare_with_results(plan, context, journal)[0]


def compare_with_results(
    plan: Plan, context: OperationContext, journal: Journal | None
) -> tuple[Plan, dict[str, Result]]:
    """Return the result of `compare`, and each step's probe result."""
    completed_steps = read_completed_steps(journal) if journal else frozenset[str]()
    probes = _probe_all(plan, context)
    actions: dict[str, Action] = {}
    reasons: dict[str, str] = {}
    for step in plan:
        ancestor_actions = {ancestor: actions[ancestor] for ancestor in plan.ancestors(step.id)}
        action, reason = _decide_action(step, probes[step.id], ancestor_actions, completed_steps)
        exists = action is Action.UNCHANGED and step.intent == "ensure"
        if exists and journal and step.id not in completed_steps and not is_wait_step(step):
            action = Action.ADOPT  # The journal has no record of creating the resource.
        actions[step.id] = action
        if reason:
            reasons[step.id] = reason
    missing_prerequisites = {
        step.id: probe.missing for step in plan if isinstance(probe := probes[step.id], MissingPrerequisite)
    }
    unverified_steps = tuple(
        step_id
        for step_id in missing_prerequisites
        if step_id in completed_steps and actions[step_id] in (Action.CREATE, Action.WAIT)
    )
    edits = {}
    for step in plan:
        probe = probes[step.id]
        if actions[step.id] is Action.CHANGE and isinstance(probe, Found):
            edits[step.id] = tuple(edit.masked() for edit in probe.differs)
    updated_steps = set(edits)
    # While a new machine has not joined Omni, the differences of the existing cluster are unknown.
    if "omni/cluster" in missing_prerequisites and "omni/cluster" in completed_steps:
        updated_steps.add("omni/cluster")
    steps = tuple(_describe_as_update(step) if step.id in updated_steps else step for step in plan)
    done_once = tuple(
        step.id
        for step in plan
        if step.id in completed_steps and (step.irreversible or step.id in BOOTSTRAP_STEPS)
    )
    unconfirmed = [step_id for step_id in done_once if actions[step_id] is Action.UNREACHABLE]
    compared_plan = replace(
        plan,
        steps=tuple(_describe_as_done(step) if step.id in unconfirmed else step for step in steps),
        done_once=done_once,
        actions=actions,
        reasons=reasons,
        edits=edits,
        unlooked=unverified_steps,
        missing_prerequisites=missing_prerequisites,
    )
    return compared_plan, {
        step_id: probe.result for step_id, probe in probes.items() if isinstance(probe, Found)
    }


def _describe_as_update(step: Step) -> Step:
    title = re.sub(r"^(?:Create and attach|Create|Launch) ", "Update ", step.title)
    return replace(step, title=title)


def _describe_as_done(step: Step) -> Step:
    """Retitle a step that could not be probed, and that the runner never repeats."""
    if not step.irreversible:
        return _describe_as_update(step)
    return replace(step, title=f"Confirm the earlier result of {step.id}", caution="")


def _probe_all(plan: Plan, context: OperationContext) -> dict[str, ProbeOutcome]:
    """Probe all steps except checks concurrently, each after the steps whose results it reads."""
    probes: dict[str, ProbeOutcome] = {step.id: Absent() for step in plan if step.intent == "check"}
    results: dict[str, Result] = {}
    absent_steps: set[str] = set()
    waiting_steps = [step for step in plan if step.id not in probes]
    in_flight: dict[Future[ProbeOutcome], str] = {}
    failures: dict[str, StepFailed] = {}
    context = context.with_changes(query_cache=SingleFlightCache())
    with context.connections.probe_session(), ExitStack() as stack:
        systems = {step.system for step in waiting_steps}
        pools = {
            system: stack.enter_context(ThreadPoolExecutor(PROBE_THREADS_PER_SYSTEM, f"look-{system}"))
            for system in systems
        }
        while waiting_steps or in_flight:
            ready_steps = [step for step in waiting_steps if all(step_id in probes for step_id in step.reads)]
            ready_ids = {step.id for step in ready_steps}
            waiting_steps = [step for step in waiting_steps if step.id not in ready_ids]
            probe_context = context.with_changes(results=dict(results), absent=frozenset(absent_steps))
            in_flight |= {
                pools[step.system].submit(_probe_with_retry, step, probe_context): step.id
                for step in ready_steps
            }
            for future in wait(in_flight, return_when=FIRST_COMPLETED).done:
                step_id = in_flight.pop(future)
                try:
                    probe = future.result()
                except StepFailed as error:
                    if _OMNI_KUBECONFIG not in plan.ancestors(step_id) or error.reaction != "stop":
                        raise
                    failures[step_id] = error
                    probe = Unreachable("the kubeconfig must be reissued first")
                probes[step_id] = probe
                needs_absent_step = isinstance(probe, MissingPrerequisite) and probe.missing in absent_steps
                if isinstance(probe, Found):
                    results[step_id] = probe.result
                elif isinstance(probe, Absent) or needs_absent_step:
                    absent_steps.add(step_id)
    kubeconfig = probes.get(_OMNI_KUBECONFIG)
    # Failures are tolerated only if an outdated kubeconfig, which the plan reissues, explains them.
    if failures and not (isinstance(kubeconfig, Found) and kubeconfig.differs):
        raise next(iter(failures.values()))
    return probes


def _probe_with_retry(step: Step, context: OperationContext) -> ProbeOutcome:
    """Probe a step, retrying once because a busy machine or network may drop a request."""
    probe = _probe_once(step, context)
    return _probe_once(step, context) if isinstance(probe, Unreachable) else probe


def _probe_once(step: Step, context: OperationContext) -> ProbeOutcome:
    clients = context.target.clients
    try:
        if context.probe_model:
            return context.probe_model(step, context)
        if clients is not None and clients.aws is None and "aws" in step.declaration.systems:
            return Unreachable(describe_unbound("aws"))
        return create_operation(step).probe(context)
    except MissingPrerequisiteError as error:
        return MissingPrerequisite(error.missing)
    except SecretStoreError:
        if step.intent == "remove":
            raise
        return MissingPrerequisite("a credential in the secret store")
    except TokenRejected as error:
        return MissingPrerequisite(VAULT_TOKEN, str(error))
    except StepFailed as error:
        if error.unresponsive or error.reaction == "retry":
            return Unreachable(str(error))
        raise


def _decide_action(
    step: Step, probe: ProbeOutcome, ancestor_actions: Mapping[str, Action], completed_steps: Collection[str]
) -> tuple[Action, str]:
    """Return a step's action and the reason for it, given its probe and its ancestors' actions."""
    if step.intent == "check":
        return Action.CHECK, ""
    if isinstance(probe, Unclear):
        if step.intent == "remove":
            return Action.DELETE, probe.reason
        raise StepFailed(f"{step.title}: {probe.reason}", "needs-you")
    if isinstance(probe, Unreachable):
        return Action.UNREACHABLE, f"not checked ({probe.reason})"
    if isinstance(probe, MissingPrerequisite) and probe.rejection:
        if step.intent == "remove" or not completed_steps:
            raise TokenRejected(probe.rejection)
        return Action.UNREACHABLE, f"not checked ({probe.rejection})"
    if step.intent == "remove":
        exists = isinstance(probe, Found)
        return (Action.DELETE, "") if exists else (Action.UNCHANGED, "already removed")
    if isinstance(probe, Found):
        return (Action.CHANGE if probe.differs else Action.UNCHANGED), probe.reason
    if isinstance(probe, MissingPrerequisite):
        must_not_repeat = step.irreversible and step.id in completed_steps
        if ancestor_actions.get(probe.missing) is Action.UNREACHABLE or must_not_repeat:
            return Action.UNREACHABLE, f"not checked (depends on {probe.missing}, whose state is unknown)"
        return (Action.WAIT if is_wait_step(step) else Action.CREATE), ""
    return _decide_for_absent(step, probe, ancestor_actions, completed_steps)


def _decide_for_absent(
    step: Step, probe: Absent, ancestor_actions: Mapping[str, Action], completed_steps: Collection[str]
) -> tuple[Action, str]:
    """Return the action and reason for a step whose result should exist, but does not."""
    if step.irreversible and step.id in completed_steps:
        if step.reads and all(ancestor_actions.get(name) is Action.CREATE for name in step.reads):
            # A restore needs the new machines. The runner still refuses to repeat the step.
            return Action.UNREACHABLE, "not repeated: restore a snapshot once the machines are replaced"
        detail = f" ({probe.reason})" if probe.reason else ""
        alternative = "" if VERIFY_STEP_ID in completed_steps else ", or destroy the unfinished cluster first"
        raise StepFailed(
            f"{step.title}: the journal records this step as done, but its result is missing{detail}."
            f" The step cannot be repeated: restore from a snapshot{alternative}",
            "needs-you",
        )
    if probe.hint and step.id in completed_steps:
        probe = Absent(f"{probe.reason}. {probe.hint}")
    if not is_wait_step(step):
        return Action.CREATE, probe.reason
    unreachable = next(
        (name for name, action in ancestor_actions.items() if action is Action.UNREACHABLE), None
    )
    if unreachable:
        return Action.UNREACHABLE, f"{probe.reason} (depends on {unreachable}, which was not checked)"
    return Action.WAIT, probe.reason


def is_wait_step(step: Step) -> bool:
    """Return whether a step only waits for a condition and has no side effect."""
    operation = OPERATIONS.get(step.operation)  # Plans in format 1 name operations that this release lacks.
    return operation is not None and issubclass(operation, WaitOperation)


def is_read_only(step: Step) -> bool:
    """Return whether a step is a check or a wait."""
    return step.intent == "check" or is_wait_step(step)


def has_only_checks(plan: Plan) -> bool:
    """Return whether a bring-up plan has no step that could write, as for a bound cluster without stored state."""
    return plan.purpose == "bring-up" and all(map(is_wait_step, plan))


def read_completed_steps(journal: Journal) -> frozenset[str]:
    """Return the ids of the steps that have completed since the cluster was last destroyed."""
    return frozenset(row.step for row in journal.read_current_records() if row.kind in COMPLETION_KINDS)
