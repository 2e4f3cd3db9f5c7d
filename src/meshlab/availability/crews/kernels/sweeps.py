"""Gauss-Seidel iteration for the reward equations of a Markov chain."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from meshlab.simulate.kernels.compiling import compiled

if TYPE_CHECKING:
    from numpy.typing import NDArray


@compiled
def sweep(
    row_starts: NDArray[np.int32],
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
    for state in range(1, states):
        for column in range(columns):
            total = rewards[state, column]
            for entry in range(row_starts[state], row_starts[state + 1]):
                total += rates[entry] * solution[targets[entry], column]
            total /= exits[state]
            if abs(total - solution[state, column]) > change * total:
                change = abs(total - solution[state, column]) / total
            solution[state, column] = total
    return change
