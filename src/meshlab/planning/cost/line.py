"""One line of the bill in every world, and where a machine is paid for."""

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
    """How many of what unit, and USD a month in every world.

    ``missing`` says why there is no price, and how to give it: then `monthly` is nothing, and the total is at least
    the rest.
    """

    item: str
    count: float
    unit: str
    monthly: NDArray[np.float64]
    source: str
    missing: str = ""


def unpriced(item: str, count: float, unit: str, how: str, draws: Draws) -> Line:
    """Gives the line of something without a price."""
    return Line(item, count, unit, draws.zeros(), how, f"{item}: {how}")


def hourly(name: str, item: str, count: float, draws: Draws, region: str = "") -> Line:
    """Gives the line of something that is paid for by the hour."""
    monthly = draws.price(item, region) * count * HOURS_PER_MONTH
    return Line(name, count, "piece", monthly, draws.price_source(item, region))


def paid_at(machine: Machine, topology: Topology) -> Literal["aws", "cloud", "rack"]:
    """Gives who is paid for a machine: AWS, another cloud, or who sells servers and racks."""
    site = next((site for site in topology.sites if site.name == machine.site), None)
    place = site.place if site else "datacentre"
    if site and place == "cloud":
        return "aws" if site.provider == "aws" else "cloud"
    known = instance_type(machine.instance_type) if machine.instance_type and place != "aws-region" else None
    return "aws" if place == "aws-region" or (known and known.provider.lower() == "aws") else "rack"


def has_own_price(part: Machine | Host, draws: Draws) -> bool:
    """Return whether the spec or the user's prices give the cost of this machine or host."""
    return part.monthly_cost is not None or draws.stated(part.name)


def list_priced(topology: Topology, payee: str, draws: Draws) -> list[Machine]:
    """Return the machines of one payee (see `paid_at`) that have neither a price of their own nor a host."""
    return [
        m
        for m in topology.machines
        if not m.host and not has_own_price(m, draws) and paid_at(m, topology) == payee
    ]


def region_of(machine: Machine, topology: Topology) -> str:
    """Gives the region whose prices hold for a machine; empty where its site names none."""
    return next((site.region for site in topology.sites if site.name == machine.site), "")
