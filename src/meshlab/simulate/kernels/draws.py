"""Random numbers for kernels: SplitMix64 streams and sampling from quantile tables."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from meshlab.simulate.kernels.compiling import inlined

if TYPE_CHECKING:
    from numpy.typing import NDArray

GOLDEN_GAMMA = np.uint64(0x9E3779B97F4A7C15)
MIX_MULTIPLIER_1 = np.uint64(0xBF58476D1CE4E5B9)
MIX_MULTIPLIER_2 = np.uint64(0x94D049BB133111EB)
SHIFT_27 = np.uint64(27)
SHIFT_30 = np.uint64(30)
SHIFT_31 = np.uint64(31)
SHIFT_11 = np.uint64(11)
UNIT_INTERVAL_SCALE = 2.0**-53


@inlined
def mix64(z: np.uint64) -> np.uint64:
    """SplitMix64's finaliser: every bit of the result depends on every bit of `z` (Steele, Lea, Flood 2014)."""
    z = (z ^ (z >> SHIFT_30)) * MIX_MULTIPLIER_1
    z = (z ^ (z >> SHIFT_27)) * MIX_MULTIPLIER_2
    return z ^ (z >> SHIFT_31)


@inlined
def uniform(streams: NDArray[np.uint64], index: int) -> float:
    """Draw from [0, 1). A stream is a counter, so adding ``k * GOLDEN_GAMMA`` skips k draws."""
    state = streams[index] + GOLDEN_GAMMA
    streams[index] = state
    # Use the top 53 bits, which is the precision of a float.
    return np.float64(mix64(state) >> SHIFT_11) * UNIT_INTERVAL_SCALE


@inlined
def quantile(table: NDArray[np.float64], probability: float) -> float:
    """Interpolate a quantile from a table. Row 1 holds the last cell at a finer resolution."""
    cells = table.shape[1] - 1
    position = probability * cells
    cell = int(position)
    position -= cell
    row = 0
    if cell >= cells - 1:
        row = 1
        position *= cells
        cell = int(position)
        position -= cell
    low = table[row, cell]
    return float(low + (table[row, cell + 1] - low) * position)
