"""A plan beside what is: for every step, whether it creates, adopts, changes, deletes, or finds all as it should be."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from contextlib import ExitStack
from dataclasses import dataclass, replace

from meshlab.live.clients import not_bound
from meshlab.once import Once
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.state.bound import systems_of
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import SETTLED
from meshlab.provision.state.secret_store import StrongboxError
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Waiting
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import (
    Absent,
    Found,
    NothingToAsk,
    Probe,
    Result,
    StepFailed,
    Unclear,
    Unreachable,
)

_OMNI_KUBECONFIG = "omni/kubeconfig"
LOOKERS = 4
"""For each system: one that is slow keeps no other waiting."""


@dataclass(frozen=True)
class Below:
    """There is nothing to look at, since this is missing: a step's thing, or a secret to ask with."""

    missing: str


Look = Probe | Below


def compare(plan: Plan, context: Context, journal: Journal | None = None) -> Plan:
    """Gives the plan with each step's action filled in. Reads only; changes nothing on the live side.

    Every step is looked at as soon as what its look `reads` is known, whatever is missing before it: what is there
    is never to be created. What nobody answers for is `unreachable`, neither there nor absent; so is a wait behind it,
    since the silent part may be why its condition does not hold.

    Raises
    ------
    StepFailed
        A look gave no clear answer, or what is done once in a cluster's life was done and is not there; the text says
        which and what to do.
    """
    return compare_with_results(plan, context, journal)[0]


def compare_with_results(
    plan: Plan, context: Context, journal: Journal | None
) -> tuple[Plan, dict[str, Result]]:
    """Return the result of `compare`, and what each step found."""
    ours = settled_in_this_life(journal) if journal else frozenset[str]()
    looks = _looked(plan, context)
    actions: dict[str, Action] = {}
    reasons: dict[str, str] = {}
    for step in plan:
        action, reason = _action(step, looks[step.id], {n: actions[n] for n in plan.ancestors(step.id)}, ours)
        if action is Action.UNCHANGED and step.intent == "ensure" and step.id not in ours and journal:
            action = Action.UNCHANGED if waits(step) else Action.ADOPT
        actions[step.id] = action
        if reason:
            reasons[step.id] = reason
    below = {s.id: look.missing for s in plan if isinstance(look := looks[s.id], Below)}
    unlooked = tuple(name for name in below if name in ours and actions[name] in (Action.CREATE, Action.WAIT))
    edits = {
        step.id: tuple(edit.masked() for edit in look.differs)
        for step in plan
        if actions[step.id] is Action.CHANGE and isinstance(look := looks[step.id], Found)
    }
    # While a new machine has not joined Omni, the differences of the existing cluster are unknown.
    updated = edits.keys() | ({"omni/cluster"} & below.keys() & ours)
    steps = tuple(_as_update(step) if step.id in updated else step for step in plan)
    compared = replace(
        plan, steps=steps, actions=actions, reasons=reasons, edits=edits, unlooked=unlooked, below=below
    )
    return compared, {name: look.result for name, look in looks.items() if isinstance(look, Found)}


def _as_update(step: Step) -> Step:
    return replace(step, title=re.sub(r"^Create(?: and attach)? ", "Update ", step.title))


def _looked(plan: Plan, context: Context) -> dict[str, Look]:
    """Looks at every step but checks, side by side; each when what it reads was looked at."""
    looks: dict[str, Look] = {step.id: Absent() for step in plan if step.intent == "check"}
    results: dict[str, Result] = {}
    absent: set[str] = set()
    waiting = [step for step in plan if step.id not in looks]
    flying: dict[Future[Look], str] = {}
    failures: dict[str, StepFailed] = {}
    context = context.within(look=Once())
    with context.connections.one_look(), ExitStack() as stack:
        systems = {step.system for step in waiting}
        pools = {one: stack.enter_context(ThreadPoolExecutor(LOOKERS, f"look-{one}")) for one in systems}
        while waiting or flying:
            ready = [step for step in waiting if all(name in looks for name in step.reads)]
            waiting = [step for step in waiting if step not in ready]
            known = context.within(results=dict(results), absent=frozenset(absent))
            flying |= {pools[step.system].submit(_look, step, known): step.id for step in ready}
            for future in wait(flying, return_when=FIRST_COMPLETED).done:
                name = flying.pop(future)
                try:
                    look = future.result()
                except StepFailed as error:
                    if _OMNI_KUBECONFIG not in plan.ancestors(name) or error.reaction != "stop":
                        raise
                    failures[name] = error
                    look = Unreachable("the kubeconfig must be reissued first")
                looks[name] = look
                if isinstance(look, Found):
                    results[name] = look.result
                elif isinstance(look, Absent) or (isinstance(look, Below) and look.missing in absent):
                    absent.add(name)
    kubeconfig = looks.get(_OMNI_KUBECONFIG)
    if failures and not (isinstance(kubeconfig, Found) and kubeconfig.differs):
        raise next(iter(failures.values()))
    return looks


def _look(step: Step, context: Context) -> Look:
    """Looks at one step. One question may get lost on a busy machine or path; the second one counts."""
    look = _asked(step, context)
    return _asked(step, context) if isinstance(look, Unreachable) else look


def _asked(step: Step, context: Context) -> Look:
    clients = context.target.clients
    if clients is not None and clients.aws is None and "aws" in systems_of(step):
        return Unreachable(not_bound("aws"))
    try:
        return operation_for(step).probe(context)
    except NothingToAsk as error:
        return Below(error.missing)
    except StrongboxError:
        if step.intent == "remove":
            raise
        return Below("a credential in the secret store")
    except StepFailed as error:
        if error.silent or error.reaction == "retry":
            return Unreachable(str(error))
        raise


def _action(
    step: Step, look: Look, before: Mapping[str, Action], ours: Collection[str]
) -> tuple[Action, str]:
    """Gives what a step will do and why, by its look and by what the steps before it will do."""
    if step.intent == "check":
        return Action.CHECK, ""
    if isinstance(look, Unclear):
        if step.intent == "remove":
            return Action.DELETE, look.reason
        raise StepFailed(f"{step.title}: {look.reason}", "needs-you")
    if isinstance(look, Unreachable):
        return Action.UNREACHABLE, f"not checked ({look.reason})"
    if step.intent == "remove":
        there = isinstance(look, Found)
        return (Action.DELETE, "") if there else (Action.UNCHANGED, "already removed")
    if isinstance(look, Found):
        return (Action.CHANGE if look.differs else Action.UNCHANGED), look.reason
    if isinstance(look, Below):
        if before.get(look.missing) is Action.UNREACHABLE or (step.irreversible and step.id in ours):
            return Action.UNREACHABLE, f"not checked (depends on {look.missing}, whose state is unknown)"
        return (Action.WAIT if waits(step) else Action.CREATE), ""
    if step.irreversible and step.id in ours:
        raise StepFailed(
            f"{step.title}: the journal records this step as done, but its result is"
            f" missing{f' ({look.reason})' if look.reason else ''}. The step cannot be repeated: restore from a"
            " snapshot, or destroy the cluster first",
            "needs-you",
        )
    if look.hint and step.id in ours:
        look = Absent(f"{look.reason}. {look.hint}")
    if not waits(step):
        return Action.CREATE, look.reason
    unseen = next((name for name, action in before.items() if action is Action.UNREACHABLE), None)
    if unseen:
        return Action.UNREACHABLE, f"{look.reason} (depends on {unseen}, which was not checked)"
    return Action.WAIT, look.reason


def waits(step: Step) -> bool:
    """Says whether a step's operation has no effect of its own, but waits for something."""
    return isinstance(operation_for(step), Waiting)


def only_checks(plan: Plan) -> bool:
    """Return whether a bring-up plan has no step that could write, as for a bound cluster without stored state."""
    return plan.purpose == "bring-up" and all(map(waits, plan))


def settled_in_this_life(journal: Journal) -> frozenset[str]:
    """Return the ids of the steps that have completed since the cluster was last destroyed."""
    life = journal.life()
    return frozenset(r.step for r in journal.records() if r.life == life and r.kind in SETTLED)
