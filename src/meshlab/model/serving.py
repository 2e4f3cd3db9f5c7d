"""When each service is available: the definitions shared by the exact model, sampling and the simulators.

The rules are written against `Conditions`. With formulas as values they yield the structure function; with booleans
they decide one state of the cluster. Every rule is monotone: a further failure never restores a service.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Hashable, Iterable
from itertools import islice
from typing import Generic, TypeVar

from meshlab.model.components import Component, Link, Machine, RaftGroup, Service, Workload
from meshlab.model.meeting import never_meet, reached, stranded
from meshlab.model.topology import Topology

T = TypeVar("T")

WIREGUARD_OVERHEAD = 60
"""Bytes that WireGuard adds to a packet on IPv4: 20 IP, 8 UDP, 32 of its own."""

NO_SERVICES = (
    "The spec defines no services, so there is nothing to evaluate. Add `raft-groups`, `services` or `workloads`, "
    "for example `raft-groups: [{name: etcd, engine: etcd, voters: [MACHINE, ...]}]`."
)


class Conditions(ABC, Generic[T]):
    """The elementary conditions that availability depends on, and how to combine them."""

    topology: Topology

    @abstractmethod
    def works(self, component: Component) -> T:
        """The component itself has not failed."""

    @abstractmethod
    def running(self, machine: str) -> T:
        """The machine is running: neither it nor its zone, site or group has failed."""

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
        needed = path_components(self.topology, a, b)
        return self.any_of(()) if needed is None else self.all_of(map(self.works, needed))


class BooleanConditions(Conditions[bool]):
    """Conditions in one known state of the cluster."""

    def all_of(self, parts: Iterable[bool]) -> bool:
        return all(parts)

    def at_least(self, k: int, parts: Iterable[bool]) -> bool:
        return sum(islice(filter(None, parts), k)) == k


def exceeds_mtu(topology: Topology, link: Link) -> bool:
    """Return whether full-size tunnel packets are too large for a link."""
    return topology.overlay is not None and topology.overlay.mtu + WIREGUARD_OVERHEAD > link.mtu


def path_components(topology: Topology, a: str, b: str) -> tuple[Component, ...] | None:
    """Return the links and overlay that two machines need to communicate, or None if they never can.

    Only the direct path counts: KubeSpan does not relay through a third node.
    """
    one, two = topology.machine(a), topology.machine(b)
    local = one.site == two.site
    directions = (topology.link_between(a, b), topology.link_between(b, a))
    links = tuple({link.name: link for link in directions if link}.values())
    if never_meet(topology, one, two) or not (links or local):
        return None
    if any(exceeds_mtu(topology, link) for link in links):
        return None
    overlay = topology.overlay
    return links if overlay is None or (local and overlay.allow_down_peer_bypass) else (*links, overlay)


def network_classes(
    topology: Topology, machines: Iterable[Machine], key: Callable[[str], Hashable] | None = None
) -> list[list[Machine]]:
    """Group machines that have the same paths to all others, so that one can represent the rest.

    `key` separates further machines by name, for example those on different sides of a partition.
    """
    linked = {end for link in topology.links for end in (link.a, link.b)}
    classes: dict[Hashable, list[Machine]] = {}
    for machine in machines:
        place = machine.name if machine.name in linked else machine.place
        exposure = machine.nat if topology.overlay else reached(machine)
        classes.setdefault((place, exposure, key(machine.name) if key else None), []).append(machine)
    return list(classes.values())


def raft_available(given: Conditions[T], group: RaftGroup) -> T:
    """A running voter reaches enough other running voters for a quorum."""
    leader = given.any_of(_can_lead(given, group, voter) for voter in group.voters)
    return given.all_of([_raft_software(given, group), leader])


def _can_lead(given: Conditions[T], group: RaftGroup, voter: str) -> T:
    followers = (_follows(given, other, voter) for other in group.voters if other != voter)
    return given.all_of([given.running(voter), given.at_least(group.quorum - 1, followers)])


def _follows(given: Conditions[T], member: str, leader: str) -> T:
    return given.all_of([] if member == leader else [given.running(member), given.path(leader, member)])


def _raft_software(given: Conditions[T], group: RaftGroup) -> T:
    servers = (w for w in given.topology.workloads if w.role == "vault" and w.group == group.name)
    return given.all_of(given.works(part) for part in (group, *servers))


def datastore(topology: Topology, api: Service) -> RaftGroup | None:
    """Return the Raft group behind an API service.

    The first API service is the Kubernetes API, which uses etcd whether or not the spec lists it under ``needs``.
    """
    if api == next(service for service in topology.services if service.role == "api"):
        return next((group for group in topology.raft_groups if group.engine == "etcd"), None)
    return next((group for group in topology.raft_groups if group.name in api.needs), None)


def api_available(given: Conditions[T], api: Service) -> T:
    """The datastore has a quorum, and a server is running whose local member, if any, is part of it."""
    group = datastore(given.topology, api)
    if group is None:
        return given.all_of([given.works(api), given.any_of(map(given.running, api.members))])
    options = [
        given.all_of([raft_available(given, group), given.running(server)])
        for server in api.members
        if server not in group.voters
    ]
    for leader in group.voters:
        servers = (_follows(given, server, leader) for server in api.members if server in group.voters)
        options.append(given.all_of([_can_lead(given, group, leader), given.any_of(servers)]))
    return given.all_of([given.works(api), _raft_software(given, group), given.any_of(options)])


def replica_hosts(topology: Topology, workload: Workload) -> list[str]:
    """Return the machines that run a replica; one that can never join the cluster runs none."""
    return [m for m in workload.machines[: workload.replicas] if not stranded(topology, topology.machine(m))]


def workload_available(given: Conditions[T], workload: Workload) -> T:
    """At least one replica's machine is running. Running pods need neither the control plane nor the mesh."""
    hosts = replica_hosts(given.topology, workload)
    return given.all_of([given.works(workload), given.any_of(map(given.running, hosts))])


def workers_by_site(topology: Topology, key: Callable[[str], Hashable] | None = None) -> list[list[str]]:
    """Return, for each site that has workers, one worker of each of its `network_classes`."""
    sites: dict[str, list[str]] = {}
    for worker, *_ in network_classes(topology, topology.workers, key):
        sites.setdefault(worker.site, []).append(worker.name)
    return list(sites.values())


def mesh_available(given: Conditions[T], mesh: Service, sites: Iterable[list[str]]) -> T:
    """No site's workers are cut off from the control plane.

    At each of `sites` (see `workers_by_site`), some worker has a network path to a running control-plane node that
    itself has paths to a majority of the control plane. Only that node has to be running: a stopped worker or a
    lost etcd quorum is not a network outage, and counts against the services on those machines instead.
    """
    nodes = [machine.name for machine in given.topology.control_plane]
    in_majority = {}
    for node in nodes:
        peers = given.at_least(len(nodes) // 2, (given.path(node, peer) for peer in nodes if peer != node))
        in_majority[node] = given.all_of([given.running(node), peers])
    connected = [
        given.any_of(given.all_of([in_majority[n], given.path(n, w)]) for n in nodes for w in workers)
        for workers in sites
    ]
    return given.all_of([given.works(mesh), *(connected or [given.any_of(in_majority.values())])])


def management_available(given: Conditions[T], service: Service) -> T:
    """Every member, normally just Omni, is working."""
    members = (given.topology[name] for name in service.members if name in given.topology)
    working = (given.running(m.name) if isinstance(m, Machine) else given.works(m) for m in members)
    return given.all_of([given.works(service), *working])


def services_available(given: Conditions[T], key: Callable[[str], Hashable] | None = None) -> dict[str, T]:
    """Return the availability condition of every service, by name. `key` is as for `network_classes`."""
    topology = given.topology
    found = {group.name: raft_available(given, group) for group in topology.raft_groups}
    for workload in topology.workloads:
        if workload.role != "vault" or not workload.group:
            found[workload.name] = workload_available(given, workload)
    for service in topology.services:
        if service.role == "api":
            found[service.name] = api_available(given, service)
        elif service.role == "mesh":
            found[service.name] = mesh_available(given, service, workers_by_site(topology, key))
        elif service.role == "management":
            found[service.name] = management_available(given, service)
    return found
