"""Backtest the usage forecast against PromQL's predict_linear (least squares), on synthetic and real series.

    python benchmarks/backtest.py [--seed N] [--load] [FOLDER ...]

Each folder holds CSV files with a time column followed by a value column. Every method sees the same history and
predicts the peak of the last day (or week, or pruning cycle) before a horizon of half and of one history length.
predict_linear runs on the raw series and, its better mode, on daily maxima; "last peak" assumes no growth.
Errors are mean absolute errors in percent of the highest value. Windows of one series overlap, so the standard
error of the coverage is computed over series.

The default fit is that of stored data. `--load` selects the fit of CPU, memory and request rates. It gives an
irregular series its highest value without an interval, which is scored like any other forecast.
"""

from __future__ import annotations

import argparse
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

import numpy as np
from common import Document, Row, parse_options, print_results, time_best_of

from meshlab.capacity.usage.series import read_series
from meshlab.capacity.usage.trend import Values, fit_load_trend, fit_trend
from meshlab.model.inputs import Trend

DAY = 86_400.0
KINDS = ("linear", "daily", "weekly", "gaps", "drifting", "step", "sawtooth", "threshold-sawtooth")
METHODS = ("ours", "predict_linear", "predict_linear_daily_max", "last_peak")
Case = tuple[Values, Values, float]
"""Days, values, and the true cycle length in days (0: use the one that the fit reports)."""
Fit = Callable[[Values, Values], Trend]


def generate_series(kind: str, rng: np.random.Generator) -> Case:
    """Return 60 days of hourly samples."""
    days = np.arange(60 * 24 + 1) / 24
    slope = rng.uniform(0, 1.5) * (kind != "threshold-sawtooth")
    window = 1.0
    values = 100 + slope * days + rng.normal(0, rng.uniform(0.1, 1), len(days))
    if kind in ("daily", "weekly", "gaps"):
        values += rng.uniform(5, 25) * np.sin(2 * np.pi * (days + rng.random()))
    if kind == "weekly":
        values = values - rng.uniform(10, 30) * ((days + rng.uniform(0, 7)) % 7 < 2)
        window = 7.0
    if kind == "drifting":
        values += np.cumsum(rng.normal(0, 0.3, len(days)))
    if kind == "step":
        values += rng.choice([-1, 1]) * rng.uniform(20, 50) * (days > rng.uniform(3, 28))
    if kind.endswith("sawtooth"):
        window = rng.uniform(1, 10)
        pace = (
            rng.uniform(0.7, 1.3, 61)[days.astype(int)]
            if kind.startswith("threshold")
            else np.ones(len(days))
        )
        values += rng.uniform(20, 80) * ((np.cumsum(pace) / 24 / window + rng.random()) % 1)
        window /= pace.min()
    keep = np.ones(len(days), dtype=bool)
    for start in rng.uniform(1, 25, 4 if kind == "gaps" else 0):
        keep &= (days < start) | (days > start + rng.uniform(0.2, 4))
    return days[keep], values[keep], window


def read_real_series(folder: Path) -> Iterator[Case]:
    """Yield the first series of each file that covers about two weeks or more."""
    for file in sorted(folder.rglob("*.csv")):
        series = read_series(file).series[0]
        if series.times[-1] - series.times[0] > 13.9 * DAY:
            yield (series.times - series.times[0]) / DAY, series.values, 0.0


def iter_forecasts(fit: Fit, days: Values, values: Values, cycle: float) -> Iterator[list[float]]:
    """Yield, for each origin and horizon, whether the peak is in or above the interval, and each method's error."""
    history_days = min(30.0, round(days[-1]) // 2)
    for origin in np.arange(history_days, days[-1] - history_days + 0.51, history_days):
        in_history = (days >= origin - history_days) & (days <= origin)
        past_days = days[in_history]
        past_values = values[in_history]
        if not len(past_days):
            continue
        trend = fit(past_days * DAY, past_values)
        if not trend.fitted and trend.pattern != "irregular":
            continue
        window = cycle or trend.window_days
        days_ago = np.floor(past_days[-1] - past_days)
        day_offsets = np.unique(days_ago[days_ago < history_days])
        linear_fits = (
            np.polyfit(past_days, past_values, 1),
            np.polyfit(
                past_days[-1] - day_offsets, [past_values[days_ago == k].max() for k in day_offsets], 1
            ),
        )
        for end in (origin + history_days // 2, origin + history_days):
            window_indices = np.flatnonzero((days > max(end - window, origin)) & (days <= end))
            if len(window_indices) and past_values.max() > 0:
                peak = window_indices[values[window_indices].argmax()]
                low, mid, high = trend.interval(days[peak] - past_days[-1])
                linear_forecasts = [max(np.polyval(line, days[peak]), 0) for line in linear_fits]
                errors = np.abs(
                    np.array([mid, *linear_forecasts, past_values[past_days > past_days[-1] - window].max()])
                    - values[peak]
                )
                relative_errors = errors / max(past_values.max(), values[peak])
                yield [low <= values[peak] <= high, values[peak] > high, *relative_errors]


def score_cases(name: str, cases: Iterable[Case], fit: Fit) -> Document:
    """Return coverage and errors, with each series weighted equally."""
    per_series = [results for case in cases if (results := list(iter_forecasts(fit, *case)))]
    if not per_series:
        raise SystemExit(f"{name}: no series covers two weeks")
    means = 100 * np.array([np.mean(results, axis=0) for results in per_series])
    coverage, exceeded, *errors = means.mean(axis=0).round(2).tolist()
    return {
        "benchmark": "backtest",
        "set": name,
        "series": len(per_series),
        "forecasts": sum(map(len, per_series)),
        "coverage_percent": coverage,
        "coverage_standard_error": round(float(means[:, 0].std() / np.sqrt(len(per_series))), 1),
        "above_interval_percent": exceeded,
        "error_percent": dict(zip(METHODS, errors, strict=True)),
        "rows": [Row(f"backtest, {name}", errors[0], errors[1], "% error", note="predict_linear")],
    }


def time_fit(days: int) -> Row:
    """Time one fit of hourly samples against least squares."""
    times = np.arange(days * 24) * 3_600.0
    values = times / DAY + np.random.default_rng(0).normal(100, 1, len(times))
    meshlab_s = time_best_of(lambda: fit_trend(times, values), 5)[0]
    polyfit_s = time_best_of(lambda: np.polyfit(times, values, 1), 5)[0]
    return Row(f"trend fit, {days} days", meshlab_s, polyfit_s, "s", note="numpy.polyfit")


def measure(small: bool, seed: int = 1, folders: Iterable[Path] = (), fit: Fit = fit_trend) -> list[Document]:
    """Return one document per kind of synthetic series and per folder. Seed 0 was used in development."""
    rng = np.random.default_rng(seed)
    results = [
        score_cases(kind, (generate_series(kind, rng) for _ in range(3 if small else 200)), fit)
        for kind in KINDS
    ]
    results += [score_cases(folder.name, read_real_series(folder), fit) for folder in folders]
    return [*results, {"benchmark": "backtest", "rows": [time_fit(30), time_fit(300)]}]


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("folders", nargs="*", type=Path)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--load", action="store_true", help="use the fit of CPU, memory and request rates")
    args = parse_options(parser)
    chosen_fit = fit_load_trend if args.load else fit_trend
    print_results(measure(args.small, args.seed, args.folders, chosen_fit), "numpy", "scipy")
