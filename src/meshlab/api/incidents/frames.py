"""Findings, causes, outages and parsing statistics as DataFrames."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any

import pandas as pd

from meshlab.incident.report.from_logs.content import Step, citation, quotes
from meshlab.incident.report.from_logs.summary import numbers, seconds, selected

if TYPE_CHECKING:
    from meshlab.incident.rank.simulation.replay import Outage
    from meshlab.incident.report.counterfactuals import Counterfactual
    from meshlab.incident.report.from_logs.impact import Impact

TIME = "datetime64[us, UTC]"
TEXT = "string"
NUMBER = "float64"
UNKNOWN = "unknown"
NO_FAULT = "no-fault"
_SPAN = {"start": TIME, "end": TIME, "duration_s": NUMBER}
_PREDICTED = dict.fromkeys(("predicted_p05_s", "predicted_p50_s", "predicted_p95_s"), NUMBER)


def findings(summary: Mapping[str, Any]) -> pd.DataFrame:
    """Return one row per finding, numbered as in the report of saved logs."""
    episode_numbers = {}
    for number, episode in enumerate(summary["episodes"], 1):
        for index in episode["findings"]:
            episode_numbers[index] = number
    rows = []
    for index in numbers(summary):
        finding = summary["findings"][index]
        times = _span(finding["began"], finding["ended"])
        details = _fields(finding, "component", "kind", "state", "text")
        rows.append((*times, *details, episode_numbers.get(index)))
    columns = dict.fromkeys(("component", "kind", "state", "description", "evidence"), TEXT)
    return _from_one(_frame(rows, **_SPAN, **columns, episode="Int64"), "finding")


def state(summary: Mapping[str, Any]) -> pd.DataFrame:
    """Return one row per check of the state at capture, failing ones first."""
    checks = sorted(summary["capture"]["checks"], key=lambda check: check["healthy"] is not False)
    rows = [
        (
            *_fields(check, "kind", "name", "node", "healthy", "status"),
            _time(check["since"]),
            check.get("namespace", ""),
        )
        for check in checks
    ]
    return _frame(
        rows,
        kind=TEXT,
        name=TEXT,
        node=TEXT,
        healthy="boolean",
        status=TEXT,
        evidence=TEXT,
        since=TIME,
        namespace=TEXT,
    )


def episodes(summary: Mapping[str, Any]) -> pd.DataFrame:
    """Return one row per episode, in time order."""
    rows = [
        (
            *_span(episode["from"], episode["to"]),
            *(
                episode["resolved"],
                episode["title"],
                ", ".join(episode["components"]),
                index == summary["episode"],
            ),
        )
        for index, episode in enumerate(summary["episodes"])
    ]
    frame = _frame(rows, **_SPAN, resolved="boolean", title=TEXT, components=TEXT, selected="bool")
    return _from_one(frame, "episode")


def anomalies(summary: Mapping[str, Any]) -> pd.DataFrame:
    """Return one row per unusual message template of the selected episode."""
    rows = [
        (_time(anomaly["at"]), *_fields(anomaly, "reason", "count", "component", "template", "raw"))
        for anomaly in selected(summary).get("anomalies", ())
    ]
    columns = dict.fromkeys(("component", "template", "text", "evidence"), TEXT)
    return _from_one(_frame(rows, time=TIME, reason=TEXT, count="int64", **columns), "rank")


def changes(summary: Mapping[str, Any]) -> pd.DataFrame:
    """Return one row per change just before the selected episode."""
    rows = [
        (_time(change["at"]), *_fields(change, "text")) for change in selected(summary).get("changes", ())
    ]
    return _frame(rows, time=TIME, description=TEXT, evidence=TEXT)


def ranked(ranking: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return the causes by probability, with one entry for an unknown cause and one for no fault."""
    blank = {"components": (), "at": None, "for": (), "alike": ()}
    others = [
        {**blank, "name": "unknown cause", "kind": UNKNOWN, "probability": ranking["none_of_these"]},
        {**blank, "name": "no fault", "kind": NO_FAULT, "probability": ranking["nothing_failed"]},
    ]
    if any(cause.get("confidence") for cause in ranking["causes"]):
        # Keep the ranks of the screen and the report.
        return [*ranking["causes"], *others]
    return sorted([*ranking["causes"], *others], key=lambda cause: -cause["probability"])


def causes(ranking: Mapping[str, Any]) -> pd.DataFrame:
    """Return one row per ranked cause."""
    rows = [
        (
            cause["name"],
            cause["probability"],
            cause["kind"],
            ", ".join(cause["components"]),
            _time(cause["at"]),
            ", ".join(dict.fromkeys(map(citation, cause["for"]))),
            ", ".join(cause["alike"]),
            *(cause.get("role"), cause.get("confidence"), "; ".join(cause.get("confidence_evidence", ()))),
            next((quote.text for quote in quotes(cause)), None),
            cause.get("resolved"),
        )
        for cause in ranked(ranking)
    ]
    columns = {"kind": TEXT, "components": TEXT, "time": TIME, "evidence": TEXT, "tied_with": TEXT}
    columns |= {
        "role": TEXT,
        "confidence": TEXT,
        "confidence_evidence": TEXT,
        "quote": TEXT,
        "resolved": "boolean",
    }
    return _from_one(_frame(rows, cause=TEXT, probability=NUMBER, **columns), "rank")


def files(summary: Mapping[str, Any]) -> pd.DataFrame:
    """Return the line counts of each input file, and the reason for anything that was not read."""
    problems: dict[str, list[str]] = {}
    for file in summary["unread"]:
        problems.setdefault(file["path"], []).append(file["why"])
    rows = [
        (
            file["path"],
            ", ".join(file["formats"]),
            file["rows"],
            file["not_understood"],
            "; ".join(problems.pop(file["path"], ())),
        )
        for file in summary["files"]
    ]
    rows += [(name, "", 0, 0, "; ".join(reasons)) for name, reasons in problems.items()]
    frame = _frame(rows, file=TEXT, formats=TEXT, parsed_lines="int64", unparsed_lines="int64", problem=TEXT)
    return frame.set_index("file")


def recorded_outages(outages: Iterable[Outage]) -> pd.DataFrame:
    """Return the measured downtime and the prediction for the best simulated candidate."""
    rows = [
        (
            *(outage.service, outage.measured, *(outage.measured_range or (None, None)), outage.goes_on),
            *(outage.expected.low, outage.expected.mid, outage.expected.high, outage.inside),
        )
        for outage in outages
    ]
    measured = dict.fromkeys(("observed_s", "observed_min_s", "observed_max_s"), NUMBER)
    frame = _frame(rows, service=TEXT, **measured, ongoing="boolean", **_PREDICTED, as_predicted="boolean")
    return frame.set_index("service")


def logged_outages(impacts: Iterable[Impact], simulation: Mapping[str, Any], resolved: bool) -> pd.DataFrame:
    """Return the lower bound on downtime that the logs prove, and the prediction if there is one."""
    predicted = simulation.get("predicted_s", {})
    rows = [
        (
            *(impact.service, impact.least, impact.goes_on and not resolved if impact.spells else None),
            *(predicted.get(impact.service, {}).get(quantile) for quantile in ("p05", "p50", "p95")),
            impact.text,
        )
        for impact in impacts
    ]
    frame = _frame(
        rows, service=TEXT, observed_at_least_s=NUMBER, ongoing="boolean", **_PREDICTED, logged=TEXT
    )
    return frame.set_index("service")


def counterfactuals(tried: Iterable[Counterfactual]) -> pd.DataFrame:
    """Return the downtime that each change would have saved, the largest saving first."""
    ordered = sorted(tried, key=lambda result: -result.saved[1])
    rows = [(result.change, result.service, result.was, result.would, *result.saved) for result in ordered]
    columns = dict.fromkeys(("without_s", "with_s", "saved_p05_s", "saved_p50_s", "saved_p95_s"), NUMBER)
    return _frame(rows, change=TEXT, service=TEXT, **columns).set_index(["change", "service"])


def actions(steps: Iterable[Step]) -> pd.DataFrame:
    """Return one row per recommended action."""
    rows = [(step.kind, step.text, step.reason, "\n".join(step.commands)) for step in steps]
    return _from_one(_frame(rows, kind=TEXT, action=TEXT, reason=TEXT, commands=TEXT), "priority")


def _frame(rows: Sequence[Sequence[Any]], **dtypes: Any) -> pd.DataFrame:
    columns = enumerate(dtypes.items())
    return pd.DataFrame(
        {name: pd.Series([row[n] for row in rows], dtype=dtype) for n, (name, dtype) in columns}
    )


def _from_one(frame: pd.DataFrame, name: str) -> pd.DataFrame:
    return frame.set_axis(pd.RangeIndex(1, len(frame) + 1, name=name))


def _time(text: str | None) -> datetime | None:
    return datetime.fromisoformat(text) if text else None


def _span(start: str | None, end: str | None) -> tuple[datetime | None, datetime | None, float | None]:
    return _time(start), _time(end), round(seconds(end) - seconds(start), 6) if start and end else None


def _fields(item: Mapping[str, Any], *keys: str) -> tuple[Any, ...]:
    """Return some values of an item, followed by its evidence."""
    return *(item.get(key) for key in keys), ", ".join(item["proof"])
