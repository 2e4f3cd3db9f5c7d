"""Expected totals of a Markov chain over a mission: a finite period that starts with all components up.

A reward is a quantity that accrues at a state-dependent rate, such as downtime or the number of outages.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

import numpy as np

if TYPE_CHECKING:
    from numpy.typing import NDArray
    from scipy.sparse import csr_array

_UNIFORMISATION_FACTOR = 1.2
"""Uniformisation rate relative to the largest exit rate. A factor above 1 makes the chain aperiodic."""
_CHECK_INTERVAL_STEPS = 16
_TAIL_TOLERANCE = 5e-10
_MIN_PROBABILITY = 1e-290


def accumulate_rewards(
    rates: csr_array,
    exit_rates: NDArray[np.float64],
    rewards: NDArray[np.float64],
    seconds: float,
    progress: Callable[[float], None] | None = None,
) -> NDArray[np.float64]:
    """Return the expected total of each reward rate (one per column) over `seconds`, starting in state 0.

    Notes
    -----
    Uniformisation observes the chain at the jumps of a Poisson process. Once a step multiplies every state
    probability by nearly the same factor, so does every later step, because the matrix is non-negative. The
    remaining terms then form a geometric series.

    References
    ----------
    Reibman and Trivedi, Numerical transient analysis of Markov models, Computers & Operations Research 15, 1988.
    """
    from scipy.sparse import csr_array, diags_array
    from scipy.special import pdtrc

    uniform_rate = _UNIFORMISATION_FACTOR * float(exit_rates.max())
    mean_steps = uniform_rate * seconds
    # Cut off the Poisson-distributed step count over 12 standard deviations above its mean.
    max_steps = int(mean_steps + 12 * np.sqrt(mean_steps) + 40)
    transition_matrix = csr_array((diags_array(1 - exit_rates / uniform_rate) + rates / uniform_rate).T)
    distribution = np.zeros(exit_rates.size)
    distribution[0] = 1.0
    total = np.zeros(rewards.shape[1])
    for k in range(max_steps):
        next_distribution = transition_matrix @ distribution
        if k % _CHECK_INTERVAL_STEPS == 0:
            if progress:
                progress(k / max_steps)
            if k < mean_steps - 12 * np.sqrt(mean_steps):
                is_reached = next_distribution > _MIN_PROBABILITY
                with np.errstate(divide="ignore"):
                    factors = next_distribution[is_reached] / distribution[is_reached]
                low, high = (
                    _sum_geometric_tail(float(factor), k, mean_steps)
                    for factor in (factors.min(), factors.max())
                )
                if high - low <= _TAIL_TOLERANCE * low:
                    return np.asarray((total + (low + high) / 2 * (distribution @ rewards)) / uniform_rate)
        total += pdtrc(k, mean_steps) * (distribution @ rewards)
        distribution = next_distribution
    return total / uniform_rate


def _sum_geometric_tail(factor: float, k: int, mean_steps: float) -> float:
    """Return the sum over m of factor^m P(N > k + m) for N ~ Poisson(mean_steps). P(N < k) must be negligible."""
    if not np.isfinite(factor):
        return np.inf
    loss = 1 - factor
    if abs(loss) * mean_steps < 1e-9:
        return mean_steps - k
    with np.errstate(over="ignore"):
        return float(-np.expm1(-k * np.log1p(-loss) - mean_steps * loss) / loss)
