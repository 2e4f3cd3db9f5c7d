"""The chain the slow way: every part by its name, every state in a dictionary, dense matrices. No lumping, no limit."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping

import numpy as np
from scipy.linalg import expm

from meshlab.availability.crews import Crews, Order
from meshlab.availability.crews.phases import phases
from meshlab.availability.trees.circuit import Circuit
from meshlab.model import Reliability

State = tuple[tuple[tuple[str, int], ...], tuple[str, ...]]
"""Which part is in which stage of its repair; who waits, in the order of arrival."""


def moves(state: State, parts: Mapping[str, Reliability], crews: Crews) -> Iterator[tuple[float, State]]:
    """Everything that can happen next, with its rate."""
    mended = dict(state[0])
    line = state[1]
    for name, part in parts.items():
        if name not in mended and name not in line:
            yield from begun(part.rate, mended, (*line, name), parts, crews)
    for name, stage in mended.items():
        law = law_of(parts[name], crews)
        others = {k: v for k, v in mended.items() if k != name}
        rate = law.rates[stage]
        for following, chance in law.onward[stage]:
            yield rate * chance, (tuple(sorted({**others, name: following}.items())), line)
        if not law.onward[stage]:
            yield from begun(rate, others, line, parts, crews)
    if crews.order is Order.SEARCH:
        for name in line:
            there = sum(crews.place(other) == crews.place(name) for other in line)
            rate = (crews.count - len(mended)) / crews.inspection / there
            yield from started(rate, name, mended, line, parts, crews)


def begun(rate, mended, line, parts, crews) -> Iterator[tuple[float, State]]:  # type: ignore[no-untyped-def]
    """A free crew goes to who is next."""
    if crews.order is Order.SEARCH or len(mended) >= crews.count or not line:
        yield rate, (tuple(sorted(mended.items())), line)
        return
    least = min(map(crews.rank, line))
    next_ones = line[:1] if crews.order is Order.FIRST_COME else [n for n in line if crews.rank(n) == least]
    for name in next_ones:
        yield from started(rate / len(next_ones), name, mended, line, parts, crews)


def started(rate, name, mended, line, parts, crews) -> Iterator[tuple[float, State]]:  # type: ignore[no-untyped-def]
    for stage, chance in enumerate(law_of(parts[name], crews).start):
        if chance:
            now = tuple(sorted({**mended, name: stage}.items()))
            yield rate * chance, (now, tuple(other for other in line if other != name))


def law_of(part: Reliability, crews: Crews):  # type: ignore[no-untyped-def]
    law = phases(part.repair)
    return law.after(crews.inspection) if crews.inspection and crews.order is not Order.SEARCH else law


def answers(
    circuit: Circuit, parts: Mapping[str, Reliability], crews: Crews, end: float
) -> tuple[float, float, float, float]:
    """The long run's share of the time down; a mission's share, outages, and chance of one."""
    numbers: dict[State, int] = {((), ()): 0}
    rates: dict[tuple[int, int], float] = defaultdict(float)
    found = [((), ())]
    for state in found:  # grows while it is walked
        for rate, after in moves(state, parts, crews):
            if after not in numbers:
                numbers[after] = len(found)
                found.append(after)
            rates[numbers[state], numbers[after]] += rate
    size = len(found)
    q = np.zeros((size, size))
    for (a, b), rate in rates.items():
        q[a, b] += rate
    q -= np.diag(q.sum(axis=1))
    down = np.array([circuit.holds({*dict(mended), *line}) for mended, line in found])
    steady = np.linalg.lstsq(np.vstack([q.T, np.ones(size)]), np.eye(size + 1)[size], rcond=None)[0]
    breaks = np.where(down, 0.0, np.where(down, q, 0.0).sum(axis=1))
    share, outages = (gathered(q, values, end) for values in (down.astype(float), breaks))
    stays = np.where(down[:, None], 0.0, q)  # a service that was down once stays so
    return float(steady[down].sum()), share / end, outages, float(expm(stays * end)[0, down].sum())


def gathered(q: np.ndarray, values: np.ndarray, end: float) -> float:
    """What rewards add up to from state 0 on: one more state that collects them."""
    size = len(q)
    wider = np.zeros((size + 1, size + 1))
    wider[:size, :size] = q
    wider[:size, size] = values
    return float(expm(wider * end)[0, size])
