"""Estimate unavailability by plain Monte Carlo or, for rare outages, by importance sampling.

The input is a circuit: a compiled fault tree whose top event is the outage. Samples are drawn in independently
seeded batches, called chunks.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from typing import Any, Literal

from meshlab.availability.sampling.intervals import Z95, HalfWidth, normal_interval, wilson_interval
from meshlab.availability.sampling.parallel import SamplingTask, run_chunks
from meshlab.availability.sampling.plain import CHUNK_SAMPLES, PlainSamplingTask
from meshlab.availability.sampling.program import CircuitProgram
from meshlab.availability.sampling.tilt import fit_mixture
from meshlab.availability.sampling.weights import WeightTotals
from meshlab.model.errors import InputError

Method = Literal["auto", "plain", "importance"]
Progress = Callable[[int, float, tuple[float, float]], None]
"""Receives the sample count, estimate and confidence interval after each chunk."""
_PILOT_CHUNKS = 4  # size of the trial run that chooses the method
_PLAIN_SAMPLE_BUDGET = 1 << 32  # switch to importance sampling if more would be needed
_MIN_WEIGHTED_CHUNKS = 4
_MIN_EFFECTIVE_SAMPLES = 400.0  # the weighted interval is unreliable with fewer
_MAX_SAMPLES = 1 << 42  # stop here even if the interval is still too wide
_MAX_WEIGHTED_SAMPLES = 1 << 32


@dataclass(frozen=True)
class UnavailabilityEstimate:
    """A sampled unavailability with its 95 % confidence interval and the method used."""

    unavailability: float
    interval: tuple[float, float]
    samples: int
    failed: int
    """The number of samples in which the service was down."""
    method: str

    def to_dict(self) -> dict[str, Any]:
        return {
            "unavailability": self.unavailability,
            "interval": list(self.interval),
            "samples": self.samples,
            "failed": self.failed,
            "method": self.method,
        }


@dataclass(frozen=True)
class MonteCarloOptions:
    """The seed, parallelism and progress callback of a sampling run."""

    seed: int = 0
    workers: int = 1
    scheduler: str = ""
    """The address of a Dask scheduler. If empty, sampling uses `workers` local threads."""
    progress: Progress | None = None


def sample(
    program: CircuitProgram,
    *,
    samples: int | None = None,
    half_width: HalfWidth | None = None,
    method: Method = "auto",
    seed: int = 0,
    workers: int = 1,
    scheduler: str = "",
    progress: Progress | None = None,
) -> UnavailabilityEstimate:
    """Estimate the probability of the circuit's top event.

    Parameters
    ----------
    samples, half_width
        The stopping rule; pass exactly one. The half-width is checked after each chunk (2^20 plain or 2^16
        weighted samples) in chunk order, so results are bit-identical for any number of workers.
    method
        "plain" counts failed samples and uses a Wilson interval. "importance" oversamples failures and reweights
        them (see `tilt.fit_mixture`). It uses a normal interval, and stops on the half-width only once the
        effective sample size reaches 400. "auto" is plain unless a pilot of 2^22 samples shows that the
        half-width would need more than 2^32.
    workers, scheduler
        The number of local threads, or the address of a Dask scheduler.

    Notes
    -----
    With sequential stopping, coverage is 95 % only in the limit of narrow intervals (Chow and Robbins 1965).
    With chunks this large, the difference is too small for the tests to detect.

    Raises
    ------
    InputError
        There is not exactly one stopping rule, or the scheduler cannot be used.
    """
    validate_stop_rule(samples, half_width)
    options = MonteCarloOptions(seed, workers, scheduler, progress)
    if method == "importance":
        return _run_importance_sampling(program, options, samples, half_width)
    if method == "auto" and half_width is not None:
        pilot = run_plain_sampling(PlainSamplingTask(program, seed), options, _PILOT_CHUNKS * CHUNK_SAMPLES)
        if not half_width.is_met(pilot.unavailability, pilot.interval) and _exceeds_plain_budget(
            pilot, half_width
        ):
            return _run_importance_sampling(program, options, None, half_width)
    return run_plain_sampling(PlainSamplingTask(program, seed, samples), options, samples, half_width)


def validate_stop_rule(samples: int | None, half_width: HalfWidth | None) -> None:
    """Raise InputError unless there is exactly one valid stopping rule."""
    if (samples is None) == (half_width is None):
        raise InputError.single(
            "sampling",
            "sampling needs exactly one stop rule",
            "set either a number of samples or a half-width (the margin of error at which to stop)",
        )
    if samples is not None and samples < 1:
        raise InputError.single("--samples", f"invalid sample count {samples}", "use 1 or more")


def _exceeds_plain_budget(pilot: UnavailabilityEstimate, half_width: HalfWidth) -> bool:
    """Return whether the pilot run predicts that plain sampling needs too many samples."""
    p = pilot.unavailability
    if half_width.relative:
        return p == 0 or Z95**2 * (1 - p) / (p * half_width.value**2) > _PLAIN_SAMPLE_BUDGET
    return Z95**2 * pilot.interval[1] / half_width.value**2 > _PLAIN_SAMPLE_BUDGET


def run_plain_sampling(
    task: SamplingTask[tuple[int, int]],
    options: MonteCarloOptions,
    samples: int | None,
    half_width: HalfWidth | None = None,
) -> UnavailabilityEstimate:
    """Count failed samples until `samples` or `half_width` is reached."""
    failure_count = sample_count = 0
    interval = (0.0, 1.0)
    max_samples = samples if samples is not None else _MAX_SAMPLES
    with closing(run_chunks(task, options.workers, options.scheduler)) as results:
        for chunk_failures, chunk_samples in results:
            failure_count = failure_count + chunk_failures
            sample_count = sample_count + chunk_samples
            interval = wilson_interval(failure_count, sample_count)
            if options.progress:
                options.progress(sample_count, failure_count / sample_count, interval)
            if sample_count >= max_samples or (
                half_width and half_width.is_met(failure_count / sample_count, interval)
            ):
                break
    return UnavailabilityEstimate(
        failure_count / sample_count, interval, sample_count, failure_count, "Monte Carlo, Wilson interval"
    )


def _run_importance_sampling(
    program: CircuitProgram, options: MonteCarloOptions, samples: int | None, half_width: HalfWidth | None
) -> UnavailabilityEstimate:
    task = fit_mixture(program, options.seed)
    if task is None:  # no proposal produced a failure, so the top event is (almost) impossible
        sample_count = samples or _PILOT_CHUNKS * CHUNK_SAMPLES
        return run_plain_sampling(
            PlainSamplingTask(program, options.seed, sample_count), options, sample_count
        )
    totals = WeightTotals()
    interval = (0.0, 1.0)
    max_samples = samples if samples is not None else _MAX_WEIGHTED_SAMPLES
    with closing(run_chunks(task, options.workers, options.scheduler)) as results:
        for chunk_count, chunk_totals in enumerate(results, start=1):
            totals += chunk_totals
            estimate = totals.total / totals.samples
            interval = normal_interval(totals.total, totals.variance, totals.samples)
            if options.progress:
                options.progress(totals.samples, estimate, interval)
            converged = half_width is not None and half_width.is_met(estimate, interval)
            if totals.samples >= max_samples or (
                converged
                and chunk_count >= _MIN_WEIGHTED_CHUNKS
                and totals.effective_size >= _MIN_EFFECTIVE_SAMPLES
            ):
                break
    method = "importance sampling, normal interval"
    return UnavailabilityEstimate(
        totals.total / totals.samples, interval, totals.samples, totals.failure_count, method
    )
