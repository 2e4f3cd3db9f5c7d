"""Build the DataFrames that the methods of `Incident` return.

Most functions read the `summary`, which is the JSON document of a log diagnosis. In it, a "finding" is one
detected symptom or change, an "episode" is a period of related findings, and the "ranking" lists the candidate
causes.
"""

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


def tabulate_findings(summary: Mapping[str, Any]) -> pd.DataFrame:
    """Return one row per finding, numbered as in the report of saved logs."""
    episode_numbers = {}
    for number, episode in enumerate(summary["episodes"], 1):
        for index in episode["findings"]:
            episode_numbers[index] = number
    rows = []
    for index in numbers(summary):
        finding = summary["findings"][index]
        times = _parse_span(finding["began"], finding["ended"])
        details = _select_fields(finding, "component", "kind", "state", "text")
        rows.append((*times, *details, episode_numbers.get(index)))
    columns = dict.fromkeys(("component", "kind", "state", "description", "evidence"), TEXT)
    return _number_rows(_build_frame(rows, **_SPAN, **columns, episode="Int64"), "finding")


def tabulate_state(summary: Mapping[str, Any]) -> pd.DataFrame:
    """Return one row per check of the state at capture, failing ones first."""
    checks = sorted(summary["capture"]["checks"], key=lambda check: check["healthy"] is not False)
    rows = [
        (
            *_select_fields(check, "kind", "name", "node", "healthy", "status"),
            _parse_time(check["since"]),
            check.get("namespace", ""),
        )
        for check in checks
    ]
    return _build_frame(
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


def tabulate_episodes(summary: Mapping[str, Any]) -> pd.DataFrame:
    """Return one row per episode, in time order."""
    rows = [
        (
            *_parse_span(episode["from"], episode["to"]),
            *(
                episode["resolved"],
                episode["title"],
                ", ".join(episode["components"]),
                index == summary["episode"],
            ),
        )
        for index, episode in enumerate(summary["episodes"])
    ]
    frame = _build_frame(rows, **_SPAN, resolved="boolean", title=TEXT, components=TEXT, selected="bool")
    return _number_rows(frame, "episode")


def tabulate_anomalies(summary: Mapping[str, Any]) -> pd.DataFrame:
    """Return one row per unusual message template of the selected episode."""
    rows = [
        (
            _parse_time(anomaly["at"]),
            *_select_fields(anomaly, "reason", "count", "component", "template", "raw"),
        )
        for anomaly in selected(summary).get("anomalies", ())
    ]
    columns = dict.fromkeys(("component", "template", "text", "evidence"), TEXT)
    return _number_rows(_build_frame(rows, time=TIME, reason=TEXT, count="int64", **columns), "rank")


def tabulate_changes(summary: Mapping[str, Any]) -> pd.DataFrame:
    """Return one row per change just before the selected episode."""
    rows = [
        (_parse_time(change["at"]), *_select_fields(change, "text"))
        for change in selected(summary).get("changes", ())
    ]
    return _build_frame(rows, time=TIME, description=TEXT, evidence=TEXT)


def sort_causes(ranking: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return the causes by probability, with one entry for an unknown cause and one for no fault."""
    empty_fields = {"components": (), "at": None, "for": (), "alike": ()}
    fallback_causes = [
        {**empty_fields, "name": "unknown cause", "kind": UNKNOWN, "probability": ranking["none_of_these"]},
        {**empty_fields, "name": "no fault", "kind": NO_FAULT, "probability": ranking["nothing_failed"]},
    ]
    if any(cause.get("confidence") for cause in ranking["causes"]):
        # Keep the ranks of the screen and the report.
        return [*ranking["causes"], *fallback_causes]
    return sorted([*ranking["causes"], *fallback_causes], key=lambda cause: -cause["probability"])


def tabulate_causes(ranking: Mapping[str, Any]) -> pd.DataFrame:
    """Return one row per ranked cause."""
    rows = [
        (
            cause["name"],
            cause["probability"],
            cause["kind"],
            ", ".join(cause["components"]),
            _parse_time(cause["at"]),
            ", ".join(dict.fromkeys(map(citation, cause["for"]))),
            ", ".join(cause["alike"]),
            *(cause.get("role"), cause.get("confidence"), "; ".join(cause.get("confidence_evidence", ()))),
            next((quote.text for quote in quotes(cause)), None),
            cause.get("resolved"),
        )
        for cause in sort_causes(ranking)
    ]
    columns = {"kind": TEXT, "components": TEXT, "time": TIME, "evidence": TEXT, "tied_with": TEXT}
    columns |= {
        "role": TEXT,
        "confidence": TEXT,
        "confidence_evidence": TEXT,
        "quote": TEXT,
        "resolved": "boolean",
    }
    return _number_rows(_build_frame(rows, cause=TEXT, probability=NUMBER, **columns), "rank")


def tabulate_files(summary: Mapping[str, Any]) -> pd.DataFrame:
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
    frame = _build_frame(
        rows, file=TEXT, formats=TEXT, parsed_lines="int64", unparsed_lines="int64", problem=TEXT
    )
    return frame.set_index("file")


def tabulate_recorded_outages(outages: Iterable[Outage]) -> pd.DataFrame:
    """Return the measured downtime and the prediction for the best simulated candidate."""
    rows = [
        (
            *(outage.service, outage.measured, *(outage.measured_range or (None, None)), outage.goes_on),
            *(outage.expected.low, outage.expected.mid, outage.expected.high, outage.inside),
        )
        for outage in outages
    ]
    observed_columns = dict.fromkeys(("observed_s", "observed_min_s", "observed_max_s"), NUMBER)
    frame = _build_frame(
        rows, service=TEXT, **observed_columns, ongoing="boolean", **_PREDICTED, as_predicted="boolean"
    )
    return frame.set_index("service")


def tabulate_logged_outages(
    impacts: Iterable[Impact], simulation: Mapping[str, Any], resolved: bool
) -> pd.DataFrame:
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
    frame = _build_frame(
        rows, service=TEXT, observed_at_least_s=NUMBER, ongoing="boolean", **_PREDICTED, logged=TEXT
    )
    return frame.set_index("service")


def tabulate_counterfactuals(results: Iterable[Counterfactual]) -> pd.DataFrame:
    """Return the downtime that each change would have saved, the largest saving first."""
    sorted_results = sorted(results, key=lambda result: -result.saved[1])
    rows = [
        (result.change, result.service, result.was, result.would, *result.saved) for result in sorted_results
    ]
    columns = dict.fromkeys(("without_s", "with_s", "saved_p05_s", "saved_p50_s", "saved_p95_s"), NUMBER)
    return _build_frame(rows, change=TEXT, service=TEXT, **columns).set_index(["change", "service"])


def tabulate_actions(steps: Iterable[Step]) -> pd.DataFrame:
    """Return one row per recommended action."""
    rows = [(step.kind, step.text, step.reason, "\n".join(step.commands)) for step in steps]
    return _number_rows(_build_frame(rows, kind=TEXT, action=TEXT, reason=TEXT, commands=TEXT), "priority")


def _build_frame(rows: Sequence[Sequence[Any]], **dtypes: Any) -> pd.DataFrame:
    columns = enumerate(dtypes.items())
    return pd.DataFrame(
        {name: pd.Series([row[position] for row in rows], dtype=dtype) for position, (name, dtype) in columns}
    )


def _number_rows(frame: pd.DataFrame, name: str) -> pd.DataFrame:
    return frame.set_axis(pd.RangeIndex(1, len(frame) + 1, name=name))


def _parse_time(text: str | None) -> datetime | None:
    return datetime.fromisoformat(text) if text else None


def _parse_span(start: str | None, end: str | None) -> tuple[datetime | None, datetime | None, float | None]:
    return (
        _parse_time(start),
        _parse_time(end),
        round(seconds(end) - seconds(start), 6) if start and end else None,
    )


def _select_fields(item: Mapping[str, Any], *keys: str) -> tuple[Any, ...]:
    """Return some values of an item, followed by its evidence."""
    return *(item.get(key) for key in keys), ", ".join(item["proof"])
