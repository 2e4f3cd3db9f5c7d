"""A plot of explored designs by cost and downtime, highlighting the Pareto front."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from meshlab.capacity.explore import Exploration
from meshlab.views import style

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

_CATEGORY_STYLES = {
    "rejected": ("x", "none"),
    "dominated": ("o", style.GRID_COLOUR),
    "Pareto-optimal": ("o", "#4c7ba6"),
}
"""Marker and fill colour for each category of design."""
_RECOMMENDED_COLOUR = "#f0b95a"
_TODAY = "today"


def plot_pareto_front(exploration: Exploration, ax: Axes | None = None) -> Figure:
    """Plot the yearly downtime of each design's worst service against monthly cost, with its 90 % interval.

    A Pareto-optimal design may appear dominated, because latency and time to exhaustion also count but are not
    drawn.
    """
    from matplotlib.figure import Figure

    if not any(candidate.measures.cost_mid for candidate in exploration.designs):
        return ask_for_prices(ax)
    ax = ax or Figure(figsize=(9.0, 5.0), layout="constrained").add_subplot()
    labelled_categories: set[str] = set()
    for candidate in exploration.designs:
        if candidate.rejected:
            category = "rejected"
        else:
            category = "Pareto-optimal" if candidate.front else "dominated"
        marker, fill = _CATEGORY_STYLES[category]
        low, mid, high = (candidate.measures.cost_quantile(p) for p in (0.05, 0.5, 0.95))
        downtime = candidate.downtime_minutes
        ax.plot([low, high], [downtime, downtime], color=style.GRID_COLOUR, lw=1.2, zorder=1)
        ax.scatter(
            [mid], [downtime], s=46, marker=marker, zorder=2, linewidths=1.2,
            color=style.MUTED_COLOUR if marker == "x" else fill,
            edgecolors=None if marker == "x" else style.TEXT_COLOUR,
            label="_" if category in labelled_categories else category,
        )  # fmt: skip
        labelled_categories.add(category)
    recommended_name = exploration.recommendation.design
    for name in _select_labelled_designs(exploration):
        candidate = exploration[name]
        point = (candidate.measures.cost_mid, candidate.downtime_minutes)
        if name == recommended_name:
            ax.scatter(
                [point[0]],
                [point[1]],
                s=260,
                marker="*",
                color=_RECOMMENDED_COLOUR,
                edgecolors=style.TEXT_COLOUR,
                zorder=4,
                label="recommended",
            )
        emphasised = name in (recommended_name, _TODAY)
        ax.annotate(
            f"{name} (recommended)" if name == recommended_name else name, point, textcoords="offset points",
            xytext=(0, 12 if emphasised else -18), ha="center", color=style.TEXT_COLOUR,
            fontsize=10 if emphasised else 8.5,
            weight="bold" if emphasised else "normal", zorder=5,
        )  # fmt: skip
    ax.set_ylim(0, 1.12 * ax.get_ylim()[1])
    ax.set_xlabel("USD per month (bars: 90 % interval)")
    services = dict.fromkeys(candidate.worst for candidate in exploration.designs)
    ax.set_ylabel(f"minutes of downtime per year, of {' or '.join(services)}")
    ax.set_title(
        f"Recommended design: {recommended_name}" if recommended_name else "No design meets the constraints",
        loc="left", weight="bold", color=style.TEXT_COLOUR, fontsize=13,
    )  # fmt: skip
    ax.grid(color=style.GRID_COLOUR, lw=0.5)
    ax.set_axisbelow(True)
    ax.legend(frameon=False, loc="upper right")
    for side in ("top", "right"):
        ax.spines[side].set_visible(False)
    return cast("Figure", ax.figure)


def ask_for_prices(ax: Axes | None = None) -> Figure:
    """Write one line in place of a plot against the bill."""
    from matplotlib.figure import Figure

    ax = ax or Figure(figsize=(9.0, 0.4), layout="constrained").add_subplot()
    ax.set_axis_off()
    text = "This plot needs prices: set monthly-cost on the machines."
    ax.set_title(text, loc="left", y=0, color=style.TEXT_COLOUR, fontsize=11)
    return cast("Figure", ax.figure)


def _select_labelled_designs(exploration: Exploration) -> list[str]:
    """Return the names of the current design, the recommended design and both extremes of the front."""
    front = [candidate for candidate in exploration.designs if candidate.front and not candidate.rejected]
    names = [exploration.today.design.name, exploration.recommendation.design]
    if front:
        cheapest = min(
            front, key=lambda candidate: (float(candidate.measures.cost.mean()), candidate.design.name)
        )
        most_available = min(
            front,
            key=lambda candidate: (candidate.downtime_minutes, candidate.design.name),
        )
        names += [cheapest.design.name, most_available.design.name]
    return [name for name in dict.fromkeys(names) if name]
