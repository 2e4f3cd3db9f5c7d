"""The steady state of every service after permanent failures.

`model.health.serving` decides whether a service is available; this module adds whether it is degraded. It is fast
enough for safety checks before each provisioning step and for interactive notebooks. It ignores load:
`simulate.verdict.outcome` adds what the users of a chain see.

A "managed" workload is Vault or a blockchain ("chain") node; its pods are never rescheduled. A `ServingGroup` is
the workloads that provide one service together. In a list of pods' machines, "" is a pod that does not run.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import combinations
from typing import TYPE_CHECKING

from meshlab.model.assumptions.scope import NODE_STATES, NODES
from meshlab.model.components import Component, LoadBalancer, RaftGroup, Workload
from meshlab.model.dependencies.paths import Instance
from meshlab.model.failover import Failover, list_unready_members, pool_by_service
from meshlab.model.health.forks import describe_missed_fork, find_missed_forks
from meshlab.model.health.serving import (
    BooleanConditions,
    control_plane_available,
    follows,
    group_ready,
    leader_available,
    list_dependency_edges,
    needs_internet,
    node_ready,
    raft_available,
    replica_hosts,
    services_available,
    storage_available,
)
from meshlab.model.health.shortages import get_chain_shortages
from meshlab.model.network.internet import cuts_off_gateway
from meshlab.model.network.reachability import network_classes
from meshlab.model.platform.pod_replacement import REASONS, find_failover_blocker
from meshlab.model.providers import list_image_nodes
from meshlab.model.resolved_design import resolve
from meshlab.model.states import State

if TYPE_CHECKING:
    from meshlab.model.platform.platform import ServingGroup
    from meshlab.model.scheduling import Placement
    from meshlab.model.topology import Topology

Cut = str | tuple[str, str]
"""A network failure: the name of a link, or two locations that are partitioned from each other."""
Stopped = Mapping[str, Collection[str]]
"""Maps each service to the running machines on which its process or pod does not serve."""


@dataclass(frozen=True)
class WorkloadState:
    """The steady state of one workload.

    `nodes` has the machine of each ready pod, and `moved` counts the rescheduled pods. `interrupted` means that the
    workload serves again only after the eviction delay or the promotion of a replica. `cause` is a key of
    `model.platform.pod_replacement.REASONS`, ``pending``, ``dependency``, ``storage``, ``no-leader``, ``other-pods``,
    ``not-ready``, ``no-internet``, ``too-slow``, ``missed-fork``, ``image-pull``, ``failed`` or empty. An `Outcome`
    adds ``overloaded`` and ``failed-requests``. `detail` describes it.
    The state is that of the workload's `ServingGroup`. The main workload of a chain's Service also has the pods and
    the cause of the others.
    """

    name: str
    state: State
    replicas: int
    nodes: tuple[str, ...]
    moved: int
    interrupted: bool
    cause: str
    detail: str

    @property
    def impact_rank(self) -> tuple[bool, bool, int, int]:
        """A sort key that is larger for a workload that is worse off."""
        return not self.state.serving, self.interrupted, self.state.severity, self.moved

    def __str__(self) -> str:
        parts = (
            f"{len(self.nodes)} of {self.replicas} pods ready",
            f"{self.moved} rescheduled" if self.moved else "",
            "down until it has failed over" if self.interrupted else "",
            self.detail,
        )
        return "; ".join(filter(None, parts))


def compute_steady_state(
    topology: Topology, down: Iterable[str], links_cut: Iterable[Cut] = ()
) -> dict[str, State]:
    """Return the steady state of every service and Raft group after the given failures.

    Parameters
    ----------
    down
        Names of components that have failed permanently: machines, hosts, zones, sites, groups, links, the overlay,
        discovery, the orchestrator, load balancers, services, workloads, Raft groups.
    links_cut
        Links by name, or pairs of sites, zones or machines that are partitioned in both directions.

    Raises
    ------
    UnknownComponent
        A name is not in the topology.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> str(compute_steady_state(reference(), {"master-1", "master-2"})["etcd"])
    'no-quorum'
    """
    return _evaluate_services(PermanentFailures(topology, down, list(links_cut)))


def compute_service_and_workload_states(
    topology: Topology, down: Collection[str], stopped: Stopped
) -> tuple[dict[str, State], tuple[WorkloadState, ...]]:
    """Return the results of `compute_steady_state` and `compute_workload_states`, with some pods `stopped`."""
    failures = PermanentFailures(topology, down, [], stopped)
    states = _evaluate_services(failures)
    applications = {workload.name for workload in topology.applications}
    for name, machines in pool_by_service(topology, stopped).items():
        if name not in applications:
            states[name] = compute_steady_state(topology, (*down, *machines))[name]
    return states, _evaluate_workloads(failures)


def _evaluate_services(failures: PermanentFailures) -> dict[str, State]:
    topology = failures.topology
    available = services_available(failures, failures.get_partition_sides)
    states: dict[str, State] = {}
    for group in topology.raft_groups:
        has_quorum = available[group.name]
        states[group.name] = _evaluate_raft_group(failures, group) if has_quorum else State.NO_QUORUM
    for service in topology.services:
        if service.name in available:
            degraded = service.role == "mesh" and not _is_fully_connected(failures)
            if needs_internet(topology, service):
                degraded = not all(failures.reaches_internet(machine.name) for machine in topology.machines)
            states[service.name] = _to_state(available[service.name], degraded)
    for endpoint in topology.get_components(LoadBalancer):
        if endpoint.name in available:
            is_dns = endpoint.technology == "dns"
            has_stale_records = is_dns and not all(map(failures.running, endpoint.targets))
            states[endpoint.name] = _to_state(available[endpoint.name], has_stale_records)
    for workload in _list_service_workloads(topology):
        states[workload.name] = _to_state(available[workload.name], failures.is_degraded(workload))
    return states


def compute_raft_state(topology: Topology, group: RaftGroup, down: Iterable[str]) -> State:
    """Return the steady state of one Raft group, without evaluating the other services."""
    failures = PermanentFailures(topology, down, [])
    return _evaluate_raft_group(failures, group) if raft_available(failures, group) else State.NO_QUORUM


def compute_workload_states(
    topology: Topology, down: Iterable[str], stopped: Stopped | None = None
) -> tuple[WorkloadState, ...]:
    """Return the steady state of each workload, with its pods and the cause.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> states = compute_workload_states(reference(), ["worker-1"])
    >>> [(state.name, state.cause) for state in states if state.cause]
    [('solana', 'local-volume')]
    """
    return _evaluate_workloads(PermanentFailures(topology, down, [], stopped))


def _evaluate_workloads(failures: PermanentFailures) -> tuple[WorkloadState, ...]:
    topology = failures.topology
    available = services_available(failures)
    workloads = _list_service_workloads(topology)
    interrupted = {
        member.name
        for group in topology.platform.groups
        if _is_interrupted(failures, group)
        for member in group.members
    }
    before_failover = failures.before_failover()
    states = []
    for workload in workloads:
        name = workload.name
        replicas = moved = 0
        ready_nodes = []
        for member in _list_covered_workloads(topology, workload):
            before, after = failures.initial_nodes_of(member), failures.get_ready_nodes(member)
            replicas += len(before)
            moved += sum(node not in ("", initial) for initial, node in zip(before, after, strict=True))
            if failures.works(member):
                ready_nodes += [node for node in after if node]
        dependencies = [dependency for _, dependency in list_dependency_edges(topology, workload)]
        waits_for_failover = available[name] and any(
            service in interrupted or not before_failover.is_connected(service)
            for service in (name, *dependencies)
        )
        cause, detail = _explain_service(failures, workload, available)
        states.append(
            WorkloadState(
                name,
                state=_to_state(available[name], failures.is_degraded(workload)),
                replicas=replicas,
                nodes=tuple(ready_nodes),
                moved=moved,
                interrupted=waits_for_failover,
                cause=cause,
                detail=detail,
            )
        )
    return tuple(states)


def _list_covered_workloads(topology: Topology, workload: Workload) -> Sequence[Workload]:
    """Return the workloads whose pods a `WorkloadState` counts."""
    group = topology.platform.get_group(workload)
    return group.members if group.chain and group.name == workload.name else (workload,)


def _is_interrupted(failures: PermanentFailures, group: ServingGroup) -> bool:
    """Return whether too few pods survive the failures themselves, or a primary does not."""
    nodes = []
    surviving_nodes = []
    for member in group.members:
        unready = failures.find_unready_replicas(member)
        for replica, node in enumerate(failures.initial_nodes_of(member)):
            nodes.append(node)
            if failures.runs_on(node) and replica not in unready:
                surviving_nodes.append(node)
    if group.needs_promotion and group.find_leader_node(nodes) not in surviving_nodes:
        return True
    return len(surviving_nodes) < group.count_required_pods(len(nodes))


def describe_worker_outage(topology: Topology, down: Iterable[str]) -> str:
    """Return why no worker is left, or an empty string. That is an outage even if the spec lists no workloads."""
    failures = PermanentFailures(topology, down, [])
    running = [worker.name for worker in topology.workers if failures.running(worker.name)]
    if topology.workers and not running:
        return "every worker is down"
    has_control_plane = any(failures.running(node.name) for node in topology.control_plane)
    if running and has_control_plane and not any(node_ready(failures, worker) for worker in running):
        return "no worker reaches the control plane"
    return ""


def find_unknown_services(
    topology: Topology, states: Mapping[str, State], workloads: Iterable[WorkloadState]
) -> tuple[str, ...]:
    """Return the services whose state could be changed by a part of the cluster that was not imported."""
    scope = resolve(topology).coverage
    if scope.reasons(NODES):
        return tuple(states)
    if scope.reasons(NODE_STATES):
        return tuple(name for name, state in states.items() if state.serving)
    if not scope.missing:
        return ()
    # Pods that were not imported may occupy the capacity that an unscheduled pod needs.
    return tuple(
        workload.name
        for workload in workloads
        if workload.state.serving and (workload.interrupted or not topology.workload(workload.name).machines)
    )


def _list_service_workloads(topology: Topology) -> list[Workload]:
    components = (topology[name] for name in topology.service_names)
    return [component for component in components if isinstance(component, Workload)]


def _explain_service(
    failures: PermanentFailures, workload: Workload, available: dict[str, bool]
) -> tuple[str, str]:
    members = _list_covered_workloads(failures.topology, workload)
    causes = [_explain_workload(failures, member, available) for member in members]
    own_causes = [(cause, detail) for cause, detail in causes if cause != "other-pods"]
    return (own_causes or causes)[0]


def _explain_workload(
    failures: PermanentFailures, workload: Workload, available: dict[str, bool]
) -> tuple[str, str]:
    topology = failures.topology
    group = topology.platform.get_group(workload)
    if not failures.works(workload):
        is_shared = group.chain and len(group.members) > 1
        return "failed", f"the workload {workload.name if is_shared else 'itself'} has failed"
    if readiness := find_missed_forks(topology).get(workload.name):
        return "missed-fork", describe_missed_fork(readiness)
    if not available[workload.name] and group_ready(failures, group):
        if not leader_available(failures, group):
            blocker = (
                "the operator is down" if failures.can_schedule else "the operator needs the Kubernetes API"
            )
            return "no-leader", f"the primary is down and no replica is promoted: {blocker}"
        for storage in topology.platform.list_storage(workload):
            if not storage_available(failures, storage):
                return "storage", f"too many of the nodes that hold {storage} are down"
        for _, dependency in reversed(list_dependency_edges(topology, workload)):
            if dependency != workload.name and not available.get(dependency):
                return "dependency", f"needs {dependency}, which is unavailable"
    if group_ready(failures, group) and failures.has_cut_off_replicas(workload):
        return "dependency", failures.pod_paths.explain(workload.name)
    if all(failures.get_ready_nodes(workload)):
        if failures.lacks_pods(workload):
            return "other-pods", "pods of other workloads that provide the same service are down"
        return "", ""
    return _explain_unready_pod(failures, workload)


def _explain_unready_pod(failures: PermanentFailures, workload: Workload) -> tuple[str, str]:
    topology = failures.topology
    if workload.is_managed:
        bound_nodes = failures.initial_nodes_of(workload)
    else:
        bound_nodes = failures.placement.nodes[workload.name]
    if lost_node := next((node for node in bound_nodes if node and not failures.running(node)), ""):
        cause = find_failover_blocker(workload) or failures.find_eviction_blocker(lost_node)
        return cause, f"{lost_node} is down and {REASONS[cause]}"
    stale_node = next((node for node in bound_nodes if node and not failures.can_serve(workload, node)), "")
    if stale_node:
        if load := get_chain_shortages(topology).stale.get((workload.name, stale_node)):
            return "too-slow", load.describe()
        if failures.reaches_internet(stale_node):
            return "too-slow", f"{stale_node} falls behind, because the remaining uplink is too slow"
        return "no-internet", f"{stale_node} cannot reach the internet, so it receives no new blocks"
    for replica in sorted(failures.find_unready_replicas(workload)):
        if node := failures.initial_nodes_of(workload)[replica]:
            return "not-ready", f"its pod on {node} is not Ready"
    if all(bound_nodes) and not failures.works(topology.registry):
        return "image-pull", f"a rescheduled pod cannot pull its image: {topology.registry.name} is down"
    reason = failures.pending_reasons.get(workload.name, "its node cannot join the cluster")
    return "pending", f"Pending: {reason}"


class PermanentFailures(BooleanConditions):
    """A cluster with permanent failures and partitions, as the availability rules of `serving` query it."""

    def __init__(
        self, topology: Topology, down: Iterable[str], cuts: list[Cut], stopped: Stopped | None = None
    ) -> None:
        self.unready_pods = stopped or {}
        self.topology = topology
        failed = set(down)
        self._stopped = {machine.name for name in failed for machine in topology.machines_in(name)}
        """The machines that are down, by themselves or with their host, zone, site or group."""
        self._failed = failed | {topology[cut].name for cut in cuts if isinstance(cut, str)}
        self._partitions = []
        for cut in cuts:
            if not isinstance(cut, str):
                sides = [{machine.name for machine in topology.machines_in(place)} for place in cut]
                self._partitions.append(tuple(sides))
        self._cuts = cuts
        self._unready_members = set(list_unready_members(topology))
        self._incomplete_groups: dict[str, bool] = {}
        self._paths: dict[tuple[str, str], bool] = {}

    def works(self, component: Component) -> bool:
        return component.name not in self._failed

    def running(self, machine: str) -> bool:
        return machine not in self._stopped

    def reaches_internet(self, machine: str) -> bool:
        return super().reaches_internet(machine) and not any(
            cuts_off_gateway(self.topology, machine, [[place] for place in cut])
            for cut in self._cuts
            if not isinstance(cut, str)
        )

    def votes(self, group: RaftGroup, member: str) -> bool:
        return (group.name, member) not in self._unready_members

    def before_failover(self) -> PermanentFailures:
        """Return the same failures before Kubernetes has reacted to them."""
        conditions = PermanentFailures(self.topology, self._failed, self._cuts, self.unready_pods)
        conditions.can_schedule = False
        return conditions

    def path(self, a: str, b: str) -> bool:
        if (a, b) not in self._paths:
            is_partitioned = any((a in x and b in y) or (b in x and a in y) for x, y in self._partitions)
            self._paths[a, b] = self._paths[b, a] = not is_partitioned and super().path(a, b)
        return self._paths[a, b]

    @cached_property
    def can_schedule(self) -> bool:
        return control_plane_available(self)

    @cached_property
    def _failover(self) -> Failover:
        return Failover(self.topology)

    @cached_property
    def _unreachable(self) -> set[str]:
        return {machine.name for machine in self.topology.machines if not node_ready(self, machine.name)}

    @cached_property
    def placement(self) -> Placement:
        if not self.can_schedule:
            return self._failover.initial
        return self._failover.reschedule(self._unreachable, self._failed)

    def find_eviction_blocker(self, node: str) -> str:
        """Return the id in `REASONS` that keeps a movable pod bound to a lost node."""
        if not self.can_schedule:
            return "control-plane"
        return "evictions-suspended" if node in self._nodes_without_evictions else "webhook"

    @cached_property
    def _nodes_without_evictions(self) -> set[str]:
        return self._failover.find_eviction_suspended_nodes(self._unreachable)

    @cached_property
    def pending_reasons(self) -> dict[str, str]:
        return {pod.workload: pod.reason for pod in self.placement.pending}

    def runs_on(self, node: str) -> bool:
        return bool(node) and self.running(node)

    def initial_nodes_of(self, workload: Workload) -> Sequence[str]:
        """Return the machine of each pod before the failures."""
        if not workload.is_managed:  # Only these are placed by the scheduler.
            return self._failover.initial.nodes[workload.name]
        joined_nodes = replica_hosts(self.topology, workload)
        return [name if name in joined_nodes else "" for name in workload.machines[: workload.replicas]]

    def nodes_of(self, component: Component) -> Sequence[str]:
        if not isinstance(component, Workload):
            return super().nodes_of(component)
        nodes = list(self.initial_nodes_of(component))
        if not component.is_managed:  # Vault and chain pods are never rescheduled.
            # A node that is only cut off does not learn of the eviction, so its pod keeps running.
            pods = zip(self._list_started_nodes(component), nodes, strict=True)
            nodes = [node or (initial if initial in self._unreachable else "") for node, initial in pods]
        for replica in self.find_unready_replicas(component):
            nodes[replica] = ""
        return nodes

    def _list_started_nodes(self, workload: Workload) -> Sequence[str]:
        """Return each pod's machine after rescheduling; empty if the pod is Pending or cannot pull its image."""
        nodes = self.placement.nodes[workload.name]
        if self.works(self.topology.registry):
            return nodes
        with_image = list_image_nodes(self.topology, workload)
        pods = zip(nodes, self.initial_nodes_of(workload), strict=True)
        return [node if node == initial or node in with_image else "" for node, initial in pods]

    def find_unready_replicas(self, workload: Workload) -> set[int]:
        """Return the pods that are not Ready, according to the spec or to an observation."""
        # `compute_service_and_workload_states` accounts for the stopped pods of Vault and the chains.
        stopped = () if workload.is_managed else self.unready_pods.get(workload.name, ())
        stated = workload.unready_replicas
        if not (stopped or stated):
            return set()
        nodes = enumerate(self.initial_nodes_of(workload))
        return {replica for replica, node in nodes if node in stopped or replica in stated}

    def list_pods(self, workload: Workload) -> list[Instance[bool]]:
        pods = []
        nodes = zip(self.initial_nodes_of(workload), self.nodes_of(workload), strict=True)
        if not self.works(workload):
            return []
        for replica, (initial, current) in enumerate(nodes):
            if current and (current == initial or initial in self._unreachable):
                pods.append(Instance((workload.name, replica), initial, self.can_serve(workload, initial)))
            if current and current != initial:
                pods.append(Instance((workload.name, replica), current, self.running(current), since=1.0))
        return pods

    def find_primary(self, group: ServingGroup) -> str:
        primary = super().find_primary(group)
        operators = self.topology.platform.list_operators(group)
        has_operator = not operators or any(group_ready(self, operator) for operator in operators)
        if not (group.needs_promotion and self.can_schedule and has_operator):
            return primary
        ready = [pod.node for pod in self.list_instances(group.members[0]) if pod.ready]
        return min(ready, key=lambda node: (node in self._unreachable, node != primary), default=primary)

    def is_endpoint(self, client_node: str, pod: Instance[bool]) -> bool:
        if not self.can_schedule:
            return True
        if client_node in self._unreachable:  # It keeps its old endpoints. Only replacements have a `since`.
            return not pod.since
        return pod.node not in self._unreachable

    def is_isolated(self, machine: str) -> bool:
        separated = {machine}
        for first, second in self._partitions:
            separated.update(second if machine in first else (), first if machine in second else ())
        if len(separated) != len(self.topology.machines):
            return False
        return len(self.topology.machines_in(self.topology.machine(machine).site)) > 1

    def has_cut_off_replicas(self, workload: Workload) -> bool:
        return not self.network_is_intact and self.pod_paths.has_cut_off_replicas(workload.name)

    def is_degraded(self, workload: Workload) -> bool:
        return self.lacks_pods(workload) or self.has_cut_off_replicas(workload)

    def get_ready_nodes(self, workload: Workload) -> list[str]:
        """Return the machine of each pod, or an empty string if the pod is not ready."""
        return [node if node and self.can_serve(workload, node) else "" for node in self.nodes_of(workload)]

    def pods_ready(self, workload: Workload, count: int) -> bool:
        return sum(map(bool, self.get_ready_nodes(workload))) >= count

    def lacks_pods(self, workload: Workload) -> bool:
        """Return whether a pod of the workload's group is not ready."""
        group = self.topology.platform.get_group(workload)
        if group.name not in self._incomplete_groups:
            self._incomplete_groups[group.name] = not all(
                self.works(member) and all(self.get_ready_nodes(member)) for member in group.members
            )
        return self._incomplete_groups[group.name]

    def get_partition_sides(self, machine: str) -> tuple[bool, ...]:
        return tuple(machine in side for partition in self._partitions for side in partition)


def _to_state(available: bool, degraded: bool) -> State:
    if not available:
        return State.DOWN
    return State.DEGRADED if degraded else State.UP


def _evaluate_raft_group(failures: PermanentFailures, group: RaftGroup) -> State:
    """Return the state of a group that has a quorum, under the possible leader that reaches the fewest voters."""
    running_voters = [
        voter for voter in group.voters if failures.running(voter) and failures.votes(group, voter)
    ]
    for leader in running_voters:
        followers = sum(follows(failures, voter, leader, group) for voter in running_voters)
        if group.quorum <= followers < len(group.voters):
            return State.DEGRADED
    return State.UP


def _is_fully_connected(failures: PermanentFailures) -> bool:
    running = (machine for machine in failures.topology.machines if failures.running(machine.name))
    classes = network_classes(failures.topology, running, failures.get_partition_sides)
    # Machines of a class have the same connectivity. Two per class also cover the paths within it.
    sample = [machine.name for members in classes for machine in members[:2]]
    return all(failures.path(a, b) for a, b in combinations(sample, 2))
