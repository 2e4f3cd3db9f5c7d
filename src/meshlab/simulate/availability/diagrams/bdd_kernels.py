"""Compiled loops for binary decision diagrams (BDDs): logical AND under a node limit, and probability sweeps.
Throughout, ``q[level, column]`` is the probability that the variable at a level is true, with one column per
case evaluated.

An edge is ``2 * node + complement``. Node 0 is the false terminal, so edge 0 is false and edge 1 is true. Low
edges are never complemented, which makes the representation canonical. In a monotone function only edges to the
true terminal are complemented, but the converse does not hold. Children have lower indices than their parents,
so a sweep is a single loop over an array.

`control` holds the node count, the node limit and the last status code. The status codes GROW and FULL are negative,
which distinguishes them from edges.
"""

from typing import Any

import numpy as np
from numpy.typing import NDArray

from meshlab.simulate.deferred_kernels import DeferredKernel

Array = NDArray[Any]
Int = Any  # a Python int at the call site, int64 in compiled code
COUNT = 0
LIMIT = 1
STATUS = 2
GROW = -2
"""The arrays must grow before the call is retried."""
FULL = -4
"""The node limit was reached."""


def _hash_slot(level: Int, low: Int, high: Int, mask: Int) -> Int:
    h = np.uint64(level) * np.uint64(0x9E3779B97F4A7C15)
    h ^= np.uint64(low) * np.uint64(0xC2B2AE3D27D4EB4F)
    h ^= np.uint64(high) * np.uint64(0x165667B19E3779F9)
    h ^= h >> np.uint64(29)
    h *= np.uint64(0xBF58476D1CE4E5B9)
    h ^= h >> np.uint64(32)
    return np.int64(h & np.uint64(mask))


def find_or_add_node(
    level: Int, low: Int, high: Int, levels: Array, lows: Array, highs: Array, table: Array, control: Array
) -> Int:
    """Return the index of the node (level, low, high), or a status code."""
    mask = table.size - 1
    slot = _hash_slot(level, low, high, mask)
    while True:
        node = table[slot]
        if node == 0:
            break
        if levels[node] == level and lows[node] == low and highs[node] == high:
            return np.int64(node)
        slot = (slot + 1) & mask
    node = control[COUNT]
    if node >= control[LIMIT]:
        return np.int64(FULL)
    if node >= levels.size or 2 * node >= table.size:
        return np.int64(GROW)
    levels[node] = level
    lows[node] = low
    highs[node] = high
    table[slot] = node
    control[COUNT] = node + 1
    return node


def _find_or_add_edge(
    level: Int, low: Int, high: Int, levels: Array, lows: Array, highs: Array, table: Array, control: Array
) -> Int:
    """Return the edge to the node (level, low, high), or a status code."""
    if low == high:
        return low
    complement = low & 1
    node = find_or_add_node(level, low ^ complement, high ^ complement, levels, lows, highs, table, control)
    return node if node < 0 else 2 * node + complement


@DeferredKernel
def make_variable(level: Int, levels: Array, lows: Array, highs: Array, table: Array, control: Array) -> Int:
    """Return the edge of a single variable, or a status code."""
    return _find_or_add_edge(level, 0, 1, levels, lows, highs, table, control)


@DeferredKernel
def conjoin(
    f: Int,
    g: Int,
    levels: Array,
    lows: Array,
    highs: Array,
    table: Array,
    control: Array,
    cache: Array,
    stack: Array,
) -> Int:
    """Return the edge of "f and g", or a status code. The BDD stays consistent, so the call can be retried.

    Recursion uses an explicit stack. A frame holds both operands, the stage (0: enter, 1: low branch done, 2:
    high branch done), both high cofactors, the level and the low result.
    """
    mask = cache.shape[0] - 1
    depth = 0
    stack[0, 0] = f
    stack[0, 1] = g
    stack[0, 2] = 0
    result = np.int64(0)
    while depth >= 0:
        stage = stack[depth, 2]
        if stage == 0:
            a = stack[depth, 0]
            b = stack[depth, 1]
            if a > b:
                a, b = b, a
            if a == 0 or a == (b ^ 1):
                result = np.int64(0)
                depth -= 1
                continue
            if a == 1 or a == b:
                result = b
                depth -= 1
                continue
            # A cache key has only two parts, so a constant takes the place of the level.
            slot = _hash_slot(np.int64(7), a, b, mask)
            if cache[slot, 0] == a and cache[slot, 1] == b:
                result = np.int64(cache[slot, 2])
                depth -= 1
                continue
            node_a = a >> 1
            node_b = b >> 1
            level_a = levels[node_a]
            level_b = levels[node_b]
            level = min(level_a, level_b)
            if level_a == level:
                a_low = np.int64(lows[node_a]) ^ (a & 1)
                a_high = np.int64(highs[node_a]) ^ (a & 1)
            else:
                a_low = a
                a_high = a
            if level_b == level:
                b_low = np.int64(lows[node_b]) ^ (b & 1)
                b_high = np.int64(highs[node_b]) ^ (b & 1)
            else:
                b_low = b
                b_high = b
            stack[depth, 0] = a
            stack[depth, 1] = b
            stack[depth, 2] = 1
            stack[depth, 3] = a_high
            stack[depth, 4] = b_high
            stack[depth, 5] = level
            depth += 1
            stack[depth, 0] = a_low
            stack[depth, 1] = b_low
            stack[depth, 2] = 0
        elif stage == 1:
            stack[depth, 6] = result
            stack[depth, 2] = 2
            a_high = stack[depth, 3]
            b_high = stack[depth, 4]
            depth += 1
            stack[depth, 0] = a_high
            stack[depth, 1] = b_high
            stack[depth, 2] = 0
        else:
            result = _find_or_add_edge(
                stack[depth, 5], stack[depth, 6], result, levels, lows, highs, table, control
            )
            if result < 0:
                return result
            a = stack[depth, 0]
            b = stack[depth, 1]
            slot = _hash_slot(np.int64(7), a, b, mask)
            cache[slot, 0] = a
            cache[slot, 1] = b
            cache[slot, 2] = result
            depth -= 1
    return result


@DeferredKernel
def rehash(table: Array, levels: Array, lows: Array, highs: Array, first_node: Int, count: Int) -> None:
    """Insert the existing nodes into an empty unique table."""
    mask = table.size - 1
    for node in range(first_node, count):
        slot = _hash_slot(np.int64(levels[node]), np.int64(lows[node]), np.int64(highs[node]), mask)
        while table[slot] != 0:
            slot = (slot + 1) & mask
        table[slot] = node


@DeferredKernel
def compact(roots: Array, levels: Array, lows: Array, highs: Array, keep: Array) -> Int:
    """Move the nodes reachable from `roots` to the front, update `roots` in place, and return the new node count.

    `keep` is scratch space with one zero per node.
    """
    count = keep.size
    keep[0] = 1
    for i in range(roots.size):
        keep[roots[i] >> 1] = 1
    for node in range(count - 1, 0, -1):
        if keep[node]:
            keep[lows[node] >> 1] = 1
            keep[highs[node] >> 1] = 1
    next_index = 1
    keep[0] = 0
    for node in range(1, count):
        if keep[node]:
            keep[node] = next_index
            levels[next_index] = levels[node]
            lows[next_index] = 2 * keep[lows[node] >> 1] + (lows[node] & 1)
            highs[next_index] = 2 * keep[highs[node] >> 1] + (highs[node] & 1)
            next_index += 1
    for i in range(roots.size):
        roots[i] = 2 * keep[roots[i] >> 1] + (roots[i] & 1)
    return next_index


@DeferredKernel
def sweep_probabilities(
    levels: Array, lows: Array, highs: Array, q: Array, p_true: Array, p_false: Array
) -> None:
    """Compute bottom-up the probabilities that each node is true and false, for each column of `q`.

    Both are stored because computing the smaller one as 1 - p would lose precision.
    """
    columns = q.shape[1]
    for column in range(columns):
        p_true[0, column] = 0.0
        p_false[0, column] = 1.0
    for node in range(1, levels.size):
        level = levels[node]
        low = lows[node] >> 1
        high = highs[node] >> 1
        if highs[node] & 1:
            for column in range(columns):
                p = q[level, column]
                p_true[node, column] = (1.0 - p) * p_true[low, column] + p * p_false[high, column]
                p_false[node, column] = (1.0 - p) * p_false[low, column] + p * p_true[high, column]
        else:
            for column in range(columns):
                p = q[level, column]
                p_true[node, column] = (1.0 - p) * p_true[low, column] + p * p_true[high, column]
                p_false[node, column] = (1.0 - p) * p_false[low, column] + p * p_false[high, column]


@DeferredKernel
def sweep_derivatives(
    levels: Array,
    lows: Array,
    highs: Array,
    root: Int,
    q: Array,
    p_true: Array,
    p_false: Array,
    reach: Array,
    out: Array,
) -> None:
    """Compute top-down the derivative of the root's probability with respect to each variable's, per column.

    `reach` is the signed probability of reaching a node. A complemented edge flips the sign.
    """
    columns = q.shape[1]
    reach[:] = 0.0
    out[:] = 0.0
    sign = -1.0 if root & 1 else 1.0
    for column in range(columns):
        reach[root >> 1, column] = sign
    for node in range(levels.size - 1, 0, -1):
        level = levels[node]
        low = lows[node] >> 1
        high = highs[node] >> 1
        if highs[node] & 1:
            for column in range(columns):
                p_reach = reach[node, column]
                reach[low, column] += p_reach * (1.0 - q[level, column])
                reach[high, column] -= p_reach * q[level, column]
                out[level, column] += p_reach * (p_false[high, column] - p_true[low, column])
        else:
            for column in range(columns):
                p_reach = reach[node, column]
                reach[low, column] += p_reach * (1.0 - q[level, column])
                reach[high, column] += p_reach * q[level, column]
                out[level, column] += p_reach * (p_true[high, column] - p_true[low, column])
