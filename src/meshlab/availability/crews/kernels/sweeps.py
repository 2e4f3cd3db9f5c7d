"""Gauss-Seidel iteration for the reward equations of a Markov chain."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from meshlab.simulate.kernels.compiling import compiled

if TYPE_CHECKING:
    from numpy.typing import NDArray


@compiled
def sweep(
    starts: NDArray[np.int32],
    targets: NDArray[np.int32],
    rates: NDArray[np.float64],
    exits: NDArray[np.float64],
    rewards: NDArray[np.float64],
    solution: NDArray[np.float64],
) -> float:
    """Run one Gauss-Seidel sweep in place and return the largest relative change.

    For each column, state s satisfies ``exits[s] solution[s] = rewards[s] + sum of rates[s, t] solution[t]``.
    ``solution[0]`` stays 0. There is no subtraction, so small results keep full relative precision.
    """
    states, columns = solution.shape
    change = 0.0
    for s in range(1, states):
        for c in range(columns):
            total = rewards[s, c]
            for e in range(starts[s], starts[s + 1]):
                total += rates[e] * solution[targets[e], c]
            total /= exits[s]
            if abs(total - solution[s, c]) > change * total:
                change = abs(total - solution[s, c]) / total
            solution[s, c] = total
    return change
