"""Whose address the endpoint of the Kubernetes API is."""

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
    """Gives the name or address in `networks.endpoint`, "" where there is none."""
    return urlsplit(topology.networks.endpoint).hostname or ""


def address(text: str) -> Address | None:
    """Gives the address that a host is or, as AWS names machines (``ip-10-0-0-4.ec2.internal``), has in its name."""
    name = _AWS_NAME.match(text)
    try:
        return ipaddress.ip_address(".".join(name.groups()) if name else text)
    except ValueError:
        return None


def machine_at(topology: Topology, text: str) -> Machine | None:
    """Gives the machine whose address or whose own name a host is."""
    found = address(text)
    for machine in topology.machines:
        given = (machine.address, *machine.other_addresses) if stated(machine, "address") else ()
        own = [ipaddress.ip_address(text) for text in given if text]
        if found in own or machine.name.lower() in (text.lower(), text.lower().partition(".")[0]):
            return machine
    return None


def balancer_at(topology: Topology, text: str) -> LoadBalancer | None:
    """Gives the load balancer whose address or name a host is."""
    found = address(text)
    for balancer in topology.of(LoadBalancer):
        at = ipaddress.ip_address(balancer.address) if balancer.address else None
        if (at is not None and at == found) or balancer.name.lower() == text.lower().partition(".")[0]:
            return balancer
    return None
