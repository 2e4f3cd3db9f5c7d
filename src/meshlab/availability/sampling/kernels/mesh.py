"""Bit-parallel connectivity kernel: test whether one partition of a mesh meets every quorum, 64 samples per word.

Failure causes are drawn lazily per tile, from a stream segment reserved for that tile. Results therefore do not
depend on evaluation order, and links that no path needs cost nothing.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from meshlab.availability.sampling.kernels.bits import (
    ALL,
    NONE,
    ONE,
    next_exponential,
    popcount,
    to_geometric_skip,
)
from meshlab.simulate.kernels.compiling import compiled, inlined, subroutine
from meshlab.simulate.kernels.draws import GOLDEN

if TYPE_CHECKING:
    from numpy.typing import NDArray

    Words = NDArray[np.uint64]
    RaggedArray = tuple[NDArray[np.int64], NDArray[np.int64]]
    Causes = tuple[Words, NDArray[np.float64], Words, NDArray[np.int64]]
    """For each cause: its stream state, skip scale, failure bits, and the tile that those bits belong to."""

DRAWS_PER_TILE = np.uint64(1 << 32)
"""Length of the stream segment reserved for one tile."""


@subroutine
def draw_cause(causes: Causes, c: int, tile: int) -> None:
    """Draw the failure bits of cause `c` for a tile, by geometric skips."""
    streams, scales, failed, drawn_tile = causes
    row = failed[c]
    for w in range(row.shape[0]):
        row[w] = NONE
    state = streams[c] + np.uint64(tile) * DRAWS_PER_TILE * GOLDEN
    scale = scales[c]
    position = -1
    while True:
        value, state = next_exponential(state)
        position += 1 + to_geometric_skip(value, scale)
        if position >= 64 * row.shape[0]:
            break
        row[np.uint64(position >> 6)] |= ONE << np.uint64(position & 63)
    drawn_tile[c] = tile


@inlined
def mask_failures(causes: Causes, cause_lists: RaggedArray, index: int, tile: int, mask: Words) -> None:
    """Clear the bits of `mask` in which any failure cause of machine or link `index` occurs."""
    cause_ids, starts = cause_lists
    for i in range(starts[index], starts[index + 1]):
        if causes[3][cause_ids[i]] != tile:
            draw_cause(causes, cause_ids[i], tile)
        failed = causes[2][cause_ids[i]]
        for w in range(mask.shape[0]):
            mask[w] &= ~failed[w]


@subroutine
def propagate_along_tree(
    tree: NDArray[np.int64], link_causes: RaggedArray, causes: Causes, tile: int, up: Words, reached: Words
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
        mask_failures(causes, link_causes, tree[j, 2], tile, machine_reached)


@subroutine
def propagate_all_paths(
    root: int,
    tree: NDArray[np.int64],
    adjacency: RaggedArray,
    adjacent_links: NDArray[np.int64],
    link_causes: RaggedArray,
    causes: Causes,
    tile: int,
    up: Words,
    reached: Words,
    candidates: Words,
) -> None:
    """Propagate the root's row of `reached` over all links until nothing changes.

    A machine tries its neighbours only while it is still unreached in some sample.
    """
    neighbours, starts = adjacency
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
            for w in range(candidates.shape[0]):
                missing |= start[w] & alive[w] & ~machine_reached[w]
            for i in range(starts[m], starts[m + 1]):
                if missing == NONE:
                    break
                peer_reached = reached[neighbours[i]]
                offered = NONE
                for w in range(candidates.shape[0]):
                    candidates[w] = start[w] & peer_reached[w] & alive[w] & ~machine_reached[w]
                    offered |= candidates[w]
                if offered == NONE:
                    continue
                mask_failures(causes, link_causes, adjacent_links[i], tile, candidates)
                missing = NONE
                gained = NONE
                for w in range(candidates.shape[0]):
                    machine_reached[w] |= candidates[w]
                    gained |= candidates[w]
                    missing |= start[w] & alive[w] & ~machine_reached[w]
                changed |= gained != NONE
            incomplete |= missing != NONE


@subroutine
def mask_lost_quorums(
    needs: NDArray[np.int64], groups: RaggedArray, reached: Words, planes: Words, carry: Words, serving: Words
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
            for w in range(serving.shape[0]):
                plane[w] = initial
            digits += 1
        last = starts[g + 1] - 1
        units = planes[0]
        for i in range(starts[g], last + 1, 2):
            first_reached = reached[members[i]]
            second_reached = reached[members[min(i + 1, last)]]
            second_mask = ALL if i < last else NONE
            for w in range(serving.shape[0]):
                first_missing = ~first_reached[w]
                second_missing = ~second_reached[w] & second_mask
                carry[w] = (first_missing & second_missing) | (units[w] & (first_missing ^ second_missing))
                units[w] ^= first_missing ^ second_missing
            for d in range(1, digits):
                plane = planes[d]
                for w in range(serving.shape[0]):
                    next_carry = plane[w] & carry[w]
                    plane[w] ^= carry[w]
                    carry[w] = next_carry
            for w in range(serving.shape[0]):
                serving[w] &= ~carry[w]


@compiled
def count_mesh_failures(
    causes: Causes,
    machine_causes: RaggedArray,
    adjacency: RaggedArray,
    adjacent_links: NDArray[np.int64],
    link_causes: RaggedArray,
    roots: NDArray[np.int64],
    trees: NDArray[np.int64],
    needs: NDArray[np.int64],
    groups: RaggedArray,
    up: Words,
    reached: Words,
    planes: Words,
    scratch: Words,
    samples: int,
) -> int:
    """Count the samples in which no partition meets every quorum. `scratch` has three rows.

    A serving partition contains one of the roots, so each root is tried on the samples that are still
    unresolved. Shortest paths resolve nearly all samples, and other paths are searched only for the rest.
    """
    unresolved = scratch[0]
    serving = scratch[1]
    work_row = scratch[2]
    width = unresolved.shape[0]
    failures = 0
    for tile in range((samples + 64 * width - 1) // (64 * width)):
        for w in range(width):
            remaining = max(0, samples - 64 * (tile * width + w))
            unresolved[w] = ALL if remaining >= 64 else (ONE << np.uint64(remaining)) - ONE
        for m in range(up.shape[0]):
            alive = up[m]
            for w in range(width):
                alive[w] = ALL
            mask_failures(causes, machine_causes, m, tile, alive)
        for r in range(roots.shape[0]):
            start = reached[roots[r]]
            alive = up[roots[r]]
            for w in range(width):
                start[w] = serving[w] = alive[w] & unresolved[w]
            propagate_along_tree(trees[r], link_causes, causes, tile, up, reached)
            mask_lost_quorums(needs, groups, reached, planes, work_row, serving)
            for w in range(width):
                unresolved[w] &= ~serving[w]
                start[w] = serving[w] = start[w] & unresolved[w]
            propagate_all_paths(
                roots[r],
                trees[r],
                adjacency,
                adjacent_links,
                link_causes,
                causes,
                tile,
                up,
                reached,
                work_row,
            )
            mask_lost_quorums(needs, groups, reached, planes, work_row, serving)
            for w in range(width):
                unresolved[w] &= ~serving[w]
        for w in range(width):
            failures += popcount(unresolved[w])
    return failures
