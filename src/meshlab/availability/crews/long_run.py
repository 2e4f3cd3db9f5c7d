"""Steady-state rewards of a Markov chain, with rigorous error bounds."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

import numpy as np

from meshlab.availability.crews.states import Chain
from meshlab.model.errors import MeshlabError

if TYPE_CHECKING:
    from numpy.typing import NDArray

    Columns = NDArray[np.float64]
    Solver = Callable[[Columns, float], Columns | None]

_DIRECT = 20_000  # largest chain for which LU factorization is the fallback
_SWEEPS = 1_000
_SETTLED = 1e-13  # relative change in the last sweep
_ROUGH = 1e-6
_ROUNDING = 2.0**-52
_JUMPS = 20_000


class NotSolved(MeshlabError):
    """The chain's equations could not be solved with a verified error bound."""

    exit_code = 1


def between_visits(chain: Chain, values: Columns) -> tuple[Columns, Columns]:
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
    for regeneration_state, solve in _solvers(chain):
        solution = solve(values, _SETTLED)
        if solution is None:
            continue
        residual = _missed(chain, values, solution)
        error = solve(2 * residual, _ROUGH)
        if error is None or not _covers(chain, regeneration_state, error, residual):
            continue
        row = chain.rates[[regeneration_state]]
        total = values[regeneration_state] + (row @ solution)[0]
        return total, (row @ error)[0] + (row.nnz + 2) * _ROUNDING * total
    raise NotSolved(
        "cannot compute availability with limited repair crews: "
        f"the Markov chain of {chain.states:,} states did not converge"
    )


def _solvers(chain: Chain) -> Iterator[tuple[int, Solver]]:
    yield 0, _sweeping(chain)
    if chain.states <= _DIRECT:
        yield _eliminating(chain)


def _missed(chain: Chain, values: Columns, found: Columns) -> Columns:
    """Return an upper bound on the residual of each state's equation."""
    exits = chain.exits[:, None]
    entries = np.diff(chain.rates.indptr)[:, None]
    rounding = 2 * (entries + 4) * _ROUNDING * exits * found
    return np.asarray(np.abs(values + chain.rates @ found - exits * found) + rounding)


def _covers(chain: Chain, home: int, error: Columns, missed: Columns) -> bool:
    exits = chain.exits[:, None]
    entries = np.diff(chain.rates.indptr)[:, None]
    product = exits * error * (1 - 2 * (entries + 4) * _ROUNDING) - chain.rates @ error
    product[home] = missed[home]
    return bool(np.isfinite(error).all() and (product >= missed).all())


def _sweeping(chain: Chain) -> Solver:
    """Return an iterative solver, which converges quickly unless the crews are overloaded."""
    from meshlab.availability.crews.kernels.sweeps import sweep

    rates = chain.rates
    exits = chain.exits

    def solve(values: Columns, settled: float) -> Columns | None:
        solution = np.zeros_like(values)
        for _ in range(_SWEEPS):
            change = sweep(rates.indptr, rates.indices, rates.data, exits, values, solution)
            if change <= settled:
                return solution
        return None

    return solve


def _eliminating(chain: Chain) -> tuple[int, Solver]:
    """Return a frequently visited regeneration state and a sparse LU solver for its cycles."""
    from scipy.sparse import csc_array, diags_array
    from scipy.sparse.linalg import splu

    # The truncation error is bounded by the time to return to the all-up state, so a truncated chain must
    # regenerate there.
    regeneration_state = 0 if chain.leaving.any() else _frequented(chain)
    other_states = np.delete(np.arange(chain.states), regeneration_state)
    factors = splu(
        csc_array(diags_array(chain.exits) - chain.rates)[other_states][:, other_states],
        permc_spec="MMD_AT_PLUS_A",
        diag_pivot_thresh=0.0,
        options={"SymmetricMode": True},
    )

    def solve(values: Columns, settled: float) -> Columns | None:
        solution = np.zeros_like(values)
        solution[other_states] = factors.solve(values[other_states])
        return solution

    return regeneration_state, solve


def _frequented(chain: Chain) -> int:
    """Return the state in which a random walk spends the most time. Any state that is not rare would do."""
    starts = chain.rates.indptr.tolist()
    targets = chain.rates.indices.tolist()
    cumulative_rates = np.cumsum(chain.rates.data)
    exits = chain.exits.tolist()
    time_in_state = np.zeros(chain.states)
    state = 0
    for draw in np.random.default_rng(0).random(_JUMPS).tolist():
        time_in_state[state] += 1 / exits[state]
        begin = starts[state]
        end = starts[state + 1]
        before = cumulative_rates[begin - 1] if begin else 0.0
        offset = int(np.searchsorted(cumulative_rates[begin:end], before + draw * exits[state]))
        state = targets[min(begin + offset, end - 1)]
    return int(time_in_state.argmax())
