"""Find the workloads that stay unavailable after some nodes are lost, quickly enough to try every node in turn.

The rules are those of `model.health.serving`, applied only to the workloads that the loss affects. Nobody intervenes,
so StatefulSet pods and attached volumes wait for their node. A `ServingGroup` is the workloads that provide one service
together; a workload's own `group` is its Raft group, if it has one.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from meshlab.model.components import Component, Workload
from meshlab.model.health.serving import BooleanConditions, storage_available
from meshlab.model.platform.platform import ReplicatedStorage, ServingGroup
from meshlab.model.platform.pod_replacement import find_failover_blocker
from meshlab.model.topology import Topology


@dataclass
class _LostNodes(BooleanConditions):
    topology: Topology
    lost: Collection[str]

    def works(self, component: Component) -> bool:
        return True

    def running(self, machine: str) -> bool:
        return machine not in self.lost


class OutageFinder:
    """Holds the dependencies of one cluster. `initial_nodes` has the machine of each pod before any loss."""

    def __init__(self, topology: Topology, initial_nodes: Mapping[str, Sequence[str]]) -> None:
        self.topology = topology
        self.initial_nodes = initial_nodes
        platform = topology.platform
        self._dependents: dict[str, list[str]] = defaultdict(list)
        self._storage_users: dict[ReplicatedStorage, list[str]] = defaultdict(list)
        self._groups_by_node: dict[str, set[ServingGroup]] = defaultdict(set)
        self.ready_pods: dict[str, Counter[str]] = {}  # By workload, then by node
        for service in topology.services:
            for dependency in service.needs:
                self._dependents[dependency].append(service.name)
        for workload in topology.all_workloads:
            for dependency in topology.dependencies_of(workload):
                self._dependents[dependency].append(workload.name)
            for storage in platform.list_storage(workload):
                self._storage_users[storage].append(workload.name)
            unready = workload.unready_replicas
            self.ready_pods[workload.name] = Counter(
                node
                for replica, node in enumerate(initial_nodes[workload.name])
                if node and replica not in unready
            )
            for node in initial_nodes[workload.name]:
                self._groups_by_node[node].add(platform.get_group(workload))
        self.ready_totals = {name: pods.total() for name, pods in self.ready_pods.items()}

    def find_unavailable(
        self,
        lost: Collection[str],
        count_running: Callable[[str], int],
        also_affected: Iterable[str] = (),
        failed: Iterable[str] = (),
    ) -> set[str]:
        """Return the workloads, Raft groups and services that cannot serve.

        Parameters
        ----------
        lost
            The machines that are down.
        count_running
            Returns how many pods of a workload have a node once all that can be scheduled elsewhere are.
        also_affected
            Workloads to check although they have no pod on a lost node, such as preempted and Pending ones.
        failed
            Components that are known to be unavailable, such as etcd.
        """
        platform = self.topology.platform
        loss = _Loss(self, set(lost), count_running)
        affected = {group for node in lost for group in self._groups_by_node.get(node, ())}
        affected.update(map(platform.get_group, also_affected))
        unavailable = set(failed)
        for group in affected:
            if not loss.has_enough_pods(group) or not loss.has_leader(group):
                for member in group.members:
                    unavailable.add(member.name)
                    if member.group:
                        unavailable.add(member.group)
        conditions = _LostNodes(self.topology, lost)
        for storage, users in self._storage_users.items():
            if len(lost) > storage.tolerated_nodes and not storage_available(conditions, storage):
                unavailable.update(
                    member.name for user in users for member in platform.get_group(user).members
                )
        queue = list(unavailable)
        while queue:
            new_dependents = set(self._dependents.get(queue.pop(), ())) - unavailable
            unavailable |= new_dependents
            queue += new_dependents
        return unavailable


@dataclass
class _Loss:
    """The serving groups of a cluster after one loss."""

    finder: OutageFinder
    lost: Collection[str]
    count_running: Callable[[str], int]

    def has_enough_pods(self, group: ServingGroup, waiting: frozenset[str] = frozenset()) -> bool:
        """Return whether enough pods run. The groups in `waiting` need this one to admit their new pods."""
        topology = self.finder.topology
        ready = 0
        total = 0
        for member in group.members:
            nodes = self.finder.initial_nodes[member.name]
            total += len(nodes)
            unready = member.unready_replicas
            pods = self.finder.ready_pods[member.name]
            lost_pods = sum(pods[node] for node in pods.keys() & self.lost)
            surviving = self.finder.ready_totals[member.name] - lost_pods
            scheduled = self.count_running(member.name)
            running = max(scheduled - len(unready), min(scheduled, surviving))
            has_replacements = running > surviving
            if has_replacements and not self._can_replace_pods(member, waiting | {group.name}):
                running = surviving
            ready += running
        main = group.members[0]
        required = topology.pods_needed(main) if main.group else group.count_required_pods(total)
        return ready >= required

    def _can_replace_pods(self, workload: Workload, waiting: frozenset[str]) -> bool:
        """Return whether Kubernetes replaces a workload's lost pods, and every admission webhook can admit them."""
        if find_failover_blocker(workload):
            return False
        topology = self.finder.topology
        for server in topology.admission_webhooks_of(workload):
            group = topology.platform.get_group(server)
            if self._has_surviving_pods(group):
                continue
            if group.name in waiting or not self.has_enough_pods(group, waiting):
                return False
        return True

    def _list_nodes(self, group: ServingGroup) -> list[str]:
        return [node for member in group.members for node in self.finder.initial_nodes[member.name] if node]

    def _has_surviving_pods(self, group: ServingGroup) -> bool:
        return sum(node not in self.lost for node in self._list_nodes(group)) >= group.min_ready

    def has_leader(self, group: ServingGroup) -> bool:
        if not group.needs_promotion or group.find_leader_node(self._list_nodes(group)) not in self.lost:
            return True
        operators = self.finder.topology.platform.list_operators(group)
        return not operators or any(map(self.has_enough_pods, operators))
