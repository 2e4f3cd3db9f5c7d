"""A virtual address moves by ARP, which ends at the first router."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator

from meshlab.model.components import LoadBalancer, Machine
from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, names, stated, whereabouts

SOURCES = ("https://docs.siderolabs.com/talos/v1.13/networking/advanced/vip",)


def look(topology: Topology) -> Iterator[Finding]:
    subnets = {site.name: site.network for site in topology.sites if stated(site, "network")}
    subnets |= {zone.name: zone.subnet for zone in topology.zones if stated(zone, "subnet")}
    for balancer in topology.of(LoadBalancer):
        targets = [topology.machine(name) for name in balancer.targets if name in topology]
        if balancer.technology != "vip":
            continue
        known = all(stated(*ground) for machine in targets for ground in whereabouts(topology, machine))
        places = sorted({machine.place for machine in targets}) if known else []
        subnet = subnets.get(places[0], "") if len(places) == 1 else ""
        outside = bool(
            subnet
            and balancer.address
            and ipaddress.ip_address(balancer.address) not in ipaddress.ip_network(subnet)
        )
        far = [] if subnet else [m.name for m in targets if _is_far(balancer.address, m)]
        if len(places) < 2 and not outside and not far:
            continue
        yield Finding(
            "vip-across-networks",
            "error",
            (balancer.name, *balancer.targets),
            f"virtual IP {balancer.address or balancer.name} spans {names(places)}, which share no layer-2 network"
            if len(places) > 1
            else f"virtual IP {balancer.address} cannot fail over to {names(far)}: different subnet"
            if far
            else f"virtual IP {balancer.address} is outside {subnet}, the network of {names(places)}",
            "A virtual IP is announced by ARP, which does not cross zones, subnets or sites. The IP works in at most "
            "one of them and is lost on failover.",
            f"load-balancers {balancer.name}: technology vip, address {balancer.address or 'not given'}, targets "
            f"{names(balancer.targets)}",
            "Keep the control plane and its virtual IP on one layer-2 network, or use a load balancer or a DNS name "
            "for all control-plane nodes. For a BGP address, set `technology: other`.",
        )


def _is_far(address: str, machine: Machine) -> bool:
    """Whether a machine cannot be on the wire of an address: nobody has one of more than 65,536 addresses."""
    if not address or not machine.address or not stated(machine, "address"):
        return False
    one = ipaddress.ip_address(address)
    other = ipaddress.ip_address(machine.address)
    return one.version == other.version == 4 and int(one) >> 16 != int(other) >> 16
