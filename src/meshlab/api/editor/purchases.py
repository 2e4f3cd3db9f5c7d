"""The purchase schedule and the savings that the editor opens with."""

from __future__ import annotations

from meshlab.model import Topology
from meshlab.planning.explore.sizing import size_workers
from meshlab.planning.purchasing.savings import find_savings
from meshlab.planning.purchasing.schedule import build_schedule
from meshlab.reporting.html import render_message


def render_purchases(topology: Topology, horizon: float, growth: float) -> str:
    """Return one line of HTML for each order within `horizon` seconds, and one for the savings."""
    sizing = size_workers(topology, horizon=horizon, growth=growth)
    orders = build_schedule(sizing).orders
    lines = [f"By {order.order_by}: {order.description} ({order.change.price})" for order in orders]
    lines = lines or [sizing.headroom.answer, *sizing.fix_lines]
    lines.append(find_savings(topology, sizing.day, horizon, growth=growth).summary)
    return "<p>" + "<br>".join(render_message(f"{line}.") for line in lines) + "</p>"
