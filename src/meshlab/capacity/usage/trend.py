"""Fit the current level and the growth rate of a usage time series, for the capacity forecast.

The fit uses the peaks of the series, because a peak is what reaches a limit. It allows for weekly cycles,
one-off jumps (steps), and the sawtooth that results when old data is pruned regularly.

The series is reduced to one peak per day, week or pruning cycle. Spikes and steps are then removed, and several
local linear trend models are fitted to the peaks and averaged. A margin is the half-width of a 90 % interval.
Days are relative to the last sample, so they are zero or negative.
"""

from dataclasses import replace
from functools import cache, lru_cache
from itertools import pairwise, product

import numpy as np
from numpy.typing import NDArray

from meshlab.model.inputs import Trend
from meshlab.simulate.input_samples import compute_median

Values = NDArray[np.float64]

MIN_DAYS = 7
MIN_PEAKS = 4
MAX_PEAKS = 120
"""Only this many of the most recent peaks are fitted."""
_DAY_S = 86_400.0
_OUTLIER_SIGMAS = 6.0
"""Robust standard deviations beyond which a change is an event rather than noise."""
_MODEL_VARIANCES = np.array(list(product((0.0, 30.0, 1e3), (0.0, 1e4), (0.1, 1e2, 1e4, 1e6, 1e9))))
"""One row per candidate model: the variances of the level drift, of the slope drift and of the slope.

They apply to the whole history, and are relative to the variance of the noise.
"""
_MODEL_VARIANCES = _MODEL_VARIANCES[_MODEL_VARIANCES[:, 1] <= _MODEL_VARIANCES[:, 2]]
_LOG_PRIOR = (_MODEL_VARIANCES.min(axis=0) < _MODEL_VARIANCES) @ np.array([-2.0, -4.0, -1.0])
"""The log prior of each model, which penalises every added term. The weights are tuned with benchmarks/backtest.py."""
_MARGIN_FACTORS = np.geomspace(0.5, 8, 17)
"""The candidate margins of a forecast, as multiples of its spread."""
_CDF_STEPS = 4_096
_IDLE_SHARE = 0.7
"""Idle days peak below this share of every other day."""
_MAX_PAUSE_DAYS = 3
_PLAUSIBLE_DAYS = 90
_PLAUSIBLE_FACTOR = 3.0
"""Only a steady rise justifies a forecast of this multiple of the highest value within `_PLAUSIBLE_DAYS`."""


def fit_load_trend(times: Values, values: Values) -> Trend:
    """Fit CPU or memory use, which unlike stored data can pause. Idle days are left out.

    If the fit is still implausible, the pattern is ``irregular`` and the level is the highest value.
    """
    days = (times - times[-1]) / _DAY_S
    peak_days, peaks = _find_peaks(days, values, window=1.0)
    is_active = ~_find_idle_days(peaks)
    trend = fit_trend(times, values)
    if not trend.fitted:
        return trend
    # With four weeks of history, the weekly peaks already leave out regular idle days.
    if not is_active.all() and not (trend.pattern == "weekly" and len(peaks) >= 28):
        peak_days, peaks = peak_days[is_active], peaks[is_active]
        trend = _fit_peaks(
            Trend(trend.end, trend.history_days, level=0.0), peak_days, peaks, float(peaks[-1])
        )
    highest = float(values.max())
    _, _, high_forecast = trend.interval(_PLAUSIBLE_DAYS)
    is_steep = high_forecast > _PLAUSIBLE_FACTOR * highest
    # A job that runs on only a few days looks like spikes, which the fit ignores.
    is_run = peaks[-28:] > _PLAUSIBLE_FACTOR * trend.level
    run_starts = is_run & ~np.append(False, is_run[:-1])
    misses_runs = np.count_nonzero(run_starts) > 1
    if (is_steep and not _rises_steadily(peaks)) or misses_runs or trend.level > 1.5 * highest:
        return Trend(trend.end, trend.history_days, highest, pattern="irregular")
    return trend


def _find_idle_days(peaks: Values) -> NDArray[np.bool_]:
    """Mark the days far below all others. A long run of them at either end is a lasting change instead."""
    ordered = np.sort(peaks)
    gaps = np.flatnonzero(ordered[:-1] < _IDLE_SHARE * ordered[1:])
    # If only a few days are high, they are spikes.
    gaps = gaps[len(peaks) - 1 - gaps >= max(MIN_PEAKS, len(peaks) / 4)]
    if not len(gaps):
        return np.zeros(len(peaks), bool)
    is_idle: NDArray[np.bool_] = peaks <= ordered[gaps[-1]]
    active = np.flatnonzero(~is_idle)
    longest_pause = int(np.diff(active).max()) - 1
    for run in (is_idle[: active[0]], is_idle[active[-1] + 1 :]):
        if len(run) > (max(longest_pause, MIN_DAYS) if longest_pause else _MAX_PAUSE_DAYS):
            run[:] = False
    return is_idle


def _rises_steadily(peaks: Values) -> bool:
    """Return whether a Mann-Kendall test finds a rise at the 1 % level."""
    peaks = peaks[-MAX_PEAKS:]
    count = len(peaks)
    score = np.triu(np.sign(peaks - peaks[:, None])).sum()
    variance = count * (count - 1) * (2 * count + 5) / 18
    return bool(score > 2.33 * variance**0.5)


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
    peak_days, peaks = _find_peaks(days, values, window=1.0)
    if len(peaks) < MIN_PEAKS or span + compute_median(np.diff(days)) < MIN_DAYS - 0.01:
        return Trend(end, span, float(values[days > -1].max()), pattern="too-short")
    pattern = "steady"
    window = 1.0
    noise = 0.0
    drops = _find_pruning_drops(days, values)
    if len(drops):
        cycles = np.diff(days[drops])
        if -days[drops[-1]] > 1.5 * cycles.max() + 1:  # pruning has stopped
            return fit_trend(times[drops[-1] + 1 :], values[drops[-1] + 1 :])
        pattern = "sawtooth"
        window = max(1.0, compute_median(cycles))
    if window > 1.05:
        peak_days, peaks, noise = _find_cycle_peaks(days, values, drops)
    elif noise := _estimate_weekly_noise(peak_days, peaks):
        pattern = "weekly"
        window = 7.0
        peak_days, peaks = _find_peaks(peak_days, peaks, window, min_coverage=1.0)
    outline = Trend(end, span, level=0.0, pattern=pattern, window_days=window)
    return _fit_peaks(outline, peak_days, peaks, float(values[-1]), noise)


def _fit_peaks(
    outline: Trend, peak_days: Values, peaks: Values, last_value: float, noise: float = 0.0
) -> Trend:
    """Complete a trend that has only its period and pattern."""
    span = outline.history_days
    steps = 0
    peak_days = peak_days[-MAX_PEAKS:]
    peaks = peaks[-MAX_PEAKS:]
    spikes = np.zeros(len(peaks))
    if len(peaks) >= MIN_DAYS:
        spikes = _find_spikes(peak_days, peaks, last_value)
        peaks, steps = _remove_steps(peak_days, peaks - spikes)
    level, slope, level_margin, slope_margin = _fit_local_trend(peak_days, peaks, noise)
    inflation = max(1.0, 28 / span) ** 0.5  # less than four weeks understates how much usage varies
    level_margin = inflation * level_margin + (float(np.quantile(spikes, 0.95)) if spikes.any() else 0.0)
    slope_margin = inflation * slope_margin
    return replace(
        outline,
        level=max(level, 0.0),
        slope=slope,
        level_margin=level_margin,
        slope_margin=slope_margin,
        steps=steps,
    )


def smooth_by_median(values: Values) -> Values:
    """Return the median of the five values around each one. The series is mirrored at its ends."""
    return np.sort(values[_list_neighbours(len(values))])[:, 2]


@lru_cache(maxsize=16)
def _list_neighbours(count: int) -> NDArray[np.intp]:
    positions = (np.arange(count)[:, None] + np.arange(-2, 3)) % max(2 * (count - 1), 1)
    return count - 1 - abs(count - 1 - positions)


def _find_peaks(
    days: Values, values: Values, window: float, min_coverage: float = 0.7
) -> tuple[Values, Values]:
    """Return the time and value of each window's peak, skipping windows in which a gap may hide the peak."""
    windows = np.floor(-days / window + 1e-9) if window == 1 else np.floor(-days + 1e-9) // window
    starts = np.flatnonzero(np.diff(windows, prepend=np.inf))
    if len(starts) == len(days):
        return days, values
    ends = np.append(starts[1:], len(days))
    peak_indices = np.lexsort((values, -windows))[ends - 1]
    keep = ends - starts >= np.floor(min_coverage * compute_median(ends - starts))
    # Keep an incomplete last window if its peak is no lower than that of the last complete one.
    keep[-1] |= values[peak_indices[-1]] >= values[peak_indices[keep][-1]]
    return days[peak_indices[keep]], values[peak_indices[keep]]


def _estimate_robust_sigma(values: Values) -> float:
    """Estimate the standard deviation from the median absolute deviation."""
    # 1.4826 is the ratio of the two for a normal distribution.
    return 1.4826 * compute_median(np.abs(values - compute_median(values)))


def _find_pruning_drops(days: Values, values: Values) -> NDArray[np.intp]:
    """Return the index before each drop of a sawtooth: repeated sudden falls with a steady rise between them."""
    no_drops = np.array([], dtype=np.intp)
    change = np.diff(values)
    is_falling = change < min(compute_median(change) - _OUTLIER_SIGMAS * _estimate_robust_sigma(change), 0.0)
    if np.count_nonzero(is_falling) < 2:
        return no_drops
    drop_starts = np.flatnonzero(is_falling & ~np.append(False, is_falling[:-1]))
    drop_ends = np.flatnonzero(is_falling & ~np.append(is_falling[1:], False)) + 1
    if len(drop_starts) < 2:
        return no_drops
    # A spike or a dip of one sample has no lasting depth.
    level_before = np.minimum(values[drop_starts], values[np.maximum(drop_starts - 1, 0)])
    depth = level_before - np.maximum(values[drop_ends], values[np.minimum(drop_ends + 1, len(values) - 1)])
    drop_sizes = values[drop_starts] - values[drop_ends]
    is_deep = (depth > 0.25 * np.sort(depth)[-2]) & (depth > 0.2 * drop_sizes)
    drop_starts = drop_starts[is_deep]
    drop_ends = drop_ends[is_deep]
    drop_sizes = drop_sizes[is_deep]
    if len(drop_starts) < 2:
        return no_drops
    cycle = days[drop_starts[-1]] - days[drop_starts[0]]
    # Two drops are no cycle if over two cycle lengths before or after them have no drop.
    if len(drop_starts) == 2 and max(days[drop_starts[0]] - days[0], -days[drop_starts[1]]) > 2.1 * cycle:
        return no_drops
    # A ramp regains much of a drop, without a single large jump, and is close to linear.
    ramps = [
        end - start >= 2
        and values[end] - values[start] > 0.4 * compute_median(drop_sizes)
        and change[start:end].max() < 0.7 * compute_median(drop_sizes)
        and np.corrcoef(days[start : end + 1], values[start : end + 1])[0, 1] > 0.8
        for start, end in zip(drop_ends, drop_starts[1:], strict=False)
    ]
    return drop_starts if np.mean(ramps) > 0.6 else no_drops


def _find_cycle_peaks(days: Values, values: Values, drops: NDArray[np.intp]) -> tuple[Values, Values, float]:
    """Return the peak of each pruning cycle, and a prior for the noise of these peaks."""
    bounds = list(pairwise([0, *(drops + 1)]))
    peak_indices = np.array([start + values[start:end].argmax() for start, end in bounds])
    # A drop that follows missing samples may hide its cycle's peak.
    observed = np.diff(days)[drops] < 3 * compute_median(np.diff(days))
    if observed.sum() >= 2:
        peak_indices = peak_indices[observed]
    height = compute_median(np.array([np.ptp(values[start:end]) for start, end in bounds[1:]]))
    return days[peak_indices], values[peak_indices], 0.01 * height


def _estimate_weekly_noise(peak_days: Values, peaks: Values) -> float:
    """Return the noise around a weekly cycle, or 0 if an F test finds no such cycle."""
    day = np.floor(-peak_days + 1e-9)
    if len(peak_days) < 14 or compute_median(np.diff(day)) != -1:
        return 0.0
    trend_residual, weekly_residual = (
        float(np.sum((peaks - projection @ peaks) ** 2))
        for projection in _build_weekly_projections(peak_days.tobytes())
    )
    # The model has 9 parameters: 3 for the quadratic trend and 6 for the weekdays.
    variance = weekly_residual / (len(peak_days) - 9) + (1e-6 * np.abs(peaks).max()) ** 2
    if trend_residual <= 2 * weekly_residual:
        return 0.0
    from scipy.special import fdtrc

    is_significant = fdtrc(6, len(peak_days) - 9, (trend_residual - weekly_residual) / 6 / variance) < 0.002
    return float(np.sqrt(variance)) if is_significant else 0.0


@lru_cache(maxsize=16)  # the series of one export often share their days
def _build_weekly_projections(peak_day_bytes: bytes) -> tuple[Values, Values]:
    """Return the matrices that fit peaks with a quadratic trend, without and with a term for each weekday."""
    peak_days = np.frombuffer(peak_day_bytes)
    curve = np.vander(peak_days / peak_days[0], 3)
    with_weekdays = np.hstack([curve, np.floor(-peak_days + 1e-9)[:, None] % 7 == np.arange(6)])
    return curve @ np.linalg.pinv(curve), with_weekdays @ np.linalg.pinv(with_weekdays)


def _find_spikes(peak_days: Values, peaks: Values, last_value: float) -> Values:
    """Return the heights of transient spikes (Hampel filter), which must not tilt the trend."""
    level = peaks - compute_median(np.diff(peaks) / np.diff(peak_days)) * peak_days
    excess = level - smooth_by_median(level)
    is_spike = excess > max(2 * _estimate_robust_sigma(np.diff(level)), 0.1 * compute_median(peaks))
    is_spike[-2:] &= last_value < (peaks - excess / 2)[-2:]  # a recent rise that has not receded may last
    return np.where(is_spike, excess, 0.0)


def _remove_steps(peak_days: Values, peaks: Values) -> tuple[Values, int]:
    """Shift the history across one or two lasting jumps, such as a migration. More jumps count as growth."""
    elapsed = np.diff(peak_days)
    residuals = np.diff(peaks) - compute_median(np.diff(peaks) / elapsed) * elapsed
    threshold = max(_OUTLIER_SIGMAS * _estimate_robust_sigma(residuals), 0.01 * float(np.abs(peaks).max()))
    is_jump = np.abs(residuals) > threshold * np.maximum(elapsed / compute_median(elapsed) / 2, 1.0)
    if not is_jump.any():
        return peaks, 0
    indices = np.flatnonzero(is_jump)
    jumps = np.split(indices, np.flatnonzero(np.diff(indices) > 1) + 1)  # runs of consecutive indices
    if len(jumps) > 2 or is_jump.sum() > 4 or max(map(len, jumps)) > 2:
        return peaks, 0
    shifted_peaks = peaks.copy()
    step_count = 0
    for jump_indices in jumps:
        with_neighbours = residuals[max(jump_indices[0] - 1, 0) : jump_indices[-1] + 2]
        is_lasting = abs(with_neighbours.sum()) > 0.7 * np.abs(residuals[jump_indices]).max()
        if is_lasting:
            step_count += 1
            for index in jump_indices:
                shifted_peaks[: index + 1] += residuals[index]
    return shifted_peaks, step_count


def _fit_local_trend(peak_days: Values, peaks: Values, noise: float) -> tuple[float, float, float, float]:
    """Return level, slope and their 90 % margins, matched to the forecast now and one history length ahead.

    Each model is a Gaussian process (Rasmussen and Williams 2006, chapter 2) on the differences from the last
    peak, with its scale integrated out. A prior `noise` counts as two observations.
    """
    scale = float(np.ptp(peaks))
    span = -float(peak_days[0])
    if scale <= 1e-12 * abs(peaks[-1]):
        return float(peaks[-1]), 0.0, 0.0, 0.0
    observations = (peaks[:-1] - peaks[-1]) / scale
    count = len(peaks) - 1
    # With the observations as a further row, one Cholesky factor holds the likelihood and both forecasts.
    covariance = _build_covariance(peak_days.tobytes()).copy()
    covariance[:, -1, :count] = covariance[:, :count, -1] = observations
    factor = np.linalg.cholesky(covariance)
    whitened = factor[:, -1, :count]
    degrees_of_freedom = count + (2 if noise else 0)
    sum_of_squares = (whitened**2).sum(axis=1) + 2 * (noise / scale) ** 2
    log_weights = (
        _LOG_PRIOR
        - np.log(factor.diagonal(axis1=1, axis2=2)[:, :count]).sum(axis=1)
        - 0.5 * degrees_of_freedom * np.log(sum_of_squares)
    )
    weights = np.exp(log_weights - log_weights.max())
    weights /= weights.sum()
    means = np.einsum("mji,mi->jm", factor[:, count:-1, :count], whitened)
    posterior_variance = (factor[:, count:-1, count:-1] ** 2).sum(axis=2).T
    spreads = np.sqrt(np.maximum(posterior_variance, 1.0) * sum_of_squares / degrees_of_freedom)
    centres = means @ weights
    margins = _find_margins(weights, means - centres[:, None], spreads, degrees_of_freedom)
    level_margin, later_margin = (scale * margin for margin in margins)
    slope = scale * float(centres[1] - centres[0]) / span
    return (
        float(peaks[-1] + scale * centres[0]),
        slope,
        level_margin,
        max(later_margin - level_margin, 0.0) / span,
    )


def _find_margins(weights: Values, offsets: Values, spreads: Values, degrees_of_freedom: int) -> list[float]:
    """Return the half-width of each forecast's 90 % interval, in a mixture of Student's t distributions.

    `offsets` from the mixture's mean and `spreads` have a row per forecast and a column per model.
    """
    widths = (np.hypot(spreads, offsets) @ weights)[:, None] * _MARGIN_FACTORS
    is_relevant = weights > 1e-6
    # The axes are: the side of the interval, the forecast, the candidate width and the model.
    bounds = np.array([widths, -widths])[..., None] - offsets[:, None, is_relevant]
    angles = np.arctan2(bounds, spreads[:, None, is_relevant] * degrees_of_freedom**0.5)
    positions = (angles / np.pi + 0.5) * _CDF_STEPS
    steps = positions.astype(np.intp)
    cdf, increments = _tabulate_student_cdf(degrees_of_freedom)
    upper_cdf, lower_cdf = (cdf[steps] + (positions - steps) * increments[steps]) @ weights[is_relevant]
    return [float(np.interp(0.9, *pair)) for pair in zip(upper_cdf - lower_cdf, widths, strict=True)]


@lru_cache(maxsize=16)
def _build_covariance(peak_day_bytes: bytes) -> Values:
    """Return each model's covariance of the peaks before the last, of the two forecasts, and of one spare point."""
    peak_days = np.frombuffer(peak_day_bytes)
    span = -peak_days[0]
    scaled_times = (np.append(peak_days[:-1], [0.0, span]) - peak_days[-1]) / span
    min_times = np.minimum.outer(abs(scaled_times), abs(scaled_times))
    max_times = np.maximum.outer(abs(scaled_times), abs(scaled_times))
    has_same_sign = np.outer(scaled_times, scaled_times) > 0
    min_times = np.where(has_same_sign, min_times, 0.0)
    # In the order of `_MODEL_VARIANCES`: a random walk, an integrated random walk and a constant slope.
    kernels = np.array(
        [min_times, min_times**2 * (3 * max_times - min_times) / 6, np.outer(scaled_times, scaled_times)]
    )
    size = len(scaled_times)
    covariance = np.zeros((len(_MODEL_VARIANCES), size + 1, size + 1))
    # `+ 1` is the last peak's noise, which all differences share.
    covariance[:, :size, :size] = np.tensordot(_MODEL_VARIANCES, kernels, 1) + np.eye(size) + 1
    covariance[:, size, size] = 1e30  # keeps the matrix positive definite, whatever the observations are
    return covariance


@cache
def _tabulate_student_cdf(degrees_of_freedom: int) -> tuple[Values, Values]:
    """Return Student's t distribution function and its increments, at equal steps of the angle a.

    With t = sqrt(degrees_of_freedom) tan(a), the density of a is proportional to cos(a) ** (degrees_of_freedom - 1).
    """
    midpoints = ((np.arange(_CDF_STEPS) + 0.5) / _CDF_STEPS - 0.5) * np.pi
    increments = np.cos(midpoints) ** (degrees_of_freedom - 1)
    increments /= increments.sum()
    return np.append(0.0, increments.cumsum()), np.append(increments, 0.0)
