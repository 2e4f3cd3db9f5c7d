"""The stored samples of the series that can show what users saw."""

import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import PurePosixPath
from typing import NamedTuple

import numpy as np

from meshlab.incident.parse.parsers.prometheus import GAP_STEP_FACTOR, PER_SECOND_FIELD
from meshlab.incident.store.rows import EvidenceRow

_LABEL_PATTERN = re.compile(r'(\w+)="([^"]*)"')
_PERIOD_PATTERN = re.compile(
    r"(?i)(?:/\s*|(?<![a-z])per[ _-]|(?<![a-z])[rq]p(?=[mh](?![a-z])))(?P<unit>m|min|minute|h|hr|hour)(?![a-z])"
    r"|increase\s*\(.*\[(?P<count>\d+)(?P<window_unit>[smh])\]"
)
"""The time in which a series counts requests, as in ``errors per minute`` or ``increase(errors[5m])``."""
_SECONDS = {"s": 1.0, "m": 60.0, "h": 3600.0}
_MAX_DEVIATION = 0.05
"""Two exports of one series differ by no more than this share."""


@dataclass(frozen=True, eq=False)
class SampledSeries:
    """At least two samples in time order. `times` are Unix seconds, and `places` their ``file:line``.

    Attributes
    ----------
    is_per_second
        Whether its unit or its name has a period. The `values` are then per second.
    conflicting_files
        The files that give different values for it, so that they hold different series under one name.
    """

    name: str
    labels: Mapping[str, str]
    times: np.ndarray
    values: np.ndarray
    places: Sequence[str]
    is_per_second: bool = False
    conflicting_files: tuple[str, ...] = ()

    def cite(self, time: float) -> str:
        """Return the place of the first sample after a time, or else of the last one."""
        return self.places[min(int(np.searchsorted(self.times, time, "right")), len(self.times) - 1)]

    @property
    def file(self) -> str:
        return self.places[0].rpartition(":")[0]

    @cached_property
    def step_s(self) -> float:
        return float(np.quantile(np.diff(self.times), 0.5, method="lower"))

    @property
    def is_gap(self) -> np.ndarray:
        """Whether samples are missing between each two of its `times`."""
        return np.diff(self.times) > GAP_STEP_FACTOR * self.step_s


class _Sample(NamedTuple):
    time: float
    value: float
    place: str
    is_per_second: bool = False


def read_sampled_series(
    rows: Iterable[EvidenceRow], is_wanted: Callable[[str], object]
) -> list[SampledSeries]:
    """Return the series whose name `is_wanted`. One that several files or scrapes contain counts once.

    A query such as ``rate(...)`` drops the name of its metric. Such a series has that of its file, without the suffix.
    """
    samples: dict[tuple[str, frozenset[tuple[str, str]]], list[_Sample]] = defaultdict(list)
    for row in rows:
        name, _, label_text = str(row.keys.get("sampled", row.keys.get("series"))).partition("{")
        name = name or PurePosixPath(row.source).stem
        if ("sampled" in row.keys or "metric" in row.keys) and is_wanted(name):
            labels = frozenset((label.lower(), value) for label, value in _LABEL_PATTERN.findall(label_text))
            samples[name, labels] += _iter_samples(row, name)
    joined = (_join_samples(name, dict(sorted(labels)), found) for (name, labels), found in samples.items())
    return list(filter(None, joined))


def _join_samples(name: str, labels: Mapping[str, str], samples: Sequence[_Sample]) -> SampledSeries | None:
    by_time = {sample.time: sample for sample in samples}
    if len(by_time) < 2:
        return None
    repeated = [(sample, by_time[sample.time]) for sample in samples if sample is not by_time[sample.time]]
    differing = [
        pair for pair in repeated if abs(pair[0].value - pair[1].value) > _MAX_DEVIATION * pair[1].value
    ]
    # The last sample of an export can be incomplete, so a single difference proves nothing.
    places = [sample.place for sample in differing[0]] if len(differing) > 1 else []
    conflicting_files = tuple(dict.fromkeys(place.rpartition(":")[0] for place in places))
    times, values, all_places, units = zip(*sorted(by_time.values()), strict=True)
    return SampledSeries(
        name,
        labels,
        np.array(times),
        np.array(values),
        all_places,
        is_per_second=any(units),
        conflicting_files=conflicting_files,
    )


def _iter_samples(row: EvidenceRow, name: str) -> Iterator[_Sample]:
    """Yield the samples of a whole series, or the one of a line in Prometheus's text format."""
    if row.dated and "sampled" in row.keys:
        # An earlier release did not record whether it had converted the values.
        is_converted = row.keys.get(PER_SECOND_FIELD)
        period_s = _find_period_s(name) if is_converted is False else None
        for index, offset_s in enumerate(row.keys["offsets_s"]):
            value = row.keys["values"][index] / (period_s or 1.0)
            time = round(row.time + offset_s, 3)
            yield _Sample(time, value, row.cite_sample(index), bool(is_converted or period_s))
    elif (
        row.dated and "metric" in row.keys and "step_s" not in row.keys and row.keys.get("value") is not None
    ):
        yield _Sample(round(row.time, 3), row.keys["value"], row.evidence)


def _find_period_s(name: str) -> float | None:
    match = _PERIOD_PATTERN.search(name)
    if match is None:
        return None
    unit = match["unit"] or match["window_unit"]
    return int(match["count"] or 1) * _SECONDS[unit[0].lower()]
