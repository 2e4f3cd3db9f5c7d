"""The rule that a dependency needs a network path.

A pod serves only if it reaches a serving replica of everything that it needs, or the primary where there is one. A
member of a quorum must also reach enough of its peers. Workloads that need each other serve unless something else
stops one of them.

The rule takes for granted that each service has enough ready pods. `model.health.serving` checks that.

`T` is a boolean, for one state of the cluster, or a symbolic formula over the states of its components. The same code
serves both, so conditions are combined with `_all_of`, `_any_of` and `_at_least` instead of ``and`` and ``or``.
"""

from collections.abc import Container, Hashable, Iterable, Sequence
from typing import NamedTuple, Protocol

from meshlab.model.components import Component, Workload
from meshlab.model.dependencies.edges import list_required_services
from meshlab.model.platform.platform import ServingGroup
from meshlab.model.topology import Topology

_MAX_FORMULA_ROUNDS = 3
"""How often a formula follows a cycle of dependencies. Booleans are followed until they no longer change."""


class Instance[T](NamedTuple):
    """A pod, Raft member or API server that has run on a machine `since` some time.

    A `replica` has two instances while a pod on a partitioned node still runs beside its replacement.
    """

    replica: Hashable
    node: str
    ready: T
    since: float = 0.0


class BrokenPath(NamedTuple):
    """The ready pod of `client` on `machine` cannot reach `service`. If the two are equal, it lacks its quorum."""

    client: str
    machine: str
    service: str

    def __str__(self) -> str:
        target = "enough of its peers" if self.service == self.client else self.service
        return f"{self.client} has no network path to {target} from {self.machine}"


class PathConditions[T](Protocol):
    """The part of `model.health.serving.Conditions` that the rule reads."""

    topology: Topology

    def all_of(self, parts: Iterable[T]) -> T: ...
    def at_least(self, k: int, parts: Iterable[T]) -> T: ...
    def pod_path(self, a: str, b: str) -> T: ...
    def list_instances(self, component: Component) -> Sequence[Instance[T]]: ...
    def find_primary(self, group: ServingGroup) -> str: ...
    def is_endpoint(self, client_node: str, pod: Instance[T]) -> bool: ...
    def is_isolated(self, machine: str) -> bool: ...


class PodPaths[T]:
    """Evaluates the rule in one set of conditions. The methods that return lists need boolean conditions."""

    def __init__(self, conditions: PathConditions[T]) -> None:
        self._conditions = conditions
        self._topology = conditions.topology
        self._true = conditions.all_of(())
        self._false = conditions.at_least(1, ())
        self._instances: dict[str, Sequence[Instance[T]]] = {}
        self._targets: dict[str, Sequence[Instance[T]]] = {}
        self._needs_met: dict[str, dict[str, T]] = {}
        self._quorums: dict[tuple[str, str], T] = {}
        self._reaches: dict[str, dict[str, T]] = {}

    def is_connected(self, name: str) -> T:
        """Enough of a workload's ready pods, and its primary, reach what they need."""
        if not isinstance(self._topology[name], Workload):
            return self._true
        group = self._topology.platform.get_group(name)
        requirements = [(group.min_ready, self.get_instances(name))]
        if group.has_primary:
            requirements.append((1, self._get_targets(name)))
        return self._all_of(
            self._at_least(count, pods, [self.needs_met(name, pod.node) for pod in pods])
            for count, pods in requirements
        )

    def needs_met(self, name: str, machine: str) -> T:
        """The pods of a workload on a machine reach everything that they need."""
        if name not in self._needs_met:
            self._solve(name)
        return self._needs_met[name].get(machine, self._true)

    def has_cut_off_replicas(self, name: str) -> bool:
        """Return whether a replica is ready, but does not serve for lack of a path."""
        ready = [pod for pod in self.get_instances(name) if pod.ready]
        serving = {pod.replica for pod in ready if self.needs_met(name, pod.node)}
        return any(pod.replica not in serving for pod in ready)

    def list_usable_nodes(self, machine: str, service: str) -> list[str]:
        """Return the machine of each replica of a service that a pod on `machine` can use."""
        return [
            pod.node
            for pod in self._get_targets(service)
            if pod.ready and self._connects(machine, service, pod) and self.needs_met(service, pod.node)
        ]

    def list_broken_paths(self, name: str) -> list[BrokenPath]:
        """Return the missing paths that start at the ready pods of one workload."""
        broken = []
        for node in dict.fromkeys(pod.node for pod in self.get_instances(name) if pod.ready):
            for service in self._list_needs(name):
                ready = [pod for pod in self._get_targets(service) if pod.ready]
                if ready and not any(self._connects(node, service, pod) for pod in ready):
                    broken.append(BrokenPath(name, node, service))
            if not self._reaches_peers(name, node):
                broken.append(BrokenPath(name, node, name))
        return broken

    def explain(self, name: str) -> str:
        """Return the nearest missing path that keeps pods of a workload from serving; empty if there is none."""
        for client in filter(self.has_cut_off_replicas, reversed(self._list_servers_first(name, ()))):
            for pod in self.get_instances(client):
                if pod.ready and self._conditions.is_isolated(pod.node):
                    return f"{client} runs on {pod.node}, which is cut off from every other machine"
            if broken := self.list_broken_paths(client):
                return str(broken[0])
        return ""

    def get_instances(self, name: str) -> Sequence[Instance[T]]:
        if name not in self._instances:
            self._instances[name] = self._conditions.list_instances(self._topology[name])
        return self._instances[name]

    def _get_targets(self, name: str) -> Sequence[Instance[T]]:
        """Return the instances that take requests."""
        if name not in self._targets:
            pods = self.get_instances(name)
            if isinstance(self._topology[name], Workload):
                group = self._topology.platform.get_group(name)
                primary = self._conditions.find_primary(group) if group.has_primary else ""
                pods = self._prefer_node(pods, primary)
            self._targets[name] = pods
        return self._targets[name]

    def _prefer_node(self, pods: Sequence[Instance[T]], node: str) -> Sequence[Instance[T]]:
        """Return the pods on a node that may be ready, or all pods if there is none."""
        return [pod for pod in pods if pod.node == node and pod.ready != self._false] or pods

    def _list_needs(self, name: str) -> list[str]:
        component = self._topology[name]
        return list_required_services(self._topology, component) if isinstance(component, Workload) else []

    def _list_servers_first(self, name: str, skipped: Container[str]) -> list[str]:
        """Return a service and everything that it needs, in depth-first postorder."""
        order = []
        seen = {name}
        stack = [(name, iter(self._list_needs(name)))]
        while stack:
            client, needs = stack[-1]
            unseen = (service for service in needs if service not in seen and service not in skipped)
            if service := next(unseen, ""):
                seen.add(service)
                stack.append((service, iter(self._list_needs(service))))
            else:
                stack.pop()
                order.append(client)
        return order

    def _solve(self, name: str) -> None:
        """Assume that every pod serves, then withdraw those that lack a path."""
        order = self._list_servers_first(name, self._needs_met)
        position = {client: i for i, client in enumerate(order)}
        has_cycle = any(
            position.get(service, -1) >= position[client]
            for client in order
            for service in self._list_needs(client)
        )
        self._needs_met |= {client: {} for client in order}
        rounds = 0
        while isinstance(self._true, bool) or rounds < _MAX_FORMULA_ROUNDS:
            changed = [client for client in order if self._update(client)]
            if not (has_cycle and changed):
                break
            rounds += 1

    def _update(self, name: str) -> bool:
        """Evaluate the pods of one workload again, and return whether any has changed."""
        workload = self._topology[name]
        if not isinstance(workload, Workload):
            return False
        needs = self._list_needs(name)
        needs_met = {}
        for node in dict.fromkeys(pod.node for pod in self.get_instances(name)):
            # A blockchain node's peers and clients are outside the cluster.
            if not workload.is_managed and self._conditions.is_isolated(node):
                needs_met[node] = self._false
            else:
                services = (self._reaches_service(node, service) for service in needs)
                needs_met[node] = self._all_of([self._reaches_peers(name, node), *services])
        has_changed = not isinstance(self._true, bool) or needs_met != self._needs_met[name]
        self._needs_met[name] = needs_met
        self._reaches.pop(name, None)
        return has_changed

    def _reaches_service(self, node: str, service: str) -> T:
        by_node = self._reaches.setdefault(service, {})
        if node not in by_node:
            pods = self._get_targets(service)
            if getattr(self._topology[service], "controller", "") == "daemonset":
                pods = self._prefer_node(pods, node)
            usable = [
                self._all_of([self._connects(node, service, pod), self.needs_met(service, pod.node)])
                for pod in pods
            ]
            by_node[node] = self._at_least(1, pods, usable)
        return by_node[node]

    def _reaches_peers(self, name: str, node: str) -> T:
        group = self._topology.platform.get_group(name)
        if not group.needs_peers:
            return self._true

        def can_follow(leader: Instance[T]) -> T:
            if leader.node == node:
                return self._reaches_quorum(name, node)
            path = self._conditions.pod_path(node, leader.node)
            return self._all_of([leader.ready, path, self._reaches_quorum(name, leader.node)])

        # A follower needs only the leader, so the peers need not all reach each other.
        return self._any_of(can_follow(leader) for leader in self.get_instances(name))

    def _reaches_quorum(self, name: str, node: str) -> T:
        if (name, node) not in self._quorums:
            pods = self.get_instances(name)
            paths = [self._conditions.pod_path(node, pod.node) for pod in pods]
            self._quorums[name, node] = self._at_least(
                self._topology.platform.get_group(name).min_ready, pods, paths
            )
        return self._quorums[name, node]

    def _connects(self, node: str, service: str, pod: Instance[T]) -> T:
        if isinstance(self._topology[service], Workload) and not self._conditions.is_endpoint(node, pod):
            return self._false
        return self._conditions.pod_path(node, pod.node)

    def _at_least(self, count: int, pods: Sequence[Instance[T]], usable: Sequence[T]) -> T:
        """`count` replicas have a pod that is ready and usable."""
        all_usable = self._all_of(usable)
        if len(set(usable)) <= 1:  # Which pods are ready does not matter then, and the formula stays small.
            return all_usable
        by_replica: dict[Hashable, list[T]] = {}
        for pod, is_usable in zip(pods, usable, strict=True):
            by_replica.setdefault(pod.replica, []).append(self._all_of([pod.ready, is_usable]))
        replicas = map(self._any_of, by_replica.values())
        enough = self._any_of(replicas) if count == 1 else self._conditions.at_least(count, replicas)
        return self._any_of([all_usable, enough])

    def _all_of(self, parts: Iterable[T]) -> T:
        distinct = dict.fromkeys(parts)
        distinct.pop(self._true, None)
        if len(distinct) <= 1:
            return next(iter(distinct), self._true)
        return self._false if self._false in distinct else self._conditions.all_of(distinct)

    def _any_of(self, parts: Iterable[T]) -> T:
        parts = list(parts)
        return self._true if self._true in parts else self._conditions.at_least(1, parts)
