"""A mesh of machines and links, a row of words for each, 64 worlds per word: is enough of it in one connected piece?

A cause is drawn for a tile of worlds when somebody first asks for it there, from that tile's own stretch of its stream.
So what is lost in a world does not depend on who asks, and the links of a full mesh that no way needs cost nothing.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from meshlab.availability.sampling.kernels.bits import ALL, NONE, ONE, drawn, ones, passed_over
from meshlab.simulate.kernels.compiling import compiled, inlined, part
from meshlab.simulate.kernels.draws import GOLDEN

if TYPE_CHECKING:
    from numpy.typing import NDArray

    Words = NDArray[np.uint64]
    Lists = tuple[NDArray[np.int64], NDArray[np.int64]]
    Causes = tuple[Words, NDArray[np.float64], Words, NDArray[np.int64]]
    """Each cause's stream and scale, the worlds that lose it, and the tile that these are of."""

STRETCH = np.uint64(1 << 32)
"""Draws of a stream that belong to one tile."""


@part
def draw(causes: Causes, c: int, tile: int) -> None:
    """Finds the worlds of a tile that lose cause c, by geometric skips."""
    streams, scales, lost, of_tile = causes
    row = lost[c]
    for w in range(row.shape[0]):
        row[w] = NONE
    state = streams[c] + np.uint64(tile) * STRETCH * GOLDEN
    scale = scales[c]
    at = -1
    while True:
        value, state = drawn(state)
        at += 1 + passed_over(value, scale)
        if at >= 64 * row.shape[0]:
            break
        row[np.uint64(at >> 6)] |= ONE << np.uint64(at & 63)
    of_tile[c] = tile


@inlined
def spared(causes: Causes, lists: Lists, which: int, tile: int, worlds: Words) -> None:
    """Leaves of the worlds those in which none of a thing's causes is lost."""
    its, starts = lists
    for i in range(starts[which], starts[which + 1]):
        if causes[3][its[i]] != tile:
            draw(causes, its[i], tile)
        lost = causes[2][its[i]]
        for w in range(worlds.shape[0]):
            worlds[w] &= ~lost[w]


@part
def along(
    tree: NDArray[np.int64], link_causes: Lists, causes: Causes, tile: int, up: Words, reached: Words
) -> None:
    """Fills in `reached`, which has the root's worlds, with those in which each machine is reached by one way alone.

    A row of `tree` is a machine, the one before it on that way and the link between them; or none, if there is no way.
    """
    for j in range(tree.shape[0]):
        mine = reached[tree[j, 0]]
        alive = up[tree[j, 0]]
        if tree[j, 1] < 0:
            for w in range(mine.shape[0]):
                mine[w] = NONE
            continue
        theirs = reached[tree[j, 1]]
        for w in range(mine.shape[0]):
            mine[w] = theirs[w] & alive[w]
        spared(causes, link_causes, tree[j, 2], tile, mine)


@part
def reach(
    root: int,
    tree: NDArray[np.int64],
    near: Lists,
    over: NDArray[np.int64],
    link_causes: Lists,
    causes: Causes,
    tile: int,
    up: Words,
    reached: Words,
    way: Words,
) -> None:
    """Adds to `reached`, which has the root's worlds, those in which each machine is reached from it.

    A machine asks its neighbours in turn, and only as long as it is missing in a world.
    """
    neighbours, starts = near
    start = reached[root]
    more = True
    left = True
    while more and left:
        more = False
        left = False
        for j in range(tree.shape[0]):
            m = tree[j, 0]
            mine = reached[m]
            alive = up[m]
            missing = NONE
            for w in range(way.shape[0]):
                missing |= start[w] & alive[w] & ~mine[w]
            for i in range(starts[m], starts[m + 1]):
                if missing == NONE:
                    break
                theirs = reached[neighbours[i]]
                offered = NONE
                for w in range(way.shape[0]):
                    way[w] = start[w] & theirs[w] & alive[w] & ~mine[w]
                    offered |= way[w]
                if offered == NONE:
                    continue
                spared(causes, link_causes, over[i], tile, way)
                missing = NONE
                got = NONE
                for w in range(way.shape[0]):
                    mine[w] |= way[w]
                    got |= way[w]
                    missing |= start[w] & alive[w] & ~mine[w]
                more |= got != NONE
            left |= missing != NONE


@part
def enough(
    needs: NDArray[np.int64], groups: Lists, reached: Words, planes: Words, carry: Words, good: Words
) -> None:
    """Leaves of the `good` worlds those in which every group has as many members reached as it needs.

    Counted is what is missing, in binary, one plane per digit, from so high a start that one too many overflows;
    two members at a time, by a full adder.
    """
    members, starts = groups
    for g in range(needs.shape[0]):
        spare = starts[g + 1] - starts[g] - needs[g]
        digits = 0
        while digits == 0 or spare >> digits:
            plane = planes[digits]
            first = NONE if (spare >> digits) & 1 else ALL
            for w in range(good.shape[0]):
                plane[w] = first
            digits += 1
        last = starts[g + 1] - 1
        units = planes[0]
        for i in range(starts[g], last + 1, 2):
            first_there = reached[members[i]]
            second_there = reached[members[min(i + 1, last)]]
            counts = ALL if i < last else NONE
            for w in range(good.shape[0]):
                one = ~first_there[w]
                other = ~second_there[w] & counts
                carry[w] = (one & other) | (units[w] & (one ^ other))
                units[w] ^= one ^ other
            for d in range(1, digits):
                plane = planes[d]
                for w in range(good.shape[0]):
                    both = plane[w] & carry[w]
                    plane[w] ^= carry[w]
                    carry[w] = both
            for w in range(good.shape[0]):
                good[w] &= ~carry[w]


@compiled
def count(
    causes: Causes,
    machine_causes: Lists,
    near: Lists,
    over: NDArray[np.int64],
    link_causes: Lists,
    roots: NDArray[np.int64],
    trees: NDArray[np.int64],
    needs: NDArray[np.int64],
    groups: Lists,
    up: Words,
    reached: Words,
    planes: Words,
    room: Words,
    worlds: int,
) -> int:
    """Counts the worlds in which no connected piece of the mesh has what is needed; `room` is three rows to work in.

    A piece that has it contains one of the roots; the second root is asked only where the first one's piece
    does not serve, and so on. In nearly all worlds the shortest ways are enough: others are tried in the rest only.
    """
    asked = room[0]
    good = room[1]
    way = room[2]
    width = asked.shape[0]
    found = 0
    for tile in range((worlds + 64 * width - 1) // (64 * width)):
        for w in range(width):
            there = max(0, worlds - 64 * (tile * width + w))
            asked[w] = ALL if there >= 64 else (ONE << np.uint64(there)) - ONE
        for m in range(up.shape[0]):
            alive = up[m]
            for w in range(width):
                alive[w] = ALL
            spared(causes, machine_causes, m, tile, alive)
        for r in range(roots.shape[0]):
            start = reached[roots[r]]
            alive = up[roots[r]]
            for w in range(width):
                start[w] = good[w] = alive[w] & asked[w]
            along(trees[r], link_causes, causes, tile, up, reached)
            enough(needs, groups, reached, planes, way, good)
            for w in range(width):
                asked[w] &= ~good[w]
                start[w] = good[w] = start[w] & asked[w]
            reach(roots[r], trees[r], near, over, link_causes, causes, tile, up, reached, way)
            enough(needs, groups, reached, planes, way, good)
            for w in range(width):
                asked[w] &= ~good[w]
        for w in range(width):
            found += ones(asked[w])
    return found
