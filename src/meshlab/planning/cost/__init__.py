"""Monthly cost estimates for cloud and on-premises clusters. Start with `bill.monthly_cost`."""

from __future__ import annotations

from meshlab.planning.cost.bill import CostItem, monthly_cost, monthly_total
from meshlab.planning.cost.borrowed import borrowed, elsewhere
from meshlab.planning.cost.traffic import Flow

__all__ = ["CostItem", "Flow", "borrowed", "elsewhere", "monthly_cost", "monthly_total"]
