"""Sampled bill lines, and helpers that determine how a machine is billed."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Literal

import numpy as np
from numpy.typing import NDArray

from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.model import Machine, Topology
from meshlab.model.components import Host, Site
from meshlab.model.hardware.billing import get_billing_category

HOURS_PER_MONTH = 730.5
GB = 1e9
GIB = 2**30
USER_PRICES_LABEL = "your prices"
"""How hints refer to the user's price table."""
MONTHLY_COST_HINT = "set the machines' `monthly-cost` in the spec"
_SPOT_LABELS = {
    ("karpenter.sh/capacity-type", "spot"),
    ("eks.amazonaws.com/capacityType", "spot"),
    ("node.kubernetes.io/lifecycle", "spot"),
    ("cloud.google.com/gke-spot", "true"),
    ("cloud.google.com/gke-preemptible", "true"),
    ("kubernetes.azure.com/scalesetpriority", "spot"),
}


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
    shares: Mapping[str, float] = field(default_factory=dict)
    """The machines or workloads that cause the cost, with their weights; empty if the whole cluster shares it."""
    is_volume: bool = False
    """Whether it pays for the persistent volumes of those workloads."""
    is_hourly: bool = False
    is_depreciation: bool = False
    """Whether it spreads a purchase over the months of its use, so that no monthly invoice has it."""
    billed_by: Literal["aws", "rack", ""] = ""
    """The billing category of the sites that share it, if its item names none."""

    def charge_to(self, machines: Iterable[Machine]) -> BillLine:
        """Return the line, divided evenly among some machines."""
        return replace(self, shares={machine.name: 1.0 for machine in machines})


def make_unpriced_line(item: str, count: float, unit: str, hint: str, sampler: PriceSampler) -> BillLine:
    return BillLine(item, count, unit, monthly=sampler.zeros(), source=hint, missing=f"{item}: {hint}")


def make_hourly_line(name: str, item: str, count: float, sampler: PriceSampler, region: str = "") -> BillLine:
    """Return the monthly line for an item that is billed by the hour."""
    monthly = sampler.sample_price(item, region) * count * HOURS_PER_MONTH
    return BillLine(name, count, "piece", monthly, sampler.format_price_source(item, region), is_hourly=True)


def make_monthly_line(
    name: str, item: str, count: float, sampler: PriceSampler, region: str = "", unit: str = "piece"
) -> BillLine:
    """Return the line for an item that has a monthly price for each `unit`."""
    monthly = sampler.sample_price(item, region) * count
    return BillLine(name, count, unit, monthly, sampler.format_price_source(item, region))


def make_optional_line(
    name: str, item: str, count: float, unit: str, sampler: PriceSampler, region: str = ""
) -> BillLine:
    """Return the line for an item with a monthly price, or a hint if the price table lacks it."""
    if sampler.has_price(item, region):
        return make_monthly_line(name, item, count, sampler, region, unit=unit)
    return make_unpriced_line(name, count, unit, f"add {item} to {USER_PRICES_LABEL}", sampler)


def sum_lines(lines: Iterable[BillLine], sampler: PriceSampler) -> NDArray[np.float64]:
    """Return samples of the USD per month of some lines together."""
    return sum((line.monthly for line in lines), start=sampler.zeros())


def is_spot(machine: Machine) -> bool:
    """Return whether the spec or a node label marks a machine as a spot instance."""
    return machine.spot or any((key, value.lower()) in _SPOT_LABELS for key, value in machine.labels)


def make_instance_line(
    name: str, machines: Sequence[Machine], region: str, sampler: PriceSampler
) -> BillLine:
    """Return the line for instances of one type that are all spot or all on demand.

    A spot instance costs the price ``TYPE-spot``, else the user's price of its type, else a share of the list price.
    """
    item = machines[0].instance_type
    if is_spot(machines[0]):
        name += ", spot"
        item += "-spot" if sampler.has_price(f"{item}-spot", region) else ""
    if not sampler.has_price(item, region):
        return make_unpriced_line(name, len(machines), "piece", f"add {item} to {USER_PRICES_LABEL}", sampler)
    line = make_hourly_line(name, item, len(machines), sampler, region).charge_to(machines)
    if not is_spot(machines[0]) or sampler.has_user_price(item, region):
        return line
    source = f"{line.source}; {sampler.format_price_source('spot-share')}"
    return replace(line, monthly=line.monthly * sampler.sample_price("spot-share") / 100, source=source)


def has_explicit_price(component: Machine | Host | Site, sampler: PriceSampler) -> bool:
    """Return whether the spec or the user's prices give the cost of this machine, host or site."""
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


def make_depreciation_line(name: str, item: str, count: float, unit: str, sampler: PriceSampler) -> BillLine:
    """Return the line for an item that is bought, and depreciated over the months of the row ``server-life``."""
    monthly = count * sampler.sample_price(item) / sampler.sample_price("server-life")
    sources = sampler.format_sources("price", item, "server-life")
    return BillLine(name, count, unit, monthly, sources, is_depreciation=True)
