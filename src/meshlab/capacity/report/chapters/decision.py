"""The decision that a plan asks for: what to order, when, at what price, and the bill before and after.


The bill steps lead from today's bill (the first) through groups of orders to the bill afterwards, which holds all the
orders.
"""

from collections.abc import Sequence

from meshlab.base.reporting.blocks import Basis, Table
from meshlab.capacity.purchasing.bill_steps import BillStep
from meshlab.capacity.purchasing.schedule import Schedule
from meshlab.capacity.report import formatting
from meshlab.capacity.report.chapters.tables import build_row
from meshlab.capacity.report.document import numbered


def describe_bill(bill_steps: Sequence[BillStep]) -> str:
    """Return the monthly bill before and after the orders."""
    today, *steps, after = bill_steps
    if after.usd_per_month is None:
        return "The monthly bill is unknown"
    if today.usd_per_month is None:
        return f"The monthly bill is unknown today, and {_format_monthly(after)} USD afterwards"
    if today.usd_per_month != after.usd_per_month:
        cause = "" if after.orders else f", with {steps[0].label}"
        return f"The monthly bill goes from {_format_monthly(today)} to {_format_monthly(after)} USD{cause}"
    text = f"The monthly bill is {_format_monthly(today)} USD"
    if any(step.is_lower_bound for step in steps):
        return f"{text} today, and unknown afterwards"
    return f"{text}, before and after" if steps else text


def build_table(bill_steps: Sequence[BillStep], basis: Basis) -> Table | None:
    """Return the steps as a table, or None without orders."""
    orders = bill_steps[-1].orders
    if not orders:
        return None
    caption = "Orders, dated for fast growth"
    if any(order.buys_hardware for order in orders):
        caption += "; USD/month includes running costs and depreciation"
    rows = (
        (entry.label, *_format_dates(entry), _format_purchase(entry), _format_monthly(entry))
        for entry in bill_steps
    )
    has_fees = any(order.change.setup for order in orders)
    headings = ("what", "order by", "needed by", "once (USD)" if has_fees else "hardware (USD)", "USD/month")
    return Table((caption,), headings, tuple(build_row(row, basis) for row in rows))


def list_order_lines(bill_steps: Sequence[BillStep]) -> list[str]:
    """Return the steps between the two bills as sentences, except a single order that the decision describes."""
    _, *steps, after = bill_steps
    if len(after.orders) == 1 and not after.orders[0].is_automatic:
        steps = [step for step in steps if not step.orders]
    return [_describe_step(step) for step in steps]


def _describe_step(entry: BillStep) -> str:
    price = "price unknown" if entry.usd_per_month is None else f"{_format_monthly(entry)} USD per month"
    if not entry.orders:
        return f"{formatting.capitalise(entry.label)}: {price}."
    first = min(entry.orders, key=lambda order: order.order_by)
    if len(entry.orders) == 1:
        return f"By {first.order_by}: {entry.label} ({first.change.price})."
    if entry.purchase_usd:
        purpose = "to buy" if any(order.buys_hardware for order in entry.orders) else "to set up"
        price = f"{_format_purchase(entry)} USD {purpose}, {price}"
    return f"From {first.order_by}: {entry.label} ({price})."


def build_schedule_table(schedule: Schedule, basis: Basis) -> Table:
    """Return every order in full, in the order in which they are needed."""
    rows = []
    for order in schedule.orders:
        bill = "unknown" if order.usd_per_month is None else f"{order.usd_per_month:,.0f}"
        change = f"{order.description} ({order.change.price})"
        rows.append(build_row((str(order.order_by), str(order.needed_by), change, bill), basis))
    headings = ("order by", "needed by", "change", "bill afterwards (USD per month)")
    return Table(numbered("Purchase schedule, dated for fast growth", basis), headings, tuple(rows))


def _format_dates(entry: BillStep) -> tuple[str, str]:
    if entry.kind != "orders":
        return "", ""
    prefix = "from " if len(entry.orders) > 1 else ""
    needed_by = f"{prefix}{min(order.needed_by for order in entry.orders)}"
    if any(order.is_late for order in entry.orders):
        return f"✖ {prefix}now", needed_by
    return f"{prefix}{min(order.order_by for order in entry.orders)}", needed_by


def _format_purchase(entry: BillStep) -> str:
    if entry.purchase_usd:
        is_partial = any(order.change.monthly is None for order in entry.orders)
        return f"{'at least ' if is_partial else ''}{entry.purchase_usd:,}"
    if entry.kind != "orders":
        return ""
    if any(order.purchase_usd is None for order in entry.orders):
        return "unknown"
    return "rented" if any(order.is_rented for order in entry.orders) else "none"


def _format_monthly(entry: BillStep) -> str:
    if entry.usd_per_month is None:
        return "unknown"
    if entry.kind in ("orders", "remainder"):
        return formatting.format_cost_change(entry.usd_per_month, is_lower_bound=entry.is_lower_bound)
    return f"{'at least ' if entry.is_lower_bound else ''}{entry.usd_per_month:,}"
