"""What a move adds to the monthly bill by which designs are compared."""

from __future__ import annotations

from datetime import date

import numpy as np

from meshlab.capacity.cost.bill import iter_bill_lines
from meshlab.capacity.cost.line import HOURS_PER_MONTH
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.moving.move import plan_move
from meshlab.model import Topology


def estimate_moving_usd(
    today: Topology, chosen: Topology, day: date, last_day: int, sampler: PriceSampler
) -> float:
    """Return the price of a move, in USD per month of a horizon of `last_day` days.

    With it, a design costs less than today's only if it pays back within the horizon. Depreciation is no payment:
    a purchase counts in its place, and giving up a server that is paid for saves none.
    """
    usd_once = plan_move(today, chosen, day, sampler).usd_once
    months = max(last_day, 1) * 24 / HOURS_PER_MONTH
    return usd_once / months + _sum_depreciation(today, sampler) - _sum_depreciation(chosen, sampler)


def _sum_depreciation(design: Topology, sampler: PriceSampler) -> float:
    lines = (line for line in iter_bill_lines(design, sampler) if line.is_depreciation)
    return float(np.median(sum((line.monthly for line in lines), start=sampler.zeros())))
