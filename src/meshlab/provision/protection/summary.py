"""Describe the application guard's predictions before a run, and its observations afterwards."""

from collections.abc import Sequence

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.units import humanize_duration
from meshlab.model import Topology
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.preview import format_estimate
from meshlab.provision.protection.applications import (
    is_replicated_and_stateful,
    list_ready_machines,
    list_services,
)
from meshlab.provision.protection.health import list_health_checks
from meshlab.provision.protection.observation import ObservedInterruption
from meshlab.provision.protection.prediction import PredictedInterruption, predict_interruptions
from meshlab.provision.protection.rule import find_recovering
from meshlab.provision.protection.scope import find_guarded_steps

_MAX_APPLICATIONS = 8


def format_protection_notices(plan: Plan, topology: Topology) -> list[str]:
    """Return the predicted interruptions, and what the guard cannot enforce in this plan."""
    guarded_steps = find_guarded_steps(plan).values()
    declares_outage = any(step.declaration.replica.outage for step in plan)
    if not guarded_steps and not declares_outage:
        return []

    predictions = predict_interruptions(plan, topology)
    lines = [*_describe_interruptions(predictions), *_describe_risks(predictions)]
    if not guarded_steps:
        return lines

    lines += _describe_waits(plan)
    lines += _describe_required_checks(topology)
    # Within such a step, Omni goes from one machine to the next, and the guard cannot hold it back.
    paced_by_omni = {
        machine for guarded in guarded_steps if guarded.step.until for machine in guarded.machines
    }
    return lines + _warn_unprotected(plan.observed_topology or topology, paced_by_omni)


def _describe_interruptions(predictions: Sequence[PredictedInterruption]) -> list[str]:
    """Sort the applications into those that are interrupted, those that are not, and those that may be."""
    if not predictions:
        return []
    interrupted, unaffected, at_risk = [], [], []
    for prediction in predictions:
        if prediction.seconds or prediction.handover_s:
            interrupted.append(_format_prediction(prediction))
        elif prediction.risk:
            at_risk.append(prediction.application)
        else:
            unaffected.append(prediction.application)

    parts = []
    if interrupted:
        parts.append(join_truncated(interrupted, _MAX_APPLICATIONS))
    if unaffected:
        parts.append(f"none for {join_truncated(unaffected, 5)}")
    if at_risk:
        parts.append(f"possible for {join_truncated(at_risk, 5)}")
    return [f"predicted interruptions: {'; '.join(parts)}"]


def _describe_risks(predictions: Sequence[PredictedInterruption]) -> list[str]:
    """Return one line for each reason why applications can lose every replica."""
    names_by_risk: dict[str, list[str]] = {}
    for prediction in predictions:
        if prediction.risk:
            names_by_risk.setdefault(prediction.risk, []).append(prediction.application)
    return [
        f"{join_truncated(names, 5)} can lose every replica while one catches up: {risk}"
        for risk, names in names_by_risk.items()
    ]


def _describe_required_checks(topology: Topology) -> list[str]:
    required = dict.fromkeys(name for name, check in list_health_checks(topology) if not check.optional)
    if not required:
        return []
    return [f"your health checks must pass first: {join_truncated(required, 5)}"]


def _describe_waits(plan: Plan) -> list[str]:
    """Name the applications that would hold the run back, if the running pods were read."""
    topology = plan.observed_topology
    if topology is None:
        return []
    machines = (machine for guarded in find_guarded_steps(plan).values() for machine in guarded.machines)
    waits = [str(objection) for machine in machines for objection in find_recovering(topology, machine)]
    if not waits:
        return []
    return [f"the guard prevents interruptions by waiting for more Ready pods of {join_truncated(waits, 3)}"]


def _format_prediction(prediction: PredictedInterruption) -> str:
    if prediction.lasting:
        return f"{prediction.application} permanently ({join_truncated(prediction.machines, 3)})"
    if not prediction.seconds:
        return f"{prediction.application} {format_estimate(prediction.handover_s)} per leader change"
    machines = join_truncated(prediction.machines, 3)
    return f"{prediction.application} {format_estimate(prediction.seconds)} ({machines})"


def _warn_unprotected(topology: Topology, machines: set[str]) -> list[str]:
    unprotected = [
        group.name
        for group in list_services(topology)
        if is_replicated_and_stateful(group)
        and sum(machine in machines for machine in list_ready_machines(group)) > 1
        and group.members[0].role != "vault"  # The upgrade applies its budget.
        and topology.platform.get_budget(group.members[0]) is None
    ]
    if not unprotected:
        return []
    return [
        f"without a PodDisruptionBudget, Omni can take several replicas of {join_truncated(unprotected, 5)} down"
        " together: add one before approving"
    ]


def format_observed_interruptions(results: Sequence[ObservedInterruption]) -> list[str]:
    """Return a line for each of the most affected applications, with the prediction beside the observation."""
    lines = [
        f"{result.application}: {_format_downtime(result.observed_s)} observed,"
        f" {_format_downtime(result.predicted_s)} predicted; fewest Ready pods seen: {result.fewest_ready} of"
        f" {result.replicas}"
        for result in results[:_MAX_APPLICATIONS]
    ]
    if len(results) > _MAX_APPLICATIONS:
        lines.append(
            f"{len(results) - _MAX_APPLICATIONS} more applications are in the JSON output and in run.interruptions()"
        )
    if results and results[0].unobserved_s:
        lines.append(
            f"not observed for {humanize_duration(results[0].unobserved_s)}: the runner or the Kubernetes API was down"
        )
    return lines


def _format_downtime(seconds: float) -> str:
    return f"{humanize_duration(seconds)} of downtime" if seconds else "no downtime"
