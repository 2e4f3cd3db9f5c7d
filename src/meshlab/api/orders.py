"""The purchase schedule as a table, for every result that has one."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from meshlab.api.result import SHOWN, build_frame

if TYPE_CHECKING:
    import pandas as pd

    from meshlab.capacity.purchasing.bill_steps import BillStep
    from meshlab.capacity.purchasing.schedule import Order, Schedule

_MAX_SHOWN_ORDERS = 6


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


def format_order_frame(schedule: Schedule) -> pd.DataFrame:
    """Return `build_order_frame` for display, with words where an order buys no hardware."""
    frame = build_order_frame(schedule).astype({"order_by": str, "needed_by": str})
    frame = frame.drop(columns=["usd_per_month", "purchase_usd"]).rename(
        columns=lambda c: c.replace("_", " ")
    )
    heading = "bill afterwards, at least" if schedule.has_unpriced_items else "bill afterwards"
    frame[f"{heading} (USD/month)"] = [_format_bill(order) for order in schedule.orders]
    if schedule.usd_purchases:
        has_fees = any(order.change.setup for order in schedule.orders)
        frame["once (USD)" if has_fees else "hardware (USD)"] = [
            _format_hardware(order) for order in schedule.orders
        ]
    return frame


def fold_orders(schedule: Schedule) -> list[str]:
    """Return which rows of `format_order_frame` a display collapses: never a late, the first or the next one."""
    first_day = min((order.order_by for order in schedule.orders), default=None)
    nouns = []
    for position, order in enumerate(schedule.orders):
        is_urgent = order.is_late or order.order_by == first_day or order is schedule.urgent
        nouns.append(SHOWN if is_urgent or position < _MAX_SHOWN_ORDERS else "later order")
    return nouns


def _format_bill(order: Order) -> str:
    return "unknown" if order.usd_per_month is None else f"{order.usd_per_month:,.0f}"


def _format_hardware(order: Order) -> str:
    if order.is_rented and not order.change.setup:
        return "rented"
    if order.purchase_usd is None:
        return "unknown"
    return f"{order.purchase_usd:,.0f}" if order.purchase_usd else "none"


def build_bill_step_frame(bill_steps: Sequence[BillStep]) -> pd.DataFrame:
    """Return one row per entry. An entry of several orders has their earliest dates."""
    rows = []
    for entry in bill_steps:
        dated = entry.orders if entry.kind == "orders" else ()
        order_by = min((order.order_by for order in dated), default=None)
        needed_by = min((order.needed_by for order in dated), default=None)
        purchase_usd = entry.purchase_usd or None
        rows.append(
            (entry.label, order_by, needed_by, purchase_usd, entry.usd_per_month, entry.is_lower_bound)
        )
    dates = dict.fromkeys(("order_by", "needed_by"), "datetime64[s]")
    amounts = dict.fromkeys(("purchase_usd", "usd_per_month"), float)
    return build_frame(rows, {"what": str, **dates, **amounts, "price_is_lower_bound": bool})
