"""Compiled Monte Carlo kernel that tests whether one connected partition of a mesh network holds every quorum.
Each bit of a 64-bit word is one sample, and a tile is a batch of such words. A cause is an independent event
that takes machines or links down.

Failure causes are drawn lazily per tile, from a stream segment reserved for that tile. Results therefore do not
depend on evaluation order, and links that no path needs cost nothing.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from meshlab.availability.sampling.kernels.bits import (
    ALL_BITS,
    NO_BITS,
    ONE,
    next_exponential,
    popcount,
    to_geometric_skip,
)
from meshlab.simulate.kernels.compiling import compiled, inlined, subroutine
from meshlab.simulate.kernels.draws import GOLDEN_GAMMA

if TYPE_CHECKING:
    from numpy.typing import NDArray

    Words = NDArray[np.uint64]
    RaggedArray = tuple[NDArray[np.int64], NDArray[np.int64]]
    Causes = tuple[Words, NDArray[np.float64], Words, NDArray[np.int64]]
    """For each cause: its stream state, skip scale, failure bits, and the tile that those bits belong to."""

DRAWS_PER_TILE = np.uint64(1 << 32)
"""Length of the stream segment reserved for one tile."""


@subroutine
def draw_cause(causes: Causes, cause: int, tile: int) -> None:
    """Draw the samples of a tile in which a failure cause occurs."""
    streams, scales, failure_bits, drawn_tile = causes
    row = failure_bits[cause]
    for column in range(row.shape[0]):
        row[column] = NO_BITS
    state = streams[cause] + np.uint64(tile) * DRAWS_PER_TILE * GOLDEN_GAMMA
    scale = scales[cause]
    position = -1
    while True:
        value, state = next_exponential(state)
        position += 1 + to_geometric_skip(value, scale)
        if position >= 64 * row.shape[0]:
            break
        row[np.uint64(position >> 6)] |= ONE << np.uint64(position & 63)
    drawn_tile[cause] = tile


@inlined
def mask_failures(causes: Causes, cause_lists: RaggedArray, index: int, tile: int, mask: Words) -> None:
    """Clear the bits of `mask` in which any failure cause of machine or link `index` occurs."""
    cause_ids, starts = cause_lists
    for i in range(starts[index], starts[index + 1]):
        # Redraw the failure bits (`causes[2]`) if they belong to another tile (`causes[3]`).
        if causes[3][cause_ids[i]] != tile:
            draw_cause(causes, cause_ids[i], tile)
        failure_bits = causes[2][cause_ids[i]]
        for column in range(mask.shape[0]):
            mask[column] &= ~failure_bits[column]


@subroutine
def propagate_along_tree(
    tree: NDArray[np.int64],
    link_causes: RaggedArray,
    causes: Causes,
    tile: int,
    up_bits: Words,
    reached: Words,
) -> None:
    """Propagate the root's row of `reached` along a spanning tree.

    Each row of `tree` is (machine, parent, link). The parent is -1 if there is no path.
    """
    for j in range(tree.shape[0]):
        machine_reached = reached[tree[j, 0]]
        machine_up = up_bits[tree[j, 0]]
        if tree[j, 1] < 0:
            for column in range(machine_reached.shape[0]):
                machine_reached[column] = NO_BITS
            continue
        peer_reached = reached[tree[j, 1]]
        for column in range(machine_reached.shape[0]):
            machine_reached[column] = peer_reached[column] & machine_up[column]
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
    up_bits: Words,
    reached: Words,
    candidates: Words,
) -> None:
    """Propagate the root's row of `reached` over all links until nothing changes.

    A machine tries its neighbours only while it is still unreached in some sample.
    """
    neighbours, starts = adjacency
    root_reached = reached[root]
    changed = True
    incomplete = True
    while changed and incomplete:
        changed = False
        incomplete = False
        for j in range(tree.shape[0]):
            machine = tree[j, 0]
            machine_reached = reached[machine]
            machine_up = up_bits[machine]
            unreached_bits = NO_BITS
            for column in range(candidates.shape[0]):
                unreached_bits |= root_reached[column] & machine_up[column] & ~machine_reached[column]
            for i in range(starts[machine], starts[machine + 1]):
                if unreached_bits == NO_BITS:
                    break
                peer_reached = reached[neighbours[i]]
                candidate_bits = NO_BITS
                for column in range(candidates.shape[0]):
                    candidates[column] = (
                        root_reached[column]
                        & peer_reached[column]
                        & machine_up[column]
                        & ~machine_reached[column]
                    )
                    candidate_bits |= candidates[column]
                if candidate_bits == NO_BITS:
                    continue
                mask_failures(causes, link_causes, adjacent_links[i], tile, candidates)
                unreached_bits = NO_BITS
                newly_reached = NO_BITS
                for column in range(candidates.shape[0]):
                    machine_reached[column] |= candidates[column]
                    newly_reached |= candidates[column]
                    unreached_bits |= root_reached[column] & machine_up[column] & ~machine_reached[column]
                changed |= newly_reached != NO_BITS
            incomplete |= unreached_bits != NO_BITS


@subroutine
def mask_lost_quorums(
    quorum_sizes: NDArray[np.int64],
    groups: RaggedArray,
    reached: Words,
    planes: Words,
    carry: Words,
    serving: Words,
) -> None:
    """Clear the bits of `serving` in which some group has too few members reached.

    Missing members are counted in binary, with one bit plane per digit. The counter is preset so that it
    overflows at one too many. A full adder adds two members at a time.
    """
    members, starts = groups
    for group in range(quorum_sizes.shape[0]):
        spare_members = starts[group + 1] - starts[group] - quorum_sizes[group]
        digits = 0
        while digits == 0 or spare_members >> digits:
            plane = planes[digits]
            initial = NO_BITS if (spare_members >> digits) & 1 else ALL_BITS
            for column in range(serving.shape[0]):
                plane[column] = initial
            digits += 1
        last = starts[group + 1] - 1
        units = planes[0]
        for i in range(starts[group], last + 1, 2):
            first_reached = reached[members[i]]
            second_reached = reached[members[min(i + 1, last)]]
            second_mask = ALL_BITS if i < last else NO_BITS
            for column in range(serving.shape[0]):
                first_missing = ~first_reached[column]
                second_missing = ~second_reached[column] & second_mask
                carry[column] = (first_missing & second_missing) | (
                    units[column] & (first_missing ^ second_missing)
                )
                units[column] ^= first_missing ^ second_missing
            for digit in range(1, digits):
                plane = planes[digit]
                for column in range(serving.shape[0]):
                    next_carry = plane[column] & carry[column]
                    plane[column] ^= carry[column]
                    carry[column] = next_carry
            for column in range(serving.shape[0]):
                serving[column] &= ~carry[column]


@compiled
def count_mesh_failures(
    causes: Causes,
    machine_causes: RaggedArray,
    adjacency: RaggedArray,
    adjacent_links: NDArray[np.int64],
    link_causes: RaggedArray,
    roots: NDArray[np.int64],
    trees: NDArray[np.int64],
    quorum_sizes: NDArray[np.int64],
    groups: RaggedArray,
    up_bits: Words,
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
        for column in range(width):
            remaining = max(0, samples - 64 * (tile * width + column))
            unresolved[column] = ALL_BITS if remaining >= 64 else (ONE << np.uint64(remaining)) - ONE
        for machine in range(up_bits.shape[0]):
            machine_up = up_bits[machine]
            for column in range(width):
                machine_up[column] = ALL_BITS
            mask_failures(causes, machine_causes, machine, tile, machine_up)
        for root_index in range(roots.shape[0]):
            root_reached = reached[roots[root_index]]
            machine_up = up_bits[roots[root_index]]
            for column in range(width):
                root_reached[column] = serving[column] = machine_up[column] & unresolved[column]
            propagate_along_tree(trees[root_index], link_causes, causes, tile, up_bits, reached)
            mask_lost_quorums(quorum_sizes, groups, reached, planes, work_row, serving)
            for column in range(width):
                unresolved[column] &= ~serving[column]
                root_reached[column] = serving[column] = root_reached[column] & unresolved[column]
            propagate_all_paths(
                roots[root_index],
                trees[root_index],
                adjacency,
                adjacent_links,
                link_causes,
                causes,
                tile,
                up_bits,
                reached,
                work_row,
            )
            mask_lost_quorums(quorum_sizes, groups, reached, planes, work_row, serving)
            for column in range(width):
                unresolved[column] &= ~serving[column]
        for column in range(width):
            failures += popcount(unresolved[column])
    return failures
