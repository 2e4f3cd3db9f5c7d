"""An endpoint at which no API server can answer leaves every machine and person outside."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator
from urllib.parse import urlsplit

from meshlab.model.topology import Topology
from meshlab.review.endpoint.host import Address, address, balancer_at, host, machine_at
from meshlab.review.interface import Finding, Severity, stated

SOURCES = ("https://docs.siderolabs.com/talos/v1.13/getting-started/prodnotes",)


def look(topology: Topology) -> Iterator[Finding]:
    endpoint = topology.networks.endpoint
    at = host(topology)
    if not endpoint or machine_at(topology, at) or balancer_at(topology, at):
        wrong = None
    elif at == "localhost":
        wrong = _at(topology, ipaddress.ip_address("127.0.0.1"))
    else:
        found = address(at)
        wrong = _at(topology, found) if found else None
    if endpoint and urlsplit(endpoint).scheme != "https":
        wrong = ("error", "is not an https URL, which the API server requires")
    if wrong is None:
        return
    severity, what = wrong
    yield Finding(
        "endpoint-of-nobody",
        severity,
        tuple(machine.name for machine in topology.control_plane),
        f"the endpoint {endpoint} {what}",
        "Talos writes the endpoint into every kubeconfig and machine configuration. If the endpoint "
        "is unreachable, workers "
        "cannot join and kubectl fails.",
        f"networks: endpoint {endpoint}; no machine and no load balancer has that address",
        "Use the name or address of the control plane's load balancer, and add it to `load-balancers`.",
    )


def _at(topology: Topology, found: Address) -> tuple[Severity, str] | None:
    """What is wrong with an address that no part of the design has."""
    networks = topology.networks
    if found.is_loopback or found.is_link_local or found.is_multicast or found.is_unspecified:
        return "error", "is not a routable host address"
    for what, text in (("pods", networks.pods), ("services", networks.services)):
        if found in ipaddress.ip_network(text):
            return "error", f"is in the {what} network, which is unreachable from outside the cluster"
    sites = [site.network if stated(site, "network") else "" for site in topology.sites]
    if found.is_global or any(found in ipaddress.ip_network(text) for text in sites if text):
        return "info", "matches no component; is a load balancer missing from the spec?"
    if all(sites):
        return "warning", "is a private address that matches no site or component"
    return None
