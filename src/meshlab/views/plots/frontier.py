"""A plot of the frontier of a design search: failed requests and latency against the monthly bill."""

import math
from collections.abc import Sequence
from itertools import cycle

from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import FuncFormatter, LogLocator, NullFormatter

from meshlab.capacity.explore.exploration import Exploration
from meshlab.capacity.explore.scoring.scores import ScoredDesign
from meshlab.simulate.paths.hops import format_failed_share
from meshlab.simulate.verdict.row import Status
from meshlab.views import style
from meshlab.views.plots.axes import add_side_legend, create_figure, get_figure

_DESIGN_COLOUR = "#4c7ba6"
_RECOMMENDED_COLOUR = "#f0b95a"
_GROUP_STYLES = (("o", _DESIGN_COLOUR), ("^", "#b5651d"), ("v", style.MESH_COLOUR), ("P", "#7d5ba6"))
_N_PLUS_ONE_STYLES = {
    Status.FAILS: ("no N+1 capacity", style.BACKGROUND_COLOUR),
    Status.UNKNOWN: ("N+1 unknown", style.GRID_COLOUR),
    Status.HOLDS: ("N+1 capacity", _DESIGN_COLOUR),
}
_MIN_LABEL_DISTANCE = 0.025
"""As a share of the range of the bills."""
_MAX_DECADES_WITH_MINOR_LABELS = 2


def plot_frontier(search: Exploration, ax: Axes | None = None) -> Figure:
    """Plot the failed requests on `ax`, or on a new figure that has each group's p99 below them."""
    if not any(design.usd_per_month for design in search.designs.values()):
        return _ask_for_prices(ax)
    if ax is None and search.today.chains:
        ax, lower = create_figure(9.0, 5.6).subplots(2, sharex=True, height_ratios=(5, 2))
        _plot_latency(lower, search)
        lower.set_xlabel("USD per month")
    else:
        ax = ax or create_figure(9.0, 4.4).add_subplot()
        ax.set_xlabel("USD per month")
    _plot_failed_requests(ax, search)
    return get_figure(ax)


def _ask_for_prices(ax: Axes | None) -> Figure:
    """Write one line in place of a plot against the bill."""
    ax = ax or create_figure(9.0, 0.4).add_subplot()
    ax.set_axis_off()
    text = "This plot needs prices: set monthly-cost on the machines."
    ax.set_title(text, loc="left", y=0, color=style.TEXT_COLOUR, fontsize=11)
    return get_figure(ax)


def _plot_failed_requests(ax: Axes, search: Exploration) -> None:
    frontier = search.frontier
    best = [min(d.failed_fraction for d in frontier[: count + 1]) for count in range(len(frontier))]
    ax.step([d.usd_per_month for d in frontier], best, where="post", color=style.GRID_COLOUR, zorder=1)

    def mark(designs: Sequence[ScoredDesign], label: str, marker: str, fill: str, size: int = 40) -> None:
        if designs:
            points = [d.usd_per_month for d in designs], [d.failed_fraction for d in designs]
            ax.scatter(*points, size, marker=marker, color=fill, ec=style.TEXT_COLOUR, label=label, zorder=3)

    for status, (label, fill) in _N_PLUS_ONE_STYLES.items():
        mark(
            [design for design in frontier if design.chains and design.n_plus_one is status], label, "o", fill
        )
    mark([design for design in frontier if not design.chains], "frontier", "o", _DESIGN_COLOUR)
    others = [design for design in search.compared[1:] if all(design is not other for other in frontier)]
    mark(others, "rejected or dominated", "X", style.GRID_COLOUR)
    mark([search.today], "today", "s", style.MUTED_COLOUR, 55)
    if recommended := search.recommended:
        mark([recommended], f"recommended: {recommended.name}", "*", _RECOMMENDED_COLOUR, 260)
    _number_designs(ax, search)
    shares = [design.failed_fraction for design in search.compared]
    if min(shares) > 0:
        ax.set_yscale("log")
        is_narrow = math.log10(max(shares) / min(shares)) < _MAX_DECADES_WITH_MINOR_LABELS
        ax.yaxis.set_major_locator(LogLocator(subs=(1, 2, 3, 5) if is_narrow else (1,)))
        ax.yaxis.set_minor_formatter(NullFormatter())
        ax.set_ylim(min(shares) / 1.5, min(max(shares) * 1.6, 1.0))
    ax.yaxis.set_major_formatter(FuncFormatter(lambda share, _: format_failed_share(share)))
    ax.set_title("What does more money buy?", loc="left", weight="bold", color=style.TEXT_COLOUR, fontsize=13)
    label = "failed requests" if search.today.chains else f"downtime of {search.today.worst_service}"
    _finish(ax, search, label.replace("$", r"\$"), budget_label="budget")


def _number_designs(ax: Axes, search: Exploration) -> None:
    """Write each design's number or name beside it, unless that would cover the label of a better one."""
    bills = [design.usd_per_month for design in (search.today, *search.frontier)]
    min_distance = _MIN_LABEL_DISTANCE * (max(bills) - min(bills))
    numbered: list[float] = []
    for design in filter(None, (search.recommended, *reversed(search.frontier))):
        usd = design.usd_per_month
        if design is not search.today and all(abs(usd - other) > min_distance for other in numbered):
            numbered.append(usd)
            number, point = design.name.removeprefix("design-"), (usd, design.failed_fraction)
            ax.annotate(
                number, point, (7, 7), textcoords="offset points", fontsize=9, color=style.MUTED_COLOUR
            )


def _plot_latency(ax: Axes, search: Exploration) -> None:
    for group, (marker, colour) in zip(search.today.p99_by_group, cycle(_GROUP_STYLES)):
        designs = [design for design in search.frontier if design.p99_by_group[group] < math.inf]
        points = [d.usd_per_month for d in designs], [1000 * d.p99_by_group[group] for d in designs]
        ax.scatter(*points, s=24, marker=marker, color=colour, label=group.replace("$", r"\$"), zorder=3)
    if search.recommended:
        ax.axvline(search.recommended.usd_per_month, color=_RECOMMENDED_COLOUR, lw=2, zorder=1)
    ax.set_ylim(0, 1.15 * ax.get_ylim()[1])
    _finish(ax, search, "p99 of the\nslowest chain, ms", budget_label="_")


def _finish(ax: Axes, search: Exploration, y_label: str, budget_label: str) -> None:
    bills = [design.usd_per_month for design in (search.today, *search.frontier)]
    if search.limits.budget < 1.5 * max(bills):
        ax.axvline(search.limits.budget, color=style.MUTED_COLOUR, ls="--", lw=1, label=budget_label)
    ax.xaxis.set_major_formatter("{x:,.0f}")
    ax.set_ylabel(y_label)
    ax.grid(color=style.GRID_COLOUR, lw=0.5)
    ax.set_axisbelow(True)
    ax.spines[["top", "right"]].set_visible(False)
    add_side_legend(ax, fontsize=10)
