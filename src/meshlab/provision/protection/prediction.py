"""Predict how long a maintenance plan interrupts each application, from its drain preview and step durations.

An application is a `ServingGroup`: the workloads that provide one service. A chain is an application of blockchain
nodes. A `NodeDrain` says what happens to the pods of the machines that one step takes down. A step with `until` only
starts a rollout, in which Omni takes the machines in turn; `until` is the id of the step that waits for its end.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace

from meshlab.model import Topology, Workload
from meshlab.model.chains.recovery import estimate_recovery
from meshlab.model.platform.chain_service import ChainService
from meshlab.model.platform.platform import ServingGroup
from meshlab.provision.drain_preview import NodeDrain, preview_drains
from meshlab.provision.plan.plan import Plan
from meshlab.provision.protection.applications import (
    count_required_pods,
    list_needed_groups,
    list_ready_machines,
    list_services,
)
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.parameters.pod_timing import PodTiming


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
    lasting
        Whether it stays down, because its data leaves with a machine. `seconds` then ends with the drain.
    risk
        Why nothing ensures that a replicated chain keeps serving; empty if something does.
    """

    application: str
    replicas: int
    required: int
    machines: tuple[str, ...] = ()
    seconds: float = 0.0
    handover_s: float = 0.0
    lasting: bool = False
    risk: str = ""


def predict_interruptions(plan: Plan, topology: Topology) -> list[PredictedInterruption]:
    """Return a prediction for each affected application, longest interruption first."""
    predictions: dict[str, PredictedInterruption] = {}
    for new in (*_predict_drains(plan, plan.observed_topology or topology), *_iter_replica_changes(plan)):
        old = predictions.get(new.application, replace(new, machines=(), seconds=0.0))
        predictions[new.application] = replace(
            old,
            machines=(*old.machines, *new.machines),
            seconds=old.seconds + new.seconds,
            lasting=old.lasting or new.lasting,
        )
    return sorted(predictions.values(), key=lambda prediction: (-prediction.seconds, prediction.application))


def _iter_replica_changes(plan: Plan) -> Iterator[PredictedInterruption]:
    """Yield the prediction of each step that restarts or stops a chain replica."""
    for step in plan:
        if outage := step.declaration.replica.outage:
            yield PredictedInterruption(
                outage.workload,
                outage.replicas,
                outage.required,
                machines=step.declaration.machines if outage.seconds else (),
                seconds=outage.seconds,
                lasting=outage.lasting,
            )


def _predict_drains(plan: Plan, topology: Topology) -> list[PredictedInterruption]:
    drains = preview_drains(plan, topology)
    if not drains:
        return []
    platform = topology.platform
    timing = PodTiming(Parameters.defaults())  # Without a random source, its draws are medians.
    # By affected application, the seconds of downtime that each drain's machines cause.
    outages: dict[str, dict[tuple[str, ...], float]] = {}
    handovers: dict[str, float] = {}
    lasting: set[str] = set()
    removed: list[str] = []
    for drain in drains:
        stopped = {platform.get_group(name).name for name in drain.interrupted}
        stopped_chains = _list_stopped_chains(topology, drain.machines, removed)
        stopped |= stopped_chains
        if drain.action == "remove":
            removed += drain.machines
            lasting |= stopped_chains
        durations: dict[str, float] = {}
        for group, seconds in _iter_pod_downtimes(plan, topology, drain, timing):
            outages.setdefault(group.name, {})
            if group.name in stopped:
                durations[group.name] = max(durations.get(group.name, 0.0), seconds)
            may_lose_leader = group.has_leader and group.stated_leader in ("", *drain.machines)
            if may_lose_leader and group.profile:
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
    risks = {}
    for chain, risk, seconds in _iter_unprotected_chains(plan, topology, drains):
        risks[chain.main.name] = risk
        if seconds and not outages.setdefault(chain.main.name, {}):
            outages[chain.main.name] = {chain.machines: seconds}
    return [
        PredictedInterruption(
            group.name,
            group.replicas,
            required=count_required_pods(topology, group),
            machines=tuple(machine for machines in outages[group.name] for machine in machines),
            seconds=round(sum(outages[group.name].values()), 1),
            handover_s=handovers.get(group.name, 0.0),
            lasting=group.name in lasting,
            risk=risks.get(group.name, ""),
        )
        for group in list_services(topology)
        if group.name in outages
    ]


def _list_stopped_chains(topology: Topology, machines: Collection[str], removed: Collection[str]) -> set[str]:
    """Return the chains that cannot spare the machines, even if a budget or the guard will hold the step back."""
    stopped = set()
    for group in list_services(topology):
        if not group.members[0].is_blockchain:
            continue
        ready = set(list_ready_machines(group)).difference(removed)
        if not ready.isdisjoint(machines) and len(ready.difference(machines)) < group.min_ready:
            stopped.add(group.name)
    return stopped


def _iter_unprotected_chains(
    plan: Plan, topology: Topology, drains: Sequence[NodeDrain]
) -> Iterator[tuple[ChainService, str, float]]:
    """Yield each replicated chain that Omni can stop, with the reason and the downtime in the worst order."""
    drains = [drain for drain in drains if plan[drain.steps[0]].until]
    if not drains:
        return
    machines = {machine for drain in drains for machine in drain.machines}
    for chain in topology.platform.chain_services:
        if len(machines.intersection(chain.machines)) < 2:
            continue
        node_s = _estimate_node_downtime(plan, drains[0])
        # The next drain starts once the node is Ready.
        overlap_s = estimate_recovery(topology, chain.main).compute_restart_s(node_s)
        has_budget = any(step.id == f"kubernetes/{chain.main.name}-budget" for step in plan)
        budget = chain.budget if has_budget else None
        if not budget or budget.count_desired_pods(chain.replica_count) < chain.needed:
            yield chain, "no PodDisruptionBudget keeps enough replicas Ready", round(overlap_s, 1)


def _iter_pod_downtimes(
    plan: Plan, topology: Topology, drain: NodeDrain, timing: PodTiming
) -> Iterator[tuple[ServingGroup, float]]:
    node_downtime_s = _estimate_node_downtime(plan, drain)
    for pod in drain.pods:
        workload = topology.workload(pod.workload)
        delay_s = _estimate_move(workload, drain, timing) if pod.outcome == "moves" else node_downtime_s
        startup_s = (
            estimate_recovery(topology, workload).compute_restart_s(delay_s)
            if workload.is_blockchain
            else timing.draw_startup(workload)
        )
        yield topology.platform.get_group(workload), delay_s + startup_s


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
    machine = drain.machines[0]
    ends = (f"kubernetes/uncordon-{machine}", f"talos/ready-{machine}", first.id)
    last = next(step_id for step_id in ends if step_id in ids)
    between = {first.id, last} | (plan.descendants(first.id) & plan.ancestors(last))
    return sum(plan[step_id].duration.quantile(0.5) for step_id in sorted(between))
