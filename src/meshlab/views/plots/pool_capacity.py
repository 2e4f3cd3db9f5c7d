"""Plot the use of a node pool, node, disk, volume, link or quota against its limit, and the bill over time."""

from collections.abc import Callable
from dataclasses import replace
from datetime import date, timedelta
from functools import partial
from typing import Any, cast

import numpy as np
from matplotlib.axes import Axes
from matplotlib.figure import Figure

from meshlab.base.units import is_decimal_size
from meshlab.capacity.chains import find_first_limits
from meshlab.capacity.explore.pool_totals import PoolTotals
from meshlab.capacity.explore.sizing import Sizing
from meshlab.capacity.forecast.demand import RESOURCES
from meshlab.capacity.forecast.exhaustion import list_exhaustions
from meshlab.capacity.forecast.headroom import Exhaustion
from meshlab.capacity.forecast.overloads import REQUEST_LOAD, Overload
from meshlab.capacity.purchasing.schedule import Schedule
from meshlab.capacity.usage.sample import SAMPLE_USAGE_NOTE
from meshlab.model.chains.load import build_chain_load
from meshlab.model.imported_chains import list_chains
from meshlab.model.resolved_design import ResolvedDesign, resolve
from meshlab.simulate.verdict.rates import find_max_rate
from meshlab.simulate.verdict.table import get_loss_table
from meshlab.views import style
from meshlab.views.plots.axes import add_side_legend, create_figure, format_date_axis, get_figure

_REQUESTS_COLOUR = "#0072b2"
_LIMIT_COLOUR = "#b3261e"
_FIX_COLOUR = "#007a58"
_CAPTION = "Totals. The date comes from scheduling each pod, so it can precede the crossing."
_RATE_UNITS = {"bps": ("Gbps", 1e9), "B/s": ("MiB/s", 2**20)}
_MAX_LIMITS = 5


def plot_purchases(
    sizing: Sizing,
    schedule: Schedule,
    totals: PoolTotals | None,
    ax: Axes | None = None,
    *,
    has_bill: bool = True,
) -> Figure:
    """Draw a panel for each limit, earliest first, and one for the bill; on `ax`, only the first limit."""
    if not has_bill:
        schedule = replace(schedule, usd_today=0.0)  # A bill without prices gets no panel.
    draw_pool = partial(
        plot_pool_capacity,
        totals,
        is_sample=SAMPLE_USAGE_NOTE in sizing.demand.topology.inputs.notes,
        schedule=schedule,
    )
    # An overloaded chain ends its pool's N+1 capacity, and has a panel of its own.
    pool_end = totals.pool.date if totals and totals.pool.limited_by != REQUEST_LOAD else None
    overloads = sizing.headroom.overloads
    exhaustions, end = _choose_exhaustions(sizing, has_other_limit=bool(pool_end or overloads))
    limits: list[tuple[date | None, Callable[[Axes], object]]] = [
        *((item.date, partial(_draw_overload, item, sizing, schedule)) for item in overloads),
        *((item.date, partial(_draw_exhaustion, item, replace(schedule, end=end))) for item in exhaustions),
    ]
    if not limits:
        return draw_pool(ax)
    if pool_end or (totals and not list_chains(sizing.demand.design)):
        limits.append((pool_end, draw_pool))
    drawings = [draw for _, draw in sorted(limits, key=lambda limit: limit[0] or date.max)][:_MAX_LIMITS]
    if ax is not None:
        drawings[0](ax)
        return get_figure(ax)
    count = len(drawings) + bool(schedule.usd_today)
    figure, panels = _create_panels(count)
    for draw, panel in zip(drawings, panels, strict=False):
        draw(panel)
    if schedule.usd_today:
        _draw_bill(panels[-1], schedule)
        panels[-1].set_title("Monthly bill", loc="left", fontsize=11)
    for panel in panels:
        panel.set_xlabel("")
        panel.legend(fontsize=8, edgecolor="none", framealpha=0.85, loc="best", ncols=2)
    return figure


def _create_panels(count: int) -> tuple[Figure, list[Axes]]:
    """Return panels in two columns. Their margins are fixed, because a layout engine draws everything twice."""
    rows, columns = (count + 1) // 2, min(count, 2)
    figure = Figure(figsize=(10, 2.4 * rows), facecolor=style.BACKGROUND_COLOUR)
    top, bottom = 1 - 0.17 / rows, 0.19 / rows
    figure.subplots_adjust(left=0.09, right=0.975, top=top, bottom=bottom, wspace=0.22, hspace=0.5)
    return figure, [figure.add_subplot(rows, columns, number + 1) for number in range(count)]


def _choose_exhaustions(sizing: Sizing, *, has_other_limit: bool) -> tuple[list[Exhaustion], date]:
    """Return the limits to draw, earliest first, and the last day of their forecast.

    That is the horizon. If nothing runs out by then, it lies just after the day on which a chain first does.
    """
    design, day, growth = sizing.demand.design, sizing.day, sizing.demand.growth_factor
    chains = {chain.name for chain in list_chains(design)}
    end = sizing.end
    items = list(sizing.headroom.exhaustions)
    if chains:
        forecasts = list_exhaustions(design, day, (end - day).days, growth, with_compute=True)
        # The pool's panel covers the CPU and memory of nodes.
        items = [item for item in forecasts if item.resource not in RESOURCES or item.subject in chains]
    if chains and not items and not has_other_limit:
        dates = [limit.date for limit in find_first_limits(design, day, growth).values()]
        if dates:
            end = max(end, min(dates) + timedelta((min(dates) - day).days // 4))
            forecasts = list_exhaustions(design, day, (end - day).days, growth, with_compute=True)
            items = [item for item in forecasts if item.date]
    distinct: dict[object, Exhaustion] = {}
    for item in items:  # replicas on equal machines share a panel
        distinct.setdefault((item.resource, item.users, item.limit, item.date), item)
    return list(distinct.values()), end


def _choose_unit(item: Exhaustion) -> tuple[str, float]:
    """Return the unit of an axis and its size. Bytes are in the kind of unit in which the limit was typed."""
    if item.unit != "B":
        return _RATE_UNITS.get(item.unit, (item.unit, 1))
    if is_decimal_size(item.limit):
        return ("TB", 1e12) if item.limit >= 1e12 else ("GB", 1e9)
    return ("TiB", 2**40) if item.limit >= 2**40 else ("GiB", 2**30)


def _draw_overload(item: Overload, sizing: Sizing, schedule: Schedule, ax: Axes) -> None:
    """Draw a chain's peak against what its replicas serve after a loss; in replicas if only CPU use is known."""
    design = sizing.demand.design
    low, mid, high = (
        build_chain_load(
            design, design.workload(item.workload), schedule.day, quantile, sizing.demand.growth_factor
        )
        for quantile in (0.05, 0.5, 0.95)
    )
    row = item.finding.deciding_row
    low, mid, high = (load.on(row.survivors if row else ()) for load in (low, mid, high))
    scale = mid.replica_limit or 1.0
    offsets = range((schedule.end - schedule.day).days + 1)
    days = np.datetime64(schedule.day) + np.array(offsets)
    curves = [[scale * (load.count_busy_replicas(n) or 0.0) for n in offsets] for load in (low, mid, high)]
    ax.fill_between(days, curves[0], curves[2], color=_REQUESTS_COLOUR, alpha=0.18, lw=0)
    ax.plot(days, curves[1], color=_REQUESTS_COLOUR, lw=1.8, label="peak")
    designs = [design]
    for order in schedule.orders:
        designs.append(order.change.apply_to_machines(designs[-1]))
    days_ahead = ((item.date or item.earliest) - schedule.day).days
    limits = [
        _find_request_limit(resolve(variant, schedule.day).look_ahead(days_ahead), item.finding.service)
        for variant in designs
    ]
    ax.axhline(limits[0], color=_LIMIT_COLOUR, lw=1.6, label="limit for N+1")
    _draw_orders_and_date(ax, schedule, limits, item.date)
    ax.set_title(f"Requests to {item.workload}"[:60], loc="left", fontsize=11, parse_math=False)
    _finish_axes(ax, "requests per second" if mid.replica_limit else "replicas")


def _find_request_limit(design: ResolvedDesign, service: str) -> float:
    """Return the highest load that keeps N+1: in requests per second, or else in busy replicas."""
    if (rate := find_max_rate(design, service)) is not None:
        return rate
    rows = get_loss_table(design).evaluate(service).rows
    return min(row.chain.load.max_load * len(row.survivors) for row in rows)


def _draw_orders_and_date(ax: Axes, schedule: Schedule, limits: list[float], day: date | None) -> None:
    """Draw the limit after each order, if any raises it, and the day on which today's limit is reached."""
    if limits[-1] != limits[0]:
        _draw_steps(ax, schedule, limits, "limit with the orders")
    if day:
        ax.axvline(cast("Any", day), color=style.TEXT_COLOUR, lw=1.2, ls=":", label=f"runs out: {day}")


def _draw_exhaustion(item: Exhaustion, schedule: Schedule, ax: Axes) -> None:
    unit, scale = _choose_unit(item)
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
    _draw_orders_and_date(ax, schedule, limits, item.date)
    users = "" if item.users == (item.subject,) else f" ({', '.join(item.users[:3])})"
    name = item.name.replace("cores of", "CPU of")
    ax.set_title(f"{name[0].upper()}{name[1:]}{users}"[:60], loc="left", fontsize=11, parse_math=False)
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
    if ax is None and totals and schedule and schedule.usd_today:
        ax, cost_ax = create_figure(10, 5).subplots(2, sharex=True, height_ratios=(2, 1))
        _draw_bill(cost_ax, schedule)
    if ax is None:
        ax = create_figure(10, 3.4).add_subplot()
    if totals is None:
        ax.set_axis_off()
        ax.set_title("No forecast: it needs the sizes of the nodes and the requests of the pods", fontsize=10)
        return get_figure(ax)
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
    return get_figure(ax)


def _finish_axes(ax: Axes, unit: str) -> None:
    ax.set_ylabel(unit)
    ax.set_ylim(0, 1.05 * ax.get_ylim()[1])
    ax.margins(x=0)
    format_date_axis(ax, max_ticks=10)
    ax.spines[["top", "right"]].set_visible(False)
    add_side_legend(ax, fontsize=9)


def _draw_steps(ax: Axes, schedule: Schedule, values: list[float], label: str) -> None:
    """Draw today's value, and one for each order from the day on which it is needed."""
    days: Any = [schedule.day, *(order.needed_by for order in schedule.orders), schedule.end]
    ax.step(days, [*values, values[-1]], where="post", color=_FIX_COLOUR, lw=1.6, ls="-.", label=label)


def plot_bill(schedule: Schedule) -> Figure:
    """Draw the monthly bill alone."""
    figure = create_figure(9, 1.7)
    ax = figure.add_subplot()
    _draw_bill(ax, schedule)
    ax.set_title("Monthly bill", loc="left", fontsize=11)
    return figure


def _draw_bill(ax: Axes, schedule: Schedule) -> None:
    """Draw the bills of the order table as steps, and what growing peer traffic adds to them as a band."""
    periods = list(schedule.iter_periods())
    days: Any = [schedule.day]
    bills = [schedule.usd_today]
    grown_bills = [schedule.usd_today]
    for (start, end, first, last), (_, usd, _) in zip(periods, schedule.bills, strict=True):
        days += [start, end]
        bills += [usd, usd]
        grown_bills += [first, last]
    label = "bill, priced items" if schedule.has_unpriced_items else "bill"
    ax.plot(days, bills, color=_FIX_COLOUR, lw=1.6, label=label)
    if growth_usd := round(schedule.usd_traffic_growth):
        label = f"peer traffic growth, up to {growth_usd:+,}"
        ax.fill_between(days, bills, grown_bills, color=_FIX_COLOUR, alpha=0.25, lw=0, label=label)
    for index, alignment, offset in ((0, "left", 4), (-1, "right", -4)):
        point = (days[index], bills[index])
        ax.annotate(f"{bills[index]:,.0f}", point, (offset, -12), textcoords="offset points", ha=alignment)
    if schedule.budget is not None:
        ax.axhline(schedule.budget, color=_LIMIT_COLOUR, lw=1.6, label="budget")
    _finish_axes(ax, "USD per month")


def _draw_demand(ax: Axes, totals: PoolTotals, scale: float, usage_label: str) -> None:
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
