"""A virtual address that a machine has for its own is answered for by two, and moves to nobody."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.components import LoadBalancer
from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, stated

SOURCES = (
    "https://docs.siderolabs.com/talos/v1.13/networking/advanced/vip",
    "https://github.com/siderolabs/talos/issues/12410",
)


def look(topology: Topology) -> Iterator[Finding]:
    owners = {
        address: machine
        for machine in topology.machines
        if stated(machine, "address")
        for address in (machine.address, *machine.other_addresses)
        if address
    }
    for balancer in topology.of(LoadBalancer):
        if balancer.technology == "vip" and (owner := owners.get(balancer.address)):
            yield Finding(
                "vip-is-taken",
                "error",
                (balancer.name, owner.name),
                f"the virtual IP {balancer.address} is also the address of {owner.name}",
                "Two machines can answer for this address, so packets may reach either. etcd may also advertise it as "
                "a peer address and lose it on failover.",
                f"load-balancers {balancer.name}: address; machines {owner.name}: address",
                "Choose an unused address in the same subnet, outside the DHCP range.",
            )
