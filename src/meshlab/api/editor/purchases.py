"""The purchase schedule and the savings that the editor opens with."""

from __future__ import annotations

from meshlab.model import Topology
from meshlab.planning.explore.sizing import size_workers
from meshlab.planning.purchasing.savings import find_savings
from meshlab.planning.purchasing.schedule import build_schedule
from meshlab.reporting.html import render_message


def render_purchases(topology: Topology, horizon: float, growth: float) -> str:
    """Return the first limit, each order within `horizon` seconds, the total and the savings, as lines of HTML."""
    sizing = size_workers(topology, horizon=horizon, growth=growth)
    schedule = build_schedule(sizing)
    lines = [sizing.headroom.answer, *(map(str, schedule.orders) if schedule.orders else sizing.fix_lines)]
    lines += schedule.money_lines
    lines.append(find_savings(topology, sizing.day, horizon, growth=growth).summary)
    return "<p>" + "<br>".join(render_message(f"{line}.") for line in lines) + "</p>"
