"""The section on a design search: the recommendation, the designs and the rejections.

A basis names the method and the sources behind a number. `numbered` attaches one to each number in a text.
"""

from __future__ import annotations

import math

from meshlab.base.units import humanize_duration
from meshlab.capacity.explore import Exploration
from meshlab.capacity.explore.designs import CHAINS_DIMENSION, Design
from meshlab.capacity.explore.formatting import (
    format_design_row,
    format_headings,
    format_notes,
    format_recommendation,
    select_displayed_designs,
)
from meshlab.capacity.report import formatting
from meshlab.capacity.report.chapters.sources import Sources
from meshlab.capacity.report.chapters.tables import TextTable
from meshlab.capacity.report.document import Basis, ItemList, Line, Number, Section, Sentence, numbered


def build_section(exploration: Exploration, sources: Sources) -> Section:
    """Return the result of the search."""
    basis = get_basis(exploration, sources)
    headline, *details = format_recommendation(exploration.recommendation)
    details += [f"limits: {_describe_limits(exploration)}", *format_notes(exploration)]
    shown_designs = select_displayed_designs(exploration)
    front_count = sum(design.front for design in exploration.designs)
    count = len(exploration.designs)
    caption = f"{count} designs, {front_count} of them on the Pareto front, {len(shown_designs)} shown"
    rows = [tuple(format_design_row(design, exploration)) for design in shown_designs]
    tables = (
        TextTable(caption, tuple(format_headings(exploration)), rows),
        _tabulate_rejections(exploration),
    )
    return Section(
        "Design search",
        (
            Sentence(numbered(formatting.to_sentence(headline), basis)),
            ItemList(tuple(numbered(formatting.to_sentence(line), basis) for line in details)),
            *(table.cite(basis, sources, "explore") for table in tables if table.rows),
        ),
    )


def describe_design(design: Design) -> str:
    """Return a design's name. That of a search of the chains does not tell its changes, so they follow."""
    changes = design.choices.get(CHAINS_DIMENSION)
    return f"{design.name} ({changes})" if changes else design.name


def get_basis(exploration: Exploration, sources: Sources) -> Basis:
    """Cite the searched designs, their limits and the search's own table."""
    designs = "; ".join(design.design.name for design in select_displayed_designs(exploration))
    limits = _describe_limits(exploration)
    settings = sources.cite_setting("designs", designs), sources.cite_setting("limits", limits)
    return sources.basis("explore", *settings, *sources.cite_table("explore.csv"))


def _describe_limits(exploration: Exploration) -> str:
    limits = exploration.limits
    texts = [f"{name} available at least {share:.5%}" for name, share in limits.availability.items()]
    texts += [f"{kind} p99 at most {humanize_duration(p99_s)}" for kind, p99_s in limits.latency.items()]
    if limits.budget < math.inf:
        texts.append(f"at most {limits.budget:,.0f} USD per month")
    if limits.horizon and all(limit.constraint != "horizon" for limit in exploration.ignored_limits):
        texts.append(f"no resource runs out within {limits.horizon:.0f} months")
    return "; ".join(texts) or "none"


def _tabulate_rejections(exploration: Exploration) -> TextTable:
    rows = []
    for design in exploration.designs:
        if design.missed_limits:
            first, *others = design.missed_limits
            other_constraints = ", ".join(violation.constraint for violation in others)
            rows.append((design.design.name, first.constraint, first.reason, other_constraints))
    caption = f"{len(rows)} of {len(exploration.designs)} designs are rejected"
    return TextTable(caption, ("design", "rejected by", "reason", "other requirements missed"), rows)


def describe_saved_downtime(exploration: Exploration, sources: Sources) -> Line:
    """Say how the recommended design changes the downtime of the service that it affects most."""
    comparison = exploration.recommendation.comparison
    if comparison is None or abs(comparison.saved_minutes) < 0.01:
        return ("no change in downtime",)
    saved = comparison.saved[comparison.service]
    low, high = sorted((abs(saved.low), abs(saved.high)))
    amount = (
        f"{formatting.minutes(abs(saved.mid))} min ({formatting.minutes(low)} to {formatting.minutes(high)})"
    )
    direction = "less" if saved.mid > 0 else "more"
    text = f" {direction} downtime per year for {formatting.service(comparison.service)}"
    basis = get_basis(exploration, sources)
    return Number(amount, basis), *numbered(text, basis)


def format_extra_cost(exploration: Exploration) -> str:
    """Format the monthly cost of the recommended design in USD, relative to today; empty if it is unknown."""
    comparison = exploration.recommendation.comparison
    if comparison is None or not (comparison.fully_priced or comparison.cost_is_lower_bound):
        return ""
    return formatting.format_cost_change(comparison.costs.mid, is_lower_bound=not comparison.fully_priced)
