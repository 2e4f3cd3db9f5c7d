"""Parse Prometheus API responses and the text exposition format.

A series is summarized as segments. A segment lasts while the series keeps its value or trend and stays on one
side of the metric's threshold. Missing samples are reported as a gap, which is not evidence of an outage.
Each measurement is also compared with its own past. Meanings and limits come from the table of metrics.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import TYPE_CHECKING, Any

from meshlab.base.parsing.coercion import as_mapping, as_mappings
from meshlab.base.units import humanize_duration
from meshlab.incident.parse.parsers.alerts import get_subject, make_alert_record, parse_alerts
from meshlab.incident.parse.parsers.interface import Item, LogParser, LogRecord
from meshlab.incident.parse.parsers.metric_shifts import parse_shifts
from meshlab.incident.parse.parsers.pagerduty import parse_page_payload
from meshlab.incident.parse.shifts import select_finite
from meshlab.incident.parse.timestamps import ParsedTimestamp, parse_iso_timestamp
from meshlab.model.profiles import CHAINS
from meshlab.model.tables.metrics import identify_metric

if TYPE_CHECKING:
    import numpy as np

GAP_STEP_FACTOR = 2.0
"""An interval between samples is a gap if it exceeds this multiple of the median step."""
PER_SECOND_FIELD = "is_per_second"
"""The field of a whole series that says whether its unit made it requests per second."""
_MIN_TREND_SAMPLES = 4
"""A reversal starts a new segment only after this many samples. An earlier reversal counts as fluctuation."""
_MAX_CHANGES = 20
"""A series without a rule is a single segment if its value changes more often than this."""

_SAMPLE_LINE_PATTERN = re.compile(
    r"([A-Za-z_:][\w:]*)(\{[^}]*(?:\}[^}]*)*\})? +(?:=> )?([-+]?(?:\d[\d.]*(?:[eE][-+]?\d+)?|Inf|NaN))"
    r"(?: +(?:@\[)?(\d{9,13}(?:\.\d+)?)\]?)?(?: # \{.*)?$"
)
_LABEL_PATTERN = re.compile(r'([A-Za-z_]\w*)="((?:[^"\\]|\\.)*)"')
_METADATA_COMMENT = re.compile(r"# (?:(HELP|TYPE|UNIT) ([A-Za-z_:][\w:]*) ?(.*)|EOF$)")
_MAX_UNIX_TIME = 1e11
_ALERTS_METRIC = "ALERTS"
_MEMBER_QUANTITIES = ("active", "has-leader", "unsealed")
"""The states of Vault and etcd are derived from these, so no segment mixes their 0 and 1."""


@dataclass
class _SeriesSegment:
    """Consecutive samples with one trend. `before` is the value that preceded them."""

    begin: float
    end: float
    first_value: float
    last_value: float
    low: float
    high: float
    trend: str = ""
    """``same``, ``rises``, ``falls`` or ``varies``. Empty for a single sample."""
    count: int = 1
    before: float | None = None

    def add(self, time: float, value: float, trend: str) -> None:
        self.end = time
        self.last_value = value
        self.trend = trend
        self.count += 1
        self.low = min(self.low, value)
        self.high = max(self.high, value)

    @property
    def rise(self) -> float:
        """The increase since the value that preceded this segment."""
        return self.last_value - (self.first_value if self.before is None else self.before)


class PrometheusParser(LogParser):
    """Parses metrics, alerts and scrape targets."""

    name = "prometheus"

    def parse_line(self, text: str) -> LogRecord | None:
        if text[:2] == "# ":
            comment = _METADATA_COMMENT.match(text)
            summary = f"{comment[2] or 'the end of'} {comment[3] or 'metrics'}" if comment else ""
            return LogRecord(summary, level="debug", program="prometheus") if comment else None
        match = _SAMPLE_LINE_PATTERN.match(text)
        if match is None or not ("_" in match[1] or match[2] or match[1] == "up"):
            return None
        labels = {"__name__": match[1], **dict(_LABEL_PATTERN.findall(match[2] or ""))}
        time = float(match[4]) if match[4] else None
        # A value this large is in milliseconds.
        if time is not None and time > _MAX_UNIX_TIME:
            time /= 1000
        value = _parse_value(match[3])
        segment = _SeriesSegment(time or 0.0, time or 0.0, value, value, value, value)
        return _make_segment_record(labels, segment, _get_threshold(match[1]))

    def parse_item(self, item: Item) -> Iterable[LogRecord] | None:
        if "metric" in item and ("values" in item or "value" in item):
            return list(_parse_series(item))
        if (alerts := parse_alerts(item)) is not None:
            return alerts
        if pages := parse_page_payload(item):
            return pages
        if received := self._parse_received(item):
            return received
        if item.get("status") == "error" and "errorType" in item:
            text = f"Prometheus could not answer: {item.get('error')}"
            return (LogRecord(text, None, "error", "prometheus", fields={"error": item.get("error")}),)
        data = as_mapping(item.get("data") if item.get("status") == "success" else None)
        if isinstance(data.get("result"), list):
            entries = drop_stale_seals(as_mappings(data["result"]))
            return [record for entry in entries for record in _parse_series(entry)]
        if "activeTargets" in data:
            return [_parse_target(entry) for entry in as_mappings(data["activeTargets"])]
        return None

    def _parse_received(self, item: Item) -> list[LogRecord]:
        """Parse a webhook payload that its receiver saved as a field, beside its headers or its time."""
        payload = as_mapping(item.get("body") or item.get("payload"))
        entries = (payload, *as_mappings(payload.get("alerts") or payload.get("messages"))) if payload else ()
        return [record for one in entries for record in parse_alerts(one) or parse_page_payload(one) or ()]


def drop_stale_seals(entries: Sequence[Mapping[str, Any]]) -> Iterator[Mapping[str, Any]]:
    """Vault adds the label ``cluster`` when it is first unsealed, and can go on serving the 0 without it."""
    all_labels = [as_mapping(entry.get("metric")) for entry in entries]
    seals = [labels for labels in all_labels if _get_metric_name(labels) == "vault_core_unsealed"]
    labelled = {get_subject(labels) for labels in seals if labels.get("cluster")}
    stale = [labels for labels in seals if not labels.get("cluster") and get_subject(labels) in labelled]
    return (entry for entry, labels in zip(entries, all_labels, strict=True) if labels not in stale)


def split_segments(
    samples: Sequence[tuple[float, float]], threshold: float = math.inf
) -> Iterator[_SeriesSegment]:
    """Split a series into constant, rising, falling and fluctuating segments. None crosses `threshold`."""
    segment: _SeriesSegment | None = None
    for time, value in samples:
        if segment is None:
            segment = _SeriesSegment(time, time, value, value, value, value)
        elif (value > threshold) == (segment.last_value > threshold) and (
            trend := _find_next_trend(segment, value)
        ):
            segment.add(time, value, trend)
        else:
            yield segment
            begin = segment.end if value == segment.last_value else time
            segment = _SeriesSegment(begin, time, value, value, value, value, before=segment.last_value)
    if segment is not None:
        yield segment


def _find_next_trend(segment: _SeriesSegment, value: float) -> str:
    """Return the segment's trend after adding `value`, or an empty string if the value starts a new segment."""
    last_value = segment.last_value
    if value == last_value or (math.isnan(value) and math.isnan(last_value)):
        trend = "same"
    elif math.isnan(value) or math.isnan(last_value):
        return ""
    else:
        trend = "rises" if value > last_value else "falls"
    if segment.count == 1 or segment.trend == trend:
        return trend
    if "same" in (trend, segment.trend) or (
        segment.trend != "varies" and segment.count >= _MIN_TREND_SAMPLES
    ):
        return ""
    return "varies"


def _parse_series(entry: Mapping[str, Any]) -> Iterator[LogRecord]:
    """Yield a record for each segment, gap and shift of a series."""
    import numpy as np

    labels = as_mapping(entry.get("metric"))
    raw = entry["values"] if "values" in entry else [entry.get("value")]
    pairs = [
        pair
        for pair in (raw if isinstance(raw, list) else ())
        if isinstance(pair, (list, tuple)) and len(pair) == 2 and isinstance(pair[0], (int, float))
        if 0 <= pair[0] < _MAX_UNIX_TIME
    ]
    if "alertname" in labels and not _get_metric_name(labels):  # Functions and aggregations drop the name.
        labels = {**labels, "__name__": _ALERTS_METRIC}
    if _get_metric_name(labels) == _ALERTS_METRIC:  # Grafana can fill its gaps with 0.
        pairs = [pair for pair in pairs if _parse_value(str(pair[1])) > 0]
    # The alerts record the series meshlab:* for themselves.
    if not pairs or _get_metric_name(labels).startswith("meshlab:"):
        return
    times = np.array([pair[0] for pair in pairs], float)
    values = np.array([_parse_value(str(pair[1])) for pair in pairs])
    yield from _parse_segments(labels, times, values)
    metric = identify_metric(_get_metric_name(labels))
    template = LogRecord(
        "", None, "notice", "prometheus", get_subject(labels), "sample", _make_series_fields(labels)
    )
    if metric.can_show_requests and labels.keys().isdisjoint(("le", "alertname")):
        yield from _keep_samples(template, *select_finite(times, values), bool(entry.get(PER_SECOND_FIELD)))
    if metric.is_progress:
        # A count of one type of peers, such as the trusted ones, is often zero.
        if labels.get("type", "all") in ("all", "total"):
            yield from _keep_chain_samples(template, *select_finite(times, values))
    elif metric.condition != "rises" and "le" not in labels and not np.isin(values, (0, 1)).all():
        yield from parse_shifts(template, labels, *select_finite(times, values))


def _keep_samples(
    template: LogRecord, times: np.ndarray, values: np.ndarray, is_per_second: bool
) -> Iterator[LogRecord]:
    """Yield one record with all samples, from which failed requests are counted. A statement can name it later."""
    if len(times) > 1:
        series = template.fields["series"]
        selector = series if template.fields["metric"] or "{" in series else ""
        yield template._replace(
            text=f"{series} has {len(times):,} samples",
            timestamp=ParsedTimestamp(float(times[0]), 1e-3),
            level="debug",
            fields={
                "sampled": selector,
                "offsets_s": (times - times[0]).tolist(),
                "values": values.tolist(),
                PER_SECOND_FIELD: is_per_second,
            },
        )


def _parse_segments(labels: Mapping[str, Any], times: np.ndarray, values: np.ndarray) -> Iterator[LogRecord]:
    import numpy as np

    name = _get_metric_name(labels)
    steps = np.diff(times)
    step = float(np.sort(steps)[(len(steps) - 1) // 2]) if len(steps) else math.inf
    edges = [0, *(np.flatnonzero(steps > GAP_STEP_FACTOR * step) + 1).tolist(), len(times)]
    for begin, end in pairwise(edges):
        if begin and name != _ALERTS_METRIC:  # no sample of an alert means that it did not fire
            yield _make_gap_record(labels, float(times[begin - 1]), float(times[begin]), step)
        segments = _summarize_samples(name, times[begin:end], values[begin:end])
        segments[0].before = float(values[begin - 1]) if begin else None
        yield from (_make_segment_record(labels, segment, _get_threshold(name), step) for segment in segments)


def _summarize_samples(name: str, times: np.ndarray, values: np.ndarray) -> list[_SeriesSegment]:
    """Return the segments of samples that have no gap."""
    _, finite = select_finite(times, values)
    metric = identify_metric(name)
    is_member = metric.quantity in _MEMBER_QUANTITIES
    change_count = (finite[1:] != finite[:-1]).sum()
    if is_member or metric.condition or metric.is_progress or change_count <= _MAX_CHANGES:
        samples = list(zip(times.tolist(), values.tolist(), strict=True))
        return list(split_segments(samples, 0.5 if is_member else _get_threshold(name)))
    begin, end = times[[0, -1]].tolist()
    first, last = finite[[0, -1]].tolist()
    return [_SeriesSegment(begin, end, first, last, float(finite.min()), float(finite.max()), "varies")]


def _get_threshold(name: str) -> float:
    """Return the value above which a series is reported, or infinity if there is none."""
    condition = identify_metric(name).condition
    return float(condition.removeprefix("above ")) if condition.startswith("above ") else math.inf


def _make_gap_record(labels: Mapping[str, str], begin: float, end: float, step: float) -> LogRecord:
    text = (
        f"no samples of {_format_series(labels)} for {humanize_duration(end - begin)}:"
        " the state in that period is unknown"
    )
    fields = {**_make_series_fields(labels), "missing_s": end - begin, "step_s": step}
    timestamp = ParsedTimestamp(end, 1e-3)
    return LogRecord(
        text,
        timestamp,
        "notice",
        "prometheus",
        get_subject(labels),
        kind="gap",
        fields=fields,
        duration_s=end - begin,
    )


def _make_segment_record(
    labels: Mapping[str, str], segment: _SeriesSegment, threshold: float = math.inf, step_s: float = math.inf
) -> LogRecord:
    """Describe a segment. It gets the event kind of its metric if the metric's condition holds."""
    name = _get_metric_name(labels)
    timestamp = ParsedTimestamp(segment.end, 1e-3) if segment.end else None
    duration_s = segment.end - segment.begin
    sampling: dict[str, Any] = {"step_s": step_s} if math.isfinite(step_s) else {}
    if name == _ALERTS_METRIC:
        return make_alert_record(
            labels, labels.get("alertstate", "firing"), timestamp, duration_s, **sampling
        )
    fields: dict[str, Any] = _make_series_fields(labels) | sampling
    if math.isnan(segment.last_value):
        text = f"{_format_series(labels)} has no value (NaN)"
        return LogRecord(
            text, timestamp, "info", "prometheus", get_subject(labels), "gap", fields, duration_s
        )
    first = segment.first_value if segment.before is None else segment.before
    fields |= {"value": segment.last_value, "first": first, "low": segment.low, "high": segment.high}
    if segment.trend in ("rises", "falls"):
        value = f"{segment.trend} from {segment.first_value:.12g} to {segment.last_value:.12g}"
    elif segment.trend == "varies":
        value = f"is between {segment.low:.12g} and {segment.high:.12g}"
    else:
        value = f"is {segment.last_value:.12g}"
        if segment.before is not None and math.isfinite(first) and first != segment.last_value:
            value += f" (it was {segment.before:.12g})"
    text = f"{_format_series(labels)} {value}"
    metric = identify_metric(name)
    kind, level = "sample", "info"
    if _meets_condition(metric.condition, segment, threshold):
        kind, level, text = metric.event, metric.level, f"{metric.symptom}: {text}"
        if metric.condition == "time":
            timestamp, duration_s = ParsedTimestamp(segment.last_value, 1.0), 0.0
    return LogRecord(text, timestamp, level, "prometheus", get_subject(labels), kind, fields, duration_s)


def _meets_condition(condition: str, segment: _SeriesSegment, threshold: float) -> bool:
    if condition == "zero":
        return segment.low == 0
    if condition == "time":
        return segment.last_value > 0
    if condition == "one":
        return segment.high == 1
    if condition == "rises":
        return segment.rise > 0
    return condition.startswith("above ") and threshold < segment.high < math.inf


def _parse_target(entry: Mapping[str, Any]) -> LogRecord:
    """Parse the scrape health of an entry of ``/api/v1/targets``."""
    labels = as_mapping(entry.get("labels"))
    error = str(entry.get("lastError") or "")
    healthy = entry.get("health") == "up"
    subject = get_subject(labels) or str(entry.get("scrapeUrl", ""))
    text = f"Prometheus scrapes {subject}" if healthy else f"Prometheus could not scrape {subject}: {error}"
    kind, level = ("healthy", "info") if healthy else ("unhealthy", "warning")
    timestamp = parse_iso_timestamp(str(entry.get("lastScrape", "")))
    return LogRecord(text, timestamp, level, "prometheus", subject, kind=kind, fields={"error": error})


def _parse_value(text: str) -> float:
    try:
        return float(text)
    except ValueError:
        return math.nan


def _make_series_fields(labels: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields that identify a series, its metric and its target."""
    target = {"target": get_subject(labels), "job": str(labels.get("job", ""))}
    return {"metric": _get_metric_name(labels), "series": _format_series(labels), **target}


def _get_metric_name(labels: Mapping[str, Any]) -> str:
    return str(labels.get("__name__", ""))


def _format_series(labels: Mapping[str, Any]) -> str:
    """Format a series as a PromQL selector."""
    label_text = ", ".join(f'{key}="{value}"' for key, value in labels.items() if key != "__name__")
    return _get_metric_name(labels) + (f"{{{label_text}}}" if label_text else "") or "a series"


def _keep_chain_samples(template: LogRecord, times: np.ndarray, values: np.ndarray) -> Iterator[LogRecord]:
    """Yield one record with all samples of a chain node's height, lag or peers, from which its states are derived."""
    if not len(times):
        return
    metric, series = identify_metric(template.fields["metric"]), template.fields["series"]
    samples = {"offsets_s": (times - times[0]).tolist(), "values": (values * metric.scale).tolist()}
    yield template._replace(
        text=f"{series} went from {values[0]:.12g} to {values[-1]:.12g}",
        timestamp=ParsedTimestamp(float(times[0]), 1e-3),
        fields={
            "series": series,
            "chain": metric.system,
            "quantity": metric.quantity,
            "is_consensus": metric.program in CHAINS[metric.system].consensus_programs,
            **samples,
        },
    )
