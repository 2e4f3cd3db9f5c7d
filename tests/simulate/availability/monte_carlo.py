"""Monte Carlo estimates that check the exact engine. They evaluate a formula directly, without circuits or BDDs."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from math import sqrt

import numpy as np

from meshlab.model import Reliability
from meshlab.simulate.availability.trees.formula import Formula, holds, list_events


def count_failed_samples(formula: Formula, down: Mapping[str, float], samples: int, seed: int) -> int:
    """Draw the states of independent components `samples` times, and count the samples with an outage.

    Equal samples stay in one group, which each component splits with a binomial draw. The work therefore grows
    with the number of distinct states, which is small if failures are rare.
    """
    rng = np.random.default_rng(seed)
    counts: dict[tuple[str, ...], int] = {(): samples}
    for event in list_events(formula):
        draws = rng.binomial(list(counts.values()), down.get(event, 0.0))
        for failed, count in zip(list(counts), draws.tolist(), strict=True):
            if count:
                counts[failed] -= count
                counts[*failed, event] = count
    return sum(count for failed, count in counts.items() if not holds(formula, dict.fromkeys(failed, False)))


@dataclass(frozen=True)
class Histories:
    """For each sampled history, the share of the time that the service was down, and the number of its outages."""

    unavailability: np.ndarray
    outages: np.ndarray


def sample_histories(
    formula: Formula, parts: Mapping[str, Reliability], seconds: float, *, count: int, seed: int
) -> Histories:
    """Sample failures and repairs of a few components, which all work at the start."""
    rng = np.random.default_rng(seed)
    changes = [_draw_changes(part, seconds, count, rng) for part in parts.values()]
    times = np.concatenate(changes, axis=1)
    order = times.argsort(axis=1, kind="stable")
    times = np.take_along_axis(times, order, axis=1)
    # A state has one bit for each component that is down. Each failure or repair flips that bit.
    bits = np.concatenate([np.full(change.shape[1], 1 << i) for i, change in enumerate(changes)])
    states = np.bitwise_xor.accumulate(bits[order], axis=1)
    is_outage = [
        not holds(formula, {name: not state >> i & 1 for i, name in enumerate(parts)})
        for state in range(1 << len(parts))
    ]
    is_down = np.array(is_outage)[states]
    durations = np.diff(np.minimum(times, seconds), axis=1, append=seconds)
    starts_outage = np.diff(is_down.astype(int), axis=1, prepend=0) > 0
    return Histories(
        unavailability=(durations * is_down).sum(axis=1) / seconds,
        outages=(starts_outage & (times < seconds)).sum(axis=1),
    )


def _draw_changes(part: Reliability, seconds: float, count: int, rng: np.random.Generator) -> np.ndarray:
    """Return a row for each history, with the times at which a component fails and is repaired, in turn."""
    expected_failures = part.rate * seconds
    cycles = round(expected_failures + 10 * sqrt(expected_failures) + 10)
    lifetimes = rng.exponential(1 / part.rate, count * cycles)
    repairs = part.repair.sample(rng, count * cycles)
    times = np.column_stack([lifetimes, repairs]).reshape(count, -1).cumsum(axis=1)
    assert times[:, -1].min() > seconds, "a history ends too early"
    return times
