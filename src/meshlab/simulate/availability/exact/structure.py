"""Express each service as a Boolean formula that is true when enough of its components work.

Reliability theory calls this the structure function. The rules themselves are defined in `model.health.serving`.

The formulas keep every pod and primary at its first location. Where that could matter, each single failure is also
evaluated by the rules of `fail`, and the formulas are made to agree.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property

from meshlab.model import Component, MachineGroup, Overlay, RaftGroup, Service, Topology, Workload
from meshlab.model.components import LoadBalancer, Uplink
from meshlab.model.dependencies.paths import Instance
from meshlab.model.failover import with_ready_pods
from meshlab.model.health.serving import (
    Conditions,
    control_plane_available,
    list_dependency_edges,
    node_ready,
    replica_hosts,
    services_available,
)
from meshlab.model.network.reachability import network_classes
from meshlab.model.platform.platform import ServingGroup
from meshlab.model.platform.pod_replacement import find_failover_blocker
from meshlab.model.site_providers import list_site_providers
from meshlab.simulate.availability.exact.rescheduling import Rescheduling
from meshlab.simulate.availability.trees.chain_recovery import list_needed_chains
from meshlab.simulate.availability.trees.client_faults import is_client_fault, list_client_faults
from meshlab.simulate.availability.trees.common_causes import (
    add_provider_outages,
    find_provider_outages,
    list_service_causes,
)
from meshlab.simulate.availability.trees.delays import (
    delay_event,
    promotion_event,
    promotion_seconds,
    replacement_seconds,
)
from meshlab.simulate.availability.trees.formula import (
    AllOf,
    Formula,
    Works,
    all_of,
    any_of,
    at_least,
    find_single_points,
    holds,
    list_events,
)
from meshlab.simulate.availability.trees.restarts import is_restart, ready_despite_restarts
from meshlab.simulate.run.steady_state import PermanentFailures

_MAX_COMBINED_NODES = 12
"""Combining link failures with those of more nodes than this makes a decision diagram too large."""
_COMMON_CAUSES = (LoadBalancer, MachineGroup, Overlay, RaftGroup, Service, Workload)


class _FormulaBuilder(Conditions[Formula]):
    def __init__(self, topology: Topology, complete: bool = False) -> None:
        """Initialise the builder. With `complete`, formulas include common causes that have no failure rate."""
        self.topology = with_ready_pods(topology)
        self.healthy = PermanentFailures(self.topology, (), [])
        self._complete = complete
        groups = (group for group in topology.get_components(MachineGroup) if complete or group.reliability)
        self._groups = {group.name: frozenset(group.machines) for group in groups}
        self._formulas: dict[Formula, Formula] = {}
        self._running: dict[str, Formula] = {}

    def works(self, component: Component) -> Formula:
        included = self._complete or component.reliability or not isinstance(component, _COMMON_CAUSES)
        # A virtual IP or DNS name has no hardware, but any other load balancer must be reported if it has no rate.
        included = included or (
            isinstance(component, LoadBalancer) and component.technology not in ("vip", "dns")
        )
        return Works(component.name) if included else AllOf(())

    def running(self, machine: str) -> Formula:
        if machine not in self._running:
            self._running[machine] = all_of(map(Works, self._list_failure_domains(machine)))
        return self._running[machine]

    def clients_work(self, chain: Workload) -> Formula:
        return all_of(map(Works, list_client_faults(self.topology, chain)))

    def _list_failure_domains(self, machine: str) -> tuple[str, ...]:
        machine_spec = self.topology.machine(machine)
        groups = (name for name, members in self._groups.items() if machine in members)
        return (
            *filter(None, (machine_spec.name, machine_spec.host, machine_spec.zone, machine_spec.site)),
            *groups,
        )

    @cached_property
    def _rescheduling(self) -> Rescheduling:
        return Rescheduling(
            self, {m.name: self._list_failure_domains(m.name) for m in self.topology.machines}
        )

    def nodes_of(self, component: Component) -> Sequence[str]:
        if isinstance(component, Workload) and not component.is_managed:  # Only these pods can move.
            return self._rescheduling.nodes[component.name]
        return super().nodes_of(component)

    def pods_ready(self, workload: Workload, count: int) -> Formula:
        if workload.planned_restarts:
            replicas = [
                (workload, host, self.can_serve(workload, host))
                for host in replica_hosts(self.topology, workload)
            ]
            return self._share(ready_despite_restarts(count, replicas))
        if workload.is_managed:  # Its pods are never rescheduled.
            return super().pods_ready(workload, count)
        return self._rescheduling.pods_ready(workload, count)

    def members_ready(self, group: ServingGroup, count: int) -> Formula:
        if not group.chain:
            return super().members_ready(group, count)
        replicas = [
            (member, host, self.all_of([self.works(member), self.can_serve(member, host)]))
            for member in group.members
            for host in replica_hosts(self.topology, member)
        ]
        return self._share(ready_despite_restarts(count, replicas))

    def promotion_time_passed(self, machine: str, group: ServingGroup) -> Formula:
        fallible_domains = (
            name for name in self._list_failure_domains(machine) if self.topology[name].reliability
        )
        seconds = promotion_seconds(group)
        return all_of(
            any_of([Works(name), Works(promotion_event(name, seconds))]) for name in fallible_domains
        )

    def list_pods(self, workload: Workload) -> list[Instance[Formula]]:
        return [
            Instance(
                pod.replica,
                pod.node,
                all_of(
                    [
                        self.works(workload),
                        self._rescheduling.pod_present(workload, pod.node),
                        self.keeps_up(workload, pod.node) if workload.is_blockchain else AllOf(()),
                    ]
                ),
                pod.since,
            )
            for pod in self.healthy.list_pods(workload)
        ]

    def find_primary(self, group: ServingGroup) -> str:
        return self.healthy.find_primary(group)

    def is_endpoint(self, client_node: str, pod: Instance[Formula]) -> bool:
        return self.healthy.is_endpoint(client_node, Instance(pod.replica, pod.node, True, pod.since))

    def is_connected(self, service: str) -> Formula:
        topology = self.topology
        services = list_involved_services(topology, service)
        if not services or self.network_is_intact:
            return AllOf(())
        nodes = {pod.node for name in services for pod in self._network_only.pod_paths.get_instances(name)}
        # Links between sites fail far more often than those within one.
        spans_sites = len({topology.machine(node).site for node in nodes}) > 1
        is_small = len(nodes if spans_sites else topology.machines) <= _MAX_COMBINED_NODES
        return (self if is_small else self._network_only).pod_paths.is_connected(service)

    @cached_property
    def _network_only(self) -> _FormulaBuilder:
        return _NetworkFormulaBuilder(self.topology, self._complete)

    def all_of(self, parts: Iterable[Formula]) -> Formula:
        return self._share(all_of(parts))

    def at_least(self, k: int, parts: Iterable[Formula]) -> Formula:
        return self._share(at_least(k, parts))

    def _share(self, formula: Formula) -> Formula:
        """Return one object for equal formulas. Comparing copies takes exponential time in their depth."""
        return self._formulas.setdefault(formula, formula)


class _NetworkFormulaBuilder(_FormulaBuilder):
    """Builds the path conditions of a cluster in which only links and the overlay fail."""

    def running(self, machine: str) -> Formula:
        return AllOf(())

    def list_pods(self, workload: Workload) -> list[Instance[Formula]]:
        return [
            Instance(pod.replica, pod.node, AllOf(()), pod.since) for pod in self.healthy.list_pods(workload)
        ]


def structure(
    topology: Topology, *, complete: bool = False, only: Iterable[str] | None = None
) -> dict[str, Formula]:
    """Return the formula of every service, keyed by service name.

    Parameters
    ----------
    complete
        Also include common causes that have no failure rate: machine groups, the overlay, and the software of a
        Raft group, service or workload. They do not change any probability, so by default they appear only where
        the spec gives them a rate. Machines, hosts, zones, sites, links and Omni always appear.
    only
        The services to return; by default all.

    Notes
    -----
    The discovery service appears in no formula, because established tunnels do not need it. The formula of a
    workload that can be rescheduled also contains the events of `trees.delays`, and that of a
    chain those of `trees.client_faults` and `trees.restarts`. Any formula
    can have those of `trees.common_causes`.

    Examples
    --------
    >>> from meshlab.simulate.availability.trees.formula import holds
    >>> from meshlab.model.spec import reference
    >>> holds(structure(reference())["mesh"], {"us-east-1--dc-1": False})
    False
    """
    builder = _FormulaBuilder(topology, complete)
    formulas = correct_single_failures(builder.healthy, services_available(builder, only=only))
    return {name: _add_common_causes(topology, name, formula) for name, formula in formulas.items()}


def _add_common_causes(topology: Topology, service: str, formula: Formula) -> Formula:
    if list_site_providers(topology):
        formula = add_provider_outages(formula, find_provider_outages(topology, list_events(formula)))
    events = list_service_causes(topology, service, list_needed_chains(topology, service))
    return all_of([formula, *map(Works, events)]) if events else formula


def control_plane_formula(topology: Topology) -> Formula:
    """Return the condition that pods can be evicted and scheduled."""
    return control_plane_available(_FormulaBuilder(topology))


def list_involved_services(topology: Topology, name: str) -> list[str]:
    """Return a workload and all that it needs; nothing if it does not depend on paths between pods."""
    workload = topology[name]
    if not isinstance(workload, Workload):
        return []
    needed = [service for _, service in list_dependency_edges(topology, workload)]
    return (
        list(dict.fromkeys([name, *needed]))
        if needed or topology.platform.get_group(name).needs_peers
        else []
    )


def correct_single_failures(
    healthy: PermanentFailures, formulas: Mapping[str, Formula]
) -> dict[str, Formula]:
    """Return the formulas with the right value for each failure of one link or failure domain."""
    topology = healthy.topology
    corrected = dict(formulas)
    clients = [name for name in formulas if list_involved_services(topology, name)]
    failures = list(_iter_relocating_failures(healthy)) if clients else []
    if not failures:
        return corrected
    events = {
        name: dict.fromkeys(list_events(formulas[name])) for name in clients if holds(formulas[name], {})
    }
    single_points = {name: find_single_points(formulas[name]) for name in events}
    for failed in failures:
        affected = [name for name in events if failed in events[name] or not topology.machines_in(failed)]
        for name, serves in services_available(
            PermanentFailures(topology, [failed], []), only=affected
        ).items():
            if not serves and failed not in single_points[name]:
                corrected[name] = all_of([corrected[name], Works(failed)])
                events[name][failed] = None
            elif serves and failed in single_points[name]:
                others = [
                    event
                    for event in events[name]
                    if event != failed and (event in topology or is_restart(event) or is_client_fault(event))
                ]
                recovered = all_of(map(Works, [*others, *_iter_delay_events(topology, name, failed)]))
                corrected[name] = any_of([corrected[name], recovered])
    return corrected


def _iter_relocating_failures(healthy: PermanentFailures) -> Iterator[str]:
    """Yield the links whose loss makes nodes NotReady and, if some path is missing anyway, the failure domains."""
    topology = healthy.topology
    nodes = [members[0].name for members in network_classes(topology, topology.workers)]
    for link in (*topology.links, *topology.get_components(Uplink)):
        state = PermanentFailures(topology, [link.name], [])
        if not healthy.network_is_intact or (
            state.can_schedule and not all(node_ready(state, node) for node in nodes)
        ):
            yield link.name
    if not healthy.network_is_intact:
        yield from (component.name for component in topology if topology.machines_in(component.name))


def _iter_delay_events(topology: Topology, name: str, failed: str) -> Iterator[str]:
    """Yield the event for the longest wait until the pods and primaries behind a workload have moved."""
    components = map(topology.__getitem__, list_involved_services(topology, name))
    workloads = [component for component in components if isinstance(component, Workload)]
    evictions = [
        replacement_seconds(workload) for workload in workloads if not find_failover_blocker(workload)
    ]
    groups = map(topology.platform.get_group, workloads)
    promotions = [promotion_seconds(group) for group in groups if group.needs_promotion]
    if topology[failed].reliability and (evictions or promotions):
        yield delay_event(failed, max(evictions)) if evictions else promotion_event(failed, max(promotions))
