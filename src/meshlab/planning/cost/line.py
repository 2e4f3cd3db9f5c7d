"""Sampled bill lines, and helpers that determine how a machine is billed."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal

from meshlab.model import Machine, Topology
from meshlab.model.components import Host
from meshlab.model.instances import instance_type

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.planning.cost.price_sampling import Draws

HOURS_PER_MONTH = 730.5
GB = 1e9
GIB = 2**30
TABLE = "your prices"
EBS = ("gp2", "gp3", "io1", "io2", "st1", "sc1", "standard")


@dataclass(frozen=True)
class Line:
    """A billed item with its quantity and samples of its cost in USD per month.

    If the price is unknown, ``missing`` explains how to supply it and `monthly` is zero, which makes the total
    a lower bound.
    """

    item: str
    count: float
    unit: str
    monthly: NDArray[np.float64]
    source: str
    missing: str = ""


def unpriced(item: str, count: float, unit: str, how: str, draws: Draws) -> Line:
    return Line(item, count, unit, draws.zeros(), how, f"{item}: {how}")


def hourly(name: str, item: str, count: float, draws: Draws, region: str = "") -> Line:
    """Return the monthly line for an item that is billed by the hour."""
    monthly = draws.price(item, region) * count * HOURS_PER_MONTH
    return Line(name, count, "piece", monthly, draws.price_source(item, region))


def paid_at(machine: Machine, topology: Topology) -> Literal["aws", "cloud", "rack"]:
    """Return whether a machine is billed by AWS, by another cloud or as on-premises hardware (``rack``)."""
    site = next((site for site in topology.sites if site.name == machine.site), None)
    place = site.place if site else "datacentre"
    if site and place == "cloud":
        return "aws" if site.provider == "aws" else "cloud"
    catalogue_entry = (
        instance_type(machine.instance_type) if machine.instance_type and place != "aws-region" else None
    )
    return (
        "aws"
        if place == "aws-region" or (catalogue_entry and catalogue_entry.provider.lower() == "aws")
        else "rack"
    )


def has_own_price(part: Machine | Host, draws: Draws) -> bool:
    """Return whether the spec or the user's prices give the cost of this machine or host."""
    return part.monthly_cost is not None or draws.stated(part.name)


def list_priced(topology: Topology, payee: str, draws: Draws) -> list[Machine]:
    """Return the machines in a billing category that have neither an explicit price nor a host."""
    return [
        machine
        for machine in topology.machines
        if not machine.host and not has_own_price(machine, draws) and paid_at(machine, topology) == payee
    ]


def region_of(machine: Machine, topology: Topology) -> str:
    """Return the region of a machine's site, or an empty string."""
    return next((site.region for site in topology.sites if site.name == machine.site), "")
