"""Long-run averages of the repair-crew Markov chain, with rigorous error bounds.

A reward is a quantity that accrues at a state-dependent rate, such as downtime or the number of outages.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

import numpy as np

from meshlab.availability.crews.states import MarkovChain
from meshlab.model.errors import MeshlabError

if TYPE_CHECKING:
    from numpy.typing import NDArray

    Columns = NDArray[np.float64]
    Solver = Callable[[Columns, float], Columns | None]

_MAX_LU_STATES = 20_000  # largest chain for which LU factorization is the fallback
_MAX_SWEEPS = 1_000
_SOLUTION_TOLERANCE = 1e-13  # relative change in the last sweep
_ERROR_BOUND_TOLERANCE = 1e-6
_MACHINE_EPSILON = 2.0**-52
_RANDOM_WALK_STEPS = 20_000
"""Length of the walk that finds a frequently visited regeneration state."""


class ConvergenceError(MeshlabError):
    """The chain's equations could not be solved with a verified error bound."""

    exit_code = 1


def compute_cycle_rewards(chain: MarkovChain, rewards: Columns) -> tuple[Columns, Columns]:
    """Return the expected rewards per regeneration cycle, and a bound on their error.

    A cycle runs between two visits to one state. Results are scaled by that state's exit rate, which cancels in
    ratios.

    Parameters
    ----------
    rewards
        Non-negative rewards per second, with one row per state and one column per reward.

    Notes
    -----
    The steady-state mean of a reward is its total over a cycle divided by the cycle length. The remaining
    reward from state s satisfies ``exits[s] x[s] = rewards[s] + sum of rates[s, t] x[t]``. The matrix A of this
    system has a non-negative inverse. Any vector `error` for which ``A @ error`` is at least the residual
    (rounding included) therefore bounds the error of `x` in every state.

    References
    ----------
    Berman and Plemmons, Nonnegative Matrices in the Mathematical Sciences, 1994, chapter 6.
    """
    for regeneration_state, solve in _iter_solvers(chain):
        solution = solve(rewards, _SOLUTION_TOLERANCE)
        if solution is None:
            continue
        residual = _bound_residual(chain, rewards, solution)
        error = solve(2 * residual, _ERROR_BOUND_TOLERANCE)
        if error is None or not _is_valid_error_bound(chain, regeneration_state, error, residual):
            continue
        row = chain.rates[[regeneration_state]]
        total = rewards[regeneration_state] + (row @ solution)[0]
        return total, (row @ error)[0] + (row.nnz + 2) * _MACHINE_EPSILON * total
    raise ConvergenceError(
        "cannot compute availability with limited repair crews: "
        f"the Markov chain of {chain.states:,} states did not converge"
    )


def _iter_solvers(chain: MarkovChain) -> Iterator[tuple[int, Solver]]:
    yield 0, _make_gauss_seidel_solver(chain)
    if chain.states <= _MAX_LU_STATES:
        yield _make_lu_solver(chain)


def _bound_residual(chain: MarkovChain, rewards: Columns, solution: Columns) -> Columns:
    """Return an upper bound on the residual of each state's equation."""
    exit_rates = chain.exit_rates[:, None]
    entries_per_row = np.diff(chain.rates.indptr)[:, None]
    rounding = 2 * (entries_per_row + 4) * _MACHINE_EPSILON * exit_rates * solution
    return np.asarray(np.abs(rewards + chain.rates @ solution - exit_rates * solution) + rounding)


def _is_valid_error_bound(
    chain: MarkovChain, regeneration_state: int, error: Columns, residual: Columns
) -> bool:
    exit_rates = chain.exit_rates[:, None]
    entries_per_row = np.diff(chain.rates.indptr)[:, None]
    product = exit_rates * error * (1 - 2 * (entries_per_row + 4) * _MACHINE_EPSILON) - chain.rates @ error
    product[regeneration_state] = residual[regeneration_state]
    return bool(np.isfinite(error).all() and (product >= residual).all())


def _make_gauss_seidel_solver(chain: MarkovChain) -> Solver:
    """Return an iterative solver, which converges quickly unless the crews are overloaded."""
    from meshlab.availability.crews.kernels.sweeps import sweep

    rates = chain.rates
    exit_rates = chain.exit_rates

    def solve(rewards: Columns, tolerance: float) -> Columns | None:
        solution = np.zeros_like(rewards)
        for _ in range(_MAX_SWEEPS):
            change = sweep(rates.indptr, rates.indices, rates.data, exit_rates, rewards, solution)
            if change <= tolerance:
                return solution
        return None

    return solve


def _make_lu_solver(chain: MarkovChain) -> tuple[int, Solver]:
    """Return a frequently visited regeneration state and a sparse LU solver for its cycles."""
    from scipy.sparse import csc_array, diags_array
    from scipy.sparse.linalg import splu

    # The truncation error is bounded by the time to return to the all-up state, so a truncated chain must
    # regenerate there.
    regeneration_state = 0 if chain.truncation_rates.any() else _find_frequent_state(chain)
    other_states = np.delete(np.arange(chain.states), regeneration_state)
    factors = splu(
        csc_array(diags_array(chain.exit_rates) - chain.rates)[other_states][:, other_states],
        permc_spec="MMD_AT_PLUS_A",
        diag_pivot_thresh=0.0,
        options={"SymmetricMode": True},
    )

    def solve(rewards: Columns, tolerance: float) -> Columns | None:
        solution = np.zeros_like(rewards)
        solution[other_states] = factors.solve(rewards[other_states])
        return solution

    return regeneration_state, solve


def _find_frequent_state(chain: MarkovChain) -> int:
    """Return the state in which a random walk spends the most time. Any state that is not rare would do."""
    row_starts = chain.rates.indptr.tolist()
    targets = chain.rates.indices.tolist()
    cumulative_rates = np.cumsum(chain.rates.data)
    exit_rates = chain.exit_rates.tolist()
    time_in_state = np.zeros(chain.states)
    state = 0
    for draw in np.random.default_rng(0).random(_RANDOM_WALK_STEPS).tolist():
        time_in_state[state] += 1 / exit_rates[state]
        begin = row_starts[state]
        end = row_starts[state + 1]
        preceding_total = cumulative_rates[begin - 1] if begin else 0.0
        offset = int(np.searchsorted(cumulative_rates[begin:end], preceding_total + draw * exit_rates[state]))
        state = targets[min(begin + offset, end - 1)]
    return int(time_in_state.argmax())
