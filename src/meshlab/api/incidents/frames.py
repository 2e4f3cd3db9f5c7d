"""Findings, causes, outages and parsing statistics as DataFrames."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any

import pandas as pd

from meshlab.incident.report.files.known import parted

if TYPE_CHECKING:
    from meshlab.incident.rank.simulation.replay import Outage
    from meshlab.incident.report.files.impact import Impact

TIME, TEXT, NUMBER = "datetime64[us, UTC]", "string", "float64"
UNKNOWN, NO_FAULT = "unknown", "no-fault"
_PREDICTED = dict.fromkeys(("predicted_p05_s", "predicted_p50_s", "predicted_p95_s"), NUMBER)


def findings(summary: Mapping[str, Any]) -> pd.DataFrame:
    """Return one row per finding, numbered as in the report of saved logs."""
    rows = []
    for one in numbered(summary).values():
        start, end = _time(one["began"]), _time(one["ended"])
        seconds = (end - start).total_seconds() if start and end else None
        evidence = ", ".join(one["proof"])
        rows.append((start, end, seconds, one["component"], one["kind"], one["state"], one["text"], evidence))
    columns = dict.fromkeys(("component", "kind", "state", "description", "evidence"), TEXT)
    return _from_one(_frame(rows, start=TIME, end=TIME, duration_s=NUMBER, **columns), "finding")


def numbered(summary: Mapping[str, Any]) -> dict[int, Mapping[str, Any]]:
    """Return the findings by number: symptoms first, then changes."""
    symptoms, changes = parted(summary["findings"])
    return dict(enumerate([*symptoms, *changes], 1))


def ranked(ranking: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return the causes by probability, with one entry for an unknown cause and one for no fault."""
    blank = {"components": (), "at": None, "for": (), "alike": ()}
    others = [
        {**blank, "name": "unknown cause", "kind": UNKNOWN, "probability": ranking["none_of_these"]},
        {**blank, "name": "no fault", "kind": NO_FAULT, "probability": ranking["nothing_failed"]},
    ]
    return sorted([*ranking["causes"], *others], key=lambda cause: -cause["probability"])


def causes(ranking: Mapping[str, Any]) -> pd.DataFrame:
    """Return one row per ranked cause."""
    rows = [
        (
            one["name"],
            one["probability"],
            one["kind"],
            ", ".join(one["components"]),
            _time(one["at"]),
            ", ".join(dict.fromkeys(map(_citation, one["for"]))),
            ", ".join(one["alike"]),
        )
        for one in ranked(ranking)
    ]
    columns = {"kind": TEXT, "components": TEXT, "time": TIME, "evidence": TEXT, "tied_with": TEXT}
    return _from_one(_frame(rows, cause=TEXT, probability=NUMBER, **columns), "rank")


def files(summary: Mapping[str, Any]) -> pd.DataFrame:
    """Return the line counts of each input file, and the reason for anything that was not read."""
    problems: dict[str, list[str]] = {}
    for one in summary["unread"]:
        problems.setdefault(one["path"], []).append(one["why"])
    rows = [
        (
            one["path"],
            ", ".join(one["formats"]),
            one["rows"],
            one["not_understood"],
            "; ".join(problems.pop(one["path"], ())),
        )
        for one in summary["files"]
    ]
    rows += [(name, "", 0, 0, "; ".join(reasons)) for name, reasons in problems.items()]
    frame = _frame(rows, file=TEXT, formats=TEXT, parsed_lines="int64", unparsed_lines="int64", problem=TEXT)
    return frame.set_index("file")


def recorded_outages(outages: Iterable[Outage]) -> pd.DataFrame:
    """Return measured downtime beside the prediction for the best simulated candidate."""
    rows = [
        (
            *(one.service, one.measured, *(one.measured_range or (None, None)), one.goes_on),
            *(one.expected.low, one.expected.mid, one.expected.high, one.inside),
        )
        for one in outages
    ]
    measured = dict.fromkeys(("observed_s", "observed_min_s", "observed_max_s"), NUMBER)
    frame = _frame(rows, service=TEXT, **measured, ongoing="boolean", **_PREDICTED, as_predicted="boolean")
    return frame.set_index("service")


def logged_outages(impacts: Iterable[Impact], simulation: Mapping[str, Any]) -> pd.DataFrame:
    """Return the lower bound on downtime that logs prove, beside the prediction if there is one."""
    predicted = simulation.get("predicted_s", {})
    rows = [
        (
            *(one.service, one.least, one.goes_on if one.spells else None),
            *(predicted.get(one.service, {}).get(quantile) for quantile in ("p05", "p50", "p95")),
        )
        for one in impacts
    ]
    frame = _frame(rows, service=TEXT, observed_at_least_s=NUMBER, ongoing="boolean", **_PREDICTED)
    return frame.set_index("service")


def actions(rows: Iterable[tuple[str, str, str]]) -> pd.DataFrame:
    """Return recommended actions from (kind, action, reason) rows."""
    return _from_one(_frame(list(rows), kind=TEXT, action=TEXT, reason=TEXT), "priority")


def _frame(rows: Sequence[Sequence[Any]], **dtypes: Any) -> pd.DataFrame:
    columns = enumerate(dtypes.items())
    return pd.DataFrame(
        {name: pd.Series([row[n] for row in rows], dtype=dtype) for n, (name, dtype) in columns}
    )


def _from_one(frame: pd.DataFrame, name: str) -> pd.DataFrame:
    return frame.set_axis(pd.RangeIndex(1, len(frame) + 1, name=name))


def _time(text: str | None) -> datetime | None:
    return datetime.fromisoformat(text) if text else None


def _citation(line: Mapping[str, Any]) -> str:
    return f"{line['file']}:{line['line']}" if line["line"] else str(line["file"])
