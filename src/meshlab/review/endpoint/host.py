"""Resolve the host of the Kubernetes API endpoint to a machine or load balancer."""

from __future__ import annotations

import ipaddress
import re
from urllib.parse import urlsplit

from meshlab.model.components import LoadBalancer, Machine
from meshlab.model.topology import Topology
from meshlab.review.interface import stated

Address = ipaddress.IPv4Address | ipaddress.IPv6Address

_AWS_NAME = re.compile(r"ip-(\d+)-(\d+)-(\d+)-(\d+)")


def host(topology: Topology) -> str:
    """Return the host name or address in `networks.endpoint`, or "" if there is none."""
    return urlsplit(topology.networks.endpoint).hostname or ""


def address(text: str) -> Address | None:
    """Parse an IP address or an EC2 host name (``ip-10-0-0-4.ec2.internal``). Return None for other names."""
    match = _AWS_NAME.match(text)
    try:
        return ipaddress.ip_address(".".join(match.groups()) if match else text)
    except ValueError:
        return None


def machine_at(topology: Topology, text: str) -> Machine | None:
    """Return the machine with this address or host name."""
    host_address = address(text)
    for machine in topology.machines:
        specified = (machine.address, *machine.other_addresses) if stated(machine, "address") else ()
        addresses = [ipaddress.ip_address(text) for text in specified if text]
        if host_address in addresses or machine.name.lower() in (
            text.lower(),
            text.lower().partition(".")[0],
        ):
            return machine
    return None


def balancer_at(topology: Topology, text: str) -> LoadBalancer | None:
    """Return the load balancer with this address or host name."""
    host_address = address(text)
    for balancer in topology.of(LoadBalancer):
        balancer_address = ipaddress.ip_address(balancer.address) if balancer.address else None
        if (
            balancer_address is not None and balancer_address == host_address
        ) or balancer.name.lower() == text.lower().partition(".")[0]:
            return balancer
    return None
