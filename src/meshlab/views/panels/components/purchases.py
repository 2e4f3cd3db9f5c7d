"""The purchase schedule and the savings that the editor and the what-if panel show."""

from meshlab.base.reporting.html import keep_dates_whole
from meshlab.capacity.explore.sizing import size_workers
from meshlab.capacity.purchasing.savings import find_savings
from meshlab.capacity.purchasing.schedule import build_schedule
from meshlab.model import Topology
from meshlab.views.panels.components.panel import render_collapsed


def render_purchases(topology: Topology, horizon: float, growth: float) -> str:
    """Return HTML that expands to the first limit, the orders within `horizon` seconds, the total and the savings."""
    sizing = size_workers(topology, horizon=horizon, growth=growth)
    schedule = build_schedule(sizing)
    lines = [*(map(str, schedule.orders) if schedule.orders else sizing.fix_lines), *schedule.notes]
    lines.append(find_savings(topology, sizing.day, horizon, growth=growth).summary)
    summary = f"Orders ({len(schedule.orders)}) and savings"
    return keep_dates_whole(
        render_collapsed(summary, [f"{line}." for line in (sizing.headroom.answer, *lines)])
    )
