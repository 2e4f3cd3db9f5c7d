"""The `--objective` option of `meshlab availability`, for one spec or for a comparison of several."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from meshlab.api.analysis.availability import format_minutes
from meshlab.api.analysis.promise import MonthlyAvailability
from meshlab.api.comparison import compare
from meshlab.api.promise_text import describe_causes, format_chance, format_miss
from meshlab.commands.output import load_topology, print_result, show_activity, table
from meshlab.commands.screen import format_screen
from meshlab.model import InputError

_MAX_CAUSES = 5


def _tabulate(result: MonthlyAvailability, names: Sequence[str]) -> tuple[list[str], list[list[str]]]:
    columns = ["service", "months missed (90 % range)", "minutes down per year", "main cause"]
    rows = []
    for name in names:
        service = result.services[name]
        downtime = f"{'≥' if service.unrated else ''}{format_minutes(service.unavailability)}"
        missed = format_miss(service, with_interval=True)
        rows.append([name, missed, "-" if service.unknown else downtime, describe_causes(service)])
    return columns, rows


def format_promise_table(result: MonthlyAvailability, names: Sequence[str]) -> str:
    """Return the share of months in which each of the named services misses the objective."""
    return table("", *_tabulate(result, names))


def format_promise_summary(result: MonthlyAvailability, notes: Sequence[str]) -> str:
    """Return the answer and one row per service, chains first."""
    names = result.rank_services()
    closing = [
        "Next: change a copy of the spec, and compare both: `meshlab availability SPEC COPY --objective SHARE`."
    ]
    if len(names) == 1 and (causes := result.miss_causes().head(_MAX_CAUSES)).size:
        misses = zip(
            causes.index.get_level_values("components"), causes["monthly_miss_probability"], strict=True
        )
        closing[:0] = [
            "The share of months that each failure misses on its own:",
            *(f"  {events}: {format_chance(miss)}" for events, miss in misses),
        ]
    columns, rows = _tabulate(result, names)
    more = "nines and outages per year"
    return format_screen(
        [f"{result.title}."], columns, rows, notes, closing=closing, verbose=False, more=more
    )


def _format_row(row: Mapping[Any, Any]) -> list[str]:
    """Format a row of `DesignComparison.promises`."""
    miss, cost = row["monthly_miss_probability"], row["usd_per_month"]
    return [
        row["design"],
        row["service"],
        "unknown" if miss is None else ("≥" if row["unrated_components"] else "") + format_chance(miss),
        row["main_cause"],
        "unknown" if cost is None else f"{'' if row['fully_priced'] else '≥'}{cost:,.0f}",
    ]


def compare_specs(specs: Sequence[Path], objective: float, seed: int, as_json: bool, verbose: bool) -> None:
    """Print each design's chance of missing the objective, and its cost."""
    topologies = {str(spec): load_topology(spec) for spec in specs}
    if len(topologies) < len(specs):
        raise InputError.single("availability", "the same SPEC is given twice", "name each design once")
    with show_activity("comparing the designs"):
        comparison = compare(topologies, objective=objective, seed=seed)
    frame = comparison.promises().reset_index()
    records = frame.astype(object).where(frame.notna(), None).to_dict("records")
    document = {"objective": objective, "promises": records, "notes": list(comparison.notes)}
    rows = [_format_row(record) for record in records]
    columns = ["design", "service", "months missed", "main cause", "USD per month"]
    print_result(
        document,
        as_json,
        format_screen([f"{comparison.title}."], columns, rows, comparison.notes, verbose=verbose),
    )
