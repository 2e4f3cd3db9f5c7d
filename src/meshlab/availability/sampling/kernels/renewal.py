"""Components that fail and wait for one of a few repair crews, told in time; the circuit is asked at each change."""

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
    """The gates that use each node, 1 or -1 where they negate it, and where each node's begin."""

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
    """Draws how long a crew takes; a lognormal one by Box and Muller."""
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
    """Turns a node's value round, and tells the gates that use it."""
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
    """Whether the top holds; `held` counts each gate's arguments that do, and gates that have changed are turned."""
    first = value.shape[0] - ops.shape[0]
    for g in range(ops.shape[0]):
        if ops[g] == AND:
            now = held[g] == starts[g + 1] - starts[g]
        elif ops[g] == AT_LEAST:
            now = held[g] >= thresholds[g]
        else:
            now = held[g] & 1 == 1
        if now != (value[first + g] == 1):
            flip(first + g, uses, value, held)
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
    """Draws anew when free crews are done with each waiting component: exponential times remember nothing."""
    for c in range(state.shape[0]):
        if state[c] == WAITING:
            due[c] = np.inf
            if free > 0:
                there = 0
                for other in range(state.shape[0]):
                    there += state[other] == WAITING and places[other] == places[c]
                due[c] = now + exponential(streams, c) * inspection * there / free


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
    """Plays histories from all well at 0 to `end`, and adds up what is seen from `begin` on.

    Lives are exponential. A component that fails waits for a crew: `in_line` the longest waiting is next, else any
    of the least rank; ``crews`` of 0 is as many as are needed. `inspection` is the mean of a stage before each
    repair; where there are `places`, free crews inspect all of them at once, and mend where they are done first.
    `due` is when an up component fails, an inspection of a waiting one or a repair is done; `since` when waiting
    began.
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
        seen = down and begin <= 0.0
        while True:
            next_one = -1
            when = end
            for c in range(count):
                if due[c] < when:
                    next_one = c
                    when = due[c]
            if down and when > begin:
                down_time += when - max(now, begin)
                seen = True
            now = when
            if next_one < 0:
                break
            if state[next_one] == UP:
                flip(FIRST_EVENT + next_one, uses, value, held)
                waiting += 1
                state[next_one] = WAITING
                since[next_one] = now
                due[next_one] = np.inf
            elif state[next_one] == WAITING:
                state[next_one] = IN_REPAIR
                due[next_one] = now + repair_time(
                    streams, next_one, kinds[next_one], repairs[next_one, 0], repairs[next_one, 1]
                )
                busy = busy + 1
                waiting = waiting - 1
            else:
                flip(FIRST_EVENT + next_one, uses, value, held)
                state[next_one] = UP
                due[next_one] = now + exponential(streams, next_one) / fails[next_one]
                busy -= 1
            if search and waiting:
                inspect(streams, state, places, crews - busy, inspection, now, due)
            while not search and waiting and (crews == 0 or busy < crews):
                chosen = -1
                least = np.inf
                for c in range(count):
                    if state[c] == WAITING:
                        turn = since[c] if in_line else ranks[c] + uniform(streams, c)
                        if turn < least:
                            chosen = c
                            least = turn
                state[chosen] = IN_REPAIR
                due[chosen] = now + repair_time(
                    streams, chosen, kinds[chosen], repairs[chosen, 0], repairs[chosen, 1]
                )
                if inspection > 0.0:
                    due[chosen] += inspection * exponential(streams, chosen)
                busy = busy + 1
                waiting = waiting - 1
            was, down = down, holds(ops, thresholds, starts, uses, top, value, held)
            if down and not was and now >= begin:
                outages += 1
        share = down_time / (end - begin)
        sums[SHARE] += share
        sums[SQUARES] += share * share
        sums[OUTAGES] += outages
        sums[WITH_OUTAGE] += 1.0 if seen else 0.0
        sums[LARGEST] = max(sums[LARGEST], share)
