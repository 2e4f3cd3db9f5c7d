"""Plot the use of a node pool, node, disk, volume, link or quota against its limit, and the bill over time."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, cast

from meshlab.planning.capacity.headroom import GROWTH, Exhaustion
from meshlab.planning.usage.sample import SAMPLE_USAGE_NOTE
from meshlab.views import style

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from meshlab.planning.explore.pool_totals import PoolTotals
    from meshlab.planning.explore.sizing import Sizing
    from meshlab.planning.purchasing.schedule import Schedule

_REQUESTS_COLOUR = "#0072b2"
_LIMIT_COLOUR = "#b3261e"
_FIX_COLOUR = "#007a58"
_CAPTION = "Totals. The date comes from scheduling each pod, so it can precede the crossing."
_RATE_UNITS = {"bps": ("Gbps", 1e9), "B/s": ("MiB/s", 2**20), "IOPS": ("IOPS", 1)}
_MAX_EXHAUSTIONS = 4


def plot_purchases(
    sizing: Sizing, schedule: Schedule, totals: PoolTotals | None, ax: Axes | None = None
) -> Figure:
    """Draw a panel for each of the first limits and one for the bill; on `ax`, only the first limit."""
    from matplotlib.figure import Figure

    is_sample = SAMPLE_USAGE_NOTE in sizing.demand.topology.inputs.notes
    exhaustions = sizing.headroom.exhaustions[:_MAX_EXHAUSTIONS]
    if ax is not None and sizing.headroom.first_limit.limited_by == GROWTH:
        _draw_exhaustion(ax, exhaustions[0], schedule)
        return cast("Figure", ax.figure)
    if ax is not None or not exhaustions:
        return plot_pool_capacity(totals, ax, is_sample=is_sample, schedule=schedule)
    count = len(exhaustions) + bool(totals) + bool(schedule.usd_today)
    rows = (count + 1) // 2
    figure = Figure(figsize=(10, 2.4 * rows), layout="constrained")
    panels = [figure.add_subplot(rows, min(count, 2), number + 1) for number in range(count)]
    for panel, item in zip(panels, exhaustions, strict=False):
        _draw_exhaustion(panel, item, schedule)
    if totals:
        plot_pool_capacity(totals, panels[len(exhaustions)], is_sample=is_sample, schedule=schedule)
    if schedule.usd_today:
        _draw_bill(panels[-1], schedule)
        panels[-1].set_title("Monthly bill", loc="left", fontsize=11)
    for panel in panels:
        panel.set_xlabel("")
        panel.legend(fontsize=8, frameon=False, loc="best", ncols=2)
    return figure


def _draw_exhaustion(ax: Axes, item: Exhaustion, schedule: Schedule) -> None:
    unit, scale = ("TB", 1e12) if item.limit >= 5e11 else ("GiB", 2**30)
    unit, scale = _RATE_UNITS.get(item.unit, (unit, scale))
    days: Any = [schedule.day, schedule.end]
    low, mid, high = ([a / scale, b / scale] for a, b in zip(item.used, item.used_at_end, strict=True))
    ax.fill_between(days, low, high, color=_REQUESTS_COLOUR, alpha=0.18, lw=0)
    ax.plot(days, mid, color=_REQUESTS_COLOUR, lw=1.8, label="use, 90 % interval")
    ax.axhline(item.limit / scale, color=_LIMIT_COLOUR, lw=1.6, label="limit")
    limits = [item.limit / scale]
    for order in schedule.orders:
        new_limits = (
            upgrade.get_new_limit(item.resource) / scale
            for upgrade in order.change.upgrades
            if upgrade.subject == item.subject and item.resource in upgrade.resources
        )
        limits.append(next(new_limits, limits[-1]))
    if limits[-1] != limits[0]:
        _draw_steps(ax, schedule, limits, "limit with the orders")
    if item.date:
        ax.axvline(
            cast("Any", item.date), color=style.TEXT_COLOUR, lw=1.2, ls=":", label=f"runs out: {item.date}"
        )
    users = "" if item.users == (item.subject,) else f" ({', '.join(item.users[:3])})"
    ax.set_title(
        f"{item.name[0].upper()}{item.name[1:]}{users}"[:60], loc="left", fontsize=11, parse_math=False
    )
    _finish_axes(ax, unit)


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
    subject = (
        f"{totals.machine}, for its pinned pods" if totals.machine else f"pool {totals.pool.name} {condition}"
    )
    ax.set_title(f"{noun} of {subject}"[:110], loc="left", fontsize=11, parse_math=False)
    ax.set_xlabel(_CAPTION, loc="left", fontsize=8, color=style.MUTED_COLOUR)
    _finish_axes(ax, unit)
    return cast("Figure", ax.figure)


def _finish_axes(ax: Axes, unit: str) -> None:
    from matplotlib import dates

    ax.set_ylabel(unit)
    ax.set_ylim(0, 1.05 * ax.get_ylim()[1])
    ax.margins(x=0)
    locator = dates.AutoDateLocator(minticks=3, maxticks=10)  # type: ignore[no-untyped-call]
    ax.xaxis.set_major_locator(locator)
    ax.xaxis.set_major_formatter(dates.ConciseDateFormatter(locator))  # type: ignore[no-untyped-call]
    ax.spines[["top", "right"]].set_visible(False)
    ax.legend(fontsize=9, frameon=False, loc="upper left", bbox_to_anchor=(1, 1))


def _draw_steps(ax: Axes, schedule: Schedule, values: list[float], label: str) -> None:
    """Draw today's value, and one for each order from the day on which it is needed."""
    days: Any = [schedule.day, *(order.needed_by for order in schedule.orders), schedule.end]
    ax.step(days, [*values, values[-1]], where="post", color=_FIX_COLOUR, lw=1.6, ls="-.", label=label)


def _draw_bill(ax: Axes, schedule: Schedule) -> None:
    periods = list(schedule.iter_periods())
    days: Any = [day for period in periods for day in period[:2]]
    label = "bill, priced items" if schedule.has_unpriced_items else "bill"
    ax.plot(
        days,
        [usd for period in periods for usd in period[2:]],
        color=_FIX_COLOUR,
        lw=1.6,
        ls="-.",
        label=label,
    )
    if schedule.budget is not None:
        ax.axhline(schedule.budget, color=_LIMIT_COLOUR, lw=1.6, label="budget")
    _finish_axes(ax, "USD per month")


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
