"""The tables that `Capacity` displays, with their numbers formatted."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import date
from typing import TYPE_CHECKING, Any

from meshlab.api.result import SHOWN, Columns, build_frame, build_text_frame, tabulate_items
from meshlab.base.units import humanize_bytes, humanize_duration
from meshlab.capacity.provenance import describe, split_source
from meshlab.capacity.usage.readings import format_rate

if TYPE_CHECKING:
    import pandas as pd

    from meshlab.capacity.forecast.headroom import Headroom
    from meshlab.model.scheduling.redundancy import Loss

Row = Mapping[str, Any]
"""An entry of a list in `Capacity.to_dict`."""
_MIN_SHOWN_RUNOUTS = 3
_NOTABLE_PROBABILITY = 0.1


def fold_runouts(frame: pd.DataFrame) -> list[str]:
    """Return which rows of `Capacity.runouts` to fold: all but the first few, and those likely within the horizon."""
    nouns = []
    for position, probability in enumerate(frame["probability_within_horizon"]):
        is_shown = position < _MIN_SHOWN_RUNOUTS or probability >= _NOTABLE_PROBABILITY
        nouns.append(SHOWN if is_shown else "later limit")
    return nouns


def build_pool_frame(headroom: Headroom, advice: Mapping[str, str]) -> pd.DataFrame:
    """Return the frame of `Capacity.pools`. `advice` has the fix of each pool."""
    columns: Columns = {
        "pool": (str, lambda pool: pool.name),
        "nodes": (int, lambda pool: len(pool.machines)),
        "status": (str, lambda pool: pool.status),
        "date": ("datetime64[s]", lambda pool: pool.date),
        "resource": (str, lambda pool: pool.resource),
        "limited_by": (str, lambda pool: pool.limited_by),
        "fix": (str, lambda pool: advice.get(pool.name, "")),
    }
    return tabulate_items(headroom.pools, columns)


def build_loss_frame(losses: Iterable[Loss]) -> pd.DataFrame:
    """Return the frame of `Capacity.n_plus_one`."""
    rows = []
    for loss in losses:
        pending = sum(pods.pods for pods in loss.pending)
        pinned = sum(pods.pods for pods in loss.pinned)
        rows.append((loss.domain, loss.name, loss.survives, loss.moved, pending, pinned, loss.reason))
    counts = dict.fromkeys(("moved_pods", "pending_pods", "pinned_pods"), int)
    return build_frame(rows, {"domain": str, "lost": str, "survives": "boolean", **counts, "detail": str}, 2)


def tabulate_usage(usage: Sequence[Row]) -> pd.DataFrame:
    """Return the requests beside the measured use."""
    peak = "current use" if all(row["pattern"] == "current" for row in usage) else "7-day peak"
    columns = ["component", "resource", "requested", peak, "limit", "total growth per day", "history"]
    return build_text_frame(columns, list(map(_format_usage, usage)))


def _format_usage(row: Row) -> list[str]:
    def format_amount(value: float | None) -> str:
        if value is None:
            return "-"
        if row["unit"] == "requests/s":
            return f"{format_rate(value)}/s"
        return humanize_bytes(round(value)) if row["unit"] == "B" else f"{round(value, 4):.3g}"

    cells = [format_amount(row[key]) for key in ("requested", "peak", "limit", "growth_per_day")]
    history = (
        "one sample"
        if row["pattern"] == "current"
        else f"{humanize_duration(row['history_days'] * 86_400)}, {row['pattern']}"
    )
    return [row["component"], row["resource"], *cells, history]


def tabulate_requirements(requirements: Iterable[Row], day: date) -> pd.DataFrame:
    """Return the least that each workload needs on a day."""
    columns = ["workload", "client", "cores", "memory", f"storage on {day}", "source"]
    return build_text_frame(columns, list(map(_format_requirement, requirements)))


def _format_requirement(requirement: Row) -> list[str]:
    cores, *sizes = (requirement[resource]["least"] for resource in ("cores", "memory", "storage"))
    amounts = [f"{cores:g}" if cores else "unknown"]
    amounts += [humanize_bytes(size_bytes) if size_bytes else "unknown" for size_bytes in sizes]
    citations = "; ".join(dict.fromkeys(_format_citations(requirement["sources"])))
    return [requirement["workload"], requirement["runs"], *amounts, citations]


def _format_citations(sources: Sequence[str]) -> Iterator[str]:
    """Yield a short citation per source. The tag ``[T]`` marks a value from the spec, and ``[M]`` a measured one."""
    for source in sources:
        references = [part for part in split_source(source) if not isinstance(part, str)]
        if references:
            yield f"{references[0].title} ({source.rpartition(', ')[2]})"
        elif "[T]" in source or source.endswith("[M]"):
            yield describe(source)
        else:
            yield "meshlab estimate"
