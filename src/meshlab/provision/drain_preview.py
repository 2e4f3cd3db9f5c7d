"""Predict the effect of a reboot, upgrade or removal on pods, node by node in plan order.

The preview starts from the running pods if they were read when the plan was made, and otherwise from the spec.
It is not part of the plan and does not affect its hash. After a blocked drain, it continues as if the blocked
pods had stayed on their node.

The simulation uses `Scheduler`, a model of kube-scheduler in which nodes and workloads are indexes. A `Pod` is the pair
(workload index, replica number). `open` marks the schedulable nodes, `where` has the node of each replica (negative if
it has none), and `homes` has the previous node of each pod that is still unscheduled.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Any, Literal, NamedTuple

from meshlab.base.messages.sanitize import join_truncated
from meshlab.model import Topology, Workload
from meshlab.model.failover import failover_assumptions, initial_placement
from meshlab.model.health.serving import HealthyCluster, list_dependency_edges
from meshlab.model.platform.budgets import find_budget
from meshlab.provision.plan.plan import Plan
from meshlab.provision.systems.kubernetes.readiness import WorkloadsRecovered
from meshlab.provision.systems.talos.rebooting import RebootMachine, UpgradeTalos

if TYPE_CHECKING:
    from meshlab.model.scheduling.scheduler import Pod, Scheduler

DrainAction = Literal["reboot", "drain", "remove"]
EvictionOutcome = Literal["blocked", "pending", "waits", "moves"]
"""`waits`: a local volume ties the pod to its node. `pending`: it is not rescheduled anywhere."""
_HEADINGS = {
    "blocked": "blocked by",
    "pending": "Pending:",
    "waits": "waiting for the node:",
    "moves": "moving:",
}
_MAX_LINES = 8


class Batch(NamedTuple):
    """Machines that go down together, and the ids of the steps that take them down."""

    steps: tuple[str, ...]
    machines: tuple[str, ...]
    action: DrainAction


@dataclass(frozen=True)
class PodOutcome:
    """The outcome for one pod. `target` is its new machine if it moves; `reason` explains why it does not."""

    workload: str
    machine: str
    outcome: EvictionOutcome
    target: str = ""
    reason: str = ""


@dataclass(frozen=True)
class NodeDrain:
    """The pods of machines that are taken down together, and the workloads that are `interrupted` meanwhile."""

    steps: tuple[str, ...]
    machines: tuple[str, ...]
    action: DrainAction
    pods: tuple[PodOutcome, ...]
    interrupted: tuple[str, ...]

    def count(self, outcome: EvictionOutcome) -> int:
        """Return the number of pods with an outcome."""
        return sum(pod.outcome == outcome for pod in self.pods)

    def to_dict(self) -> dict[str, Any]:
        """Return the entry under ``drains`` in ``meshlab plan --json``."""
        return asdict(self)

    def __str__(self) -> str:
        clauses = []
        for outcome, heading in _HEADINGS.items():
            groups = Counter((pod.workload, pod.reason) for pod in self.pods if pod.outcome == outcome)
            texts = []
            for (workload, reason), count in groups.items():
                text = f"{count} pods of {workload}" if count > 1 else workload
                texts.append(f"{text} ({reason})" if reason else text)
            if texts:
                clauses.append(f"{heading} {join_truncated(texts, 3)}")
        if self.interrupted:
            clauses.append(f"interrupts {join_truncated(self.interrupted, 5)}")
        return f"{self.action} {join_truncated(self.machines)}: {'; '.join(clauses) or 'no pods to move'}"


def preview_drains(plan: Plan, topology: Topology) -> tuple[NodeDrain, ...]:
    """Return the predicted effect of each drain and reboot. DaemonSet and static pods stay and are not listed."""
    topology = plan.observed_topology or topology
    batches = list(iter_batches(plan, topology))
    if not batches or not topology.all_workloads:
        return ()
    scheduler = initial_placement(topology).scheduler()
    drains = []
    dependents: dict[str, list[str]] = {}
    for workload in topology.all_workloads:
        for _, dependency in list_dependency_edges(topology, workload):
            dependents.setdefault(dependency, []).append(workload.name)
    for steps, machines, action in batches:
        # A step has `until` if another system, rather than meshlab, paces its effects.
        is_paced_by_meshlab = not plan[steps[0]].until
        pods, stopped_workloads = take_down(
            scheduler, topology, machines, action, paces_replicas=is_paced_by_meshlab
        )
        interrupted = list(stopped_workloads)
        for name in stopped_workloads:
            interrupted += dependents.get(topology.workload(name).group or name, ())
        drains.append(NodeDrain(steps, machines, action, pods, tuple(dict.fromkeys(interrupted))))
    return tuple(drains)


def format_drain_notices(plan: Plan, topology: Topology) -> list[str]:
    """Summarise the preview in a few lines, worst nodes first, with its assumptions."""
    topology = plan.observed_topology or topology
    source = "the running cluster" if plan.observed_topology else "the spec"
    drains = [drain for drain in preview_drains(plan, topology) if drain.pods]
    if not drains:
        return _warn_missing_waits(plan)
    drains.sort(
        key=lambda drain: (not drain.count("blocked"), not drain.count("pending"), not drain.interrupted)
    )
    total = Counter(pod.outcome for drain in drains for pod in drain.pods)
    lines = [
        f"pods, predicted from {source}: {total['moves']} moving, {total['waits']} waiting for their node, "
        f"{total['pending']} Pending, {total['blocked']} blocking a drain",
        *map(str, drains[:_MAX_LINES]),
    ]
    if len(drains) > _MAX_LINES:
        lines.append(f"{len(drains) - _MAX_LINES} more nodes are in the JSON output and in plan.drains()")
    if any(
        drain.action == "reboot" and topology.platform.get_budget(topology.workload(pod.workload))
        for drain in drains
        for pod in drain.pods
    ):
        lines.append("a reboot ignores PodDisruptionBudgets: add --drain to respect them")
    return [*lines, *failover_assumptions(topology), *_warn_missing_waits(plan)]


def _warn_missing_waits(plan: Plan) -> list[str]:
    """Warn about a reboot without a Kubernetes client, and about a resumed plan of an earlier release."""
    reboots = any(step.runs(RebootMachine, UpgradeTalos) for step in plan)
    if reboots and not WorkloadsRecovered.find_in(plan):
        return ["this plan does not wait for workloads: run it step by step, and check them after each node"]
    return []


def iter_batches(plan: Plan, topology: Topology) -> Iterator[Batch]:
    """Yield each group of machines that go down together. A drain that no uncordon follows is a removal."""
    uncordoned_nodes = plan.list_nodes("uncordon")
    machine_names = {machine.name for machine in topology.machines}
    reboots: dict[tuple[str, ...], dict[str, str]] = {}
    for step in map(plan.resolve_effects, plan.changes):
        for machine in (effect.component for effect in step.effects if effect.component in machine_names):
            if step.declaration.disruption.node_action == "drain":
                yield Batch((step.id,), (machine,), "drain" if machine in uncordoned_nodes else "remove")
            elif step.declaration.disruption.drains and step.declaration.disruption.upgrades == "talos":
                yield Batch((step.id,), (machine,), "drain")
            elif step.declaration.disruption.reboots and machine not in uncordoned_nodes:
                # Reboots with the same dependencies run together.
                reboots.setdefault(tuple(step.needs), {})[step.id] = machine
    for machine_by_step in reboots.values():
        yield Batch(tuple(machine_by_step), tuple(machine_by_step.values()), "reboot")


def take_down(
    scheduler: Scheduler,
    topology: Topology,
    machines: Sequence[str],
    action: DrainAction,
    *,
    paces_replicas: bool = True,
) -> tuple[tuple[PodOutcome, ...], list[str]]:
    """Simulate one batch going down. Return its pods, and the workloads that drop below their ready minimum.

    meshlab's drain moves the replicas of a stateful workload one by one (`paces_replicas`); Omni's does not.
    """
    cluster = scheduler.cluster
    nodes = [cluster.node_index[name] for name in machines]
    was_schedulable = scheduler.open[nodes]
    scheduler.open[nodes] = False  # Cordon the nodes.
    leaving_pods = {
        pod: node
        for node in nodes
        for pod in scheduler.pods[node]
        if _get_workload(scheduler, pod).controller not in ("daemonset", "static")
    }
    remaining_pods = dict(leaving_pods)
    stopped_workloads = set[int]()
    already_cut_off = _find_cut_off(scheduler, topology)
    displaced: dict[Pod, int] = {}
    # Each round evicts what the budgets allow, then waits for the replacements.
    while evicted := _evict_round(scheduler, topology, list(remaining_pods), action, paces_replicas):
        stopped_workloads |= _find_below_minimum(scheduler, topology, evicted)
        stopped_workloads |= _find_cut_off(scheduler, topology) - already_cut_off
        displaced = scheduler.run(evicted) | displaced
        remaining_pods = {pod: node for pod, node in remaining_pods.items() if pod not in displaced}
    stopped_workloads |= _find_below_minimum(scheduler, topology, list(displaced))
    pods = tuple(
        _classify_pod(scheduler, pod, node, pod in remaining_pods, action)
        for pod, node in (leaving_pods | displaced).items()
    )
    if action != "remove":
        scheduler.open[nodes] = was_schedulable
        # The nodes are back. Pods with a local volume return first, and then the others that found no node.
        for pod, node in leaving_pods.items():
            workload_index, _ = pod
            if pod in scheduler.homes and cluster.templates[workload_index].mobility == "none":
                scheduler.bind(pod, node)
        scheduler.run([pod for pod in displaced if pod in scheduler.homes])
    return pods, [cluster.workloads[workload_index].name for workload_index in sorted(stopped_workloads)]


def _get_workload(scheduler: Scheduler, pod: Pod) -> Workload:
    workload_index, _ = pod
    return scheduler.cluster.workloads[workload_index]


def _list_ready_nodes(scheduler: Scheduler, workload: Workload) -> list[str]:
    """Return the machine of each replica; empty for one that is unscheduled or not Ready."""
    cluster = scheduler.cluster
    unready = workload.unready_replicas
    return [
        cluster.names[node] if node >= 0 and replica not in unready else ""
        for replica, node in enumerate(scheduler.where[cluster.workload_index[workload.name]])
    ]


def _count_ready(scheduler: Scheduler, workloads: Sequence[Workload]) -> int:
    return sum(bool(node) for workload in workloads for node in _list_ready_nodes(scheduler, workload))


def _find_cut_off(scheduler: Scheduler, topology: Topology) -> set[int]:
    """Return the workloads that have too few pods with a network path to what they need."""
    if HealthyCluster(topology, {}).network_is_intact:
        return set()
    workloads = scheduler.cluster.workloads
    conditions = HealthyCluster(
        topology, {workload.name: _list_ready_nodes(scheduler, workload) for workload in workloads}
    )
    return {index for index, workload in enumerate(workloads) if not conditions.is_connected(workload.name)}


def _find_below_minimum(scheduler: Scheduler, topology: Topology, pods: Sequence[Pod]) -> set[int]:
    cluster = scheduler.cluster
    below_minimum = set()
    for workload_index in {workload_index for workload_index, _ in pods}:
        workload = cluster.workloads[workload_index]
        group = topology.platform.get_group(workload)
        if _count_ready(scheduler, group.members) < max(group.min_ready, topology.pods_needed(workload)):
            below_minimum.add(workload_index)
    return below_minimum


def _evict_round(
    scheduler: Scheduler, topology: Topology, pods: Sequence[Pod], action: DrainAction, paces_replicas: bool
) -> list[Pod]:
    evicted = []
    moving_groups = set()
    for pod in pods:
        workload = _get_workload(scheduler, pod)
        group = workload.part_of or workload.name
        if group not in moving_groups and _evict(scheduler, topology, pod, action):
            evicted.append(pod)
            if paces_replicas and action != "reboot" and workload.controller == "statefulset":
                moving_groups.add(group)
    return evicted


def _evict(scheduler: Scheduler, topology: Topology, pod: Pod, action: DrainAction) -> bool:
    """Remove a pod unless it blocks the drain, and return whether it is gone. Nothing blocks a reboot."""
    if action != "reboot":
        is_bare_pod = _get_workload(scheduler, pod).controller == "none"
        if is_bare_pod or not _budget_allows(scheduler, topology, pod):
            return False
    scheduler.remove(pod)
    return True


def _budget_allows(scheduler: Scheduler, topology: Topology, pod: Pod) -> bool:
    cluster = scheduler.cluster
    workload_index, replica = pod
    workload = cluster.workloads[workload_index]
    budget = find_budget(topology.platform, workload)
    return budget is None or budget.allows_eviction(
        _count_ready(scheduler, budget.workloads),
        budget.count_desired_pods(lambda member: len(scheduler.where[cluster.workload_index[member.name]])),
        is_ready=replica not in workload.unready_replicas,
        has_started=workload.unready_replicas.get(replica, True),
    )


def _classify_pod(
    scheduler: Scheduler, pod: Pod, source: int, blocked: bool, action: DrainAction
) -> PodOutcome:
    from meshlab.model.scheduling import Placement

    workload_index, replica = pod
    workload = scheduler.cluster.workloads[workload_index]
    names = scheduler.cluster.names
    subject = workload.name, names[source]
    if workload.controller == "none":
        return PodOutcome(
            *subject, "blocked" if blocked else "pending", reason="no controller would recreate it"
        )
    if blocked:
        return PodOutcome(*subject, "blocked", reason="its PodDisruptionBudget allows no further eviction")
    if pod not in scheduler.homes:
        return PodOutcome(*subject, "moves", target=names[scheduler.where[workload_index][replica]])
    if workload.mobility == "none":
        return PodOutcome(*subject, "pending" if action == "remove" else "waits", reason="local volume")
    pending_pod = Placement(scheduler, {pod: source}, {}).pending[0]
    return PodOutcome(*subject, "pending", reason=pending_pod.reason)
