"""Convert rates and counters to the amounts of requests over time.

A rising rate looks like a counter, and reading one as the other is wrong by orders of magnitude. So the values never
prove a counter: only a name or the statement does. They can rule one out, because a counter falls only at a restart.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from meshlab.incident.detect.bursts import group_by
from meshlab.incident.impact.samples import SampledSeries
from meshlab.incident.impact.selectors import SeriesKind
from meshlab.incident.parse.parsers.prometheus import GAP_STEP_FACTOR
from meshlab.model import InputError
from meshlab.model.tables.metrics import identify_metric

_RATE_NAME_PATTERN = re.compile(r"(?i)(?<![a-z])(?:i?rate|per[ _]sec(?:ond)?|[rq]ps)(?![a-z])|/s(?:ec)?\b")
_INCREASE_NAME_PATTERN = re.compile(r"(?i)(?<![a-z])(?:increase|i?delta)(?![a-z])")
_PROCESS_LABELS = ("instance", "pod", "controller_pod")
_PEAK_FACTOR = 3.0
"""The traffic of one step is at most this many times the 90th percentile of all steps."""
_RISES_PER_FALL = 4
"""A series that rises more often than this for each fall can be a sum of counters, some of which restart."""


class UnclearSeries(InputError):
    """The evidence does not say what a series means. The hint says how the user can."""


@dataclass(frozen=True, eq=False)
class Amounts:
    """What a series adds up to between each two of its `edges`; NaN where that is unknown.

    `is_gap` marks the steps that lack samples. Across such a step, a counter gives the amount but not its time.
    """

    edges: np.ndarray
    amounts: np.ndarray
    is_gap: np.ndarray

    def resample(self, edges: np.ndarray) -> np.ndarray:
        """Return the amounts between finer edges, as if each were spread evenly. They are NaN where it has none."""
        rates = np.concatenate(([np.nan], self.amounts / np.diff(self.edges), [np.nan]))
        return np.asarray(rates[self._locate(edges)] * np.diff(edges))

    def find_gaps(self, edges: np.ndarray) -> np.ndarray:
        """Return whether each step between finer edges lies in a gap."""
        return np.asarray(np.concatenate(([False], self.is_gap, [False]))[self._locate(edges)])

    def _locate(self, edges: np.ndarray) -> np.ndarray:
        return np.asarray(np.searchsorted(self.edges, (edges[:-1] + edges[1:]) / 2))


def convert_series(
    all_series: Sequence[SampledSeries], stated_kind: SeriesKind | None
) -> dict[SampledSeries, Amounts]:
    """Return the amounts of the rates and counters of one service.

    Raises
    ------
    UnclearSeries
        Nothing says whether some are rates or counters, or the values contradict what does.
    """
    amounts: dict[SampledSeries, Amounts] = {}
    for series in all_series:
        _check_meaning(series)
    for named_kind, group in group_by(dict.fromkeys(all_series), _get_named_kind).items():
        if _choose_kind(group, named_kind, stated_kind) is SeriesKind.RATE:
            amounts |= {series: integrate_gauge(series) for series in group}
        else:
            amounts |= _differentiate_counters(group)
    return amounts


def _check_meaning(series: SampledSeries) -> None:
    if series.conflicting_files:
        message = f"{series.name[:60]} has different values in {' and '.join(series.conflicting_files)}"
        raise UnclearSeries.single("requests", message, "give each series a name or a label of its own")
    if _INCREASE_NAME_PATTERN.search(series.name) and not series.is_per_second:
        message = f"{series.name[:60]} does not say in what time it counts requests"
        raise UnclearSeries.single("requests", message, "export a rate or the counter instead")


def _get_named_kind(series: SampledSeries) -> SeriesKind | None:
    if series.is_per_second or _RATE_NAME_PATTERN.search(series.name):
        return SeriesKind.RATE
    words = re.findall(r"\w+", series.name)
    if any(word.endswith("_total") or identify_metric(word).unit == "count" for word in words):
        return SeriesKind.COUNTER
    return None


def _choose_kind(
    group: Sequence[SampledSeries], named_kind: SeriesKind | None, stated_kind: SeriesKind | None
) -> SeriesKind:
    """Return the kind of series whose names say the same. An export can keep a counter's name for its rate."""
    if SeriesKind.RATE in (named_kind, stated_kind):
        return SeriesKind.RATE
    if not any(series.values.any() for series in group):
        return SeriesKind.COUNTER  # Both kinds give no requests.
    peak_per_s = _estimate_peak_per_s(group)
    name = max(group, key=lambda series: series.values.max()).name[:60]
    if _cannot_be_counters(group, peak_per_s):
        if stated_kind is SeriesKind.COUNTER:
            message = f"{name} is stated to be a counter, but its values fall without a restart"
            raise UnclearSeries.single("requests", message, "write `kind: rate` if it is per second")
        return SeriesKind.RATE
    has_only_restarts = not any(_find_other_falls(series, peak_per_s).any() for series in group)
    if stated_kind or (named_kind and has_only_restarts):
        return SeriesKind.COUNTER
    hint = "add `kind: rate` (per second) or `kind: counter` (cumulative) to the service's `requests`"
    raise UnclearSeries.single("requests", f"{name} can be a rate or a counter", hint)


def _estimate_peak_per_s(group: Sequence[SampledSeries]) -> float:
    """Return a bound on how fast counters rise together."""
    slopes = (np.maximum(np.diff(series.values), 0.0) / np.diff(series.times) for series in group)
    return _PEAK_FACTOR * sum(float(np.quantile(slope, 0.9)) for slope in slopes)


def _find_other_falls(series: SampledSeries, peak_per_s: float) -> np.ndarray:
    """Return whether it falls in each step to more than a restarted counter could have reached."""
    is_restart = series.values[1:] < peak_per_s * np.diff(series.times)
    return np.asarray((np.diff(series.values) < 0) & ~is_restart)


def _cannot_be_counters(group: Sequence[SampledSeries], peak_per_s: float) -> bool:
    """Return whether one falls about as often as it rises, or a level total has errors that come and go."""
    for series in group:
        changes = np.diff(series.values)
        is_mostly_rising = (changes > 0).sum() > _RISES_PER_FALL * (changes < 0).sum()
        if not is_mostly_rising and series.values[1:][_find_other_falls(series, peak_per_s)].any():
            return True
    largest = max(group, key=lambda series: series.values.max())
    has_fallen = any((np.diff(series.values) < 0).any() for series in group)
    return has_fallen and not peak_per_s and not np.ptp(largest.values)


def integrate_gauge(series: SampledSeries) -> Amounts:
    """Return the values times the seconds that they stand for: half a step before and after each sample."""
    times, step_s = series.times, series.step_s
    gaps = np.flatnonzero(series.is_gap)
    ends = np.append((times[:-1] + times[1:]) / 2, times[-1] + step_s / 2)
    ends[gaps] = times[gaps] + step_s / 2
    edges = np.append(times[0] - step_s / 2, np.insert(ends, gaps + 1, times[gaps + 1] - step_s / 2))
    amounts = np.insert(series.values, gaps + 1, np.nan) * np.diff(edges)
    # A series that is never 0 may exist only while there are such requests.
    return Amounts(edges, amounts, np.isnan(amounts) & (series.values == 0).any())


def _differentiate_counters(group: Sequence[SampledSeries]) -> dict[SampledSeries, Amounts]:
    """Return the increases of counters. After a restart it is the value, and after another fall unknown."""
    peak_per_s = _estimate_peak_per_s(group)
    result = {}
    for series in group:
        changes = np.diff(series.values)
        is_unknown = _find_other_falls(series, peak_per_s) & (series.values[1:] > 0)
        increases = np.where(is_unknown, np.nan, np.where(changes < 0, series.values[1:], changes))
        edges, is_gap = series.times, series.is_gap | is_unknown
        if (created := _find_creation(series, group, peak_per_s)) is not None:
            edges, increases = np.append(created, edges), np.append(series.values[0], increases)
            is_gap = np.append(edges[1] - created > GAP_STEP_FACTOR * series.step_s, is_gap)
        result[series] = Amounts(edges, increases, is_gap)
    return result


def _find_creation(series: SampledSeries, group: Sequence[SampledSeries], peak_per_s: float) -> float | None:
    """Return the last time at which a late counter was still 0; None if it was counting before it was scraped.

    Many exporters create a series at its first request. That is certain if the same process was scraped before. The
    counters of a new process are new too, unless they have more than the traffic can explain.
    """
    first = series.times[0] - series.step_s / 2
    earlier = {one: float(one.times[one.times < first][-1]) for one in group if one.times[0] < first}
    if own_times := [time for one, time in earlier.items() if _share_process(one, series)]:
        return max(own_times)
    if earlier and series.values[0] <= peak_per_s * (series.times[0] - max(earlier.values())):
        return max(earlier.values())
    return None


def _share_process(first: SampledSeries, second: SampledSeries) -> bool:
    is_one_export = first.file == second.file or first.name == second.name
    return is_one_export and all(
        first.labels.get(name) == second.labels.get(name) for name in _PROCESS_LABELS
    )
