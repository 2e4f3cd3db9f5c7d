"""The details of each component and pool, which the interactive diagram shows on hover."""

from meshlab.base.messages.sanitize import format_count, join_truncated
from meshlab.base.units import humanize_bandwidth, humanize_size
from meshlab.model import Component, Link, Machine, RaftGroup, Site, Zone
from meshlab.model.components import Host, LoadBalancer, Uplink, Workload
from meshlab.simulate.verdict.losses import list_failed_components
from meshlab.views.topology.drawing import TopologyDrawer
from meshlab.views.topology.links import describe_link
from meshlab.views.topology.places import describe_site_type
from meshlab.views.topology.pools import describe_hardware

_MAX_LISTED_NAMES = 6


def describe_components(drawer: TopologyDrawer) -> dict[str, list[str]]:
    """Return a title, a kind and further lines of plain text for each component and pool.

    Only names, sizes and addresses are included. Other fields, such as endpoints and patches, may hold secrets.
    """
    topology = drawer.topology
    components = (
        *topology.sites,
        *topology.zones,
        *topology.hosts,
        *topology.machines,
        *topology.links,
        *topology.get_components(Uplink),
        *topology.get_components(LoadBalancer),
        *filter(None, (topology.orchestrator, topology.discovery)),
        *topology.all_workloads,
        *(topology[name] for name in topology.service_names),
    )
    details = {component.name: [component.name, *_describe(drawer, component)] for component in components}
    for name, kind in drawer.common_causes.items():
        stopped = join_truncated(list_failed_components(topology, [name]), _MAX_LISTED_NAMES)
        details[name] = [name, kind, f"Its failure stops {stopped}"]
    for card in drawer.cards:
        if card.is_pool:
            members = join_truncated([machine.name for machine in card.machines], _MAX_LISTED_NAMES)
            details[card.name] = [card.title, f"pool in {card.machines[0].place}", card.hardware, members]
    return {name: [line for line in lines if line] for name, lines in details.items()}


def _describe(drawer: TopologyDrawer, component: Component) -> list[str]:
    match component:
        case Machine():
            return _describe_machine(drawer, component)
        case Site():
            route = component.internet_via and f"Internet via {component.internet_via}"
            return [
                describe_site_type(component),
                component.network,
                _count_machines(drawer, component),
                route,
            ]
        case Uplink():
            return [
                f"uplink of {component.site}",
                humanize_bandwidth(component.bandwidth) if component.bandwidth else "",
            ]
        case Zone():
            return [f"zone of {component.site}", component.subnet, _count_machines(drawer, component)]
        case Host():
            return ["host", _count_machines(drawer, component)]
        case Link():
            return ["link", *describe_link(component), f"MTU {component.mtu}"]
        case LoadBalancer():
            return ["load balancer", f"Targets: {join_truncated(component.targets, _MAX_LISTED_NAMES)}"]
        case RaftGroup():
            return ["Raft group", f"Voters: {', '.join(component.voters)}", f"Quorum: {component.quorum}"]
        case Workload():
            return ["workload", f"Replicas: {component.replicas}"]
    return [component.kind]


def _count_machines(drawer: TopologyDrawer, place: Component) -> str:
    return format_count(len(drawer.topology.machines_in(place.name)), "machine")


def _describe_machine(drawer: TopologyDrawer, machine: Machine) -> list[str]:
    topology = drawer.topology
    services = [group.name for group in topology.raft_groups if machine.name in group.voters]
    services += [workload.name for workload in topology.workloads if machine.name in workload.machines]
    services += drawer.placement.pods_on(machine.name) if drawer.placement else ()
    disks = ", ".join(f"{disk.name} {humanize_size(disk.size)}" for disk in machine.disks)
    return [
        f"{machine.role} node in {machine.place}" + (f", on {machine.host}" if machine.host else ""),
        describe_hardware(machine),
        f"Disks: {disks}" if disks else "",
        " · ".join(filter(None, (machine.address, "behind NAT" if machine.nat else ""))),
        f"Normally runs: {join_truncated(list(dict.fromkeys(services)), _MAX_LISTED_NAMES)}"
        if services
        else "",
    ]
