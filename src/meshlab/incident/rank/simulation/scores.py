"""Score a hypothesis against the observations, for each possible start time of its fault."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING

from meshlab.incident.rank.simulation.forecast import (
    UNKNOWN_FAULT_FACTORS,
    Confusion,
    Forecast,
    build_forecast,
)
from meshlab.incident.rank.simulation.hypotheses import Hypothesis, TimedFault
from meshlab.incident.rank.simulation.likelihood import Observations, log_likelihoods
from meshlab.incident.rank.simulation.observation_model import ObservationModel

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    Floats = NDArray[np.float64]

PRIOR_WINDOW_S = 100.0
"""The prior of a fault's start time is uniform over this many seconds, whatever the length of the recording."""
MAX_TIE_DIFFERENCE = 1.5
"""Two causes are indistinguishable if their log likelihoods differ by less, in every series and in total."""
MIN_PREDICTED_SHARE = 0.3
"""A symptom is predicted if this share of the replicates has it."""
MIN_EXPLAINING_GAIN = 1.5
"""A hypothesis explains a symptom if it raises its log likelihood by this much over an unrelated fault."""


@dataclass(frozen=True)
class Score:
    """How well a hypothesis fits the observations.

    `logs` is the log likelihood [time, series] for each of the `times` of its first fault. `gains` is its excess
    over a fault without expected symptoms, and `evidence` is the logarithm of the mean likelihood.
    """

    hypothesis: Hypothesis
    forecast: Forecast
    times: Floats = field(repr=False)
    logs: Floats = field(repr=False)
    gains: Floats = field(repr=False)
    evidence: float

    @cached_property
    def best(self) -> int:
        """The index of the best-fitting time."""
        return int(self.logs.sum(axis=1).argmax())

    @cached_property
    def peak(self) -> int:
        """The index of the time at which it explains most, ignoring errors that another fault may explain."""
        return int(self.gains.clip(min=-1).sum(axis=1).argmax())

    @property
    def peak_gains(self) -> Floats:
        """The gain of each series at the `peak` time."""
        gains: Floats = self.gains[self.peak]
        return gains

    def is_equivalent(self, other: Score) -> bool:
        """Return whether two scores have the same gains and errors, each at its peak time."""
        return bool(abs(self.peak_gains - other.peak_gains).max() < MAX_TIE_DIFFERENCE)

    @property
    def time(self) -> float:
        return float(self.times[self.best])

    @property
    def by_series(self) -> Floats:
        logs: Floats = self.logs[self.best]
        return logs


@dataclass(frozen=True)
class ScoredHypothesis:
    """A score with its log prior and its posterior probability."""

    score: Score
    prior: float
    probability: float = 0.0

    @property
    def parts(self) -> tuple[TimedFault, ...]:
        return self.score.hypothesis.parts

    @property
    def name(self) -> str:
        return self.score.hypothesis.name

    @property
    def weight(self) -> float:
        return self.prior + self.score.evidence


class Scorer:
    """Scores hypotheses against the observations of one recording."""

    def __init__(self, observations: Observations, model: ObservationModel) -> None:
        self.observations = observations
        self._model = model
        self._confusion = Confusion(observations, model)
        self._symptom_rows = [
            row for row, runs in enumerate(observations.runs) if any(run.sign for run in runs)
        ]
        self._unaffected: dict[tuple[float, ...], Floats] = {}

    def score(self, hypothesis: Hypothesis, times: Sequence[float]) -> Score:
        """Return the score of a hypothesis whose first fault began at one of the sorted `times`."""
        import numpy

        at = numpy.array(times)
        points = self.observations.points
        if (key := tuple(times)) not in self._unaffected:
            self._unaffected[key] = log_likelihoods(points, self._confusion.unaffected(points, at))
        forecast = build_forecast(
            hypothesis.replicates, hypothesis.edges, hypothesis.horizon, self.observations, self._model
        )
        logs = self._unaffected[key].copy()
        if forecast.rows:
            affected = points.select(forecast.rows)
            logs[:, list(forecast.rows)] = log_likelihoods(
                affected, self._confusion.predict(forecast, affected, at)
            )
        return Score(
            hypothesis, forecast, at, logs, logs - self._unaffected[key], _average_over_time(logs, at)
        )

    def count_matches(self, score: Score) -> int:
        """Return the number of series in which a hypothesis predicts an observed symptom, at any time."""
        series = zip(score.forecast.rows, score.forecast.expected.max(axis=1), strict=True)
        return sum(
            any(
                run.sign and peak_shares[run.sign] > MIN_PREDICTED_SHARE
                for run in self.observations.runs[row]
            )
            for row, peak_shares in series
        )

    def explains_any(self, score: Score) -> bool:
        """Return whether a hypothesis predicts some observed symptom, whatever else it gets wrong."""
        return self.count_matches(score) > 0 or bool(
            (score.gains[:, self._symptom_rows] > MIN_EXPLAINING_GAIN).any()
        )

    def quiet(self) -> float:
        """Return the log likelihood that nothing failed."""
        points = self.observations.points
        return float(log_likelihoods(points, self._confusion.quiet(points), quiet=True).sum())

    def list_explained_rows(self, score: Score) -> list[int]:
        """Return the series that a hypothesis affects, except those in which another symptom was observed."""
        gains = score.gains[score.best]
        return [
            row
            for row in score.forecast.rows
            if row not in self._symptom_rows or gains[row] > -MIN_EXPLAINING_GAIN
        ]

    def combine(self, first: Score, other: Score) -> float:
        """Return the log likelihood if `other` covers the series that `first` does not explain.

        It is minus infinity if `other` adds nothing.
        """
        import numpy

        explained = self.list_explained_rows(first)
        wrong = [row for row in first.forecast.rows if row not in explained]
        gain = _average_over_time(numpy.delete(other.gains, explained, axis=1), other.times)
        without = _average_over_time(
            first.logs - first.gains * numpy.isin(range(len(self.observations.names)), wrong), first.times
        )
        return without + gain if gain > MIN_EXPLAINING_GAIN else -math.inf

    def unknown(self, times: Sequence[float], hypothesis: Score | None = None) -> float:
        """Return the log likelihood of a fault that is not a candidate and can cause any symptom.

        With a `hypothesis`, the unknown fault covers only the series that the hypothesis does not explain.
        """
        import numpy

        at = numpy.array(times)
        points = self.observations.points
        explained = self.list_explained_rows(hypothesis) if hypothesis else []
        logs_by_factor = (
            log_likelihoods(points, self._confusion.unknown(points, at, factor))
            for factor in UNKNOWN_FAULT_FACTORS
        )
        means = [_average_over_time(numpy.delete(logs, explained, axis=1), at) for logs in logs_by_factor]
        explained_log = (
            _average_over_time(hypothesis.logs[:, explained], hypothesis.times) if hypothesis else 0.0
        )
        return explained_log + float(numpy.logaddexp.reduce(means)) - math.log(len(means))


def _average_over_time(logs: Floats, times: Floats) -> float:
    """Return the logarithm of the mean likelihood. Each time is weighted by the distance to its neighbours."""
    import numpy

    seconds = numpy.gradient(times) if len(times) > 1 else numpy.ones(1)
    return float(numpy.logaddexp.reduce(logs.sum(axis=1) + numpy.log(seconds / PRIOR_WINDOW_S)))
