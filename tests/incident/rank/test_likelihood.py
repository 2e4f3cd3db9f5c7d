"""Tests of the likelihood of a component's observed state sequence."""

from __future__ import annotations

from dataclasses import replace
from itertools import product

import numpy as np
import pytest

from meshlab.incident.rank.simulation.likelihood import (
    Points,
    SignRun,
    log_likelihoods,
    sample_points,
    split_into_runs,
)
from meshlab.incident.rank.simulation.observation_model import SIGNS, get_sign, load_observation_model
from meshlab.incident.rank.simulation.window import Window
from meshlab.model import Interval, State

UP = State.UP
DOWN = State.DOWN
UNREACHABLE = State.UNREACHABLE


def make_points(*changes: tuple[State, float, float], sort: str = "management") -> Points:
    periods = [SignRun("it", state, get_sign(sort, state), start, end) for state, start, end in changes]
    return sample_points([(periods, sort)], np.arange(0.0, periods[-1].end, 3.0).tolist(), lambda _: 1e-5)


def compute_log_likelihood(points: Points, down_probability: np.ndarray) -> float:
    return float(
        log_likelihoods(points, np.stack([1 - down_probability, down_probability], axis=-1)[None]).sum()
    )


@pytest.mark.parametrize("quiet", [False, True])
def test_probabilities_of_all_sequences_sum_to_one(quiet: bool) -> None:
    rng = np.random.default_rng(1)
    count = 6
    probabilities = rng.dirichlet(np.ones(3), size=(4, count))
    noise = rng.uniform(0.0, 0.3, size=(3, count))
    points = Points(
        np.zeros(count, int),
        np.arange(count) == 0,
        np.arange(count) * 1.0,
        np.zeros(count, int),
        np.full(count, 3),
        *noise,
    )
    sequences = (replace(points, sign=np.array(signs)) for signs in product(range(3), repeat=count))
    assert sum(
        np.exp(log_likelihoods(sequence, probabilities, quiet=quiet)) for sequence in sequences
    ) == pytest.approx(np.ones((4, 1)))


def test_precise_prediction_beats_uninformative_one() -> None:
    points = make_points((UP, 0, 20), (DOWN, 20, 60))
    predicted = np.where(points.time > 20, 0.99, 0.01)
    assert (
        compute_log_likelihood(points, predicted)
        > compute_log_likelihood(points, np.full(len(points.time), 0.5)) + 3
    )


def test_longer_unexplained_outage_is_less_likely() -> None:
    minute, hour = (make_points((UP, 0, 20), (DOWN, 20, 20 + duration_s)) for duration_s in (60, 3600))
    assert (
        compute_log_likelihood(hour, np.full(len(hour.time), 1e-3))
        < compute_log_likelihood(minute, np.full(len(minute.time), 1e-3)) - 2
    )


def test_brief_timeout_is_dropped_but_refusal_counts() -> None:
    def get_filtered_states(*changes: tuple[State, float, float]) -> list[State]:
        return [
            period.state
            for period in split_into_runs(
                [Interval("it", *period) for period in changes], "vault", Window(0, 60, ())
            )
        ]

    assert get_filtered_states((UP, 0, 20), (UNREACHABLE, 20, 22), (UP, 22, 60)) == [UP]
    assert get_filtered_states((UP, 0, 20), (DOWN, 20, 21), (UP, 21, 60)) == [UP, DOWN, UP]


def test_fitted_model_has_no_zero_probabilities() -> None:
    for sort, signs in SIGNS.items():
        probabilities = load_observation_model().confusion(sort)[: len(signs), : len(signs)]
        assert probabilities.min() > 0 and probabilities.sum(axis=1) == pytest.approx(1.0)
