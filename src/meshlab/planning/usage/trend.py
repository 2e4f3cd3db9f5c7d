"""Fit the level and growth of a series' peaks, because the peak is what reaches a limit."""

from __future__ import annotations

from itertools import pairwise, product

import numpy as np
from numpy.typing import NDArray

from meshlab.model.inputs import Trend

Values = NDArray[np.float64]

MIN_DAYS = 7
MIN_PEAKS = 4
MAX_PEAKS = 120
_DAY_S = 86_400.0
_OUTLIER_SIGMAS = 6.0
"""Robust standard deviations beyond which a change is an event rather than noise."""
_MODELS = np.array(list(product((0.0, 30.0, 1e3), (0.0, 1e4), (0.1, 1e2, 1e4, 1e6, 1e9))))
"""Variances over the whole history, relative to the noise: of level drift, of slope drift and of the slope."""
_MODELS = _MODELS[_MODELS[:, 1] <= _MODELS[:, 2]]
_LOG_PRIOR = (_MODELS.min(axis=0) < _MODELS) @ np.array([-2.0, -4.0, -1.0])
"""Each term needs evidence; the weights are tuned with benchmarks/backtest.py."""


def fit_trend(times: Values, values: Values) -> Trend:
    """Fit a series with ascending Unix `times` and finite `values`.

    The series is reduced to one peak per day, week or pruning cycle, and one-off steps are removed. Local linear
    trend models of the peaks are then averaged by their marginal likelihood.

    Examples
    --------
    >>> days = np.arange(30.0)
    >>> trend = fit_trend(days * 86_400, 100 + 2 * days)
    >>> round(trend.level), round(trend.slope, 2)
    (158, 2.0)
    """
    end = float(times[-1])
    days = (times - times[-1]) / _DAY_S
    if len(times) == 1:
        return Trend(end, 0.0, float(values[0]), pattern="current")
    span = -float(days[0])
    peak_days, peaks = _find_peaks(days, values, 1.0)
    if len(peaks) < MIN_PEAKS or span + np.median(np.diff(days)) < MIN_DAYS - 0.01:
        return Trend(end, span, float(values[days > -1].max()), pattern="too-short")
    pattern = "steady"
    window = 1.0
    steps = 0
    noise = 0.0
    drops = _find_pruning_drops(days, values)
    if len(drops):
        cycles = np.diff(days[drops])
        if -days[drops[-1]] > 1.5 * cycles.max() + 1:  # pruning has stopped
            return fit_trend(times[drops[-1] + 1 :], values[drops[-1] + 1 :])
        pattern = "sawtooth"
        window = max(1.0, float(np.median(cycles)))
    if window > 1.05:
        peak_days, peaks, noise = _find_cycle_peaks(days, values, drops)
    elif noise := _estimate_weekly_noise(peak_days, peaks):
        pattern = "weekly"
        window = 7.0
        peak_days, peaks = _find_peaks(peak_days, peaks, window, min_coverage=1.0)
    peak_days = peak_days[-MAX_PEAKS:]
    peaks = peaks[-MAX_PEAKS:]
    spikes = np.zeros(len(peaks))
    if len(peaks) >= MIN_DAYS:
        spikes = _find_spikes(peak_days, peaks, float(values[-1]))
        peaks, steps = _remove_steps(peak_days, peaks - spikes)
    level, slope, level_margin, slope_margin = _fit_local_trend(peak_days, peaks, noise)
    inflation = max(1.0, 28 / span) ** 0.5  # less than four weeks understates how much usage varies
    level_margin = inflation * level_margin + float(np.quantile(spikes, 0.95))
    slope_margin = inflation * slope_margin
    return Trend(end, span, max(level, 0.0), slope, level_margin, slope_margin, pattern, window, steps)


def _find_peaks(
    days: Values, values: Values, window: float, min_coverage: float = 0.7
) -> tuple[Values, Values]:
    """Return the time and value of each window's peak, skipping windows in which a gap may hide the peak."""
    windows = np.floor(-days / window + 1e-9) if window == 1 else np.floor(-days + 1e-9) // window
    starts = np.flatnonzero(np.diff(windows, prepend=np.inf))
    ends = np.append(starts[1:], len(days))
    highest = np.lexsort((values, -windows))[ends - 1]
    keep = ends - starts >= np.floor(min_coverage * np.median(ends - starts))
    keep[-1] |= values[highest[-1]] >= values[highest[keep][-1]]
    return days[highest[keep]], values[highest[keep]]


def _estimate_robust_sigma(values: Values) -> float:
    """Estimate the standard deviation from the median absolute deviation."""
    return 1.4826 * float(np.median(np.abs(values - np.median(values))))


def _find_pruning_drops(days: Values, values: Values) -> NDArray[np.intp]:
    """Return the index before each drop of a sawtooth: repeated sudden falls with a steady rise between them."""
    no_drops = np.array([], dtype=np.intp)
    change = np.diff(values)
    falling = change < min(np.median(change) - _OUTLIER_SIGMAS * _estimate_robust_sigma(change), 0.0)
    first = np.flatnonzero(falling & ~np.append(False, falling[:-1]))
    last = np.flatnonzero(falling & ~np.append(falling[1:], False)) + 1
    if len(first) < 2:
        return no_drops
    # A spike or a dip of one sample has no lasting depth.
    before = np.minimum(values[first], values[np.maximum(first - 1, 0)])
    depth = before - np.maximum(values[last], values[np.minimum(last + 1, len(values) - 1)])
    fall = values[first] - values[last]
    deep = (depth > 0.25 * np.sort(depth)[-2]) & (depth > 0.2 * fall)
    first = first[deep]
    last = last[deep]
    fall = fall[deep]
    if len(first) < 2:
        return no_drops
    cycle = days[first[-1]] - days[first[0]]
    if len(first) == 2 and max(days[first[0]] - days[0], -days[first[1]]) > 2.1 * cycle:
        return no_drops
    ramps = [
        b - a >= 2
        and values[b] - values[a] > 0.4 * np.median(fall)
        and change[a:b].max() < 0.7 * np.median(fall)
        and np.corrcoef(days[a : b + 1], values[a : b + 1])[0, 1] > 0.8
        for a, b in zip(last, first[1:], strict=False)
    ]
    return first if np.mean(ramps) > 0.6 else no_drops


def _find_cycle_peaks(days: Values, values: Values, drops: NDArray[np.intp]) -> tuple[Values, Values, float]:
    """Return the peak of each pruning cycle, and a prior for the noise of these peaks."""
    bounds = list(pairwise([0, *(drops + 1)]))
    highest = np.array([a + values[a:b].argmax() for a, b in bounds])
    observed = np.diff(days)[drops] < 3 * np.median(np.diff(days))
    if observed.sum() >= 2:
        highest = highest[observed]
    height = float(np.median([np.ptp(values[a:b]) for a, b in bounds[1:]]))
    return days[highest], values[highest], 0.01 * height


def _estimate_weekly_noise(peak_days: Values, peaks: Values) -> float:
    """Return the noise around a weekly cycle, or 0 if an F test finds no such cycle."""
    from scipy.special import fdtrc

    day = np.floor(-peak_days + 1e-9)
    if len(peak_days) < 14 or np.median(np.diff(day)) != -1:
        return 0.0
    curve = np.vander(peak_days / peak_days[0], 3)
    weekdays = day[:, None] % 7 == np.arange(6)
    plain, weekly = (
        float(np.sum((peaks - x @ np.linalg.lstsq(x, peaks, rcond=None)[0]) ** 2))
        for x in (curve, np.hstack([curve, weekdays]))
    )
    variance = weekly / (len(peak_days) - 9) + (1e-6 * np.abs(peaks).max()) ** 2
    is_significant = (
        plain > 2 * weekly and fdtrc(6, len(peak_days) - 9, (plain - weekly) / 6 / variance) < 0.002
    )
    return float(np.sqrt(variance)) if is_significant else 0.0


def _find_spikes(peak_days: Values, peaks: Values, last: float) -> Values:
    """Return the heights of transient spikes (Hampel filter), which must not tilt the trend."""
    from scipy.ndimage import median_filter

    level = peaks - np.median(np.diff(peaks) / np.diff(peak_days)) * peak_days
    excess = level - median_filter(level, 5, mode="mirror")
    spike = excess > max(2 * _estimate_robust_sigma(np.diff(level)), 0.1 * float(np.median(peaks)))
    spike[-2:] &= last < (peaks - excess / 2)[-2:]  # a recent rise that has not receded may last
    return np.where(spike, excess, 0.0)


def _remove_steps(peak_days: Values, peaks: Values) -> tuple[Values, int]:
    """Shift the history across one or two lasting jumps, such as a migration. More jumps count as growth."""
    elapsed = np.diff(peak_days)
    surprise = np.diff(peaks) - np.median(np.diff(peaks) / elapsed) * elapsed
    threshold = max(_OUTLIER_SIGMAS * _estimate_robust_sigma(surprise), 0.01 * float(np.abs(peaks).max()))
    large = np.abs(surprise) > threshold * np.maximum(elapsed / np.median(elapsed) / 2, 1.0)
    runs = np.split(np.flatnonzero(large), np.flatnonzero(np.diff(np.flatnonzero(large)) > 1) + 1)
    if not large.any() or len(runs) > 2 or large.sum() > 4 or max(map(len, runs)) > 2:
        return peaks, 0
    shifted = peaks.copy()
    steps = 0
    for run in runs:
        lasting = abs(surprise[max(run[0] - 1, 0) : run[-1] + 2].sum()) > 0.7 * np.abs(surprise[run]).max()
        if lasting:
            steps += 1
            for index in run:
                shifted[: index + 1] += surprise[index]
    return shifted, steps


def _fit_local_trend(peak_days: Values, peaks: Values, noise: float) -> tuple[float, float, float, float]:
    """Return level, slope and their 90 % margins, matched to the forecast now and one history length ahead.

    Each model is a Gaussian process (Rasmussen and Williams 2006, chapter 2) on the differences from the last
    peak, with its scale integrated out. A prior `noise` counts as two observations.
    """
    from scipy.special import softmax, stdtr

    scale = float(np.ptp(peaks))
    span = -float(peak_days[0])
    if scale <= 1e-12 * abs(peaks[-1]):
        return float(peaks[-1]), 0.0, 0.0, 0.0
    y = (peaks[:-1] - peaks[-1]) / scale
    n = len(peaks) - 1
    t = (np.append(peak_days[:-1], [0.0, span]) - peak_days[-1]) / span
    near = np.minimum.outer(abs(t), abs(t))
    far = np.maximum.outer(abs(t), abs(t))
    near = near * (np.outer(t, t) > 0)
    kernels = np.array([near, near**2 * (3 * far - near) / 6, np.outer(t, t)])
    covariance = np.tensordot(_MODELS, kernels, 1) + np.eye(n + 2) + 1
    past = covariance[:, :n, :n]
    cross = covariance[:, :n, n:]
    solved = np.linalg.solve(past, np.dstack([np.tile(y, (len(past), 1)), cross]))
    freedom = n + (2 if noise else 0)
    squares = solved[:, :, 0] @ y + 2 * (noise / scale) ** 2
    weights = softmax(_LOG_PRIOR - 0.5 * np.linalg.slogdet(past)[1] - 0.5 * freedom * np.log(squares))
    means = np.einsum("mij,mi->jm", cross, solved[:, :, 0])
    posterior_variance = np.einsum("mjj->jm", covariance[:, n:, n:]) - np.einsum(
        "mij,mij->jm", cross, solved[:, :, 1:]
    )
    spreads = np.sqrt(np.maximum(posterior_variance, 1.0) * squares / freedom)
    centres = means @ weights
    margins = []
    for centre, mean, spread in zip(centres, means, spreads, strict=True):
        widths = np.geomspace(0.5, 8, 17)[:, None] * (weights @ np.hypot(spread, mean - centre))
        above, below = (stdtr(freedom, (centre + side * widths - mean) / spread) for side in (1, -1))
        margins.append(scale * float(np.interp(0.9, (above - below) @ weights, widths[:, 0])))
    slope = scale * float(centres[1] - centres[0]) / span
    return float(peaks[-1] + scale * centres[0]), slope, margins[0], max(margins[1] - margins[0], 0.0) / span
