"""Rent or buy: after how many months the rent that is saved has paid for the servers that are bought."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

import numpy as np

from meshlab.capacity.cost.bill import iter_bill_lines
from meshlab.capacity.cost.hardware import estimate_purchase
from meshlab.capacity.cost.offers import find_purchase_cost, list_bought_machines, sum_setup_fees
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.model import Topology


@dataclass(frozen=True)
class Payback:
    """What the design `bought` costs once beyond the design `rented`, and after how many `months` that has paid.

    `months` is infinite if buying never pays, and NaN if the designs lack different prices.
    """

    bought: str
    rented: str
    usd_once: float
    months: float
    life_months: float


def list_paybacks(designs: Mapping[str, Topology], samples: int, seed: int) -> Iterator[Payback]:
    """Compare each design that buys servers with the first one that rents others in their place.

    The setup fees of the first design are taken as paid.
    """
    first = next(iter(designs))
    for label, design in designs.items():
        rival = next((name for name, other in designs.items() if _buys_instead(other, design)), None)
        if rival is None:
            continue
        rented = designs[rival]
        sampler = PriceSampler(samples, seed, topology=design)
        usd_once = estimate_purchase(rented, design, sampler)
        if rival != first:
            usd_once -= sum_setup_fees(design, rented)
        running_usd, unpriced = _sum_payments(design, sampler)
        rent_usd, rent_unpriced = _sum_payments(rented, PriceSampler(samples, seed, topology=rented))
        if unpriced != rent_unpriced:
            months = math.nan
        else:
            months = max(usd_once, 0.0) / (rent_usd - running_usd) if rent_usd > running_usd else math.inf
        yield Payback(label, rival, usd_once, months, sampler.get_median_price("server-life"))


def _buys_instead(rented: Topology, design: Topology) -> bool:
    """Return whether a design buys a server, and does without one that the other design rents."""
    kept = {machine.name for machine in design.machines if find_purchase_cost(design, machine) is None}
    returned = (m for m in rented.machines if m.name not in kept and find_purchase_cost(rented, m) is None)
    return bool(list_bought_machines(rented, design)) and any(returned)


def _sum_payments(design: Topology, sampler: PriceSampler) -> tuple[float, dict[str, float]]:
    """Return the median bill without depreciation, and the quantity of each item that has no price."""
    lines = [line for line in iter_bill_lines(design, sampler) if not line.is_depreciation]
    usd = np.median(sum((line.monthly for line in lines), start=sampler.zeros()))
    return float(usd), {line.missing: line.count for line in lines if line.missing}
