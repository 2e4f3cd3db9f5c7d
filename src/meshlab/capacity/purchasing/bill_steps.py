"""The steps from today's monthly bill to that after all orders, in whole USD, so that the printed amounts add up."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import date
from typing import Literal

from meshlab.capacity.purchasing.schedule import Order, Schedule


@dataclass(frozen=True)
class BillStep:
    """A bill, or a step between two bills. `usd_per_month` is None if nothing of it has a price."""

    kind: Literal["today", "orders", "remainder", "after"]
    label: str
    usd_per_month: int | None
    is_lower_bound: bool = False
    orders: tuple[Order, ...] = ()

    @property
    def purchase_usd(self) -> int:
        """The known price of the hardware that its orders buy."""
        return sum(round(order.change.purchase) for order in self.orders)


def list_bill_steps(schedule: Schedule, max_orders: int) -> tuple[BillStep, ...]:
    """Return today's bill, the orders by date, and the bill after them. Minor orders share one entry."""
    groups = _group_orders(schedule.orders, max_orders)
    groups.sort(key=lambda orders: min(order.order_by for order in orders))
    steps = [_build_order_entry(orders) for orders in groups]
    today = round(schedule.usd_today)
    after = round(schedule.usd_after)
    if remainder := after - today - sum(step.usd_per_month or 0 for step in steps):
        steps.append(BillStep("remainder", _describe_remainder(schedule), remainder))
    return (
        _hide_unpriced(BillStep("today", "bill today", today, not schedule.is_priced_today)),
        *steps,
        _hide_unpriced(
            BillStep("after", "bill afterwards", after, schedule.has_unpriced_items, schedule.orders)
        ),
    )


def _hide_unpriced(bill: BillStep) -> BillStep:
    """A lower bound of 0 is an unknown bill."""
    return replace(bill, usd_per_month=None) if bill.is_lower_bound and not bill.usd_per_month else bill


def _group_orders(orders: Sequence[Order], max_orders: int) -> list[tuple[Order, ...]]:
    """Return the orders of each row.

    If they are too many, equal orders share a row. If they still are, the costliest rows and the most urgent one stay,
    and one further row has the rest.
    """
    if len(orders) <= max_orders + 1:
        return sorted(((order,) for order in orders), key=_rank)
    by_description: dict[str, list[Order]] = {}
    for order in orders:
        by_description.setdefault(order.brief, []).append(order)
    groups = sorted(map(tuple, by_description.values()), key=_rank)
    if len(groups) <= max_orders + 1:
        return groups
    first = min(orders, key=lambda order: (order.is_automatic, order.order_by, order.needed_by))
    urgent = tuple(by_description[first.brief])
    groups.remove(urgent)
    listed = sorted([urgent, *groups[: max_orders - 1]], key=_rank)
    return [*listed, tuple(order for group in groups[max_orders - 1 :] for order in group)]


def _rank(orders: Sequence[Order]) -> tuple[int, int, bool, date]:
    """Sort by the monthly price, which includes depreciation. An unknown price precedes a free change."""
    changes = [order.change for order in orders]
    monthly_usd = round(sum(change.monthly or 0 for change in changes))
    purchase_usd = round(sum(change.purchase for change in changes))
    is_fully_priced = all(change.monthly is not None for change in changes)
    first_order_date = min(order.order_by for order in orders)
    return -monthly_usd, -purchase_usd, is_fully_priced, first_order_date


def _describe_orders(orders: Sequence[Order]) -> str:
    first = orders[0]
    if any(order.brief != first.brief for order in orders):
        noun = "changes" if any(order.is_free for order in orders) else "orders"
        return f"{len(orders)} more {noun}, in the appendix"
    label = first.brief
    if len(orders) > 1:
        label += f", {len(orders)} times"
    if first.reason:
        label += f", {first.reason}"
    if extra_usd := sum(round(order.extra_usd_per_month) for order in orders):
        items = next(order.extra_items for order in orders if order.extra_items)
        label += f"; includes {extra_usd:,} USD for {items}"
    return label


def _build_order_entry(orders: tuple[Order, ...]) -> BillStep:
    label = _describe_orders(orders)
    prices = [round(order.change.monthly) for order in orders if order.change.monthly is not None]
    is_partial = len(prices) < len(orders) or any(order.change.unpriced for order in orders)
    return BillStep("orders", label, sum(prices) if prices else None, is_partial, orders)


def _describe_remainder(schedule: Schedule) -> str:
    """Name what the orders' prices do not explain. Medians of uncertain prices never add up exactly."""
    causes = ["planned workloads"] if schedule.has_planned_workloads else []
    if any(order.change.monthly is None for order in schedule.orders):
        causes.append("known parts of unpriced orders")
    return ", ".join([*causes, "rounding and uncertain prices"])
