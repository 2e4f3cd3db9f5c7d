"""Monthly cost estimates for cloud and on-premises clusters. Start with `bill.monthly_cost`."""

from meshlab.capacity.cost.bill import CostItem, compute_monthly_total, monthly_cost
from meshlab.capacity.cost.price_notes import describe_price_fallbacks

__all__ = [
    "CostItem",
    "compute_monthly_total",
    "describe_price_fallbacks",
    "monthly_cost",
]
