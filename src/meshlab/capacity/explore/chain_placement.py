"""Add and remove the servers of blockchain replicas.

A site that gets its first server may lack an address range, a failure rate or links. These are copied from the site of
the template machine. Each assumption is recorded in the component's `gaps`, the notes on what the spec does not state.
"""

from collections.abc import Iterator
from dataclasses import replace
from ipaddress import IPv4Network, ip_network

from meshlab.capacity.explore.workers import add_worker, remove_workers
from meshlab.model import Component, Firewall, Link, Machine, Site, Topology, Workload
from meshlab.model.assumptions.gaps import without_gaps
from meshlab.model.components import Uplink, is_specified
from meshlab.model.platform.chain_names import keep_replica_names, name_replicas
from meshlab.model.scheduling import place
from meshlab.model.spec.build import default_link_name
from meshlab.model.topology import get_stated_components

_PRIVATE_RANGE = IPv4Network("10.0.0.0/8")
_FIRST_ASSUMED_BLOCK = IPv4Network("10.60.0.0/16")
_FIRST_HOST = 11


def add_server(topology: Topology, server: Machine) -> tuple[Topology, str]:
    """Add a worker like `server`, and return its name too. It joins the firewalls of the machine of that name."""
    template = topology.machine(server.name) if server.name in topology else server
    if not topology.machines_in(server.site):
        topology = _connect_site(topology, server.site, template.site)
    if not any(worker.site == server.site for worker in topology.workers):
        topology = _admit_site(topology, server.site, template.site)
    address = _find_first_address(topology, server)
    gaps = without_gaps(server, {"address"}).gaps
    site = _get_site(topology, server.site)
    has_own_range = is_specified(site, "network") and is_specified(template, "address")
    if address and not has_own_range and site.place != "aws-region":
        # It may belong to another host, so a bring-up must not contact it unconfirmed.
        gaps += ("address: not specified; the next free one of an assumed range is used",)
    return add_worker(topology, replace(server, address=address, gaps=gaps))


def with_machines(workload: Workload, machines: tuple[str, ...]) -> Workload:
    """Return a chain with one replica on each machine. The replicas that stay keep their StatefulSets' names."""
    if machines == workload.machines:
        return workload
    kept_names = {machine: name for machine, name in name_replicas(workload).items() if machine in machines}
    changed = replace(
        workload,
        machines=machines,
        replicas=len(machines) + workload.unscheduled,
        not_ready=tuple(machine for machine in workload.not_ready if machine in machines),
        replica_names=tuple(kept_names.items()) if workload.replica_names else (),
    )
    return keep_replica_names(workload, changed)


def is_idle(topology: Topology, machine: Machine) -> bool:
    """Return whether a machine is a worker that runs only what every node runs."""
    if machine.role != "worker" or any(machine.name in group.voters for group in topology.raft_groups):
        return False
    pods = map(topology.workload, place(topology).pods_on(machine.name))
    return all(pod.controller in ("daemonset", "static") for pod in pods)


def without_vacated_workers(original: Topology, design: Topology) -> Topology:
    """Return a design without the workers that have lost their last replica since `original`."""
    was_busy = {name for workload in original.workloads for name in workload.machines}
    vacated = [
        worker.name for worker in design.workers if worker.name in was_busy and is_idle(design, worker)
    ]
    return remove_workers(design, vacated) if vacated else design


def _get_site(topology: Topology, name: str) -> Site:
    site = topology[name]
    assert isinstance(site, Site)
    return site


def _find_first_address(topology: Topology, server: Machine) -> str:
    """Return the address from which a free one is searched; empty if the place has no known range."""
    if server.address:
        return server.address
    if addresses := [machine.address for machine in topology.machines_in(server.place) if machine.address]:
        return addresses[-1]
    cidr = getattr(topology[server.place], "subnet", "") or _get_site(topology, server.site).network
    if not cidr:
        return ""
    network = ip_network(cidr, strict=False)
    return str(network[min(_FIRST_HOST, network.num_addresses // 2)])


def _connect_site(topology: Topology, name: str, like: str) -> Topology:
    """Give an empty site the range, failure rate, uplinks and links that it does not state.

    They are copied from the site `like`. Otherwise the search would prefer a site because less is known about it.
    """
    if like not in topology or like == name:
        return topology
    site, template = _get_site(topology, name), _get_site(topology, like)
    if not site.network and template.network:
        network = _find_free_network(topology)
        site = replace(
            site, network=network, gaps=(*site.gaps, "network: not specified; a free range is assumed")
        )
    if site.reliability is None and template.reliability:
        gap = f"fails: not specified; that of {like} is assumed"
        site = replace(site, reliability=template.reliability, source=template.source, gaps=(*site.gaps, gap))
    for component in (site, *_iter_missing_connections(topology, site, like)):
        topology = topology.with_component(component)
    return topology


def _find_free_network(topology: Topology) -> str:
    """Return the first /24 of a private /16 that nothing uses; empty if there is none."""
    networks = topology.networks
    stated = (networks.pods, networks.services, *networks.operators)
    ranges = (*stated, *(site.network for site in get_stated_components(topology, Site)))
    taken = [ip_network(cidr, strict=False) for cidr in ranges if cidr]
    for block in _PRIVATE_RANGE.subnets(new_prefix=16):
        if block >= _FIRST_ASSUMED_BLOCK and not any(map(block.overlaps, taken)):
            return str(next(block.subnets(new_prefix=24)))
    return ""


def _iter_missing_connections(topology: Topology, site: Site, like: str) -> Iterator[Component]:
    """Yield copies of the uplinks and links of the site `like`, where `site` has none of its own."""
    links = get_stated_components(topology, Link)
    uplinks = get_stated_components(topology, Uplink)
    # A link can end at the site or at anything in it.
    ends = {site.name, *(c.name for c in topology.candidates if getattr(c, "site", "") == site.name)}
    ends |= {zone.name for zone in topology.zones if zone.site == site.name}
    own_links = [link for link in links if ends & {link.a, link.b}]
    if not (own_links or site.internet_via or any(uplink.site == site.name for uplink in uplinks)):
        for uplink in (uplink for uplink in uplinks if uplink.site == like):
            name = f"{site.name}-{uplink.name.removeprefix(f'{like}-')}"
            gap = f"fails: not specified; an uplink like {uplink.name} is assumed"
            yield replace(uplink, name=name, site=site.name, gaps=(*uplink.gaps, gap))
    # The sites that it already has a link to. That includes itself only if a link has both ends in it.
    linked = {getattr(topology[end], "site", end) for link in own_links for end in (link.a, link.b)}
    if not any({link.a, link.b} <= ends for link in own_links):
        linked.discard(site.name)
    outgoing = [link for link in links if like in (link.a, link.b) and link.a != link.b]
    for other in dict.fromkeys((site.name, *(machine.site for machine in topology.machines))):
        if other == site.name:
            template = topology.link_between(like, like)
        else:
            direct = topology.link_between(like, other) if other != like else None
            template = direct or next(iter(outgoing), None)
        if template and other not in linked:
            gap = f"latency: not specified; that of {template.name} is assumed"
            yield replace(
                template, name=default_link_name(other, site.name), a=other, b=site.name, gaps=(gap,)
            )


def _admit_site(topology: Topology, name: str, like: str) -> Topology:
    """Add a site to each firewall rule that admits the site `like`, by its name or by its range."""
    if like not in topology or like == name:
        return topology
    known_as = {like, _get_site(topology, like).network}
    for firewall in topology.get_components(Firewall):
        rules = []
        for rule in firewall.rules:
            if known_as.intersection(rule.sources) and name not in rule.sources:
                rule = replace(rule, sources=(*rule.sources, name))
            rules.append(rule)
        if tuple(rules) != firewall.rules:
            topology = topology.with_component(replace(firewall, rules=tuple(rules)))
    return topology
