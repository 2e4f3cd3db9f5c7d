"""Compiled Monte Carlo kernels that evaluate a fault tree on 64 samples at once, one per bit of a word.

`rows` holds a tile (a batch of samples), with a row of words for each event and gate. `CircuitProgram`
describes the gate arrays, in which `top` is the top event (the outage). For importance sampling, a proposal is
a biased distribution: either a tilt (inflated failure probabilities) or a forced cut set (failures that cause
the outage).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from meshlab.availability.sampling.kernels.bits import (
    ALL_BITS,
    NO_BITS,
    ONE,
    draw_first_failures,
    place_failures,
    popcount,
)
from meshlab.simulate.kernels.compiling import compiled, subroutine
from meshlab.simulate.kernels.draws import uniform

if TYPE_CHECKING:
    from numpy.typing import NDArray

AND = 0
AT_LEAST = 1
XOR = 2
FIRST_EVENT = 2  # rows are the circuit's node numbers: row 1 is "true", the events follow
# Indices into the `sums` array of `accumulate_weights`.
FAILURE_COUNT = 0
WEIGHT_SUM = 1
SQUARED_WEIGHT_SUM = 2
MAX_WEIGHT = 3
SCRATCH_START = 4


@subroutine
def clear_failures(rows: NDArray[np.uint64], event_count: int, width: int) -> None:
    """Mark every component as up in every sample of the tile."""
    for row in range(FIRST_EVENT, FIRST_EVENT + event_count):
        for column in range(width):
            rows[row, column] = NO_BITS


@subroutine
def evaluate_gates(
    ops: NDArray[np.int64],
    thresholds: NDArray[np.int64],
    starts: NDArray[np.int64],
    args: NDArray[np.int64],
    rows: NDArray[np.uint64],
    planes: NDArray[np.uint64],
    width: int,
) -> None:
    """Compute every gate's row from the event rows. At-least gates count in binary, with one bit plane per digit."""
    gate_row = rows.shape[0] - ops.shape[0]
    for gate in range(ops.shape[0]):
        output_row = gate_row + gate
        op = ops[gate]
        if op == AT_LEAST:
            digits = 1
            while (starts[gate + 1] - starts[gate]) >> digits:
                digits += 1
            for digit in range(digits):
                for column in range(width):
                    planes[digit, column] = NO_BITS
            for i in range(starts[gate], starts[gate + 1]):
                node = abs(args[i])
                negation_mask = ALL_BITS if args[i] < 0 else NO_BITS
                for column in range(width):
                    carry = rows[node, column] ^ negation_mask
                    digit = 0
                    while carry:
                        next_carry = planes[digit, column] & carry
                        planes[digit, column] ^= carry
                        carry = next_carry
                        digit += 1
            threshold = thresholds[gate]
            for column in range(width):
                greater = NO_BITS
                equal = ALL_BITS
                for digit in range(digits - 1, -1, -1):
                    plane = planes[digit, column]
                    if (threshold >> digit) & 1:
                        equal &= plane
                    else:
                        greater |= equal & plane
                        equal &= ~plane
                rows[output_row, column] = greater | equal
            continue
        identity = ALL_BITS if op == AND else NO_BITS
        for column in range(width):
            rows[output_row, column] = identity
        for i in range(starts[gate], starts[gate + 1]):
            node = abs(args[i])
            negation_mask = ALL_BITS if args[i] < 0 else NO_BITS
            if op == AND:
                for column in range(width):
                    rows[output_row, column] &= rows[node, column] ^ negation_mask
            else:
                for column in range(width):
                    rows[output_row, column] ^= rows[node, column] ^ negation_mask


@compiled
def count_failures(
    ops: NDArray[np.int64],
    thresholds: NDArray[np.int64],
    starts: NDArray[np.int64],
    args: NDArray[np.int64],
    top: int,
    streams: NDArray[np.uint64],
    scales: NDArray[np.float64],
    next_failure: NDArray[np.int64],
    rows: NDArray[np.uint64],
    planes: NDArray[np.uint64],
    samples: int,
) -> int:
    """Count the samples in which the top event occurs."""
    tile_width = rows.shape[1]
    draw_first_failures(streams, next_failure, scales, 0)
    node = abs(top)
    negation_mask = ALL_BITS if top < 0 else NO_BITS
    failures = 0
    remaining = samples
    while remaining > 0:
        width = min(tile_width, (remaining + 63) // 64)
        clear_failures(rows, next_failure.shape[1], width)
        place_failures(streams, next_failure, scales, 0, rows, FIRST_EVENT, 0, width)
        evaluate_gates(ops, thresholds, starts, args, rows, planes, width)
        for column in range(width):
            word = rows[node, column] ^ negation_mask
            valid_bits = remaining - 64 * column
            if valid_bits < 64:
                word &= (ONE << np.uint64(valid_bits)) - ONE
            failures += popcount(word)
        remaining -= 64 * width
    return failures


@subroutine
def force_cut_sets(
    cut_stream: NDArray[np.uint64],
    cut_cdf: NDArray[np.float64],
    cut_starts: NDArray[np.int64],
    cut_events: NDArray[np.int64],
    rows: NDArray[np.uint64],
    end: int,
) -> None:
    """Fail one cut set, drawn from `cut_cdf`, in each sample of the first `end` words."""
    for column in range(end):
        bit = ONE
        while bit:
            draw = uniform(cut_stream, 0)
            low = 0
            high = cut_cdf.shape[0] - 1
            while low < high:
                middle = (low + high) // 2
                if cut_cdf[middle] > draw:
                    high = middle
                else:
                    low = middle + 1
            for i in range(cut_starts[low], cut_starts[low + 1]):
                rows[FIRST_EVENT + cut_events[i], column] |= bit
            bit <<= ONE


@subroutine
def count_failed_cut_sets(
    cut_starts: NDArray[np.int64],
    cut_events: NDArray[np.int64],
    rows: NDArray[np.uint64],
    counts: NDArray[np.int64],
) -> None:
    """Count the failed cut sets in each sample of the tile."""
    for i in range(counts.shape[0]):
        counts[i] = 0
    for cut_set in range(cut_starts.shape[0] - 1):
        for column in range(rows.shape[1]):
            word = ALL_BITS
            for i in range(cut_starts[cut_set], cut_starts[cut_set + 1]):
                word &= rows[FIRST_EVENT + cut_events[i], column]
                if word == NO_BITS:
                    break
            while word:
                # The popcount is the index of the word's lowest set bit.
                counts[64 * column + popcount((word & (~word + ONE)) - ONE)] += 1
                word &= word - ONE


@compiled
def accumulate_weights(
    ops: NDArray[np.int64],
    thresholds: NDArray[np.int64],
    starts: NDArray[np.int64],
    args: NDArray[np.int64],
    top: int,
    streams: NDArray[np.uint64],
    scales: NDArray[np.float64],
    next_failure: NDArray[np.int64],
    rows: NDArray[np.uint64],
    planes: NDArray[np.uint64],
    bounds: NDArray[np.int64],
    bases: NDArray[np.float64],
    slopes: NDArray[np.float64],
    cut_stream: NDArray[np.uint64],
    cut_cdf: NDArray[np.float64],
    cut_starts: NDArray[np.int64],
    cut_events: NDArray[np.int64],
    cut_total: float,
    counts: NDArray[np.int64],
    tiles: int,
    sums: NDArray[np.float64],
    totals: NDArray[np.float64],
    shares: NDArray[np.float64],
) -> None:
    """Sum the importance weights of failed samples. Each proposal fills a fixed part of every tile.

    Words before ``bounds[0]`` use the true probabilities plus one forced cut set. Words from ``bounds[j]`` use
    tilt j. A sample's weight is its true probability divided by its probability under the mixture.

    The ratio of proposal to true probability for forced cut sets is the number of failed known cut sets divided
    by `cut_total`, the sum of all their probabilities. For tilt j it is the exponential of ``bases[j]`` plus
    ``slopes[c, j]`` for each failed component c.

    `totals` receives the weight sum per proposal. Unless `shares` is empty, ``shares[c]`` receives the weight
    sum of samples with c down. `sums` holds four totals, followed by scratch space for one logarithm per tilt.
    """
    tile_width = rows.shape[1]
    tilt_count = bases.shape[0]
    for tilt in range(tilt_count + 1):
        draw_first_failures(streams, next_failure, scales, tilt)
    node = abs(top)
    negation_mask = ALL_BITS if top < 0 else NO_BITS
    event_count = slopes.shape[0]
    for _ in range(tiles):
        clear_failures(rows, event_count, tile_width)
        place_failures(streams, next_failure, scales, tilt_count, rows, FIRST_EVENT, 0, bounds[0])
        force_cut_sets(cut_stream, cut_cdf, cut_starts, cut_events, rows, bounds[0])
        for tilt in range(tilt_count):
            place_failures(
                streams, next_failure, scales, tilt, rows, FIRST_EVENT, bounds[tilt], bounds[tilt + 1]
            )
        evaluate_gates(ops, thresholds, starts, args, rows, planes, tile_width)
        count_failed_cut_sets(cut_starts, cut_events, rows, counts)
        proposal = 0
        for column in range(tile_width):
            while column >= bounds[proposal]:
                proposal += 1
            word = rows[node, column] ^ negation_mask
            while word:
                bit = word & (~word + ONE)
                word ^= bit
                for tilt in range(tilt_count):
                    sums[SCRATCH_START + tilt] = bases[tilt]
                for component in range(event_count):
                    if rows[FIRST_EVENT + component, column] & bit:
                        for tilt in range(tilt_count):
                            sums[SCRATCH_START + tilt] += slopes[component, tilt]
                mixture_ratio = bounds[0] * counts[64 * column + popcount(bit - ONE)] / cut_total
                for tilt in range(tilt_count):
                    mixture_ratio += (bounds[tilt + 1] - bounds[tilt]) * np.exp(sums[SCRATCH_START + tilt])
                weight = tile_width / mixture_ratio
                sums[FAILURE_COUNT] += 1.0
                sums[WEIGHT_SUM] += weight
                totals[proposal] += weight
                sums[SQUARED_WEIGHT_SUM] += weight * weight
                sums[MAX_WEIGHT] = max(sums[MAX_WEIGHT], weight)
                if shares.shape[0]:
                    for component in range(event_count):
                        if rows[FIRST_EVENT + component, column] & bit:
                            shares[component] += weight


@compiled
def reduce_to_cut_sets(
    ops: NDArray[np.int64],
    thresholds: NDArray[np.int64],
    starts: NDArray[np.int64],
    args: NDArray[np.int64],
    top: int,
    streams: NDArray[np.uint64],
    scales: NDArray[np.float64],
    next_failure: NDArray[np.int64],
    rows: NDArray[np.uint64],
    planes: NDArray[np.uint64],
    order: NDArray[np.int64],
    failed: NDArray[np.uint64],
) -> int:
    """Draw one tile and reduce each failed sample to a cut set, which is minimal if the circuit is coherent.

    Components are repaired in `order` wherever the top event persists without them. Store the mask of failed
    samples in `failed` and return their count.
    """
    tile_width = rows.shape[1]
    backup_row = rows.shape[0] - 1  # a spare row that no gate writes
    node = abs(top)
    negation_mask = ALL_BITS if top < 0 else NO_BITS
    draw_first_failures(streams, next_failure, scales, 0)
    clear_failures(rows, next_failure.shape[1], tile_width)
    place_failures(streams, next_failure, scales, 0, rows, FIRST_EVENT, 0, tile_width)
    evaluate_gates(ops, thresholds, starts, args, rows[:backup_row], planes, tile_width)
    failures = 0
    for column in range(tile_width):
        failed[column] = rows[node, column] ^ negation_mask
        failures += popcount(failed[column])
    if failures == 0:
        return 0
    for i in range(order.shape[0]):
        row = FIRST_EVENT + order[i]
        for column in range(tile_width):
            rows[backup_row, column] = rows[row, column]
            rows[row, column] &= ~failed[column]
        evaluate_gates(ops, thresholds, starts, args, rows[:backup_row], planes, tile_width)
        for column in range(tile_width):
            rows[row, column] |= (
                rows[backup_row, column] & failed[column] & ~(rows[node, column] ^ negation_mask)
            )
    return failures
