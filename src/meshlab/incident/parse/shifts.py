"""Compare a series of numbers with its own past.

This is the only such test: Prometheus series, numeric log fields and message rates all use it. The baseline is the
first quarter of the samples. A shift is a sustained period in which the values are a multiple or a fraction of the
baseline's median, and outside its spread.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple, NotRequired, TypedDict

from meshlab.base.units import humanize_bytes, humanize_duration

if TYPE_CHECKING:
    import numpy as np

MIN_SHIFT_S = 20.0
SPREAD_FACTOR = 3.0
"""Tukey's fence for extreme outliers, in interquartile ranges."""
MIN_INTEGER_CHANGE = 5.0
MAX_SHIFTS = 3
PLOT_POINTS = 60
_RATE_SAMPLES = 4
"""A counter's rate is taken over this many steps, because a query's step can be shorter than the scrape interval."""
_MAX_MAGNITUDE = 1e30


class Quantity(NamedTuple):
    """What a series measures, and which changes of it matter.

    Parameters
    ----------
    name
        ``resource`` is what a program consumes, and ``quality`` how well it serves. Anything else, and any series
        that is not in the table of metrics, is ``activity``.
    directions
        1 for a rise and -1 for a fall.
    factor, min_change
        The smallest ratio to the baseline, and the smallest difference in base units.
    min_level
        The value that a rise must exceed.
    min_samples
        The least number of samples in the baseline and in a shift.
    """

    name: str = "activity"
    directions: tuple[int, ...] = (1, -1)
    factor: float = 3.0
    min_change: float = 0.05
    min_level: float = 0.0
    min_samples: int = 4


class Shift(TypedDict):
    """A period in which a series left its baseline. It is stored as JSON, with times in Unix seconds.

    `after` is the most extreme level that was sustained, and `ratio` its distance from `before` as a factor above 1.
    `ongoing` means that it lasts until the series ends. `points` are ``[time, value]`` pairs for a plot.
    In a finding, `place` is the ``file:line`` of its source.
    """

    series: str
    quantity: str
    unit: str
    before: float
    after: float
    ratio: float
    start: float
    end: float
    ongoing: bool
    points: list[list[float]]
    place: NotRequired[str]


def apply_unit(quantity: Quantity, unit: str) -> Quantity:
    """Return a quantity with the smallest change that counts in a unit. A shorter duration does not count."""
    if unit.startswith("bytes"):
        return quantity._replace(min_change=32 << 20 if unit == "bytes" else 100e3)
    if unit == "seconds":
        return quantity._replace(directions=tuple({1} & set(quantity.directions)), min_change=0.02)
    return quantity


def is_counting(values: np.ndarray) -> bool:
    """Return whether values increase from the start and hardly ever decrease, like a counter or a block number."""
    steps = values[1:] - values[:-1]
    early_steps = steps[: len(steps) // 4 + 1]
    return bool(2 * (early_steps > 0).sum() > len(early_steps) and 20 * (steps < 0).sum() < len(steps))


def compute_rate(times: np.ndarray, values: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
    """Return the times and the increase per second of a counter, without the periods that include a reset."""
    increases = values[_RATE_SAMPLES:] - values[:-_RATE_SAMPLES]
    periods_s = times[_RATE_SAMPLES:] - times[:-_RATE_SAMPLES]
    valid = (increases >= 0) & (periods_s > 0)
    return times[_RATE_SAMPLES:][valid], increases[valid] / periods_s[valid]


def select_finite(times: np.ndarray, values: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
    """Return the samples that can be computed with, in time order."""
    order = times.argsort(kind="stable")
    order = order[(abs(values[order]) < _MAX_MAGNITUDE) & (abs(times[order]) < _MAX_MAGNITUDE)]
    return times[order], values[order]


def find_shifts(
    series: str, times: np.ndarray, values: np.ndarray, quantity: Quantity, unit: str = ""
) -> list[Shift]:
    """Return the largest shifts of finite samples in time order. An ongoing shift is always among them.

    Examples
    --------
    >>> import numpy as np
    >>> (shift,) = find_shifts("queue", 60.0 * np.arange(12), np.repeat([2.0, 90.0], 6), Quantity())
    >>> describe_shift(shift), shift["start"], shift["ongoing"]
    ('queue rose from 2 to 90', 360.0, True)
    """
    import numpy as np

    if len(values) < 2 * quantity.min_samples:
        return []
    if (values == values.round()).all() and values.max() > 1 and not unit:
        quantity = quantity._replace(min_change=max(quantity.min_change, MIN_INTEGER_CHANGE))
    baseline = np.sort(values[: max(len(values) // 4, quantity.min_samples)])
    before = float(baseline[(len(baseline) - 1) // 2])
    shifts = []
    for direction in quantity.directions:
        threshold = _compute_threshold(baseline, before, quantity, direction)
        # Multiplying by the direction turns a fall into a rise.
        runs = _find_runs(times, direction * values > direction * threshold, quantity.min_samples)
        # A short baseline understates the usual variation.
        min_ratio = 1 + (quantity.factor - 1) * 1.5 * quantity.min_samples / len(baseline)
        for begin, end in runs:
            ordered = np.sort(values[begin:end])[::direction]
            after = float(ordered[-max(quantity.min_samples // 2, len(ordered) // 10)])
            ratio = 1 + abs(after - before) / max(min(abs(after), abs(before)), quantity.min_change)
            is_rare_event = quantity.name == "activity" and 0 in (before, after) and abs(after - before) < 1
            if end <= len(baseline) or begin == 0:
                min_ratio = max(min_ratio, 2 * ratio)
            elif ratio > min_ratio and not is_rare_event:
                shifts.append(
                    Shift(
                        series=series,
                        quantity=quantity.name,
                        unit=unit,
                        before=before,
                        after=after,
                        ratio=ratio,
                        start=float(times[begin]),
                        end=float(times[end - 1]),
                        ongoing=len(values) - end < quantity.min_samples // 2,
                        points=_select_points(times, values, begin, end),
                    )
                )
    return sorted(shifts, key=lambda shift: (not shift["ongoing"], -shift["ratio"]))[:MAX_SHIFTS]


def _compute_threshold(baseline: np.ndarray, median: float, quantity: Quantity, direction: int) -> float:
    """Return the value beyond which a sample is unusual. `baseline` is sorted."""
    last = len(baseline) - 1
    spread = float(baseline[3 * last // 4] - baseline[last // 4])
    if direction < 0:
        change = abs(median) * (1 - 1 / quantity.factor)
        return median - max(change, SPREAD_FACTOR / 2 * spread, quantity.min_change)
    # A negative sample of a difference, such as transit time, shows its measurement error.
    change = max(median, -float(baseline[0])) * (quantity.factor - 1)
    return max(median + max(change, SPREAD_FACTOR * spread, quantity.min_change), quantity.min_level)


def _find_runs(times: np.ndarray, is_unusual: np.ndarray, min_samples: int) -> list[tuple[int, int]]:
    """Return the index ranges in which most samples are unusual. A brief return to normal does not end one."""
    import numpy as np

    indexes = np.flatnonzero(is_unusual)
    if len(indexes) < min_samples:
        return []
    # A longer series has longer runs by chance.
    min_count = max(min_samples, int(np.log2(len(times))))
    return [
        (int(run[0]), int(run[-1]) + 1)
        for run in np.split(indexes, np.flatnonzero(np.diff(indexes) > min_samples // 2 + 1) + 1)
        if len(run) >= max(min_count, 0.7 * (run[-1] - run[0] + 1))
        if (times[run[-1]] - times[run[0]]) * len(run) / (len(run) - 1) >= MIN_SHIFT_S
    ]


def _select_points(times: np.ndarray, values: np.ndarray, begin: int, end: int) -> list[list[float]]:
    """Return evenly spaced samples of the whole series, and further ones of the shift."""
    import numpy as np

    last = len(times) - 1
    whole = np.linspace(0, last, PLOT_POINTS, dtype=int)
    indexes = np.union1d(whole, np.linspace(begin - 1, min(end, last), PLOT_POINTS // 3, dtype=int))
    return [[float(times[index]), float(f"{values[index]:.4g}")] for index in indexes]


def format_value(value: float, unit: str) -> str:
    """Format a value of a series with three significant digits."""
    if unit == "seconds" and value > 0:
        return humanize_duration(float(f"{value:.3g}"))
    if unit.startswith("bytes") and value >= 0:
        return humanize_bytes(value) + unit.removeprefix("bytes")
    return f"{float(f'{value:.3g}'):,.12g} {unit}".strip()


def describe_shift(shift: Shift) -> str:
    """Return the series with its values before and after."""
    before, after = (format_value(value, shift["unit"]) for value in (shift["before"], shift["after"]))
    verb = "rose" if shift["after"] > shift["before"] else "fell"
    return f"{shift['series']} {verb} from {before} to {after}"
