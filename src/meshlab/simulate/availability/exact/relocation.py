"""Correct the availability formulas for failures after which pods have other network paths.

The formulas keep every pod and primary at its first location. Where that could matter, each single failure is also
evaluated by the rules of `fail`, and the formulas are made to agree.
"""

from collections.abc import Iterator, Mapping

from meshlab.model import Topology, Workload
from meshlab.model.components import Uplink
from meshlab.model.health.serving import list_dependency_edges, node_ready, services_available
from meshlab.model.network.reachability import network_classes
from meshlab.model.platform.pod_replacement import find_failover_blocker
from meshlab.simulate.availability.trees.client_faults import is_client_fault
from meshlab.simulate.availability.trees.delays import (
    delay_event,
    promotion_event,
    promotion_seconds,
    replacement_seconds,
)
from meshlab.simulate.availability.trees.formula import (
    Formula,
    Works,
    all_of,
    any_of,
    find_single_points,
    holds,
    list_events,
)
from meshlab.simulate.availability.trees.restarts import is_restart
from meshlab.simulate.run.steady_state import PermanentFailures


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
