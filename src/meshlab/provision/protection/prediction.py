"""Predict how long a maintenance plan interrupts each application, from its drain preview and step durations."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from meshlab.model import Topology, Workload
from meshlab.model.platform.platform import ServingGroup
from meshlab.parameters import Parameters
from meshlab.parameters.pod_timing import PodTiming
from meshlab.provision.drain_preview import NodeDrain, preview_drains
from meshlab.provision.plan.plan import Plan
from meshlab.provision.protection.applications import count_required_pods, list_needed_groups, list_services


@dataclass(frozen=True)
class PredictedInterruption:
    """The expected effect of a plan on one application that has pods on its machines.

    Attributes
    ----------
    required
        The number of Ready pods that the application needs to serve.
    machines
        The machines whose maintenance interrupts it.
    seconds
        The total time with too few Ready pods, from median durations.
    handover_s
        The time without a primary or leader, which readiness does not show.
    """

    application: str
    replicas: int
    required: int
    machines: tuple[str, ...] = ()
    seconds: float = 0.0
    handover_s: float = 0.0


def predict_interruptions(plan: Plan, topology: Topology) -> list[PredictedInterruption]:
    """Return a prediction for each affected application, longest interruption first."""
    topology = plan.observed_topology or topology
    drains = preview_drains(plan, topology)
    if not drains:
        return []
    platform = topology.platform
    timing = PodTiming(Parameters.defaults())
    outages: dict[str, dict[tuple[str, ...], float]] = {}
    handovers: dict[str, float] = {}
    for drain in drains:
        stopped = {platform.get_group(name).name for name in drain.interrupted}
        durations: dict[str, float] = {}
        for group, seconds in _iter_pod_downtimes(plan, topology, drain, timing):
            outages.setdefault(group.name, {})
            if group.name in stopped:
                durations[group.name] = max(durations.get(group.name, 0.0), seconds)
            if group.has_leader and group.profile and group.stated_leader in ("", *drain.machines):
                handovers[group.name] = group.profile.switchover
        for name in stopped:
            causes = [
                durations[cause]
                for cause in (name, *list_needed_groups(topology, name))
                if cause in durations
            ]
            # Without such a cause, it lacks Vault or a network path at least until the node returns.
            seconds = max(causes) if causes else _estimate_node_downtime(plan, drain)
            outages.setdefault(name, {})[drain.machines] = seconds
    predictions = [
        PredictedInterruption(
            group.name,
            group.replicas,
            count_required_pods(topology, group),
            tuple(machine for machines in outages[group.name] for machine in machines),
            round(sum(outages[group.name].values()), 1),
            handovers.get(group.name, 0.0),
        )
        for group in list_services(topology)
        if group.name in outages
    ]
    return sorted(predictions, key=lambda prediction: (-prediction.seconds, prediction.application))


def _iter_pod_downtimes(
    plan: Plan, topology: Topology, drain: NodeDrain, timing: PodTiming
) -> Iterator[tuple[ServingGroup, float]]:
    node_downtime_s = _estimate_node_downtime(plan, drain)
    for pod in drain.pods:
        workload = topology.workload(pod.workload)
        delay_s = _estimate_move(workload, drain, timing) if pod.outcome == "moves" else node_downtime_s
        yield topology.platform.get_group(workload), delay_s + timing.draw_startup(workload)


def _estimate_move(workload: Workload, drain: NodeDrain, timing: PodTiming) -> float:
    """Return the time until a replacement pod starts. As in the simulator, a reboot terminates its pods at once."""
    waits_for_exit = workload.controller == "statefulset" or workload.has_attached_volume
    exit_s = timing.draw_exit(workload) if waits_for_exit and drain.action != "reboot" else 0.0
    return exit_s + (sum(timing.draw_volume_move(workload)) if workload.has_attached_volume else 0.0)


def _estimate_node_downtime(plan: Plan, drain: NodeDrain) -> float:
    """Return the time from a node's drain or reboot until it can run pods again."""
    first = plan[drain.steps[0]]
    if first.until:  # Omni takes the machines in turn
        return plan[first.until].duration.quantile(0.5) / len(first.effects)
    ids = [step.id for step in plan]
    ends = (f"kubernetes/uncordon-{drain.machines[0]}", f"talos/ready-{drain.machines[0]}", first.id)
    last = next(step_id for step_id in ends if step_id in ids)
    between = {first.id, last} | (plan.descendants(first.id) & plan.ancestors(last))
    return sum(plan[step_id].duration.quantile(0.5) for step_id in sorted(between))
