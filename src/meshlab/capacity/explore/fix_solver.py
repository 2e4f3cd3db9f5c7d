"""Find the cheapest plans that meet linear constraints (bounds).

A move is one change of the workers. A plan is a vector with the number of times that each move is made, and `costs` and
`limits` have each move's price and largest count. ``expand(plan)`` appends whether each move is made at all.
"""

import ctypes
import os
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

import numpy as np

from meshlab.capacity.explore.fix_bounds import Bound, expand
from meshlab.model.scheduling.compiled import Array

MIN_SAVING = 0.02
"""A plan replaces another only if it is cheaper by this fraction."""
# A limit on branch-and-bound nodes, unlike one on time, gives the same plan on every computer.
_SOLVER_OPTIONS = {"mip_rel_gap": MIN_SAVING, "node_limit": 50}
_MAX_LISTED_PLANS = 30_000
_TOLERANCE = 1e-9
_STDOUT_LOCK = threading.Lock()


@contextmanager
def _redirect_native_stdout() -> Iterator[None]:
    """Send C-level output to stderr. The HiGHS of SciPy 1.17 can print a debug line, which would corrupt JSON."""
    if sys.__stdout__ is None or sys.__stderr__ is None:
        yield
        return
    with _STDOUT_LOCK:
        original = os.dup(1)
        try:
            os.dup2(2, 1)
            yield
        finally:
            ctypes.CDLL("ucrtbase" if os.name == "nt" else None).fflush(None)
            os.dup2(original, 1)
            os.close(original)


def _build_matrix(bounds: Sequence[Bound], limits: Array) -> tuple[Array, Array]:
    """Return the gains and the deficit of each bound that a plan can miss, relative to its required amount."""
    rows = np.array([np.append(b.gains, b.needed - b.current) / b.needed for b in bounds if b.needed > 0])
    gains, deficits = rows[:, :-1], rows[:, -1]
    gains *= expand(limits) > 0  # changes `rows` too
    lowest_gains = gains.clip(max=0) @ expand(limits)
    rows = np.unique(rows[lowest_gains < deficits - _TOLERANCE], axis=0)
    return rows[:, :-1], rows[:, -1] - _TOLERANCE


def solve(bounds: Sequence[Bound], costs: Array, limits: Array) -> Array | None:
    """Return the cheapest plan within the bounds, or None if the solver finds none."""
    from scipy.optimize import Bounds, LinearConstraint, milp

    gains, deficits = _build_matrix(bounds, limits)
    # The second half of the variables is 1 for each move that is made.
    constraints = [LinearConstraint(np.hstack([np.eye(len(costs)), -np.diag(limits)]), ub=0)]
    if len(gains):
        constraints.append(LinearConstraint(gains, lb=deficits))
    with _redirect_native_stdout():
        result = milp(
            np.append(costs, 0 * costs),
            integrality=np.ones(2 * len(costs)),
            bounds=Bounds(0, expand(limits)),
            constraints=constraints,
            options=dict(_SOLVER_OPTIONS),
        )
    return None if result.x is None else np.rint(result.x[: len(costs)]).astype(np.int64)


def improve(
    plan: Array,
    bounds: Sequence[Bound],
    costs: Array,
    limits: Array,
    is_valid: Callable[[Array], bool],
    max_checks: int,
) -> Array:
    """Return a cheaper valid plan, or `plan`. The nearest and the loosest within the bounds are checked in turn."""
    gains, deficits = _build_matrix(bounds, limits)
    plans = _list_cheaper_plans(plan, costs, limits)
    for row, deficit in zip(gains, deficits, strict=True):
        plans = plans[expand(plans) @ row >= deficit]
    slack = expand(plans) @ gains.T - deficits
    tightness = np.exp(-10 * slack).sum(axis=1)  # dominated by the bound with the least slack
    plans = plans[np.argsort(tightness, kind="stable")]
    for number in range(max_checks):
        if not len(plans):
            break
        if number % 2:
            candidate = plans[0]  # the one with the most slack
        else:
            distances = np.abs(plans - plan).sum(axis=1)
            candidate = plans[distances.argmin()]
        if is_valid(candidate):
            plan = candidate
            plans = plans[plans @ costs < (1 - MIN_SAVING) * (plan @ costs)]
        else:  # a part of it would fail too
            plans = plans[(plans > candidate).any(axis=1)]
    return plan


def trim(plan: Array, costs: Array, is_valid: Callable[[Array], bool]) -> Array:
    """Return a valid plan with up to a fifth fewer of each move, found by bisection. It suits plans of many nodes."""
    best, share = plan, 1.0
    for step in (0.12, 0.06, 0.03):
        candidate = np.rint((share - step) * plan).astype(np.int64)
        if candidate @ costs < best @ costs and is_valid(candidate):
            best, share = candidate, share - step
    return best


def _list_cheaper_plans(plan: Array, costs: Array, limits: Array) -> Array:
    """Return the plans of few moves, and those that differ from `plan` by few moves. All costs must be positive."""
    ceiling = (1 - MIN_SAVING) * (plan @ costs)
    steps = np.eye(len(plan), dtype=np.int16)
    # The search starts from the empty plan, and from `plan` without up to two moves. Each level adds one move.
    drops = np.vstack([0 * steps[:1], steps[plan > 0]])
    level = np.vstack([drops[:1], *(plan - drop - drops for drop in drops)]).astype(np.int16)
    level = np.unique(level[(level >= 0).all(axis=1) & (level @ costs < ceiling)], axis=0)
    last_moves = np.zeros(len(level), np.int64)
    levels = [level]
    while len(level):
        # Moves are added in the order of their numbers, so that each combination appears once.
        is_allowed = (np.arange(len(plan)) >= last_moves[:, None]) & (level < limits)
        rows, last_moves = np.nonzero(is_allowed & ((level @ costs)[:, None] + costs < ceiling))
        if len(rows) + sum(map(len, levels)) > _MAX_LISTED_PLANS:
            break
        level = level[rows] + steps[last_moves]
        levels.append(level)
    return np.vstack(levels)
