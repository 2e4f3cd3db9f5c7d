"""Build the DataFrames that the methods of `Incident` return."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any

import pandas as pd

from meshlab.api.result import Columns
from meshlab.incident.report.actions import Action
from meshlab.incident.report.facts import Milestone
from meshlab.incident.report.from_logs.changes import get_trigger, list_changes
from meshlab.incident.report.from_logs.content import quotes
from meshlab.incident.report.from_logs.summary import numbers, seconds
from meshlab.incident.store.events import format_rfc3339
from meshlab.incident.summary.causes import Cause
from meshlab.incident.summary.records import Summary
from meshlab.model import Topology

if TYPE_CHECKING:
    from meshlab.incident.report.counterfactuals import Counterfactual

TIME_DTYPE = "datetime64[us, UTC]"
TEXT_DTYPE = "string"
FLOAT_DTYPE = "float64"
UNKNOWN_CAUSE = "unknown"
NO_FAULT = "no-fault"
_TIME_SPAN_COLUMNS = {"start": TIME_DTYPE, "end": TIME_DTYPE, "duration_s": FLOAT_DTYPE}


def sort_chains_first(frame: pd.DataFrame, topology: Topology) -> pd.DataFrame:
    """Move the chains to the top of a frame that has one row for each service."""
    chains = {workload.name for workload in topology.all_workloads if workload.is_blockchain}
    return frame.loc[sorted(frame.index, key=lambda name: name not in chains)]


def tabulate_findings(summary: Summary) -> pd.DataFrame:
    """Return one row per finding, numbered as in the report of saved logs."""
    episode_numbers = {}
    for number, episode in enumerate(summary.episodes, 1):
        for index in episode.findings:
            episode_numbers[index] = number
    rows = []
    for index in numbers(summary):
        finding = summary.findings[index]
        times = _parse_span(finding.began, finding.ended)
        details = (finding.component, finding.kind, finding.state, finding.text, ", ".join(finding.proof))
        rows.append((*times, *details, episode_numbers.get(index)))
    columns = dict.fromkeys(("component", "kind", "state", "description", "evidence"), TEXT_DTYPE)
    return _number_rows(build_frame(rows, **_TIME_SPAN_COLUMNS, **columns, episode="Int64"), "finding")


def tabulate_state(summary: Summary) -> pd.DataFrame:
    """Return one row per check of the state at capture, failing ones first."""
    columns: Columns = {
        "kind": (TEXT_DTYPE, lambda check: check.kind),
        "name": (TEXT_DTYPE, lambda check: check.name),
        "node": (TEXT_DTYPE, lambda check: check.node),
        "healthy": ("boolean", lambda check: check.healthy),
        "status": (TEXT_DTYPE, lambda check: check.status),
        "evidence": (TEXT_DTYPE, lambda check: ", ".join(check.proof)),
        "since": (TIME_DTYPE, lambda check: _parse_time(check.since)),
        "namespace": (TEXT_DTYPE, lambda check: check.namespace),
    }
    return _tabulate(sorted(summary.capture.checks, key=lambda check: check.healthy is not False), columns)


def tabulate_failing(summary: Summary) -> pd.DataFrame:
    """Return one row per object that was failing at capture. Stores of earlier releases have none."""
    rows = [
        (failure.object, failure.explanation, failure.caused_by, ", ".join(failure.proof))
        for failure in summary.failing
    ]
    return build_frame(rows, **dict.fromkeys(("object", "explanation", "caused_by", "evidence"), TEXT_DTYPE))


def tabulate_replicas(summary: Summary) -> pd.DataFrame:
    """Return one row per state of each chain replica, in time order."""
    rows = []
    for one in summary.intervals:
        times = (format_rfc3339(time) if one.is_dated else None for time in (one.start, one.end))
        start, end, _ = _parse_span(*times)
        details = one.duration_s, one.machine, one.height, ", ".join(one.evidence)
        rows.append((one.workload, one.replica, one.state.value, start, end, *details))
    names = dict.fromkeys(("workload", "replica", "state"), TEXT_DTYPE)
    return build_frame(
        rows, **names, **_TIME_SPAN_COLUMNS, machine=TEXT_DTYPE, height="Int64", evidence=TEXT_DTYPE
    )


def tabulate_episodes(summary: Summary) -> pd.DataFrame:
    """Return one row per episode, in time order."""
    rows = []
    for index, episode in enumerate(summary.episodes):
        details = (episode.resolved, episode.title, ", ".join(episode.components))
        rows.append((*_parse_span(episode.start, episode.end), *details, index == summary.episode))
    texts = dict.fromkeys(("title", "components"), TEXT_DTYPE)
    frame = build_frame(rows, **_TIME_SPAN_COLUMNS, resolved="boolean", **texts, selected="bool")
    return _number_rows(frame, "episode")


def tabulate_anomalies(summary: Summary) -> pd.DataFrame:
    """Return one row per unusual message template of the selected episode."""
    columns: Columns = {
        "time": (TIME_DTYPE, lambda anomaly: _parse_time(anomaly.at)),
        "reason": (TEXT_DTYPE, lambda anomaly: anomaly.reason),
        "count": ("int64", lambda anomaly: anomaly.count),
        "component": (TEXT_DTYPE, lambda anomaly: anomaly.component),
        "template": (TEXT_DTYPE, lambda anomaly: anomaly.template),
        "text": (TEXT_DTYPE, lambda anomaly: anomaly.raw),
        "evidence": (TEXT_DTYPE, lambda anomaly: ", ".join(anomaly.proof)),
    }
    return _number_rows(_tabulate(summary.selected.anomalies, columns), "rank")


def tabulate_changes(summary: Summary) -> pd.DataFrame:
    """Return one row per change, the latest first."""
    columns: Columns = {
        "time": (TIME_DTYPE, lambda change: _parse_time(change.at)),
        "description": (TEXT_DTYPE, lambda change: change.text),
        "evidence": (TEXT_DTYPE, lambda change: ", ".join(change.proof)),
        "action": (TEXT_DTYPE, lambda change: change.action or None),
        "object": (TEXT_DTYPE, lambda change: change.object or None),
        "undo": (TEXT_DTYPE, lambda change: change.undo or None),
        "trigger": (bool, lambda change: change == get_trigger(summary)),
        "undo_note": (TEXT_DTYPE, lambda change: change.undo_note or None),
    }
    return _tabulate(list_changes(summary), columns)


def tabulate_timeline(milestones: Iterable[Milestone]) -> pd.DataFrame:
    """Return one row per entry of the report's timeline."""
    rows = [
        (_parse_time(format_rfc3339(entry.time)), entry.label, entry.text, ", ".join(entry.evidence[:1]))
        for entry in milestones
    ]
    texts = dict.fromkeys(("label", "description", "evidence"), TEXT_DTYPE)
    return _number_rows(build_frame(rows, time=TIME_DTYPE, **texts), "entry")


def sort_causes(summary: Summary) -> list[Cause]:
    """Return the causes by probability, with one entry for an unknown cause and one for no fault."""
    ranking = summary.ranking
    fallback_causes = [
        Cause(
            "unknown cause",
            UNKNOWN_CAUSE,
            ranking.none_of_these,
            supporting=summary.selected.unexplained_lines,
        ),
        Cause("no fault", NO_FAULT, ranking.nothing_failed),
    ]
    by_probability = sorted(fallback_causes, key=lambda cause: -cause.probability)
    return [*ranking.causes, *(fallback_causes if ranking.causes else by_probability)]


def tabulate_causes(summary: Summary) -> pd.DataFrame:
    """Return one row per ranked cause."""
    columns: Columns = {
        "cause": (TEXT_DTYPE, lambda cause: cause.name),
        "probability": (FLOAT_DTYPE, lambda cause: cause.probability),
        "kind": (TEXT_DTYPE, lambda cause: cause.kind),
        "components": (TEXT_DTYPE, lambda cause: ", ".join(cause.components)),
        "time": (TIME_DTYPE, lambda cause: _parse_time(cause.at)),
        "evidence": (
            TEXT_DTYPE,
            lambda cause: ", ".join(dict.fromkeys(line.location for line in cause.supporting)),
        ),
        "tied_with": (TEXT_DTYPE, lambda cause: ", ".join(cause.alike)),
        "role": (TEXT_DTYPE, lambda cause: cause.role or None),
        "confidence": (TEXT_DTYPE, lambda cause: cause.confidence or None),
        "confidence_evidence": (TEXT_DTYPE, lambda cause: "; ".join(cause.confidence_evidence)),
        "quote": (TEXT_DTYPE, lambda cause: next((quote.text for quote in quotes(cause)), None)),
        "resolved": ("boolean", lambda cause: cause.resolved),
        "object": (TEXT_DTYPE, lambda cause: cause.object),
    }
    return _number_rows(_tabulate(sort_causes(summary), columns), "rank")


def tabulate_files(summary: Summary) -> pd.DataFrame:
    """Return the line counts of each input file, and the reason for anything that was not read."""
    problems: dict[str, list[str]] = {}
    for file in summary.unread:
        problems.setdefault(file.path, []).append(file.why)
    rows = []
    for parsed in summary.files:
        problem = "; ".join(problems.pop(parsed.path, ()))
        rows.append((parsed.path, ", ".join(parsed.formats), parsed.rows, parsed.not_understood, problem))
    rows += [(name, "", 0, 0, "; ".join(reasons)) for name, reasons in problems.items()]
    counts = dict.fromkeys(("parsed_lines", "unparsed_lines"), "int64")
    frame = build_frame(rows, file=TEXT_DTYPE, formats=TEXT_DTYPE, **counts, problem=TEXT_DTYPE)
    return frame.set_index("file")


def tabulate_counterfactuals(results: Iterable[Counterfactual]) -> pd.DataFrame:
    """Return the downtime and the failed requests that each change would have saved, the largest saving first."""
    rows = []
    for one in sorted(results, key=lambda result: -result.gain_s):
        requests: tuple[float | None, ...] = (None,) * 4
        if one.requests:
            requests = (
                *map(one.requests.to_requests, (one.loss.was, one.loss.would, one.gain_s)),
                one.gain_s,
            )
        price = one.usd_per_month, one.extra_usd_per_month
        rows.append((one.change, one.service, one.was, one.would, *one.saved, *price, *requests))
    names = ["without_s", "with_s", "saved_p05_s", "saved_p50_s", "saved_p95_s"]
    names += ["usd_per_month", "extra_usd_per_month"]
    names += ["failed_requests_without", "failed_requests_with", "failed_requests_saved", "traffic_saved_s"]
    columns = dict.fromkeys(names, FLOAT_DTYPE)
    return build_frame(rows, change=TEXT_DTYPE, service=TEXT_DTYPE, **columns).set_index(
        ["change", "service"]
    )


def tabulate_actions(actions: Iterable[Action]) -> pd.DataFrame:
    """Return one row per recommended action."""
    rows = [(action.kind, action.text, action.why, "\n".join(action.commands)) for action in actions]
    return _number_rows(
        build_frame(rows, kind=TEXT_DTYPE, action=TEXT_DTYPE, reason=TEXT_DTYPE, commands=TEXT_DTYPE),
        "priority",
    )


def build_frame(rows: Sequence[Sequence[Any]], **dtypes: Any) -> pd.DataFrame:
    """Build a frame whose columns are the keywords, in the order of the cells of each row."""
    columns = enumerate(dtypes.items())
    return pd.DataFrame(
        {name: pd.Series([row[position] for row in rows], dtype=dtype) for position, (name, dtype) in columns}
    )


def _tabulate(items: Iterable[object], columns: Columns) -> pd.DataFrame:
    rows = [[get_value(item) for _, get_value in columns.values()] for item in items]
    return build_frame(rows, **{name: dtype for name, (dtype, _) in columns.items()})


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
