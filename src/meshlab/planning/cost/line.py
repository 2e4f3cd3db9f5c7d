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

    from meshlab.planning.cost.price_sampling import PriceSampler

HOURS_PER_MONTH = 730.5
GB = 1e9
GIB = 2**30
USER_PRICES_LABEL = "your prices"
"""How hints refer to the user's price table."""
EBS_TYPES = ("gp2", "gp3", "io1", "io2", "st1", "sc1", "standard")


@dataclass(frozen=True)
class BillLine:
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


def make_unpriced_line(item: str, count: float, unit: str, hint: str, sampler: PriceSampler) -> BillLine:
    return BillLine(item, count, unit, sampler.zeros(), hint, f"{item}: {hint}")


def make_hourly_line(name: str, item: str, count: float, sampler: PriceSampler, region: str = "") -> BillLine:
    """Return the monthly line for an item that is billed by the hour."""
    monthly = sampler.sample_price(item, region) * count * HOURS_PER_MONTH
    return BillLine(name, count, "piece", monthly, sampler.format_price_source(item, region))


def get_billing_category(machine: Machine, topology: Topology) -> Literal["aws", "cloud", "rack"]:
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


def has_explicit_price(component: Machine | Host, sampler: PriceSampler) -> bool:
    """Return whether the spec or the user's prices give the cost of this machine or host."""
    return component.monthly_cost is not None or sampler.has_user_price(component.name)


def find_list_priced_machines(topology: Topology, category: str, sampler: PriceSampler) -> list[Machine]:
    """Return the machines in a billing category that have neither an explicit price nor a host."""
    return [
        machine
        for machine in topology.machines
        if not machine.host
        and not has_explicit_price(machine, sampler)
        and get_billing_category(machine, topology) == category
    ]


def get_price_region(machine: Machine, topology: Topology) -> str:
    """Return the region of a machine's site, or an empty string."""
    return next((site.region for site in topology.sites if site.name == machine.site), "")
