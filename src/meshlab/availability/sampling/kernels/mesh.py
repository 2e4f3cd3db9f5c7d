"""Bit-parallel connectivity kernel: test whether one partition of a mesh meets every quorum, 64 samples per word.

Failure causes are drawn lazily per tile, from a stream segment reserved for that tile. Results therefore do not
depend on evaluation order, and links that no path needs cost nothing.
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
    """For each cause: its stream state, skip scale, failure bits, and the tile that those bits belong to."""

STRETCH = np.uint64(1 << 32)
"""Length of the stream segment reserved for one tile."""


@part
def draw(causes: Causes, c: int, tile: int) -> None:
    """Draw the failure bits of cause `c` for a tile, by geometric skips."""
    streams, scales, failed, drawn_tile = causes
    row = failed[c]
    for w in range(row.shape[0]):
        row[w] = NONE
    state = streams[c] + np.uint64(tile) * STRETCH * GOLDEN
    scale = scales[c]
    position = -1
    while True:
        value, state = drawn(state)
        position += 1 + passed_over(value, scale)
        if position >= 64 * row.shape[0]:
            break
        row[np.uint64(position >> 6)] |= ONE << np.uint64(position & 63)
    drawn_tile[c] = tile


@inlined
def spared(causes: Causes, lists: Lists, which: int, tile: int, worlds: Words) -> None:
    """Clear the bits of `mask` in which any failure cause of machine or link `index` occurs."""
    cause_ids, starts = lists
    for i in range(starts[which], starts[which + 1]):
        if causes[3][cause_ids[i]] != tile:
            draw(causes, cause_ids[i], tile)
        failed = causes[2][cause_ids[i]]
        for w in range(worlds.shape[0]):
            worlds[w] &= ~failed[w]


@part
def along(
    tree: NDArray[np.int64], link_causes: Lists, causes: Causes, tile: int, up: Words, reached: Words
) -> None:
    """Propagate the root's row of `reached` along a spanning tree.

    Each row of `tree` is (machine, parent, link). The parent is -1 if there is no path.
    """
    for j in range(tree.shape[0]):
        machine_reached = reached[tree[j, 0]]
        alive = up[tree[j, 0]]
        if tree[j, 1] < 0:
            for w in range(machine_reached.shape[0]):
                machine_reached[w] = NONE
            continue
        peer_reached = reached[tree[j, 1]]
        for w in range(machine_reached.shape[0]):
            machine_reached[w] = peer_reached[w] & alive[w]
        spared(causes, link_causes, tree[j, 2], tile, machine_reached)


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
    """Propagate the root's row of `reached` over all links until nothing changes.

    A machine tries its neighbours only while it is still unreached in some sample.
    """
    neighbours, starts = near
    start = reached[root]
    changed = True
    incomplete = True
    while changed and incomplete:
        changed = False
        incomplete = False
        for j in range(tree.shape[0]):
            m = tree[j, 0]
            machine_reached = reached[m]
            alive = up[m]
            missing = NONE
            for w in range(way.shape[0]):
                missing |= start[w] & alive[w] & ~machine_reached[w]
            for i in range(starts[m], starts[m + 1]):
                if missing == NONE:
                    break
                peer_reached = reached[neighbours[i]]
                offered = NONE
                for w in range(way.shape[0]):
                    way[w] = start[w] & peer_reached[w] & alive[w] & ~machine_reached[w]
                    offered |= way[w]
                if offered == NONE:
                    continue
                spared(causes, link_causes, over[i], tile, way)
                missing = NONE
                gained = NONE
                for w in range(way.shape[0]):
                    machine_reached[w] |= way[w]
                    gained |= way[w]
                    missing |= start[w] & alive[w] & ~machine_reached[w]
                changed |= gained != NONE
            incomplete |= missing != NONE


@part
def enough(
    needs: NDArray[np.int64], groups: Lists, reached: Words, planes: Words, carry: Words, good: Words
) -> None:
    """Clear the bits of `serving` in which some group has too few members reached.

    Missing members are counted in binary, with one bit plane per digit. The counter is preset so that it
    overflows at one too many. A full adder adds two members at a time.
    """
    members, starts = groups
    for g in range(needs.shape[0]):
        spare = starts[g + 1] - starts[g] - needs[g]
        digits = 0
        while digits == 0 or spare >> digits:
            plane = planes[digits]
            initial = NONE if (spare >> digits) & 1 else ALL
            for w in range(good.shape[0]):
                plane[w] = initial
            digits += 1
        last = starts[g + 1] - 1
        units = planes[0]
        for i in range(starts[g], last + 1, 2):
            first_reached = reached[members[i]]
            second_reached = reached[members[min(i + 1, last)]]
            second_mask = ALL if i < last else NONE
            for w in range(good.shape[0]):
                first_missing = ~first_reached[w]
                second_missing = ~second_reached[w] & second_mask
                carry[w] = (first_missing & second_missing) | (units[w] & (first_missing ^ second_missing))
                units[w] ^= first_missing ^ second_missing
            for d in range(1, digits):
                plane = planes[d]
                for w in range(good.shape[0]):
                    next_carry = plane[w] & carry[w]
                    plane[w] ^= carry[w]
                    carry[w] = next_carry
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
    """Count the samples in which no partition meets every quorum. `scratch` has three rows.

    A serving partition contains one of the roots, so each root is tried on the samples that are still
    unresolved. Shortest paths resolve nearly all samples, and other paths are searched only for the rest.
    """
    unresolved = room[0]
    serving = room[1]
    work_row = room[2]
    width = unresolved.shape[0]
    failures = 0
    for tile in range((worlds + 64 * width - 1) // (64 * width)):
        for w in range(width):
            remaining = max(0, worlds - 64 * (tile * width + w))
            unresolved[w] = ALL if remaining >= 64 else (ONE << np.uint64(remaining)) - ONE
        for m in range(up.shape[0]):
            alive = up[m]
            for w in range(width):
                alive[w] = ALL
            spared(causes, machine_causes, m, tile, alive)
        for r in range(roots.shape[0]):
            start = reached[roots[r]]
            alive = up[roots[r]]
            for w in range(width):
                start[w] = serving[w] = alive[w] & unresolved[w]
            along(trees[r], link_causes, causes, tile, up, reached)
            enough(needs, groups, reached, planes, work_row, serving)
            for w in range(width):
                unresolved[w] &= ~serving[w]
                start[w] = serving[w] = start[w] & unresolved[w]
            reach(roots[r], trees[r], near, over, link_causes, causes, tile, up, reached, work_row)
            enough(needs, groups, reached, planes, work_row, serving)
            for w in range(width):
                unresolved[w] &= ~serving[w]
        for w in range(width):
            failures += ones(unresolved[w])
    return failures
