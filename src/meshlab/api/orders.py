"""The purchase schedule as a table, for every result that has one."""

from __future__ import annotations

from typing import TYPE_CHECKING

from meshlab.api.result import build_frame

if TYPE_CHECKING:
    import pandas as pd

    from meshlab.planning.purchasing.schedule import Schedule


def build_order_frame(schedule: Schedule) -> pd.DataFrame:
    """Return one row per order, numbered from 1."""
    rows = (
        (
            number,
            order.order_by,
            order.needed_by,
            order.description,
            order.usd_per_month,
            order.purchase_usd,
        )
        for number, order in enumerate(schedule.orders, 1)
    )
    dates = dict.fromkeys(("order_by", "needed_by"), "datetime64[s]")
    return build_frame(
        rows, {"order": int, **dates, "change": str, "usd_per_month": float, "purchase_usd": float}
    )
