"""What a search over designs found, as a section of the plan: what to build, the limits, the designs, the rejected."""

from __future__ import annotations

from collections.abc import Iterable

from meshlab.planning.explore import Exploration
from meshlab.planning.explore.constraint_summary import ConstraintSummary, summarise_constraints
from meshlab.planning.explore.formatting import (
    MAX_ROWS,
    format_baseline_notes,
    format_design_row,
    format_headings,
    format_price_notes,
    format_recommendation,
    format_rejections,
    select_displayed_designs,
)
from meshlab.planning.explore.phrases import describe_design
from meshlab.planning.report.chapters.sources import Sources
from meshlab.planning.report.document import Basis, Line, Section, Sentence, Table, numbered


def searched(found: Exploration, s: Sources) -> Section:
    """Gives the section; every number in it is compared on the same worlds (method `explore`)."""
    few = select_displayed_designs(found)
    limits = summarise_constraints(found)
    basis = searched_basis(found, s)
    front = sum(one.front for one in found.designs)
    counted = f"{len(found.designs)} designs, {front} of them on the Pareto front, {len(few)} shown"
    lines = [
        *format_recommendation(found.recommendation),
        *format_baseline_notes(found),
        *format_rejections(found),
        *format_price_notes(found),
    ]
    if (chosen := found.recommendation.design) is not None:
        lines[0] = f"recommended: {describe_design(found, found[chosen])}, because {found.recommendation.why}"
    if found.load:
        lines.append(f"p99 latencies are at {found.load:,g} requests per second of each type")
    return Section(
        "Design search",
        (
            *(Sentence(numbered(_sentence(line), basis)) for line in lines),
            Table(
                numbered(counted, basis),
                tuple(format_headings(found)),
                _rows((format_design_row(one, found) for one in few), basis),
            ),
            _limits(limits, basis),
            *_rejected(found, basis),
        ),
    )


def searched_basis(found: Exploration, s: Sources) -> Basis:
    """Gives what every number of a search rests on."""
    tried = s.asked("designs", "; ".join(one.design.name for one in select_displayed_designs(found)))
    kept_to = s.asked(
        "limits", "; ".join(f"{one.constraint}: {one.requirement}" for one in summarise_constraints(found))
    )
    return s.basis("explore", tried, kept_to, *s.all_rows("explore.csv"))


def _limits(limits: Iterable[ConstraintSummary], basis: Basis) -> Table:
    rows = [
        [
            one.constraint,
            one.requirement,
            str(one.violations),
            str(one.rejections),
            str(one.sole_violations),
            one.verdict,
        ]
        for one in limits
    ]
    return Table(
        ("Limits applied to every design",),
        ("limit", "requirement", "designs failing it", "rejected for it", "failing only it", "verdict"),
        _rows(rows, basis),
    )


def _rejected(found: Exploration, basis: Basis) -> list[Table]:
    """The rejected designs, each by what; none where every design keeps to the limits."""
    rows = [
        [one.design.name, first.constraint, first.reason, ", ".join(miss.constraint for miss in more)]
        for one in found.designs
        for first, *more in ([one.missed_limits] if one.missed_limits else [])
    ]
    if not rows:
        return []
    caption = f"{len(rows)} of {len(found.designs)} designs are rejected"
    if len(rows) > MAX_ROWS:
        caption += f"; showing the first {MAX_ROWS}"
    headings = ("design", "rejected by", "reason", "other requirements missed")
    return [Table(numbered(caption, basis), headings, _rows(rows[:MAX_ROWS], basis))]


def _rows(rows: Iterable[list[str]], basis: Basis) -> tuple[tuple[Line, ...], ...]:
    return tuple(tuple(numbered(cell, basis) for cell in cells) for cells in rows)


def _sentence(line: str) -> str:
    text = line.strip()
    return f"{text[0].upper()}{text[1:]}."
