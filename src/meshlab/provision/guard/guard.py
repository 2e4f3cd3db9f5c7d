"""Check steps and whole plans for quorum safety, given the topology and its current outages."""

from collections.abc import Callable, Collection, Iterable
from dataclasses import replace
from itertools import product

from meshlab.model import RaftGroup, Topology
from meshlab.provision.guard.membership import (
    QuorumImpact,
    RaftMembers,
    VoterPlacement,
    get_disrupted_components,
)
from meshlab.provision.guard.plan_evaluation import PlanEvaluator
from meshlab.provision.guard.rule import GuardVerdict, QuorumRefusal, Refused, find_refusal
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step


def _assume_no_outages() -> Iterable[str]:
    return ()


class Guard:
    """Decide whether steps can run without endangering a Raft group.

    Parameters
    ----------
    topology
        The cluster.
    read_outages
        Returns the machines, zones and sites that are down now. Called only if a step affects a voter.
    read_members
        Returns a Raft group's current members. Defaults to those in the spec.
    """

    def __init__(
        self,
        topology: Topology,
        read_outages: Callable[[], Iterable[str]] = _assume_no_outages,
        read_members: Callable[[RaftGroup], RaftMembers] = RaftMembers.from_spec,
    ) -> None:
        self.membership = VoterPlacement(topology)
        self._read_outages = read_outages
        self._read_members = read_members

    def check_step(
        self,
        step: Step,
        concurrent: Iterable[Step] = (),
        *,
        bootstrapped: Collection[str] | None = None,
        teardown: Collection[str] = (),
    ) -> QuorumRefusal | None:
        """Check a step against the current state just before it runs. Return None if it is safe.

        Parameters
        ----------
        concurrent
            The steps in flight.
        bootstrapped
            The Raft groups that exist. Defaults to all.
        teardown
            The Raft groups that the plan destroys intentionally.
        """
        groups = [
            group
            for group in self.membership.find_affected_groups(step)
            if (bootstrapped is None or group.name in bootstrapped) and group.name not in teardown
        ]
        if not groups:
            return None
        down_components = set(self._read_outages()).union(*map(get_disrupted_components, concurrent))
        for group, substep in product(groups, step.substeps):
            impact = QuorumImpact(self.membership, group, self._read_members(group), substep, down_components)
            if refusal := find_refusal(impact):
                return refusal
        return None

    def verdicts(self, plan: Plan) -> tuple[GuardVerdict, ...]:
        """Evaluate each step of a plan before it starts, considering outages and the effects of earlier steps.

        Maintenance steps are evaluated together with all steps that may overlap with them. In other plans, the
        runner serializes conflicting steps.
        """
        try:
            return PlanEvaluator(plan, self._read_members, self.membership, self._read_outages).verdicts()
        except StepFailed as error:
            if not (plan.aws_only and error.unresponsive):
                raise
            # Unlike an error, a refusal can be overridden, so the charges can always be stopped.
            return tuple(
                replace(verdict, ruling="refused", text=f"refused: {error}", margins=())
                if verdict.ruling == "safe"
                else verdict
                for verdict in Guard(self.membership.topology).verdicts(plan)
            )

    def refusals(self, plan: Plan) -> tuple[QuorumRefusal, ...]:
        """Return a refusal for each step that must not run."""
        return tuple(
            QuorumRefusal(verdict.step, verdict.group, verdict.text.removeprefix("refused: "))
            for verdict in self.verdicts(plan)
            if verdict.ruling == "refused"
        )

    def require_safe(self, plan: Plan) -> None:
        """Raise `Refused` if any step of the plan is refused."""
        refusals = self.refusals(plan)
        if refusals:
            reasons = "\n".join(f"  {refusal.step}: {refusal.reason}" for refusal in refusals)
            raise Refused(f"refused:\n{reasons}\nto proceed despite the risk, type: override {plan.short}")
