"""A brute-force repair-crew Markov chain, with named components, dense matrices, and no lumping or truncation."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping

import numpy as np
from scipy.linalg import expm

from meshlab.availability.crews import Crews, RepairOrder
from meshlab.availability.crews.phases import fit_phase_type
from meshlab.availability.trees.circuit import Circuit
from meshlab.model import Reliability

State = tuple[tuple[tuple[str, int], ...], tuple[str, ...]]
"""The stage of each component in repair, and the queue in order of arrival."""


def iter_transitions(
    state: State, parts: Mapping[str, Reliability], crews: Crews
) -> Iterator[tuple[float, State]]:
    """Yield (rate, next state) for every transition."""
    in_repair = dict(state[0])
    queue = state[1]
    for name, part in parts.items():
        if name not in in_repair and name not in queue:
            yield from dispatch_crew(part.rate, in_repair, (*queue, name), parts, crews)
    for name, stage in in_repair.items():
        repair = fit_repair_time(parts[name], crews)
        others = {k: v for k, v in in_repair.items() if k != name}
        rate = repair.rates[stage]
        for following, probability in repair.successors[stage]:
            yield rate * probability, (tuple(sorted({**others, name: following}.items())), queue)
        if not repair.successors[stage]:
            yield from dispatch_crew(rate, others, queue, parts, crews)
    if crews.order is RepairOrder.SEARCH:
        for name in queue:
            colocated = sum(crews.place(other) == crews.place(name) for other in queue)
            rate = (crews.count - len(in_repair)) / crews.inspection / colocated
            yield from start_repair(rate, name, in_repair, queue, parts, crews)


def dispatch_crew(rate, in_repair, queue, parts, crews) -> Iterator[tuple[float, State]]:  # type: ignore[no-untyped-def]
    """Assign a free crew, if there is one, to the next waiting component."""
    if crews.order is RepairOrder.SEARCH or len(in_repair) >= crews.count or not queue:
        yield rate, (tuple(sorted(in_repair.items())), queue)
        return
    best_rank = min(map(crews.rank, queue))
    candidates = (
        queue[:1]
        if crews.order is RepairOrder.FIRST_COME
        else [n for n in queue if crews.rank(n) == best_rank]
    )
    for name in candidates:
        yield from start_repair(rate / len(candidates), name, in_repair, queue, parts, crews)


def start_repair(rate, name, in_repair, queue, parts, crews) -> Iterator[tuple[float, State]]:  # type: ignore[no-untyped-def]
    for stage, probability in enumerate(fit_repair_time(parts[name], crews).start):
        if probability:
            repairs = tuple(sorted({**in_repair, name: stage}.items()))
            yield rate * probability, (repairs, tuple(other for other in queue if other != name))


def fit_repair_time(part: Reliability, crews: Crews):  # type: ignore[no-untyped-def]
    repair = fit_phase_type(part.repair)
    return (
        repair.prepend_stage(crews.inspection)
        if crews.inspection and crews.order is not RepairOrder.SEARCH
        else repair
    )


def solve_reference_chain(
    circuit: Circuit, parts: Mapping[str, Reliability], crews: Crews, end: float
) -> tuple[float, float, float, float]:
    """Return the steady-state unavailability and the mission's unavailability, outages and unreliability."""
    numbers: dict[State, int] = {((), ()): 0}
    rates: dict[tuple[int, int], float] = defaultdict(float)
    states = [((), ())]
    for state in states:  # grows during iteration
        for rate, target in iter_transitions(state, parts, crews):
            if target not in numbers:
                numbers[target] = len(states)
                states.append(target)
            rates[numbers[state], numbers[target]] += rate
    size = len(states)
    q = np.zeros((size, size))
    for (a, b), rate in rates.items():
        q[a, b] += rate
    q -= np.diag(q.sum(axis=1))
    down = np.array([circuit.evaluate({*dict(in_repair), *queue}) for in_repair, queue in states])
    steady = np.linalg.lstsq(np.vstack([q.T, np.ones(size)]), np.eye(size + 1)[size], rcond=None)[0]
    outage_rates = np.where(down, 0.0, np.where(down, q, 0.0).sum(axis=1))
    downtime, outages = (integrate_rewards(q, values, end) for values in (down.astype(float), outage_rates))
    absorbing = np.where(down[:, None], 0.0, q)  # down states have no exit
    return float(steady[down].sum()), downtime / end, outages, float(expm(absorbing * end)[0, down].sum())


def integrate_rewards(q: np.ndarray, values: np.ndarray, end: float) -> float:
    """Return the expected total reward from state 0, using an extra state that accumulates it."""
    size = len(q)
    augmented = np.zeros((size + 1, size + 1))
    augmented[:size, :size] = q
    augmented[:size, size] = values
    return float(expm(augmented * end)[0, size])
