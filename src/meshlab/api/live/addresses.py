"""The addresses and AWS regions of a spec's machines."""

from __future__ import annotations

from meshlab.model import Machine, Topology
from meshlab.review.interface import is_specified


def get_addresses(machine: Machine) -> set[str]:
    """Return the addresses of a machine, except one that an import assumed."""
    return {machine.address if is_specified(machine, "address") else "", *machine.other_addresses} - {""}


def get_aws_regions(topology: Topology) -> dict[str, str]:
    """Return the region of each machine on AWS; empty if the spec has none."""
    sites = {site.name: site.region for site in topology.sites if site.place == "aws-region"}
    return {machine.name: sites[machine.site] for machine in topology.machines if machine.site in sites}
