"""A plot of a plan's dependency graph and critical path."""

from itertools import pairwise
from typing import Any

from matplotlib.axes import Axes
from matplotlib.figure import Figure

from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.preview import format_estimate, format_step_duration
from meshlab.provision.run.stops import is_irreversible
from meshlab.provision.run.timelines import schedule
from meshlab.views.plots.axes import get_or_create_axes
from meshlab.views.style import GRID_COLOUR, MUTED_COLOUR, TEXT_COLOUR

ROW_INCHES = 0.15
STEP_INCHES, LABEL_INCHES = 0.07, 4.2
"""The indent per step, and the width reserved for the last step's label."""
_EDGE_STYLE: dict[str, Any] = {"color": GRID_COLOUR, "linewidth": 0.7, "markersize": 4, "zorder": 1}
_CRITICAL_EDGE_STYLE = _EDGE_STYLE | {"color": TEXT_COLOUR, "linewidth": 1.3, "zorder": 1.5}


def critical_path(plan: Plan) -> list[str]:
    """Return the longest dependency chain by median duration, in execution order."""
    times = schedule(plan)
    chain: list[str] = []
    candidates = [step.id for step in reversed(plan.steps)]
    while candidates:
        # Times are (start, end): follow the step that ends last.
        chain.insert(0, max(candidates, key=lambda name: times[name][1]))
        candidates = list(plan[chain[0]].needs)
    return chain


def plot_steps(plan: Plan, ax: Axes | None = None) -> Figure:
    """Plot the plan's changes and checks in order, with a line from each step to those that depend on it.

    The duration in the title is that of the critical path, using each step's median duration.
    A new figure is created unless `ax` is given.
    """
    shown_steps = {*(step.id for step in plan.changes), *(step.id for step in plan if step.intent == "check")}
    positions = {
        step.id: number for number, step in enumerate(step for step in plan if step.id in shown_steps)
    }
    critical_steps = [name for name in critical_path(plan) if name in positions]
    width = max(8.0, STEP_INCHES * len(positions) + LABEL_INCHES)
    figure, axes = get_or_create_axes(ax, (width, 1.0 + ROW_INCHES * len(positions)))
    for name, position in positions.items():
        step = plan[name]
        colour = TEXT_COLOUR if name in critical_steps else MUTED_COLOUR
        irreversible = is_irreversible(plan, step)
        marker, size = ("^", 6) if irreversible else ("o", 4)
        axes.plot(position, position, marker, color=colour, markersize=size)
        label = f"{step.title} · {format_step_duration(step)}"
        weight = "bold" if name in critical_steps else "normal"
        axes.text(
            position + 1.2,
            position,
            label,
            va="center",
            fontsize=7,
            color=colour,
            weight=weight,
            parse_math=False,
        )
        for dependency in _find_direct_dependencies(plan, name, shown_steps):
            edge_style = (
                _CRITICAL_EDGE_STYLE if (dependency, name) in pairwise(critical_steps) else _EDGE_STYLE
            )
            start = positions[dependency]
            axes.plot(
                [start, start, position], [start, position, position], ".-", markevery=[1], **edge_style
            )
    axes.set(xlim=(-1, width / STEP_INCHES - 3), ylim=(len(positions), -1))
    axes.set_axis_off()
    end = max((end for _, end in schedule(plan).values()), default=0.0)
    title = f"{plan.name}: step dependencies, critical path about {format_estimate(end)}"
    legend = "bold: critical path · ▲ irreversible · durations are 90 % intervals"
    if ax is None:
        figure.suptitle(title, color=TEXT_COLOUR, fontsize=11, parse_math=False)
    axes.set_title(
        legend if ax is None else f"{title}\n{legend}", color=MUTED_COLOUR, fontsize=8, parse_math=False
    )
    return figure


def _find_direct_dependencies(plan: Plan, step: str, shown_steps: set[str]) -> list[str]:
    """Return the step's ancestors among `shown_steps`, omitting those implied transitively."""
    ancestors = plan.ancestors(step) & shown_steps
    return sorted(ancestors.difference(*(plan.ancestors(ancestor) for ancestor in ancestors)))
