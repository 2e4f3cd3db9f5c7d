"""The rules for when each service is available, shared by the exact availability model, sampling and the simulators.

The rules are written against the abstract `Conditions`. Evaluated with booleans, they decide one state of the
cluster. Evaluated with symbolic formulas, they yield the structure function: availability as a Boolean function
of the components' states. The formulas are monotone: a further failure never restores a service. An "engine" is a
subclass of `Conditions` for one of these uses.
"""

import re
from abc import ABC, abstractmethod
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, cached_property
from itertools import combinations, islice

from meshlab.model.components import Component, LoadBalancer, Machine, RaftGroup, Service, Workload
from meshlab.model.dependencies.edges import list_required_services
from meshlab.model.dependencies.paths import Instance, PodPaths
from meshlab.model.health.forks import find_missed_forks
from meshlab.model.health.shortages import get_chain_shortages
from meshlab.model.network.internet import Hop, get_internet_routes
from meshlab.model.network.reachability import (
    API_PORT,
    breaks_heartbeats,
    cannot_join_cluster,
    find_closed_pod_port,
    network_classes,
    path_components,
)
from meshlab.model.platform.platform import ReplicatedStorage, ServingGroup
from meshlab.model.topology import Topology
from meshlab.model.topology_cache import cache_per_topology

NO_SERVICES = (
    "The spec defines no services, so there is nothing to evaluate. Add `raft-groups`, `services` or `workloads`, "
    "for example `raft-groups: [{name: etcd, engine: etcd, voters: [MACHINE, ...]}]`."
)


class Conditions[T](ABC):
    """The elementary conditions that availability depends on, and how to combine them.

    `T` is a boolean or a symbolic formula. ``all_of(())`` stands for true and ``any_of(())`` for false.
    """

    topology: Topology

    @abstractmethod
    def works(self, component: Component) -> T:
        """The component itself has not failed."""

    @abstractmethod
    def running(self, machine: str) -> T:
        """The machine is running: neither it nor its host, zone, site or group has failed."""

    @abstractmethod
    def all_of(self, parts: Iterable[T]) -> T:
        """Every part holds."""

    @abstractmethod
    def at_least(self, k: int, parts: Iterable[T]) -> T:
        """At least `k` parts hold."""

    def any_of(self, parts: Iterable[T]) -> T:
        """At least one part holds."""
        return self.at_least(1, parts)

    def path(self, a: str, b: str) -> T:
        """The direct network path between two machines works, whether or not they are running."""
        required_components = path_components(self.topology, a, b)
        if required_components is None:
            return self.any_of(())
        hops = get_internet_routes(self.topology).list_transit_hops(self.topology.link_between(a, b))
        return self.all_of([*map(self.works, required_components), *map(self._hop_works, hops)])

    def reaches_internet(self, machine: str) -> T:
        """The route from a machine to the internet works, whether or not the machine is running."""
        hops = get_internet_routes(self.topology).hops[self.topology.machine(machine).site]
        return self.all_of(map(self._hop_works, hops))

    def _hop_works(self, hop: Hop) -> T:
        return self.any_of(map(self.works, hop))

    def can_serve(self, workload: Workload, machine: str) -> T:
        """The machine is running and, for a blockchain node, receives new blocks from the internet."""
        if not workload.is_blockchain:
            return self.running(machine)
        return self.all_of([self.running(machine), self.keeps_up(workload, machine)])

    def keeps_up(self, chain: Workload, machine: str) -> T:
        """A blockchain node's clients work, it has a route to the internet, and no disk or link is too slow."""
        shortages = get_chain_shortages(self.topology)
        if (chain.name, machine) in shortages.stale or chain.name in find_missed_forks(self.topology):
            return self.any_of(())
        hops = shortages.narrowed_hops.get(self.topology.machine(machine).site, {}).values()
        route = [self.reaches_internet(machine), *map(self._hop_works, hops)]
        return self.all_of([self.clients_work(chain), *route])

    def clients_work(self, chain: Workload) -> T:
        """No client of a chain has a fault. In a known state, such a fault is the failure of its workloads."""
        return self.all_of(())

    def nodes_of(self, component: Component) -> Sequence[str]:
        """The machines of a service; an empty string for a Pending pod. Engines add the scheduler's placement."""
        return serving_machines(self.topology, component)

    def pods_ready(self, workload: Workload, count: int) -> T:
        """At least `count` pods are ready. Engines add the rescheduling of ordinary workloads."""
        hosts = replica_hosts(self.topology, workload)
        return self.at_least(count, (self.can_serve(workload, host) for host in hosts))

    def members_ready(self, group: ServingGroup, count: int) -> T:
        """At least `count` pods are ready among those members of a group that have not failed."""
        # A member with n ready pods meets n of these conditions.
        ready_pods = (
            self.all_of([self.works(member), self.pods_ready(member, pods)])
            for member in group.members
            for pods in range(1, min(count, len(self.nodes_of(member))) + 1)
        )
        return self.at_least(count, ready_pods)

    def initial_nodes_of(self, workload: Workload) -> Sequence[str]:
        """The machine of each pod before any failure; an empty string for a Pending pod."""
        return self.nodes_of(workload)

    def promotion_time_passed(self, machine: str, group: ServingGroup) -> T:
        """The machine, if it is down, failed long enough ago for an operator to have replaced the group's leader."""
        return self.all_of(())

    def votes(self, group: RaftGroup, member: str) -> T:
        """The member's process serves, provided that its machine is running."""
        return self.all_of(())

    def pod_path(self, a: str, b: str) -> T:
        """Pods on two machines can exchange packets."""
        if a == b:
            return self.all_of(())
        key = self.network_class[a], self.network_class[b]
        if key not in self._class_paths:
            topology = self.topology
            is_closed = find_closed_pod_port(topology, topology.machine(a), topology.machine(b))
            self._class_paths[key] = self.any_of(()) if is_closed else self.path(a, b)
        return self._class_paths[key]

    @cached_property
    def _class_paths(self) -> dict[tuple[int, int], T]:
        return {}

    @cached_property
    def network_class(self) -> dict[str, int]:
        """The position of each machine's class in `network_classes`."""
        classes = network_classes(self.topology, self.topology.machines, self.get_partition_sides)
        return {machine.name: index for index, members in enumerate(classes) for machine in members}

    def get_partition_sides(self, machine: str) -> Hashable:
        """Return a key that is equal for machines that every partition treats alike."""
        return None

    @cached_property
    def network_is_intact(self) -> bool:
        """Whether pods on any two machines are certain to reach each other."""
        classes: dict[int, list[str]] = {}
        for machine, index in self.network_class.items():
            classes.setdefault(index, []).append(machine)
        sample = [machine for members in classes.values() for machine in members[:2]]
        return all(self.pod_path(a, b) == self.all_of(()) for a, b in combinations(sample, 2))

    def list_instances(self, component: Component) -> Sequence[Instance[T]]:
        """Return the pods of a workload's group, the members of a Raft group or the servers of an API."""
        match component:
            case Workload():
                members = self.topology.platform.get_group(component).members
                return [pod for member in members for pod in self.list_pods(member)]
            case RaftGroup():
                return [
                    Instance(node, node, _follows_leader(self, component, node)) for node in component.voters
                ]
            case Service(role="api"):
                return [
                    Instance(node, node, api_available(self, component, [node])) for node in component.members
                ]
        return ()

    def list_pods(self, workload: Workload) -> list[Instance[T]]:
        """Return the pods of one workload that have a machine."""
        return [
            Instance(
                (workload.name, replica),
                node,
                self.all_of([self.works(workload), self.can_serve(workload, node)]),
            )
            for replica, node in enumerate(self.nodes_of(workload))
            if node
        ]

    def find_primary(self, group: ServingGroup) -> str:
        """Return the machine of a group's primary. Engines add promotions."""
        return group.find_leader_node(
            node for member in group.members for node in self.initial_nodes_of(member)
        )

    def is_endpoint(self, client_node: str, pod: Instance[T]) -> bool:
        """Return whether kube-proxy on a machine lists a pod among the endpoints of its Service.

        The pods of a NotReady node are removed. A node that cannot reach the API keeps the endpoints that it had.
        """
        return True

    def is_isolated(self, machine: str) -> bool:
        """Return whether partitions separate a machine from all others, including some in its own site."""
        return False

    @cached_property
    def pod_paths(self) -> PodPaths[T]:
        """Which pods reach what they need."""
        return PodPaths(self)

    def is_connected(self, service: str) -> T:
        """Enough of a service's ready pods reach what they need."""
        component = self.topology[service]
        is_chain = isinstance(component, Workload) and component.is_blockchain
        if is_chain and not self.topology.dependencies_of(self.topology.workload(service)):
            return self.all_of(())  # This saves testing every path, for each state of a year.
        return self.all_of(()) if self.network_is_intact else self.pod_paths.is_connected(service)


class BooleanConditions(Conditions[bool]):
    """Conditions in one known state of the cluster."""

    def all_of(self, parts: Iterable[bool]) -> bool:
        return all(parts)

    def at_least(self, k: int, parts: Iterable[bool]) -> bool:
        return sum(islice(filter(None, parts), k)) == k


@dataclass
class HealthyCluster(BooleanConditions):
    """A cluster in which nothing has failed. `pod_nodes` has the machine of each pod, by workload."""

    topology: Topology
    pod_nodes: Mapping[str, Sequence[str]]

    def works(self, component: Component) -> bool:
        return True

    def running(self, machine: str) -> bool:
        return True

    def nodes_of(self, component: Component) -> Sequence[str]:
        return self.pod_nodes.get(component.name) or super().nodes_of(component)


def raft_available[T](conditions: Conditions[T], group: RaftGroup) -> T:
    """A running voter reaches enough other running voters for a quorum."""
    has_leader = conditions.any_of(can_lead(conditions, group, voter) for voter in group.voters)
    return conditions.all_of([_raft_software_works(conditions, group), has_leader])


def can_lead[T](conditions: Conditions[T], group: RaftGroup, voter: str) -> T:
    """The voter is running and directly reaches enough other running voters for a quorum."""
    followers = (
        conditions.all_of([follows(conditions, other, voter, group), conditions.votes(group, other)])
        for other in group.voters
        if other != voter
    )
    votes_needed = max(0, group.quorum - group.voters.count(voter))
    is_voting = [conditions.running(voter), conditions.votes(group, voter)]
    return conditions.all_of([*is_voting, conditions.at_least(votes_needed, followers)])


def follows[T](conditions: Conditions[T], member: str, leader: str, group: RaftGroup | None = None) -> T:
    """The member is running and reaches the leader, in time for the heartbeats of `group`."""
    if member == leader:
        return conditions.all_of(())
    if group and breaks_heartbeats(conditions.topology, group, member, leader):
        return conditions.any_of(())
    return conditions.all_of([conditions.running(member), conditions.path(leader, member)])


def _follows_leader[T](conditions: Conditions[T], group: RaftGroup, member: str) -> T:
    leaders = (
        conditions.all_of([can_lead(conditions, group, leader), follows(conditions, member, leader, group)])
        for leader in group.voters
    )
    return conditions.all_of([conditions.votes(group, member), conditions.any_of(leaders)])


def _raft_software_works[T](conditions: Conditions[T], group: RaftGroup) -> T:
    servers = (w for w in conditions.topology.workloads if w.role == "vault" and w.group == group.name)
    return conditions.all_of(conditions.works(part) for part in (group, *servers))


def kubernetes_api(topology: Topology) -> Service | None:
    """Return the Kubernetes API, which is the first API service."""
    return next((service for service in topology.services if service.role == "api"), None)


def find_datastore(topology: Topology, api: Service) -> RaftGroup | None:
    """Return the Raft group behind an API service.

    The first API service is the Kubernetes API, which uses etcd whether or not the spec lists it under ``needs``.
    """
    if api == kubernetes_api(topology):
        return next((group for group in topology.raft_groups if group.engine == "etcd"), None)
    return next((group for group in topology.raft_groups if group.name in api.needs), None)


def api_available[T](conditions: Conditions[T], api: Service, only: Sequence[str] | None = None) -> T:
    """The datastore has a quorum, and a server is running whose local member, if any, is part of it.

    `only` restricts the servers to those on these machines.
    """
    members = [server for server in api.members if only is None or server in only]
    group = find_datastore(conditions.topology, api)
    if group is None:
        return conditions.all_of([conditions.works(api), conditions.any_of(map(conditions.running, members))])
    options = [
        conditions.all_of([raft_available(conditions, group), conditions.running(server)])
        for server in members
        if server not in group.voters
    ]
    for leader in group.voters:
        servers = (follows(conditions, server, leader, group) for server in members if server in group.voters)
        options.append(conditions.all_of([can_lead(conditions, group, leader), conditions.any_of(servers)]))
    return conditions.all_of(
        [conditions.works(api), _raft_software_works(conditions, group), conditions.any_of(options)]
    )


def find_backend_api(topology: Topology, endpoint: LoadBalancer) -> Service | None:
    """Return the Kubernetes API if this is its endpoint, judging by the targets and the port or address."""
    api = kubernetes_api(topology)
    if api is None or not set(endpoint.targets) & set(api.members):
        return None
    url_parts = re.split(r"[/\[\]]|:\d+/?$", topology.networks.endpoint)  # One of them is the bare host.
    is_cluster_endpoint = bool(endpoint.address) and endpoint.address in url_parts
    return api if is_cluster_endpoint or API_PORT in endpoint.ports else None


def endpoint_available[T](conditions: Conditions[T], endpoint: LoadBalancer) -> T:
    """The endpoint works and a target serves: an API server, or for other traffic any running machine."""
    if api := find_backend_api(conditions.topology, endpoint):
        return conditions.all_of(
            [conditions.works(endpoint), api_available(conditions, api, endpoint.targets)]
        )
    return conditions.all_of(
        [conditions.works(endpoint), conditions.any_of(map(conditions.running, endpoint.targets))]
    )


def control_plane_available[T](conditions: Conditions[T]) -> T:
    """Pods can be evicted and scheduled. A control plane that is not in the spec is assumed to work."""
    api = kubernetes_api(conditions.topology)
    controllers = [service for service in conditions.topology.services if service.role == "controller"]
    requirements = [conditions.works(controller) for controller in controllers]
    if api is not None:
        server_sets = [api.members]
        for controller in controllers:
            # A controller uses the API server on its own node.
            local_servers = tuple(server for server in api.members if server in controller.members)
            if local_servers and local_servers not in server_sets:
                server_sets.append(local_servers)
        requirements += [api_available(conditions, api, servers) for servers in server_sets]
    return conditions.all_of(requirements)


def node_ready[T](conditions: Conditions[T], machine: str) -> T:
    """The machine is running and reaches a running API server node. Kubelets use KubePrism, not the endpoint."""
    api = kubernetes_api(conditions.topology)
    if api is None or not api.members or machine in api.members:
        return conditions.running(machine)
    paths_to_api = (follows(conditions, server, machine) for server in api.members)
    return conditions.all_of([conditions.running(machine), conditions.any_of(paths_to_api)])


def replica_hosts(topology: Topology, workload: Workload) -> list[str]:
    """Return the machines that run a replica; one that can never join the cluster runs none."""
    isolated = _find_isolated_machines(topology)
    return [name for name in workload.machines[: workload.replicas] if name not in isolated]


@cache_per_topology
def _find_isolated_machines(topology: Topology) -> frozenset[str]:
    return frozenset(machine.name for machine in topology.machines if cannot_join_cluster(topology, machine))


def workload_available[T](conditions: Conditions[T], workload: Workload) -> T:
    """Enough pods of its group are ready, one leads if need be, and their volumes work.

    Running pods need neither the control plane nor the mesh.
    """
    platform = conditions.topology.platform
    group = platform.get_group(workload)
    storage = dict.fromkeys(storage for member in group.members for storage in platform.list_storage(member))
    return conditions.all_of(
        [
            group_ready(conditions, group),
            leader_available(conditions, group),
            *(storage_available(conditions, volumes) for volumes in storage),
        ]
    )


def group_ready[T](conditions: Conditions[T], group: ServingGroup) -> T:
    """Enough pods are ready among the members of a group."""
    pod_counts = [len(conditions.nodes_of(member)) for member in group.members]
    required = group.count_required_pods(sum(pod_counts))
    if len(group.members) == 1:
        [workload] = group.members
        return conditions.all_of([conditions.works(workload), conditions.pods_ready(workload, required)])
    return conditions.members_ready(group, required)


def leader_available[T](conditions: Conditions[T], group: ServingGroup) -> T:
    """The primary's node is running, or an operator has promoted a replica. Other groups elect their own leader."""
    nodes = (node for member in group.members for node in conditions.initial_nodes_of(member))
    if not group.needs_promotion or not (leader_node := group.find_leader_node(nodes)):
        return conditions.all_of(())
    requirements = [control_plane_available(conditions), conditions.promotion_time_passed(leader_node, group)]
    if operators := conditions.topology.platform.list_operators(group):
        requirements.append(conditions.any_of(group_ready(conditions, operator) for operator in operators))
    return conditions.any_of([conditions.running(leader_node), conditions.all_of(requirements)])


def storage_available[T](conditions: Conditions[T], storage: ReplicatedStorage) -> T:
    """Too few storage nodes have failed to block a volume, wherever its copies are."""
    serves = {
        node.name: conditions.all_of(
            [conditions.running(node.name), *map(conditions.works, storage.daemons.get(node.name, ()))]
        )
        for node in storage.nodes
    }
    enough_nodes = conditions.at_least(len(serves) - storage.tolerated_nodes, serves.values())
    if not storage.tolerated_zones:
        return enough_nodes
    intact_zones = (conditions.all_of(serves[node] for node in zone) for zone in storage.zones)
    enough_zones = conditions.at_least(len(storage.zones) - storage.tolerated_zones, intact_zones)
    return conditions.any_of([enough_nodes, enough_zones])


def list_group_nodes[T](conditions: Conditions[T], component: Component) -> Sequence[str]:
    """Return the machines of a service, with those of the other workloads that provide it."""
    if not isinstance(component, Workload):
        return conditions.nodes_of(component)
    members = conditions.topology.platform.get_group(component).members
    return [node for member in members for node in conditions.nodes_of(member)]


def serving_machines(topology: Topology, component: Component) -> Sequence[str]:
    """Return the machines that the spec states for a Raft group, API service or workload."""
    match component:
        case RaftGroup():
            return component.voters
        case Service(role="api"):
            return component.members
        case Workload():
            return replica_hosts(topology, component)
    return ()


def list_dependency_edges(topology: Topology, workload: Workload) -> list[tuple[str, str]]:
    """Return each (client, service) pair that a workload depends on, directly or through other workloads."""
    edges = []
    clients = [workload]
    seen = {workload.name}
    for client in clients:
        for name in list_required_services(topology, client):
            edges.append((client.name, name))
            if name not in seen and name in topology and isinstance(dependency := topology[name], Workload):
                seen.add(name)
                clients.append(dependency)
    return edges


def workers_by_site(topology: Topology, key: Callable[[str], Hashable] | None = None) -> list[list[str]]:
    """Return, for each site that has workers, one worker of each of its `network_classes`."""
    sites: dict[str, list[str]] = {}
    for worker, *_ in network_classes(topology, topology.workers, key):
        sites.setdefault(worker.site, []).append(worker.name)
    return list(sites.values())


def mesh_available[T](conditions: Conditions[T], mesh: Service, sites: Iterable[list[str]]) -> T:
    """No site's workers are cut off from the control plane.

    At each of `sites` (see `workers_by_site`), some worker has a network path to a running control-plane node that
    itself has paths to a majority of the control plane. Only that node has to be running: a stopped worker or a
    lost etcd quorum is not a network outage, and counts against the services on those machines instead.
    """
    nodes = [machine.name for machine in conditions.topology.control_plane]
    in_majority = {}
    for node in nodes:
        reaches_majority = conditions.at_least(
            len(nodes) // 2, (conditions.path(node, peer) for peer in nodes if peer != node)
        )
        in_majority[node] = conditions.all_of([conditions.running(node), reaches_majority])
    site_conditions = [
        conditions.any_of(
            conditions.all_of([in_majority[node], conditions.path(node, worker)])
            for node in nodes
            for worker in workers
        )
        for workers in sites
    ]
    return conditions.all_of(
        [conditions.works(mesh), *(site_conditions or [conditions.any_of(in_majority.values())])]
    )


def needs_internet(topology: Topology, service: Service) -> bool:
    """Return whether a service is provided by hosted Omni. Where a self-hosted one runs is not known."""
    omni = topology.orchestrator
    return omni is not None and omni.hosted == "saas" and omni.name in service.members


def management_available[T](conditions: Conditions[T], service: Service) -> T:
    """Every member, normally just Omni, is working, and the control plane has a route to hosted Omni."""
    members = (conditions.topology[name] for name in service.members if name in conditions.topology)
    working = [conditions.running(m.name) if isinstance(m, Machine) else conditions.works(m) for m in members]
    if needs_internet(conditions.topology, service) and (nodes := conditions.topology.control_plane):
        working.append(conditions.any_of(conditions.reaches_internet(node.name) for node in nodes))
    return conditions.all_of([conditions.works(service), *working])


def services_available[T](
    conditions: Conditions[T], key: Callable[[str], Hashable] | None = None, only: Iterable[str] | None = None
) -> dict[str, T]:
    """Return the availability condition of every service, or `only` of some. `key` is as for `network_classes`."""
    topology = conditions.topology
    is_connected = cache(conditions.is_connected)

    @cache
    def available_in_isolation(name: str) -> T:
        match component := topology[name]:
            case RaftGroup():
                return raft_available(conditions, component)
            case Workload() if (main := topology.platform.get_group(component).name) != name:
                return available_in_isolation(main)
            case Workload():
                return workload_available(conditions, component)
            case LoadBalancer():
                return endpoint_available(conditions, component)
            case Service(role="api"):
                return api_available(conditions, component)
            case Service(role="mesh"):
                return mesh_available(conditions, component, workers_by_site(topology, key))
            case Service(role="management"):
                return management_available(conditions, component)
        return conditions.works(component)

    @cache
    def get_nodes(name: str) -> Sequence[str]:
        component = topology[name]
        if isinstance(component, Workload) and (main := topology.platform.get_group(component).name) != name:
            return get_nodes(main)
        return list_group_nodes(conditions, component)

    @cache
    def dependency_met(client: str, service: str) -> T:
        dependency = topology[service]
        client_nodes = get_nodes(client)
        service_nodes = get_nodes(service)
        # A DaemonSet on all of the client's nodes is ready wherever the client is; its other nodes do not matter.
        is_daemonset = (
            isinstance(dependency, Workload)
            and dependency.controller == "daemonset"
            and topology.platform.get_group(dependency).min_ready == 1
        )
        if is_daemonset and all(service_nodes) and set(service_nodes).issuperset(client_nodes):
            return conditions.works(dependency)
        return conditions.all_of([available_in_isolation(service), is_connected(service)])

    if only is None:
        covered = {*topology.service_names, *(w.name for w in topology.workloads if not w.group)}
        listed_first = (*topology.raft_groups, *topology.workloads, *topology.services)
        first_names = [component.name for component in listed_first if component.name in covered]
        only = dict.fromkeys([*first_names, *topology.service_names])
    availability = {}
    for name in only:
        component = topology[name]
        edges = list_dependency_edges(topology, component) if isinstance(component, Workload) else ()
        availability[name] = conditions.all_of(
            [available_in_isolation(name), *(dependency_met(*edge) for edge in edges), is_connected(name)]
        )
    return availability
