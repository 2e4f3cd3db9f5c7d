"""Compiled kernels that build and evaluate minimal cut sets as a zero-suppressed decision diagram (ZDD).

ZDD edges are plain node indices. Node 0 is the empty family, and node 1 contains only the empty set. Every
other node is (level, sets without the variable, sets with it).
"""

import numpy as np

from meshlab.simulate.availability.diagrams.bdd_kernels import (
    STATUS,
    Array,
    Int,
    _hash_slot,
    find_or_add_node,
)
from meshlab.simulate.deferred_kernels import DeferredKernel


def _find_or_add_zdd_node(
    level: Int, low: Int, high: Int, levels: Array, lows: Array, highs: Array, table: Array, control: Array
) -> Int:
    if high == 0:
        return low
    return find_or_add_node(level, low, high, levels, lows, highs, table, control)


def _remove_subsumed(
    zdd_root: Int,
    bdd_root: Int,
    zdd_levels: Array,
    zdd_lows: Array,
    zdd_highs: Array,
    table: Array,
    control: Array,
    bdd_levels: Array,
    bdd_lows: Array,
    bdd_highs: Array,
    cache: Array,
    stack: Array,
) -> Int:
    """Return the sets of a ZDD that do not satisfy a monotone binary decision diagram (BDD).

    Recursion uses an explicit stack. A frame holds the ZDD node, the BDD edge, the stage (0: enter, 1: low
    branch done, 2: high branch done), the BDD's high cofactor and the low result.
    """
    mask = cache.shape[0] - 1
    depth = 0
    stack[0, 0] = zdd_root
    stack[0, 1] = bdd_root
    stack[0, 2] = 0
    result = np.int64(0)
    while depth >= 0:
        stage = stack[depth, 2]
        if stage == 0:
            zdd_node = stack[depth, 0]
            bdd_edge = stack[depth, 1]
            while bdd_edge > 1 and zdd_node > 1 and zdd_levels[zdd_node] > bdd_levels[bdd_edge >> 1]:
                bdd_edge = np.int64(bdd_lows[bdd_edge >> 1])
            if zdd_node == 0 or bdd_edge == 1:
                result = np.int64(0)
                depth -= 1
                continue
            if bdd_edge == 0 or zdd_node == 1:
                result = zdd_node
                depth -= 1
                continue
            slot = _hash_slot(np.int64(3), zdd_node, bdd_edge, mask)
            if cache[slot, 0] == zdd_node and cache[slot, 1] == bdd_edge:
                result = np.int64(cache[slot, 2])
                depth -= 1
                continue
            if zdd_levels[zdd_node] == bdd_levels[bdd_edge >> 1]:
                low_cofactor = np.int64(bdd_lows[bdd_edge >> 1])
                high_cofactor = np.int64(bdd_highs[bdd_edge >> 1])
            else:
                low_cofactor = bdd_edge
                high_cofactor = bdd_edge
            stack[depth, 0] = zdd_node
            stack[depth, 1] = bdd_edge
            stack[depth, 2] = 1
            stack[depth, 3] = high_cofactor
            depth += 1
            stack[depth, 0] = zdd_lows[zdd_node]
            stack[depth, 1] = low_cofactor
            stack[depth, 2] = 0
        elif stage == 1:
            stack[depth, 4] = result
            stack[depth, 2] = 2
            zdd_node = stack[depth, 0]
            high_cofactor = stack[depth, 3]
            depth += 1
            stack[depth, 0] = zdd_highs[zdd_node]
            stack[depth, 1] = high_cofactor
            stack[depth, 2] = 0
        else:
            zdd_node = stack[depth, 0]
            bdd_edge = stack[depth, 1]
            result = _find_or_add_zdd_node(
                np.int64(zdd_levels[zdd_node]),
                stack[depth, 4],
                result,
                zdd_levels,
                zdd_lows,
                zdd_highs,
                table,
                control,
            )
            if result < 0:
                return result
            slot = _hash_slot(np.int64(3), zdd_node, bdd_edge, mask)
            cache[slot, 0] = zdd_node
            cache[slot, 1] = bdd_edge
            cache[slot, 2] = result
            depth -= 1
    return result


@DeferredKernel
def build_minimal_solutions(
    start: Int,
    bdd_levels: Array,
    bdd_lows: Array,
    bdd_highs: Array,
    sets: Array,
    zdd_levels: Array,
    zdd_lows: Array,
    zdd_highs: Array,
    table: Array,
    control: Array,
    cache: Array,
    stack: Array,
) -> Int:
    """Store each BDD node's minimal solutions in `sets`. Return the node count, or the node to resume from."""
    for node in range(start, bdd_levels.size):
        low = np.int64(bdd_lows[node])
        high = np.int64(bdd_highs[node])
        low_sets = low if low < 2 else np.int64(sets[low >> 1])
        high_sets = high if high < 2 else np.int64(sets[high >> 1])
        result = _remove_subsumed(
            high_sets,
            low,
            zdd_levels,
            zdd_lows,
            zdd_highs,
            table,
            control,
            bdd_levels,
            bdd_lows,
            bdd_highs,
            cache,
            stack,
        )
        if result >= 0:
            result = _find_or_add_zdd_node(
                np.int64(bdd_levels[node]), low_sets, result, zdd_levels, zdd_lows, zdd_highs, table, control
            )
        if result < 0:
            control[STATUS] = result
            return node
        sets[node] = result
    return bdd_levels.size


@DeferredKernel
def sweep_max_product(
    zdd_levels: Array, zdd_lows: Array, zdd_highs: Array, weight: Array, out: Array
) -> None:
    """For each node, find the largest product of member weights among its sets."""
    # The empty family has no product, so it gets a value that loses to any real one.
    out[0] = -1.0
    out[1] = 1.0
    for node in range(2, zdd_levels.size):
        out[node] = max(out[zdd_lows[node]], weight[zdd_levels[node]] * out[zdd_highs[node]])
