"""Synthetic usage of the starter cluster's applications, to show a forecast before there are measurements.

It is generated rather than stored, because a forecast needs a history that ends today.
"""

from __future__ import annotations

import math
import random
from datetime import UTC, date, datetime, time, timedelta
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from meshlab.capacity.usage.series import Usage

SAMPLE_USAGE_FILE = "sample-usage.csv"
SAMPLE_USAGE_NOTE = (
    f"The usage is a synthetic sample ({SAMPLE_USAGE_FILE}), not a measurement; supply your own"
)
_HISTORY_DAYS = 90
_STEP_HOURS = 6
_NOISE = 0.01


class _SampleSeries(NamedTuple):
    """Today's peak in `unit`, and the yearly growth and the daily dip as fractions of it."""

    name: str
    unit: str
    peak: float
    yearly_growth: float
    daily_dip: float


_SERIES = (
    _SampleSeries("web cpu", "cores", 1.2, 0.2, 0.6),
    _SampleSeries("web memory", "GiB", 5.5, 0.2, 0.15),
    _SampleSeries("api cpu", "cores", 2.6, 0.2, 0.6),
    _SampleSeries("api memory", "GiB", 17.0, 0.25, 0.15),
    _SampleSeries("jobs cpu", "cores", 1.2, 0.15, 0.4),
    _SampleSeries("jobs memory", "GiB", 5.0, 0.2, 0.3),
    _SampleSeries("db cpu", "cores", 2.0, 0.2, 0.5),
    _SampleSeries("db memory", "GiB", 18.0, 0.2, 0.03),
    _SampleSeries("db disk", "GiB", 160.0, 0.5, 0.0),
)


def _list_times(day: date) -> list[datetime]:
    start = datetime.combine(day, time(), UTC) - timedelta(_HISTORY_DAYS)
    return [start + timedelta(hours=hours) for hours in range(0, 24 * _HISTORY_DAYS + 1, _STEP_HOURS)]


def _generate_values(series: _SampleSeries, times: list[datetime]) -> list[float]:
    rng = random.Random(series.name)
    values = []
    for moment in times:
        trend = 1 - series.yearly_growth * ((times[-1] - moment) / timedelta(365.25))
        cycle = 1 - series.daily_dip * (1 + math.cos(math.tau * moment.hour / 24)) / 2
        values.append(round(series.peak * trend * cycle * (1 + rng.uniform(-_NOISE, _NOISE)), 2))
    return values


def format_sample_usage(day: date) -> str:
    """Return the history up to `day` as the text of a CSV file."""
    times = _list_times(day)
    columns = [_generate_values(series, times) for series in _SERIES]
    lines = [
        "# Synthetic sample data. Save your own measurements under another name, with columns like these.",
        "# CPU and memory are totals over the pods of a workload. Disk is the use of one volume.",
        ",".join(["time", *(f"{series.name} ({series.unit})" for series in _SERIES)]),
    ]
    for moment, *values in zip(times, *columns, strict=True):
        lines.append(",".join([f"{moment:%Y-%m-%d %H:%M}", *map(str, values)]))
    return "\n".join(lines) + "\n"


def build_sample_usage(day: date) -> Usage:
    """Return the same history as `format_sample_usage`, for ``with_inputs(usage=...)``."""
    import numpy as np

    from meshlab.capacity.usage.series import Series, Usage

    times = _list_times(day)
    unix_times = np.array([moment.timestamp() for moment in times])
    all_series = []
    for series in _SERIES:
        unit, scale = ("bytes", 2**30) if series.unit == "GiB" else (series.unit, 1)
        values = scale * np.array(_generate_values(series, times))
        all_series.append(Series(series.name, {}, unix_times, values, SAMPLE_USAGE_FILE, unit=unit))
    return Usage(tuple(all_series))
