"""Monthly cost estimates for cloud and on-premises clusters. Start with `bill.monthly_cost`."""

from __future__ import annotations

from meshlab.planning.cost.bill import CostItem, compute_monthly_total, monthly_cost
from meshlab.planning.cost.price_notes import describe_price_fallbacks, list_non_default_regions
from meshlab.planning.cost.traffic import Flow

__all__ = [
    "CostItem",
    "Flow",
    "compute_monthly_total",
    "describe_price_fallbacks",
    "list_non_default_regions",
    "monthly_cost",
]
