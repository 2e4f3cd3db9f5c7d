"""The course of a plan for the raft groups: which exist, which it gives up, and what is down before each step."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import replace

from meshlab.model import RaftGroup, Topology
from meshlab.provision.guard.case import Case
from meshlab.provision.guard.membership import Members, Membership, after, disturbed, raft_groups, resealed
from meshlab.provision.guard.risk import margin
from meshlab.provision.guard.rule import Ruling, Verdict, joined, refusal, ruling_label
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.operations import OPERATIONS

Cases = Callable[[Step, Collection[str], RaftGroup], Case]
"""Gives what a step does to a raft group while some components are down."""


def founders(plan: Plan, topology: Topology) -> dict[str, str]:
    """Gives, by raft group, the step of a bring-up that founds it; a group that no step founds is there already."""
    if plan.purpose != "bring-up":
        return {}
    by_engine = {_founds(step): step.id for step in plan if _founds(step)}
    return {
        group.name: by_engine[group.engine] for group in raft_groups(topology) if group.engine in by_engine
    }


def _founds(step: Step) -> str:
    """Gives the engine of the raft group that a step founds."""
    operation = OPERATIONS.get(step.operation)
    return operation.founds if operation else ""


def founded(plan: Plan, topology: Topology, done: Collection[str] = ()) -> frozenset[str]:
    """Gives the raft groups that exist once some steps are done; one that does not exist cannot lose a quorum."""
    by_group = founders(plan, topology)
    return frozenset(
        group.name
        for group in raft_groups(topology)
        if group.name not in by_group
        or by_group[group.name] in done
        or plan.actions.get(by_group[group.name], Action.CREATE) is not Action.CREATE
    )


def given_up(plan: Plan, topology: Topology) -> frozenset[str]:
    """Gives the raft groups that a destroy takes away whole: losing their quorum is what was approved.

    A group of which it takes only some voters is not among them; its quorum is guarded as ever. A recovery is planned
    only where a group has no quorum, and gives up all that it touches.
    """
    if plan.purpose == "recovery":
        membership = Membership(topology)
        return frozenset(group.name for step in plan for group in membership.touched(step))
    if plan.purpose != "destroy":
        return frozenset()
    gone = {e.component for step in plan for e in step.effects if e.after is not None and not e.after.serving}

    def goes(name: str) -> bool:
        machine = topology.machine(name)
        return bool({machine.name, machine.zone, machine.site} & gone)

    return frozenset(group.name for group in raft_groups(topology) if all(map(goes, group.voters)))


def not_there_yet(plan: Plan) -> frozenset[str]:
    """Gives the components that a bring-up is still to make; they are down when it begins."""
    if plan.purpose != "bring-up":
        return frozenset()
    makes = (Action.CREATE, Action.WAIT)
    made = [step for step in plan if plan.actions.get(step.id, Action.CREATE) in makes]
    if not any(step.operation == "omni.cluster" for step in made):
        # The wait names every machine, although only one of them may be unready.
        made = [step for step in made if step.operation != "omni.running"]
    return frozenset(effect.component for step in made for effect in step.effects)


def acting(plan: Plan) -> tuple[Step, ...]:
    """Gives the steps that have an effect: one that changes nothing, or only a live setting, takes nothing down."""
    return tuple(map(plan.effective, plan.changes))


class Course:
    """What a plan does to the raft groups: what may be down before each step, and which groups may exist by then.

    Parameters
    ----------
    down
        Asked once, where a group that exists is touched: the components that are down now.
    """

    def __init__(
        self, plan: Plan, case: Cases, membership: Membership, down: Callable[[], Iterable[str]]
    ) -> None:
        self._plan = plan
        self._membership = membership
        self._case = case
        topology = membership.topology
        self._founders = founders(plan, topology)
        self._founded = founded(plan, topology)
        self._declared = given_up(plan, topology)
        self._acting = acting(plan)
        self._disturbing = {step.id: step for step in self._acting if membership.touched(step)}
        self._at_first = set(not_there_yet(plan))
        guarded = (self._there(step) for step in self._disturbing.values())
        if any(group.name not in self._declared for groups in guarded for group in groups):
            self._at_first |= set(down())

    def verdicts(self) -> tuple[Verdict, ...]:
        """Gives the verdict on each step, in the order of the plan."""
        return tuple(self._verdict(self._disturbing.get(step.id, step)) for step in self._plan)

    def _there(self, step: Step) -> tuple[RaftGroup, ...]:
        """Gives the groups that a step touches and that may exist by then: not those that are founded later only."""
        later = self._plan.descendants(step.id)
        return tuple(
            group
            for group in self._membership.touched(step)
            if group.name in self._founded or self._founders[group.name] not in later
        )

    def _down(self, step: Step) -> set[str]:
        """Gives what may be down before a step, in the worst order that the plan allows.

        That is what other steps take away, unless they come later, without what steps before it bring back.
        """
        before = self._plan.ancestors(step.id)
        later = self._plan.descendants(step.id)
        down = set(self._at_first)
        for other in self._acting:
            if other.id != step.id and other.id not in later:
                changed = after(other, down)
                down = changed if other.id in before else down | changed
        return down

    def _verdict(self, step: Step) -> Verdict:
        groups = self._membership.touched(step) if step.id in self._disturbing else ()
        if not groups:
            return Verdict(step.id, "untouched", "untouched: no voter goes down")
        there = self._there(step)
        if not there:
            names = joined(sorted(group.name for group in groups))
            return Verdict(step.id, "not-founded", f"not bootstrapped yet: {names} cannot lose quorum")
        down = self._down(step).union(*(disturbed(other) for other in self._beside(step)))
        turns = self._turns(step)
        judged = [self._by_then(step, self._case_of(turn, down, group)) for group in there for turn in turns]
        guarded = [case for case in judged if case.group.name not in self._declared]
        refused = next((found for case in guarded if (found := refusal(case))), None)
        cases = [min((c for c in judged if c.group == group), key=lambda c: len(c.left)) for group in there]
        margins = tuple(map(margin, cases))
        if refused:
            return Verdict(step.id, "refused", f"refused: {refused.reason}", refused.group, margins)
        told = [_count(case) for case in cases]
        word: Ruling = "safe" if guarded else "declared"
        return Verdict(step.id, word, f"{ruling_label(word)}: {'; '.join(told)}", there[0].name, margins)

    def _case_of(self, step: Step, down: Collection[str], group: RaftGroup) -> Case:
        """A group that is being destroyed is not contacted: it may be unreachable, and its state decides nothing."""
        if self._plan.purpose == "destroy" and group.name in self._declared:
            return Case(self._membership, group, Members.as_planned(group), step, down)
        return self._case(step, down, group)

    def _by_then(self, step: Step, case: Case) -> Case:
        """Gives a case without the sealed voters that steps before this one open."""
        opened = {name for before in self._plan.ancestors(step.id) for name in resealed(self._plan[before])}
        return replace(case, members=replace(case.members, idle=case.members.idle - opened))

    def _turns(self, step: Step) -> tuple[Step, ...]:
        """Gives a step by its turns; somebody is away for as long as they last, and not for the call alone."""
        if not step.until:
            return (step,)
        return replace(step, duration=self._plan[step.until].duration).turns

    def _beside(self, step: Step) -> Iterable[Step]:
        """Gives the steps that may be in flight with one; in a bring-up or destroy the gate lets them take turns."""
        if self._plan.purpose != "maintenance":
            return ()
        return self._membership.beside(step, self._disturbing.values(), self._plan)


def _count(case: Case) -> str:
    left = len(case.left)
    members = case.members
    lost = ", loses quorum" if left < members.quorum else ""
    alarm = f", active alarms: {', '.join(members.alarms)}" if members.alarms else ""
    return f"{case.group.name} keeps {left} of {members.size} voters, needs {members.quorum}{lost}{alarm}"
