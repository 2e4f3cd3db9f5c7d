"""Convert the one-time price of a move into a monthly price, so that it can be added to a design's bill."""

from datetime import date

import numpy as np

from meshlab.capacity.cost.line import HOURS_PER_MONTH, sum_lines
from meshlab.capacity.cost.offers import sum_setup_fees
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.cost.rack import price_on_premises, price_purchases
from meshlab.capacity.explore.moving.move import plan_move
from meshlab.model import Topology


def estimate_moving_usd(
    today: Topology, chosen: Topology, day: date, last_day: int, sampler: PriceSampler
) -> float:
    """Return the price of a move, in USD per month of a horizon of `last_day` days.

    With it, replacing a server is cheaper only if that pays back within the horizon. So payments count, and the
    depreciation in both bills does not. A move that replaces nothing has its purchases in the bill, as depreciation.
    """
    move = plan_move(today, chosen, day, sampler)
    months = max(last_day, 1) * 24 / HOURS_PER_MONTH
    saved_depreciation = _sum_depreciation(today, sampler) - _sum_depreciation(chosen, sampler)
    if not any(stage.transition.vacated for stage in move.stages):
        return sum_setup_fees(today, chosen) / months + max(saved_depreciation, 0.0)
    return move.usd_once / months + saved_depreciation


def _sum_depreciation(design: Topology, sampler: PriceSampler) -> float:
    hardware = (*price_purchases(design, sampler), *price_on_premises(design, sampler))
    lines = (line for line in hardware if line.is_depreciation)
    return float(np.median(sum_lines(lines, sampler)))
