"""Compiled kernels that build and evaluate minimal cut sets as a zero-suppressed decision diagram (ZDD).

ZDD edges are plain node indices. Node 0 is the empty family, and node 1 contains only the empty set. Every
other node is (level, sets without the variable, sets with it).
"""

from __future__ import annotations

import numpy as np

from meshlab.availability.diagrams.bdd_kernels import (
    COUNT,
    FULL,
    GROW,
    LIMIT,
    STOP,
    STOPPED,
    Array,
    Int,
    _node,
    _slot,
    conjunction,
)
from meshlab.simulate.kernels.compiling import compiled, inlined


@compiled
def needed(lows: Array, highs: Array, wanted: Array) -> None:
    """Mark every (node, polarity) that is reachable from one already marked."""
    for node in range(lows.size - 1, 0, -1):
        for complement in range(2):
            if wanted[node, complement]:
                low = lows[node] ^ complement
                high = highs[node] ^ complement
                wanted[low >> 1, low & 1] = True
                wanted[high >> 1, high & 1] = True


@compiled
def hull(
    start: Int,
    done: Int,
    levels: Array,
    lows: Array,
    highs: Array,
    wanted: Array,
    closed: Array,
    table: Array,
    control: Array,
    cache: Array,
    stack: Array,
) -> Int:
    """Build the monotone closure of each reachable function: once true, it stays true under further failures.

    The first `node_count` nodes are the input BDD, and new nodes are appended. Return `node_count` when
    finished. Otherwise store a status code in ``control[3]`` and return the node to resume from.
    """
    for node in range(start, done):
        for complement in range(2):
            if not wanted[node, complement]:
                continue
            low = np.int64(lows[node]) ^ complement
            high = np.int64(highs[node]) ^ complement
            low_hull = low if low < 2 else closed[low >> 1, low & 1]
            high_hull = high if high < 2 else closed[high >> 1, high & 1]
            edge = conjunction(low_hull ^ 1, high_hull ^ 1, levels, lows, highs, table, control, cache, stack)
            if edge >= 0:
                edge = _node(np.int64(levels[node]), low_hull, edge ^ 1, levels, lows, highs, table, control)
            if edge < 0:
                control[3] = edge
                return node
            closed[node, complement] = edge
    return done


@inlined
def _set_node(
    level: Int,
    without: Int,
    having: Int,
    levels: Array,
    lows: Array,
    highs: Array,
    table: Array,
    control: Array,
) -> Int:
    if having == 0:
        return without
    mask = table.size - 1
    slot = _slot(level, without, having, mask)
    while True:
        node = table[slot]
        if node == 0:
            break
        if levels[node] == level and lows[node] == without and highs[node] == having:
            return np.int64(node)
        slot = (slot + 1) & mask
    node = control[COUNT]
    if node >= control[LIMIT]:
        return np.int64(FULL)
    if node >= levels.size or 2 * node >= table.size:
        return np.int64(GROW)
    levels[node] = level
    lows[node] = without
    highs[node] = having
    table[slot] = node
    control[COUNT] = node + 1
    return node


@inlined
def _unsubsumed(
    z: Int,
    f: Int,
    zl: Array,
    z0: Array,
    z1: Array,
    table: Array,
    control: Array,
    fl: Array,
    f0: Array,
    f1: Array,
    cache: Array,
    stack: Array,
) -> Int:
    """Return the sets of ZDD `z` that do not satisfy the monotone BDD `f`."""
    mask = cache.shape[0] - 1
    depth = 0
    stack[0, 0] = z
    stack[0, 1] = f
    stack[0, 2] = 0
    result = np.int64(0)
    ticks = 0
    while depth >= 0:
        stage = stack[depth, 2]
        if stage == 0:
            a = stack[depth, 0]
            b = stack[depth, 1]
            while b > 1 and a > 1 and zl[a] > fl[b >> 1]:
                b = np.int64(f0[b >> 1])
            if a == 0 or b == 1:
                result = np.int64(0)
                depth -= 1
                continue
            if b == 0 or a == 1:
                result = a
                depth -= 1
                continue
            slot = _slot(np.int64(3), a, b, mask)
            if cache[slot, 0] == a and cache[slot, 1] == b:
                result = np.int64(cache[slot, 2])
                depth -= 1
                continue
            ticks += 1
            if ticks & 0xFFFF == 0 and control[STOP] != 0:
                return np.int64(STOPPED)
            if zl[a] == fl[b >> 1]:
                low_cofactor = np.int64(f0[b >> 1])
                high_cofactor = np.int64(f1[b >> 1])
            else:
                low_cofactor = b
                high_cofactor = b
            stack[depth, 0] = a
            stack[depth, 1] = b
            stack[depth, 2] = 1
            stack[depth, 3] = high_cofactor
            depth += 1
            stack[depth, 0] = z0[a]
            stack[depth, 1] = low_cofactor
            stack[depth, 2] = 0
        elif stage == 1:
            stack[depth, 4] = result
            stack[depth, 2] = 2
            a = stack[depth, 0]
            high_cofactor = stack[depth, 3]
            depth += 1
            stack[depth, 0] = z1[a]
            stack[depth, 1] = high_cofactor
            stack[depth, 2] = 0
        else:
            a = stack[depth, 0]
            b = stack[depth, 1]
            result = _set_node(np.int64(zl[a]), stack[depth, 4], result, zl, z0, z1, table, control)
            if result < 0:
                return result
            slot = _slot(np.int64(3), a, b, mask)
            cache[slot, 0] = a
            cache[slot, 1] = b
            cache[slot, 2] = result
            depth -= 1
    return result


@compiled
def minimal(
    start: Int,
    fl: Array,
    f0: Array,
    f1: Array,
    sets: Array,
    zl: Array,
    z0: Array,
    z1: Array,
    table: Array,
    control: Array,
    cache: Array,
    stack: Array,
) -> Int:
    """Store each BDD node's minimal solutions in `sets`. Return the node count, or the node to resume from."""
    for node in range(start, fl.size):
        low = np.int64(f0[node])
        high = np.int64(f1[node])
        low_sets = low if low < 2 else np.int64(sets[low >> 1])
        high_sets = high if high < 2 else np.int64(sets[high >> 1])
        result = _unsubsumed(high_sets, low, zl, z0, z1, table, control, fl, f0, f1, cache, stack)
        if result >= 0:
            result = _set_node(np.int64(fl[node]), low_sets, result, zl, z0, z1, table, control)
        if result < 0:
            control[3] = result
            return node
        sets[node] = result
    return fl.size


@compiled
def weighed(zl: Array, z0: Array, z1: Array, weight: Array, out: Array) -> None:
    """For each node, sum the product of member weights over its sets. Unit weights count the sets."""
    out[0] = 0
    out[1] = 1
    for node in range(2, zl.size):
        out[node] = out[z0[node]] + weight[zl[node]] * out[z1[node]]


@compiled
def likeliest(zl: Array, z0: Array, z1: Array, weight: Array, out: Array) -> None:
    """For each node, find the largest product of member weights among its sets."""
    out[0] = -1.0
    out[1] = 1.0
    for node in range(2, zl.size):
        out[node] = max(out[z0[node]], weight[zl[node]] * out[z1[node]])
