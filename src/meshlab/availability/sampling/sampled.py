"""Estimate a circuit's unavailability by plain Monte Carlo or importance sampling."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from typing import Any, Literal

from meshlab.availability.sampling.campaign import Task, chunks
from meshlab.availability.sampling.intervals import Z95, HalfWidth, normal, wilson
from meshlab.availability.sampling.plain import CHUNK, Plain
from meshlab.availability.sampling.program import Program
from meshlab.availability.sampling.tilt import suited
from meshlab.availability.sampling.weights import Weighed
from meshlab.model.errors import InputError

Method = Literal["auto", "plain", "importance"]
Progress = Callable[[int, float, tuple[float, float]], None]
_PILOT = 4  # sampled before choosing a method
_TOO_MANY = 1 << 32  # switch to importance sampling if more would be needed
_FEWEST = 4
_EFFECTIVE = 400.0  # the weighted interval is unreliable with fewer
_MOST = 1 << 42  # stop here even if the interval is still too wide
_MOST_WEIGHTED = 1 << 32


@dataclass(frozen=True)
class Sampled:
    """A sampled unavailability with its 95 % confidence interval and the method used."""

    unavailability: float
    interval: tuple[float, float]
    samples: int
    failed: int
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
class Campaign:
    """The seed, parallelism and progress callback of a sampling run."""

    seed: int = 0
    workers: int = 1
    scheduler: str = ""
    progress: Progress | None = None


def sample(
    program: Program,
    *,
    samples: int | None = None,
    half_width: HalfWidth | None = None,
    method: Method = "auto",
    seed: int = 0,
    workers: int = 1,
    scheduler: str = "",
    progress: Progress | None = None,
) -> Sampled:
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
    checked(samples, half_width)
    options = Campaign(seed, workers, scheduler, progress)
    if method == "importance":
        return _weighted(program, options, samples, half_width)
    if method == "auto" and half_width is not None:
        pilot = counted(Plain(program, seed), options, _PILOT * CHUNK)
        if not half_width.met(pilot.unavailability, pilot.interval) and _out_of_reach(pilot, half_width):
            return _weighted(program, options, None, half_width)
    return counted(Plain(program, seed, samples), options, samples, half_width)


def checked(samples: int | None, half_width: HalfWidth | None) -> None:
    """Raise InputError unless there is exactly one valid stopping rule."""
    if (samples is None) == (half_width is None):
        raise InputError.single(
            "sampling",
            "sampling needs exactly one stop rule",
            "set either a number of samples or a half-width (the margin of error at which to stop)",
        )
    if samples is not None and samples < 1:
        raise InputError.single("--samples", f"invalid sample count {samples}", "use 1 or more")


def _out_of_reach(first: Sampled, wanted: HalfWidth) -> bool:
    """Return whether the pilot run predicts that plain sampling needs too many samples."""
    p = first.unavailability
    if wanted.relative:
        return p == 0 or Z95**2 * (1 - p) / (p * wanted.value**2) > _TOO_MANY
    return Z95**2 * first.interval[1] / wanted.value**2 > _TOO_MANY


def counted(
    task: Task[tuple[int, int]], how: Campaign, samples: int | None, wanted: HalfWidth | None = None
) -> Sampled:
    """Count failed samples until `samples` or `half_width` is reached."""
    failed = sample_count = 0
    interval = (0.0, 1.0)
    max_samples = samples if samples is not None else _MOST
    with closing(chunks(task, how.workers, how.scheduler)) as results:
        for chunk_failures, chunk_samples in results:
            failed = failed + chunk_failures
            sample_count = sample_count + chunk_samples
            interval = wilson(failed, sample_count)
            if how.progress:
                how.progress(sample_count, failed / sample_count, interval)
            if sample_count >= max_samples or (wanted and wanted.met(failed / sample_count, interval)):
                break
    return Sampled(failed / sample_count, interval, sample_count, failed, "Monte Carlo, Wilson interval")


def _weighted(program: Program, how: Campaign, samples: int | None, wanted: HalfWidth | None) -> Sampled:
    task = suited(program, how.seed)
    if task is None:  # no proposal produced a failure, so the top event is (almost) impossible
        sample_count = samples or _PILOT * CHUNK
        return counted(Plain(program, how.seed, sample_count), how, sample_count)
    totals = Weighed()
    interval = (0.0, 1.0)
    max_samples = samples if samples is not None else _MOST_WEIGHTED
    with closing(chunks(task, how.workers, how.scheduler)) as results:
        for number, chunk_totals in enumerate(results, start=1):
            totals += chunk_totals
            estimate = totals.total / totals.worlds
            interval = normal(totals.total, totals.variance, totals.worlds)
            if how.progress:
                how.progress(totals.worlds, estimate, interval)
            converged = wanted is not None and wanted.met(estimate, interval)
            if totals.worlds >= max_samples or (
                converged and number >= _FEWEST and totals.worth >= _EFFECTIVE
            ):
                break
    method = "importance sampling, normal interval"
    return Sampled(totals.total / totals.worlds, interval, totals.worlds, totals.failed, method)
