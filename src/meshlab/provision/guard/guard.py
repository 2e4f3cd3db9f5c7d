"""The guard: judges steps, and whole plans, by the model of the cluster and what is down in it now."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import replace

from meshlab.model import RaftGroup, Topology
from meshlab.provision.guard.case import Case
from meshlab.provision.guard.course import Course
from meshlab.provision.guard.membership import Members, Membership, disturbed
from meshlab.provision.guard.rule import Refusal, Refused, Verdict, refusal
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.outcome import StepFailed


def _nobody() -> Iterable[str]:
    return ()


class Guard:
    """Judges steps against the model of the cluster and what is down in it already.

    Parameters
    ----------
    topology
        The cluster as it stands.
    down
        Asked each time a step touches a voter: the components that are down now (machines, zones, sites).
    members
        Asked likewise, per raft group: who is in it now. Without it, the members are those of the spec.
    """

    def __init__(
        self,
        topology: Topology,
        down: Callable[[], Iterable[str]] = _nobody,
        members: Callable[[RaftGroup], Members] = Members.as_planned,
    ) -> None:
        self.membership = Membership(topology)
        self._down = down
        self._members = members

    def judge(
        self,
        step: Step,
        beside: Iterable[Step] = (),
        *,
        exist: Collection[str] | None = None,
        declared: Collection[str] = (),
    ) -> Refusal | None:
        """Judges one step just before it runs, asking what is down now.

        Parameters
        ----------
        beside
            The steps in flight.
        exist
            The raft groups that are founded; None: all.
        declared
            The raft groups that the plan means to give up.
        """
        groups = [
            group
            for group in self.membership.touched(step)
            if (exist is None or group.name in exist) and group.name not in declared
        ]
        if not groups:
            return None
        return self._refusal(step, set(self._down()).union(*(disturbed(other) for other in beside)), groups)

    def verdicts(self, plan: Plan) -> tuple[Verdict, ...]:
        """Judges a whole plan before it starts: each step with what is down, what was done, what may be in flight.

        In a bring-up the runner takes steps that together would endanger a group one after the other; the steps
        of other plans are judged with all that may be in flight beside them.
        """
        try:
            return Course(plan, self._case, self.membership, self._down).verdicts()
        except StepFailed as error:
            if not (plan.aws_only and error.silent):
                raise
            # Unlike an error, a refusal can be overridden, so the charges can always be stopped.
            return tuple(
                replace(one, ruling="refused", text=f"refused: {error}", margins=())
                if one.ruling == "safe"
                else one
                for one in Guard(self.membership.topology).verdicts(plan)
            )

    def refusals(self, plan: Plan) -> tuple[Refusal, ...]:
        """Gives the steps of a plan that must not run."""
        return tuple(
            Refusal(v.step, v.group, v.text.removeprefix("refused: "))
            for v in self.verdicts(plan)
            if v.ruling == "refused"
        )

    def insist(self, plan: Plan) -> None:
        """Lets a plan pass, or says why not.

        Raises
        ------
        Refused
            At least one step is refused.
        """
        refusals = self.refusals(plan)
        if refusals:
            reasons = "\n".join(f"  {refusal.step}: {refusal.reason}" for refusal in refusals)
            raise Refused(f"refused:\n{reasons}\nto proceed despite the risk, type: override {plan.short}")

    def _refusal(self, step: Step, down: Collection[str], groups: Iterable[RaftGroup]) -> Refusal | None:
        found = (refusal(self._case(turn, down, group)) for group in groups for turn in step.turns)
        return next((refused for refused in found if refused), None)

    def _case(self, step: Step, down: Collection[str], group: RaftGroup) -> Case:
        return Case(self.membership, group, self._members(group), step, down)
