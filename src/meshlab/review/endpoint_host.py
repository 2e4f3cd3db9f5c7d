"""Resolve the host of the Kubernetes API endpoint to a machine or load balancer."""

import ipaddress
import re
from urllib.parse import urlsplit

from meshlab.model.components import LoadBalancer, Machine
from meshlab.model.topology import Topology
from meshlab.review.interface import is_specified

IpAddress = ipaddress.IPv4Address | ipaddress.IPv6Address

_EC2_HOSTNAME_PATTERN = re.compile(r"ip-(\d+)-(\d+)-(\d+)-(\d+)")


def get_endpoint_host(topology: Topology) -> str:
    """Return the host name or address in `networks.endpoint`, or "" if there is none."""
    return urlsplit(topology.networks.endpoint).hostname or ""


def parse_host_address(text: str) -> IpAddress | None:
    """Parse an IP address or an EC2 host name (``ip-10-0-0-4.ec2.internal``). Return None for other names."""
    match = _EC2_HOSTNAME_PATTERN.match(text)
    try:
        return ipaddress.ip_address(".".join(match.groups()) if match else text)
    except ValueError:
        return None


def find_machine_by_host(topology: Topology, text: str) -> Machine | None:
    """Return the machine with this address or host name."""
    host_address = parse_host_address(text)
    for machine in topology.machines:
        known_addresses = (
            (machine.address, *machine.other_addresses) if is_specified(machine, "address") else ()
        )
        addresses = [ipaddress.ip_address(text) for text in known_addresses if text]
        if host_address in addresses or machine.name.lower() in (
            text.lower(),
            text.lower().partition(".")[0],
        ):
            return machine
    return None


def find_balancer_by_host(topology: Topology, text: str) -> LoadBalancer | None:
    """Return the load balancer with this address or host name."""
    host_address = parse_host_address(text)
    for balancer in topology.get_components(LoadBalancer):
        balancer_address = ipaddress.ip_address(balancer.address) if balancer.address else None
        if (
            balancer_address is not None and balancer_address == host_address
        ) or balancer.name.lower() == text.lower().partition(".")[0]:
            return balancer
    return None


def find_own_dns_name(topology: Topology) -> str:
    """Return the endpoint's host name if it needs a DNS record of its own, or else an empty string.

    No record is needed with a load balancer, or if the endpoint is an IP address, a machine name or an AWS host name.
    """
    name = get_endpoint_host(topology).rstrip(".")
    has_load_balancer = any(
        balancer.technology != "dns" for balancer in topology.get_components(LoadBalancer)
    )
    if has_load_balancer or parse_host_address(name) or find_machine_by_host(topology, name):
        return ""
    return name if "." in name and not name.endswith(".amazonaws.com") else ""
