"""The ``<periodic-test>`` function of Open-PSA fault trees.

It is the probability that a component is down at a given time, if its failures stay hidden until the next test.
"""

from __future__ import annotations

import math

import numpy as np


def unavailability_with_renewal(rate: float, interval: float, first_test: float, time: float) -> float:
    """Return the unavailability of a component that each test restores instantly.

    At the exact time of a test, return the value just before it.
    """
    since_test = time if time <= first_test else math.fmod(time - first_test, interval) or interval
    return -math.expm1(-rate * since_test)


def unavailability_with_repair(
    rate: float,
    rate_in_test: float,
    repair_rate: float,
    interval: float,
    first_test: float,
    fails_at_test: float,
    test_duration: float,
    available_in_test: float,
    detected: float,
    fails_at_restart: float,
    time: float,
) -> float:
    """Return the unavailability of a component that is repaired after a test detects its failure.

    Parameters
    ----------
    rate, rate_in_test, repair_rate
        Failure rate in service, failure rate under test, and repair rate.
    interval, first_test, test_duration
        Time between test starts, time of the first test, and length of a test.
    fails_at_test, detected, fails_at_restart
        Probabilities that a test causes a failure, that it detects one, and that a restart after repair fails.
    available_in_test
        0 if the component is out of service during tests.

    Notes
    -----
    The model is a Markov chain with the states working, failed undetected, and in repair. One test period is
    one transition matrix, so n periods take O(log n) matrix products. Behaviour that the format leaves
    unspecified follows SCRAM 0.16.2: a failure during a test is repaired from the next phase on.

    References
    ----------
    Open-PSA Model Exchange Format 2.0d, Stochastic Layer, Built-Ins: periodic-test with 11 arguments.
    """
    if time <= first_test:
        return -math.expm1(-rate * time)

    def p_fails_again(span: float) -> float:
        """Return the probability of moving from "in repair" to "failed undetected" within `span`."""
        p_repaired = -math.expm1(-repair_rate * span)
        p_unrepaired = math.exp(-repair_rate * span)
        convolution = (
            span * p_unrepaired
            if rate == repair_rate
            else (p_unrepaired - math.exp(-rate * span)) / (rate - repair_rate)
        )
        return fails_at_restart * p_repaired + (1 - fails_at_restart) * (
            p_repaired - repair_rate * convolution
        )

    def build_service_matrix(span: float) -> np.ndarray:
        p_fails = -math.expm1(-rate * span)
        p_unrepaired = math.exp(-repair_rate * span)
        return np.array(
            [
                [1 - p_fails, 0, 1 - p_unrepaired - p_fails_again(span)],
                [p_fails, 1, p_fails_again(span)],
                [0, 0, p_unrepaired],
            ]
        )

    def build_test_matrix(span: float) -> np.ndarray:
        p_fails_in_test = fails_at_test + (1 - fails_at_test) * -math.expm1(-rate_in_test * span)
        p_unrepaired = math.exp(-repair_rate * span)
        p_missed = 1 - detected
        return np.array(
            [
                [1 - p_fails_in_test, 0, 1 - p_unrepaired - p_fails_again(span)],
                [p_missed * p_fails_in_test, p_missed, p_fails_again(span)],
                [detected * p_fails_in_test, detected, p_unrepaired],
            ]
        )

    periods, remainder = divmod(time - first_test, interval)
    p_failed_before_test = -math.expm1(-rate * first_test)
    period_matrix = build_service_matrix(interval - test_duration) @ build_test_matrix(test_duration)
    state = np.linalg.matrix_power(period_matrix, int(periods)) @ [
        1 - p_failed_before_test,
        p_failed_before_test,
        0,
    ]
    if remainder > test_duration:
        return float(
            1
            - (build_service_matrix(remainder - test_duration) @ build_test_matrix(test_duration) @ state)[0]
        )
    partial_test = build_test_matrix(remainder)
    if not available_in_test:
        partial_test[0, 0] = 0  # a working component is unavailable during the test
    return float(1 - (partial_test @ state)[0])
