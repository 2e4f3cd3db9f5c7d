"""After how many months a one-off cost has paid for itself, such as that of buying servers in place of rented ones."""

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

import numpy as np

from meshlab.capacity.cost.bill import iter_bill_lines
from meshlab.capacity.cost.hardware import estimate_purchase
from meshlab.capacity.cost.line import sum_lines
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


def compute_payback_months(
    usd_once: float, before: Topology, after: Topology, sampler: PriceSampler
) -> float:
    """Return after how many months the lower payments of a design have made up for a one-off cost.

    That is infinite if they are not lower, and NaN if the designs lack different prices. Depreciation is no payment.
    """
    old_usd, old_unpriced = _sum_payments(before, sampler)
    new_usd, new_unpriced = _sum_payments(after, sampler)
    if old_unpriced != new_unpriced:
        return math.nan
    return max(usd_once, 0.0) / (old_usd - new_usd) if old_usd > new_usd else math.inf


def list_paybacks(designs: Mapping[str, Topology], samples: int, seed: int) -> Iterator[Payback]:
    """Compare each design that buys servers with the first one that rents others in their place.

    The setup fees of the first design are taken as paid.
    """
    first = next(iter(designs))
    for label, design in designs.items():
        rented_label = next((name for name, other in designs.items() if _buys_instead(other, design)), None)
        if rented_label is None:
            continue
        rented = designs[rented_label]
        sampler = PriceSampler(samples, seed, topology=design)
        usd_once = estimate_purchase(rented, design, sampler)
        if rented_label != first:
            usd_once -= sum_setup_fees(design, rented)
        months = compute_payback_months(usd_once, rented, design, sampler)
        yield Payback(label, rented_label, usd_once, months, sampler.get_median_price("server-life"))


def _buys_instead(rented: Topology, design: Topology) -> bool:
    """Return whether a design buys a server, and does without one that the other design rents."""
    kept = {machine.name for machine in design.machines if find_purchase_cost(design, machine) is None}
    returned = (m for m in rented.machines if m.name not in kept and find_purchase_cost(rented, m) is None)
    return bool(list_bought_machines(rented, design)) and any(returned)


def _sum_payments(design: Topology, draws: PriceSampler) -> tuple[float, dict[str, float]]:
    """Return the median bill without depreciation, and the quantity of each item that has no price."""
    sampler = PriceSampler(draws.count, draws.seed, topology=design)  # Each design can have its own prices.
    lines = [line for line in iter_bill_lines(design, sampler) if not line.is_depreciation]
    usd = np.median(sum_lines(lines, sampler))
    return float(usd), {line.missing: line.count for line in lines if line.missing}
