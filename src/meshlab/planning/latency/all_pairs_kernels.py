"""Compiled tile updates of the Floyd-Warshall algorithm. `all_pairs` decides their order."""

from __future__ import annotations

from typing import TYPE_CHECKING

from meshlab.simulate.kernels.compiling import compiled, inlined

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    Matrix = NDArray[np.float64]

_TILE = 64


@inlined
def _relax_in_order(delay: Matrix, row: int, via: int, column: int) -> None:
    """Relax a tile through the machines of `via` in order, which is required if the tile is one of its own inputs."""
    for k in range(via, via + _TILE):
        second = delay[k, column : column + _TILE]
        for a in range(row, row + _TILE):
            first = delay[a, k]
            best = delay[a, column : column + _TILE]
            for b in range(_TILE):
                relayed = first + second[b]
                best[b] = relayed if relayed < best[b] else best[b]


@inlined
def _relax_unrolled(delay: Matrix, row: int, via: int, column: int) -> None:
    """Relax a tile through the machines of `via`, four at a time. Both legs are final, so any order works.

    numba vectorises the loop over b only with slices, not with pairs of indices.
    """
    for a in range(row, row + _TILE):
        best = delay[a, column : column + _TILE]
        for k in range(via, via + _TILE, 4):
            first = delay[a, k]
            second = delay[a, k + 1]
            third = delay[a, k + 2]
            fourth = delay[a, k + 3]
            via_first = delay[k, column : column + _TILE]
            via_second = delay[k + 1, column : column + _TILE]
            via_third = delay[k + 2, column : column + _TILE]
            via_fourth = delay[k + 3, column : column + _TILE]
            for b in range(_TILE):
                least = best[b]
                relayed = first + via_first[b]
                least = relayed if relayed < least else least
                relayed = second + via_second[b]
                least = relayed if relayed < least else least
                relayed = third + via_third[b]
                least = relayed if relayed < least else least
                relayed = fourth + via_fourth[b]
                best[b] = relayed if relayed < least else least


@compiled
def update_diagonal(delay: Matrix, via: int) -> None:
    """Update the tile on the diagonal."""
    _relax_in_order(delay, via * _TILE, via * _TILE, via * _TILE)


@compiled
def update_cross(delay: Matrix, via: int, low: int, high: int) -> None:
    """Update tiles `low` to `high` - 1 in the row and the column of the diagonal tile."""
    offset = via * _TILE
    for tile in range(low, high):
        if tile != via:
            _relax_in_order(delay, offset, offset, tile * _TILE)
            _relax_in_order(delay, tile * _TILE, offset, offset)


@compiled
def update_remaining(delay: Matrix, via: int, low: int, high: int) -> None:
    """Update the other tiles of rows `low` to `high` - 1."""
    offset = via * _TILE
    tiles = delay.shape[0] // _TILE
    for row in range(low, high):
        if row != via:
            for column in range(tiles):
                if column != via:
                    _relax_unrolled(delay, row * _TILE, offset, column * _TILE)
