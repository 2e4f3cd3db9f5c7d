"""Event-driven kernel for failures and repairs with limited crews. The circuit is updated after every event."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from meshlab.availability.sampling.kernels.bits import exponential
from meshlab.availability.sampling.kernels.worlds import AND, AT_LEAST, FIRST_EVENT
from meshlab.simulate.kernels.compiling import compiled, part
from meshlab.simulate.kernels.draws import uniform

if TYPE_CHECKING:
    from numpy.typing import NDArray

    Uses = tuple[NDArray[np.int64], NDArray[np.int64], NDArray[np.int64]]
    """The parent gates of all nodes, the sign of each use (-1 if negated), and each node's start offset."""

CONSTANT = 0
EXPONENTIAL = 1
LOGNORMAL = 2
UNIFORM = 3
SHARE = 0
SQUARES = 1
OUTAGES = 2
WITH_OUTAGE = 3
LARGEST = 4
UP = 0
WAITING = 1
IN_REPAIR = 2


@part
def repair_time(streams: NDArray[np.uint64], c: int, kind: int, a: float, b: float) -> float:
    """Draw a repair time. Lognormal times use the Box-Muller transform."""
    if kind == EXPONENTIAL:
        return a * exponential(streams, c)
    if kind == LOGNORMAL:
        radius = np.sqrt(2.0 * exponential(streams, c))
        return float(a * np.exp(b * radius * np.cos(2.0 * np.pi * uniform(streams, c))))
    if kind == UNIFORM:
        return a + (b - a) * uniform(streams, c)
    return a


@part
def flip(node: int, uses: Uses, value: NDArray[np.uint8], held: NDArray[np.int64]) -> None:
    """Invert a node's value and update the counts of its parent gates."""
    gates, signs, starts = uses
    value[node] ^= 1
    for i in range(starts[node], starts[node + 1]):
        held[gates[i]] += signs[i] if value[node] else -signs[i]


@part
def holds(
    ops: NDArray[np.int64],
    thresholds: NDArray[np.int64],
    starts: NDArray[np.int64],
    uses: Uses,
    top: int,
    value: NDArray[np.uint8],
    held: NDArray[np.int64],
) -> bool:
    """Update every gate from its count of true arguments, and return whether the top event occurs."""
    first_gate = value.shape[0] - ops.shape[0]
    for g in range(ops.shape[0]):
        if ops[g] == AND:
            is_true = held[g] == starts[g + 1] - starts[g]
        elif ops[g] == AT_LEAST:
            is_true = held[g] >= thresholds[g]
        else:
            is_true = held[g] & 1 == 1
        if is_true != (value[first_gate + g] == 1):
            flip(first_gate + g, uses, value, held)
    return bool(value[top] == 1) if top > 0 else bool(value[-top] == 0)


@part
def inspect(
    streams: NDArray[np.uint64],
    state: NDArray[np.int64],
    places: NDArray[np.int64],
    free: int,
    inspection: float,
    now: float,
    due: NDArray[np.float64],
) -> None:
    """Redraw when each waiting component's inspection finishes. This is valid because the times are memoryless."""
    for c in range(state.shape[0]):
        if state[c] == WAITING:
            due[c] = np.inf
            if free > 0:
                colocated = 0
                for other in range(state.shape[0]):
                    colocated += state[other] == WAITING and places[other] == places[c]
                due[c] = now + exponential(streams, c) * inspection * colocated / free


@compiled
def play(
    ops: NDArray[np.int64],
    thresholds: NDArray[np.int64],
    starts: NDArray[np.int64],
    args: NDArray[np.int64],
    top: int,
    uses: Uses,
    held: NDArray[np.int64],
    streams: NDArray[np.uint64],
    fails: NDArray[np.float64],
    kinds: NDArray[np.int64],
    repairs: NDArray[np.float64],
    crews: int,
    in_line: bool,
    ranks: NDArray[np.float64],
    inspection: float,
    places: NDArray[np.int64],
    begin: float,
    end: float,
    histories: int,
    value: NDArray[np.uint8],
    state: NDArray[np.int64],
    due: NDArray[np.float64],
    since: NDArray[np.float64],
    sums: NDArray[np.float64],
) -> None:
    """Simulate histories from all up at time 0 until `end`, and add the statistics from `begin` on to `sums`.

    Times to failure are exponential. A failed component waits for one of `crews` crews (0 is unlimited). With
    `fifo` the longest-waiting component is next, otherwise a random one of the lowest rank.

    `inspection` is the mean duration of a stage before each repair. If `places` is not empty, free crews
    inspect all locations at once and repair where they finish first. `due` holds the time of each component's
    next event: failure, end of inspection or end of repair.
    """
    count = fails.shape[0]
    search = places.shape[0] > 0
    for g in range(ops.shape[0]):
        for i in range(starts[g], starts[g + 1]):
            held[g] += value[args[i]] if args[i] > 0 else 1 - value[-args[i]]
    for _ in range(histories):
        for c in range(count):
            state[c] = UP
            if value[FIRST_EVENT + c]:
                flip(FIRST_EVENT + c, uses, value, held)
            due[c] = exponential(streams, c) / fails[c] if fails[c] > 0.0 else np.inf
        busy = 0
        waiting = 0
        now = 0.0
        down_time = 0.0
        outages = 0
        down = holds(ops, thresholds, starts, uses, top, value, held)
        had_outage = down and begin <= 0.0
        while True:
            component = -1
            event_time = end
            for c in range(count):
                if due[c] < event_time:
                    component = c
                    event_time = due[c]
            if down and event_time > begin:
                down_time += event_time - max(now, begin)
                had_outage = True
            now = event_time
            if component < 0:
                break
            if state[component] == UP:
                flip(FIRST_EVENT + component, uses, value, held)
                waiting += 1
                state[component] = WAITING
                since[component] = now
                due[component] = np.inf
            elif state[component] == WAITING:
                state[component] = IN_REPAIR
                due[component] = now + repair_time(
                    streams, component, kinds[component], repairs[component, 0], repairs[component, 1]
                )
                busy = busy + 1
                waiting = waiting - 1
            else:
                flip(FIRST_EVENT + component, uses, value, held)
                state[component] = UP
                due[component] = now + exponential(streams, component) / fails[component]
                busy -= 1
            if search and waiting:
                inspect(streams, state, places, crews - busy, inspection, now, due)
            while not search and waiting and (crews == 0 or busy < crews):
                chosen = -1
                best_key = np.inf
                for c in range(count):
                    if state[c] == WAITING:
                        key = since[c] if in_line else ranks[c] + uniform(streams, c)
                        if key < best_key:
                            chosen = c
                            best_key = key
                state[chosen] = IN_REPAIR
                due[chosen] = now + repair_time(
                    streams, chosen, kinds[chosen], repairs[chosen, 0], repairs[chosen, 1]
                )
                if inspection > 0.0:
                    due[chosen] += inspection * exponential(streams, chosen)
                busy = busy + 1
                waiting = waiting - 1
            was_down = down
            down = holds(ops, thresholds, starts, uses, top, value, held)
            if down and not was_down and now >= begin:
                outages += 1
        down_fraction = down_time / (end - begin)
        sums[SHARE] += down_fraction
        sums[SQUARES] += down_fraction * down_fraction
        sums[OUTAGES] += outages
        sums[WITH_OUTAGE] += 1.0 if had_outage else 0.0
        sums[LARGEST] = max(sums[LARGEST], down_fraction)
