"""What a chain's states add up to in the long run, each with an interval that is proven, not estimated."""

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

_DIRECT = 20_000  # states up to which the equations are also solved by elimination
_SWEEPS = 1_000
_SETTLED = 1e-13  # relative change by the last sweep
_ROUGH = 1e-6  # the same, for the bound on an error
_ROUNDING = 2.0**-52
_JUMPS = 20_000


class NotSolved(MeshlabError):
    """The equations of the chain could not be solved to a proven answer."""

    exit_code = 1


def between_visits(chain: Chain, values: Columns) -> tuple[Columns, Columns]:
    """Gives what rates of reward add up to between two visits of one state, and how far off that may be.

    Parameters
    ----------
    values
        Rewards for each second in a state: one row a state, one column each; none is negative.

    Notes
    -----
    In the long run a reward's share of the time is its sum over such a cycle, over the cycle's length. What is
    still to come from state s obeys ``exits[s] x[s] = values[s] + sum of rates[s, t] x[t]``. The matrix of these
    equations has an inverse without negative entries: so an `error` that the matrix takes to at least what `x`
    misses (rounding included) bounds the distance of `x` from the truth, in every state.

    References
    ----------
    Berman and Plemmons, Nonnegative Matrices in the Mathematical Sciences, 1994, chapter 6.
    """
    for home, solve in _solvers(chain):
        found = solve(values, _SETTLED)
        if found is None:
            continue
        missed = _missed(chain, values, found)
        error = solve(2 * missed, _ROUGH)
        if error is None or not _covers(chain, home, error, missed):
            continue
        row = chain.rates[[home]]
        total = values[home] + (row @ found)[0]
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
    """Gives at least how far each state's equation is from holding."""
    exits = chain.exits[:, None]
    entries = np.diff(chain.rates.indptr)[:, None]
    rounding = 2 * (entries + 4) * _ROUNDING * exits * found
    return np.asarray(np.abs(values + chain.rates @ found - exits * found) + rounding)


def _covers(chain: Chain, home: int, error: Columns, missed: Columns) -> bool:
    exits = chain.exits[:, None]
    entries = np.diff(chain.rates.indptr)[:, None]
    made = exits * error * (1 - 2 * (entries + 4) * _ROUNDING) - chain.rates @ error
    made[home] = missed[home]
    return bool(np.isfinite(error).all() and (made >= missed).all())


def _sweeping(chain: Chain) -> Solver:
    """Solves state by state, the ones near "all well" first; quick where crews are not overloaded."""
    from meshlab.availability.crews.kernels.sweeps import sweep

    rates = chain.rates
    exits = chain.exits

    def solve(values: Columns, settled: float) -> Columns | None:
        found = np.zeros_like(values)
        for _ in range(_SWEEPS):
            change = sweep(rates.indptr, rates.indices, rates.data, exits, values, found)
            if change <= settled:
                return found
        return None

    return solve


def _eliminating(chain: Chain) -> tuple[int, Solver]:
    """Solves by sparse elimination, for cycles of a state that is visited often."""
    from scipy.sparse import csc_array, diags_array
    from scipy.sparse.linalg import splu

    # What is left out is bounded by the way back to "all well": then that is home.
    home = 0 if chain.leaving.any() else _frequented(chain)
    kept = np.delete(np.arange(chain.states), home)
    factors = splu(
        csc_array(diags_array(chain.exits) - chain.rates)[kept][:, kept],
        permc_spec="MMD_AT_PLUS_A",
        diag_pivot_thresh=0.0,
        options={"SymmetricMode": True},
    )

    def solve(values: Columns, settled: float) -> Columns | None:
        found = np.zeros_like(values)
        found[kept] = factors.solve(values[kept])
        return found

    return home, solve


def _frequented(chain: Chain) -> int:
    """Gives the state in which a walk from "all well" spends most time; any that is not rare would do."""
    starts = chain.rates.indptr.tolist()
    targets = chain.rates.indices.tolist()
    ends = np.cumsum(chain.rates.data)
    exits = chain.exits.tolist()
    spent = np.zeros(chain.states)
    state = 0
    for draw in np.random.default_rng(0).random(_JUMPS).tolist():
        spent[state] += 1 / exits[state]
        begin = starts[state]
        end = starts[state + 1]
        before = ends[begin - 1] if begin else 0.0
        state = targets[
            min(begin + int(np.searchsorted(ends[begin:end], before + draw * exits[state])), end - 1)
        ]
    return int(spent.argmax())
