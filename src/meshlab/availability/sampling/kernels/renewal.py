"""Compiled kernel that simulates timelines ("histories") of component failures and repairs with limited crews.

After every event it updates the fault tree, to see whether the top event (the outage) holds. `CircuitProgram`
describes the gate arrays.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from meshlab.availability.sampling.kernels.bits import draw_exponential
from meshlab.availability.sampling.kernels.circuits import AND, AT_LEAST, FIRST_EVENT
from meshlab.simulate.kernels.compiling import compiled, subroutine
from meshlab.simulate.kernels.draws import uniform

if TYPE_CHECKING:
    from numpy.typing import NDArray

    Fanout = tuple[NDArray[np.int64], NDArray[np.int64], NDArray[np.int64]]
    """The parent gates of all nodes, the sign of each use (-1 if negated), and each node's start offset."""

# Kinds of repair time distribution.
CONSTANT = 0
EXPONENTIAL = 1
LOGNORMAL = 2
UNIFORM = 3
# Indices into the `sums` array of `simulate_histories`.
DOWN_FRACTION_SUM = 0
SQUARED_FRACTION_SUM = 1
OUTAGE_COUNT = 2
OUTAGE_HISTORY_COUNT = 3
MAX_DOWN_FRACTION = 4
# Component states.
UP = 0
WAITING = 1
IN_REPAIR = 2


@subroutine
def draw_repair_time(streams: NDArray[np.uint64], component: int, kind: int, a: float, b: float) -> float:
    """Draw a repair time. Lognormal times use the Box-Muller transform.

    `a` is the constant, the exponential mean, the lognormal median or the uniform lower bound. `b` is the
    lognormal sigma or the uniform upper bound.
    """
    if kind == EXPONENTIAL:
        return a * draw_exponential(streams, component)
    if kind == LOGNORMAL:
        radius = np.sqrt(2.0 * draw_exponential(streams, component))
        return float(a * np.exp(b * radius * np.cos(2.0 * np.pi * uniform(streams, component))))
    if kind == UNIFORM:
        return a + (b - a) * uniform(streams, component)
    return a


@subroutine
def toggle_node(
    node: int, fanout: Fanout, node_values: NDArray[np.uint8], true_counts: NDArray[np.int64]
) -> None:
    """Invert a node's value and update the counts of its parent gates."""
    gates, signs, starts = fanout
    node_values[node] ^= 1
    for i in range(starts[node], starts[node + 1]):
        true_counts[gates[i]] += signs[i] if node_values[node] else -signs[i]


@subroutine
def update_gates(
    ops: NDArray[np.int64],
    thresholds: NDArray[np.int64],
    starts: NDArray[np.int64],
    fanout: Fanout,
    top: int,
    node_values: NDArray[np.uint8],
    true_counts: NDArray[np.int64],
) -> bool:
    """Update every gate from its count of true arguments, and return whether the top event occurs."""
    first_gate = node_values.shape[0] - ops.shape[0]
    for gate in range(ops.shape[0]):
        if ops[gate] == AND:
            is_true = true_counts[gate] == starts[gate + 1] - starts[gate]
        elif ops[gate] == AT_LEAST:
            is_true = true_counts[gate] >= thresholds[gate]
        else:
            is_true = true_counts[gate] & 1 == 1
        if is_true != (node_values[first_gate + gate] == 1):
            toggle_node(first_gate + gate, fanout, node_values, true_counts)
    return bool(node_values[top] == 1) if top > 0 else bool(node_values[-top] == 0)


@subroutine
def redraw_inspections(
    streams: NDArray[np.uint64],
    state: NDArray[np.int64],
    places: NDArray[np.int64],
    free_crews: int,
    inspection: float,
    now: float,
    due: NDArray[np.float64],
) -> None:
    """Redraw when each waiting component's inspection finishes. This is valid because the times are memoryless."""
    for component in range(state.shape[0]):
        if state[component] == WAITING:
            due[component] = np.inf
            if free_crews > 0:
                colocated = 0
                for other in range(state.shape[0]):
                    colocated += state[other] == WAITING and places[other] == places[component]
                due[component] = (
                    now + draw_exponential(streams, component) * inspection * colocated / free_crews
                )


@compiled
def simulate_histories(
    ops: NDArray[np.int64],
    thresholds: NDArray[np.int64],
    starts: NDArray[np.int64],
    args: NDArray[np.int64],
    top: int,
    fanout: Fanout,
    true_counts: NDArray[np.int64],
    streams: NDArray[np.uint64],
    failure_rates: NDArray[np.float64],
    kinds: NDArray[np.int64],
    repairs: NDArray[np.float64],
    crews: int,
    fifo: bool,
    ranks: NDArray[np.float64],
    inspection: float,
    places: NDArray[np.int64],
    begin: float,
    end: float,
    histories: int,
    node_values: NDArray[np.uint8],
    state: NDArray[np.int64],
    due: NDArray[np.float64],
    waiting_since: NDArray[np.float64],
    sums: NDArray[np.float64],
) -> None:
    """Simulate histories from all up at time 0 until `end`, and add the statistics from `begin` on to `sums`.

    Times to failure are exponential. A failed component waits for one of `crews` crews (0 is unlimited). With
    `fifo` the longest-waiting component is next, otherwise a random one of the lowest rank.

    `inspection` is the mean duration of a stage before each repair. If `places` is not empty, free crews
    inspect all locations at once and repair where they finish first. `due` holds the time of each component's
    next event: failure, end of inspection or end of repair.
    """
    component_count = failure_rates.shape[0]
    is_search_order = places.shape[0] > 0
    for gate in range(ops.shape[0]):
        for i in range(starts[gate], starts[gate + 1]):
            true_counts[gate] += node_values[args[i]] if args[i] > 0 else 1 - node_values[-args[i]]
    for _ in range(histories):
        for index in range(component_count):
            state[index] = UP
            if node_values[FIRST_EVENT + index]:
                toggle_node(FIRST_EVENT + index, fanout, node_values, true_counts)
            due[index] = (
                draw_exponential(streams, index) / failure_rates[index]
                if failure_rates[index] > 0.0
                else np.inf
            )
        busy_crews = 0
        waiting_count = 0
        now = 0.0
        down_time = 0.0
        outages = 0
        is_down = update_gates(ops, thresholds, starts, fanout, top, node_values, true_counts)
        had_outage = is_down and begin <= 0.0
        while True:
            component = -1
            event_time = end
            for index in range(component_count):
                if due[index] < event_time:
                    component = index
                    event_time = due[index]
            if is_down and event_time > begin:
                down_time += event_time - max(now, begin)
                had_outage = True
            now = event_time
            if component < 0:
                break
            if state[component] == UP:
                toggle_node(FIRST_EVENT + component, fanout, node_values, true_counts)
                waiting_count += 1
                state[component] = WAITING
                waiting_since[component] = now
                due[component] = np.inf
            elif state[component] == WAITING:
                state[component] = IN_REPAIR
                due[component] = now + draw_repair_time(
                    streams, component, kinds[component], repairs[component, 0], repairs[component, 1]
                )
                busy_crews = busy_crews + 1
                waiting_count = waiting_count - 1
            else:
                toggle_node(FIRST_EVENT + component, fanout, node_values, true_counts)
                state[component] = UP
                due[component] = now + draw_exponential(streams, component) / failure_rates[component]
                busy_crews -= 1
            if is_search_order and waiting_count:
                redraw_inspections(streams, state, places, crews - busy_crews, inspection, now, due)
            while not is_search_order and waiting_count and (crews == 0 or busy_crews < crews):
                next_component = -1
                best_key = np.inf
                for index in range(component_count):
                    if state[index] == WAITING:
                        key = waiting_since[index] if fifo else ranks[index] + uniform(streams, index)
                        if key < best_key:
                            next_component = index
                            best_key = key
                state[next_component] = IN_REPAIR
                due[next_component] = now + draw_repair_time(
                    streams,
                    next_component,
                    kinds[next_component],
                    repairs[next_component, 0],
                    repairs[next_component, 1],
                )
                if inspection > 0.0:
                    due[next_component] += inspection * draw_exponential(streams, next_component)
                busy_crews = busy_crews + 1
                waiting_count = waiting_count - 1
            was_down = is_down
            is_down = update_gates(ops, thresholds, starts, fanout, top, node_values, true_counts)
            if is_down and not was_down and now >= begin:
                outages += 1
        down_fraction = down_time / (end - begin)
        sums[DOWN_FRACTION_SUM] += down_fraction
        sums[SQUARED_FRACTION_SUM] += down_fraction * down_fraction
        sums[OUTAGE_COUNT] += outages
        sums[OUTAGE_HISTORY_COUNT] += 1.0 if had_outage else 0.0
        sums[MAX_DOWN_FRACTION] = max(sums[MAX_DOWN_FRACTION], down_fraction)
