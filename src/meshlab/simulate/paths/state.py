"""The state of the cluster that a request finds: which machines run, which paths work, and which pods serve.

`SettledState` answers from the steady state after permanent failures, which `PermanentFailures` (the "conditions")
computes. `SimulatedState`, in its own module, answers from one instant of a simulation.
"""

from abc import ABC, abstractmethod
from collections.abc import Hashable, Iterable, Mapping, Sequence
from functools import cached_property, partial
from typing import Any, NamedTuple

from meshlab.base.method_cache import cache_calls
from meshlab.model import Topology
from meshlab.model.components import Component, RaftGroup, Service, Workload
from meshlab.model.dependencies.paths import PodPaths
from meshlab.model.health.serving import api_available, can_lead, node_ready, services_available
from meshlab.model.network.reachability import network_classes
from meshlab.simulate.paths.all_pairs import find_relay_routes
from meshlab.simulate.run.steady_state import PermanentFailures, Stopped


class Replica(NamedTuple):
    """One instance of a service: its machine without failures, and its machine now (empty if it does not serve)."""

    service: str
    usual: str
    current: str


class ClusterState(ABC):
    """The machines, network paths and services of a cluster at one instant."""

    topology: Topology

    @abstractmethod
    def running(self, machine: str) -> bool:
        """Return whether a machine is running."""

    @abstractmethod
    def works(self, component: Component) -> bool:
        """Return whether a component has not itself failed."""

    @abstractmethod
    def connected(self, a: str, b: str) -> bool:
        """Return whether packets pass in both directions between two machines, or would if both were running."""

    @abstractmethod
    def is_available(self, service: str) -> bool:
        """Return whether a service and all its dependencies are available."""

    @abstractmethod
    def is_active_member(self, group: RaftGroup, member: str) -> bool:
        """Return whether a voter can accept entries."""

    @abstractmethod
    def can_lead(self, group: RaftGroup, member: str) -> bool:
        """Return whether a voter may be the leader."""

    @abstractmethod
    def serves_api(self, api: Service, machine: str) -> bool:
        """Return whether the API server on a machine is ready."""

    @abstractmethod
    def place_pods(self, workload: Workload) -> Iterable[tuple[str, str]]:
        """Return each pod's initial machine and its current one, which is empty if the pod is not ready."""

    @abstractmethod
    def find_leader(self, group: RaftGroup) -> str:
        """Return the last known leader, or an empty string."""

    @abstractmethod
    def get_pod_paths(self, services: Iterable[str]) -> PodPaths[bool] | None:
        """Return which pods of these services reach what they need, or None if no path is broken."""

    def get_quorum(self, group: RaftGroup) -> int:
        return group.quorum

    def get_path_quality(self, a: str, b: str) -> tuple[float, float]:
        """Return the seconds that faults add to the direct path from a to b, and its packet loss."""
        link = self.topology.link_between(a, b)
        return 0.0, link.loss if link else 0.0

    def find_relays(self, a: str, b: str) -> tuple[str, ...]:
        """Return the machines that forward packets from a to b. KubeSpan uses none."""
        return ()

    def get_network_class(self, machine: str) -> Hashable:
        """Return a key that is equal for machines whose paths to all others have the same quality."""
        return self._network_classes[machine]

    @cached_property
    def _network_classes(self) -> dict[str, int]:
        topology = self.topology
        classes = network_classes(
            topology, topology.machines, lambda name: topology.machine(name).network_rate
        )
        return {machine.name: index for index, members in enumerate(classes) for machine in members}

    def list_leaders(self, group: RaftGroup) -> list[Replica]:
        """Return every voter, as a candidate for the leader."""
        return _list_members(group, group.voters, (self.can_lead(group, voter) for voter in group.voters))

    def list_replicas(self, component: Component) -> list[Replica]:
        """Return the instances of a machine, workload, Raft group or API service that a client can address."""
        match component:
            case Workload():
                return [
                    Replica(component.name, usual or current, current if self.works(member) else "")
                    for member in self.topology.platform.get_group(component).members
                    for usual, current in self.place_pods(member)
                    if usual or current
                ]
            case RaftGroup():
                serving = (self._follows_leader(component, voter) for voter in component.voters)
                return _list_members(component, component.voters, serving)
            case Service():
                serving = (self.serves_api(component, member) for member in component.members)
                return _list_members(component, component.members, serving)
        return _list_members(component, [component.name], [self.running(component.name)])

    def _follows_leader(self, group: RaftGroup, member: str) -> bool:
        return self.is_active_member(group, member) and any(
            self.can_lead(group, leader) and self.connected(leader, member) for leader in group.voters
        )


def _list_members(component: Component, machines: Sequence[str], serving: Iterable[bool]) -> list[Replica]:
    return [
        Replica(component.name, machine, machine if serves else "")
        for machine, serves in zip(machines, serving, strict=True)
    ]


class SettledState(ClusterState):
    """The steady state after permanent failures, as `Cluster.fail` reports it. NotReady nodes count as failed.

    `stopped` has the processes that do not serve on running machines, and `leaders` the observed Raft leaders. With
    `relayed`, machines forward packets for peers that have no direct path. `healthy` saves computing `before_failures`.
    """

    def __init__(
        self,
        topology: Topology,
        down: Iterable[str] = (),
        stopped: Stopped | None = None,
        leaders: Mapping[str, str] | None = None,
        *,
        relayed: bool = False,
        healthy: SettledState | None = None,
    ) -> None:
        self._healthy = healthy
        self.topology = topology
        self._down = tuple(topology[name].name for name in (*down, *topology.not_ready))
        self._stopped = stopped or {}
        self._leaders = leaders or {}
        self._relay_routes = find_relay_routes(PermanentFailures(topology, self._down, [])) if relayed else {}
        self.conditions = self._create_conditions(self._down, self._stopped)
        self._service_conditions: dict[str, PermanentFailures] = {}
        self._connected_classes: dict[Hashable, bool] = {}
        self._availability: dict[str, bool] = {}
        self._pods: dict[str, list[tuple[str, str]]] = {}
        self.has_contact = cache_calls(partial(node_ready, self.conditions))
        """Whether a machine runs and reaches a control-plane node."""
        self.memo: dict[Hashable, Any] = {}
        """What requests have derived from this state."""

    @cached_property
    def before_failures(self) -> SettledState:
        """The cluster as its spec describes it."""
        if self._healthy:
            return self._healthy
        has_failures = self._stopped or not set(self._down) <= set(self.topology.not_ready)
        return SettledState(self.topology) if has_failures else self

    def _create_conditions(self, down: Iterable[str], stopped: Stopped) -> PermanentFailures:
        conditions = _RelayedFailures(self.topology, down, [], stopped)
        conditions.relay_routes = self._relay_routes
        return conditions

    def _get_conditions(self, service: str) -> PermanentFailures:
        """Return the conditions of one service. A stopped process counts as a stopped machine for that service."""
        if service not in self._stopped or self.topology[service].kind == "application":
            return self.conditions
        if service not in self._service_conditions:
            down = (*self._down, *self._stopped[service])
            self._service_conditions[service] = self._create_conditions(down, {})
        return self._service_conditions[service]

    def running(self, machine: str) -> bool:
        return self.conditions.running(machine)

    def works(self, component: Component) -> bool:
        return self.conditions.works(component)

    def connected(self, a: str, b: str) -> bool:
        if a == b:
            return True
        key = (self.get_network_class(a), self.get_network_class(b))
        if key not in self._connected_classes:
            self._connected_classes[key] = self.conditions.path(a, b)
        return self._connected_classes[key]

    def get_network_class(self, machine: str) -> Hashable:
        return machine if self._relay_routes else (self._healthy or self)._network_classes[machine]

    def find_relays(self, a: str, b: str) -> tuple[str, ...]:
        return self._relay_routes.get((a, b), ())

    def is_available(self, service: str) -> bool:
        if service not in self._availability:
            self._availability |= services_available(self._get_conditions(service), only=[service])
        return self._availability[service]

    def is_active_member(self, group: RaftGroup, member: str) -> bool:
        return self._get_conditions(group.name).running(member)

    def can_lead(self, group: RaftGroup, member: str) -> bool:
        return can_lead(self._get_conditions(group.name), group, member)

    def serves_api(self, api: Service, machine: str) -> bool:
        return api_available(self._get_conditions(api.name), api, [machine])

    def place_pods(self, workload: Workload) -> Iterable[tuple[str, str]]:
        if workload.name not in self._pods:
            conditions = self._get_conditions(workload.name)
            initial, ready = conditions.initial_nodes_of(workload), conditions.get_ready_nodes(workload)
            self._pods[workload.name] = list(zip(initial, ready, strict=True))
        return self._pods[workload.name]

    def find_leader(self, group: RaftGroup) -> str:
        return self._leaders.get(group.name, "")

    def get_pod_paths(self, services: Iterable[str]) -> PodPaths[bool] | None:
        return None if self.conditions.network_is_intact else self.conditions.pod_paths


class _RelayedFailures(PermanentFailures):
    """Permanent failures in a mesh where the pairs in `relay_routes` have an indirect path."""

    relay_routes: dict[tuple[str, str], tuple[str, ...]]

    def path(self, a: str, b: str) -> bool:
        return (a, b) in self.relay_routes or super().path(a, b)
