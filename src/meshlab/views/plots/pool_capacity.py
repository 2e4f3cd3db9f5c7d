"""Plot a node pool's demand against the capacity that its worst single loss leaves, and the bill over time."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, cast

from meshlab.views import style

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from meshlab.planning.explore.pool_totals import PoolTotals
    from meshlab.planning.purchasing.schedule import Schedule

_REQUESTS_COLOUR = "#0072b2"
_LIMIT_COLOUR = "#b3261e"
_FIX_COLOUR = "#007a58"
_CAPTION = "Totals. The date comes from scheduling each pod, so it can precede the crossing."


def plot_pool_capacity(
    totals: PoolTotals | None,
    ax: Axes | None = None,
    *,
    is_sample: bool = False,
    schedule: Schedule | None = None,
) -> Figure:
    """Draw the totals, or state that there are none. `is_sample` labels the usage as synthetic.

    On a new figure, the bill of the `schedule` is drawn below them.
    """
    from matplotlib import dates
    from matplotlib.figure import Figure

    if ax is None and totals and schedule and schedule.usd_today:
        ax, cost_ax = Figure(figsize=(10, 5), layout="constrained").subplots(
            2, sharex=True, height_ratios=(2, 1)
        )
        _draw_bill(cost_ax, schedule)
    if ax is None:
        ax = Figure(figsize=(10, 3.4), layout="constrained").add_subplot()
    if totals is None:
        ax.set_axis_off()
        ax.set_title("No forecast: it needs the sizes of the nodes and the requests of the pods", fontsize=10)
        return cast("Figure", ax.figure)
    noun, unit, scale = ("CPU", "cores", 1) if totals.resource == "cores" else ("Memory", "GiB", 2**30)
    _draw_demand(ax, totals, scale, "sample usage (synthetic)" if is_sample else "measured use")
    ax.axhline(totals.capacity / scale, color=_LIMIT_COLOUR, lw=1.6, label="allocatable")
    if schedule and schedule.orders:
        capacities = [capacity / scale for capacity in (totals.capacity, *totals.capacity_steps)]
        _draw_steps(ax, schedule, capacities, "allocatable with the orders")
    if end := totals.pool.date:
        ax.axvline(cast("Any", end), color=style.TEXT_COLOUR, lw=1.2, ls=":", label=f"N+1 ends: {end}")
    condition = f"if {totals.loss} is lost" if totals.loss else "with every node up"
    ax.set_title(
        f"{noun} of pool {totals.pool.name} {condition}"[:110], loc="left", fontsize=11, parse_math=False
    )
    ax.set_xlabel(_CAPTION, loc="left", fontsize=8, color=style.MUTED_COLOUR)
    ax.set_ylabel(unit)
    ax.set_ylim(0, 1.05 * ax.get_ylim()[1])
    ax.margins(x=0)
    locator = dates.AutoDateLocator(minticks=3, maxticks=10)  # type: ignore[no-untyped-call]
    ax.xaxis.set_major_locator(locator)
    ax.xaxis.set_major_formatter(dates.ConciseDateFormatter(locator))  # type: ignore[no-untyped-call]
    ax.spines[["top", "right"]].set_visible(False)
    ax.legend(fontsize=9, frameon=False, loc="upper left", bbox_to_anchor=(1, 1))
    return cast("Figure", ax.figure)


def _draw_steps(ax: Axes, schedule: Schedule, values: list[float], label: str) -> None:
    """Draw today's value, and one for each order from the day on which it is needed."""
    days: Any = [schedule.day, *(order.needed_by for order in schedule.orders), schedule.end]
    ax.step(days, [*values, values[-1]], where="post", color=_FIX_COLOUR, lw=1.6, ls="-.", label=label)


def _draw_bill(ax: Axes, schedule: Schedule) -> None:
    bills = [schedule.usd_today, *(order.usd_per_month or float("nan") for order in schedule.orders)]
    _draw_steps(ax, schedule, bills, "bill, priced items" if schedule.has_unpriced_items else "bill")
    if schedule.budget is not None:
        ax.axhline(schedule.budget, color=_LIMIT_COLOUR, lw=1.6, label="budget")
    ax.set_ylabel("USD per month")
    ax.set_ylim(0, 1.1 * ax.get_ylim()[1])
    ax.margins(x=0)
    ax.spines[["top", "right"]].set_visible(False)
    ax.legend(fontsize=9, frameon=False, loc="upper left", bbox_to_anchor=(1, 1))


def _draw_demand(ax: Axes, totals: PoolTotals, scale: float, usage_label: str) -> None:
    import numpy as np

    future, past = (
        np.datetime64(totals.day, "s") + (days * 86_400).astype("timedelta64[s]")
        for days in (totals.days, totals.history_days)
    )
    for basis, curves in totals.demand.items():
        low, mid, high = curves / scale
        is_requests = basis == "requests"
        colour = _REQUESTS_COLOUR if is_requests else style.MUTED_COLOUR
        label = basis if is_requests else usage_label
        if np.ptp(curves) == 0:
            label += ", no growth"
        elif np.any(low != high):
            label += ", 90 % interval" if is_requests else ""
            ax.fill_between(future, low, high, color=colour, alpha=0.18, lw=0)
        ax.plot(future, mid, color=colour, lw=1.8, ls="-" if is_requests else "--", label=label)
    ax.plot(past, totals.history / scale, color=style.MUTED_COLOUR, lw=0.6)
