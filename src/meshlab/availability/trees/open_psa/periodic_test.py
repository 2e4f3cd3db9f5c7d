"""A component whose failures show only when it is tested: how likely it is out of service at a moment."""

from __future__ import annotations

import math

import numpy as np


def renewed_by_tests(rate: float, every: float, first: float, time: float) -> float:
    """Gives the unavailability of a component that fails at a rate and is as new after each test.

    Tests begin at `first` and come `every` so often; at the moment of a test it is that before the test.
    """
    since = time if time <= first else math.fmod(time - first, every) or every
    return -math.expm1(-rate * since)


def repaired_after_tests(
    rate: float,
    rate_in_test: float,
    repair: float,
    every: float,
    first: float,
    fails_at_test: float,
    lasts: float,
    serves_in_test: float,
    detected: float,
    fails_at_restart: float,
    time: float,
) -> float:
    """Gives the unavailability of a component that is repaired when a test has found it failed.

    Parameters
    ----------
    rate, rate_in_test, repair
        Rates of failure in service, of failure under test, and of repair.
    every, first, lasts
        Time between the beginnings of two tests, until the first one, and that a test takes.
    fails_at_test, detected, fails_at_restart
        Probabilities: the test breaks it, the test finds it failed, it fails when it is put back after a repair.
    serves_in_test
        0 where it is out of service while under test.

    Notes
    -----
    A Markov chain of three states, (works, failed and nobody knows, in repair); a whole period between two tests is
    one matrix, and n of them are its n-th power, so that a million tests cost no more than twenty. What the format
    leaves open is as in SCRAM 0.16.2: what breaks under test is repaired from the next phase on.

    References
    ----------
    Open-PSA Model Exchange Format 2.0d, Stochastic Layer, Built-Ins: periodic-test with 11 arguments.
    """
    if time <= first:
        return -math.expm1(-rate * time)

    def back(span: float) -> float:
        """In repair before, failed unseen after the span."""
        repaired = -math.expm1(-repair * span)
        again = math.exp(-repair * span)
        both = span * again if rate == repair else (again - math.exp(-rate * span)) / (rate - repair)
        return fails_at_restart * repaired + (1 - fails_at_restart) * (repaired - repair * both)

    def between(span: float) -> np.ndarray:
        lost = -math.expm1(-rate * span)
        stays = math.exp(-repair * span)
        return np.array([[1 - lost, 0, 1 - stays - back(span)], [lost, 1, back(span)], [0, 0, stays]])

    def test(span: float) -> np.ndarray:
        breaks = fails_at_test + (1 - fails_at_test) * -math.expm1(-rate_in_test * span)
        stays = math.exp(-repair * span)
        missed = 1 - detected
        return np.array(
            [
                [1 - breaks, 0, 1 - stays - back(span)],
                [missed * breaks, missed, back(span)],
                [detected * breaks, detected, stays],
            ]
        )

    periods, rest = divmod(time - first, every)
    failed = -math.expm1(-rate * first)
    period = between(every - lasts) @ test(lasts)
    state = np.linalg.matrix_power(period, int(periods)) @ [1 - failed, failed, 0]
    if rest > lasts:
        return float(1 - (between(rest - lasts) @ test(lasts) @ state)[0])
    after = test(rest)
    if not serves_in_test:
        after[0, 0] = 0  # what works and is under test does not serve
    return float(1 - (after @ state)[0])
