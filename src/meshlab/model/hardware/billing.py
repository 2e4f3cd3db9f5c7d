"""Who bills a machine, and in which region."""

from typing import Literal

from meshlab.model.components import Machine
from meshlab.model.hardware.instances import instance_type
from meshlab.model.topology import Topology

EBS_TYPES = ("gp2", "gp3", "io1", "io2", "st1", "sc1", "standard")


def get_billing_category(machine: Machine, topology: Topology) -> Literal["aws", "cloud", "rack"]:
    """Return whether a machine is billed by AWS, by another cloud or as on-premises hardware (``rack``)."""
    site = next((site for site in topology.sites if site.name == machine.site), None)
    place = site.place if site else "datacentre"
    if site and place == "cloud":
        return "aws" if site.provider == "aws" else "cloud"
    if place == "aws-region":
        return "aws"
    catalogue_entry = instance_type(machine.instance_type) if machine.instance_type else None
    return "aws" if catalogue_entry and catalogue_entry.provider.lower() == "aws" else "rack"


def get_price_region(machine: Machine, topology: Topology) -> str:
    """Return the region of a machine's site, or an empty string."""
    return next((site.region for site in topology.sites if site.name == machine.site), "")
