"""Capacity planning: headroom, cost, orders and the design search, each with an interval and its sources.

Start with `forecast` or `cost`. They read their inputs from `model.tables` and `usage`. `whatif` and `explore` compare
designs, `purchasing` dates the orders, `advise` gives advice during an outage, and `report` writes the capacity plan.
"""
