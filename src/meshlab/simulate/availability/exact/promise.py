"""The probability that a service misses a monthly availability objective, and the failures that cause it.

Let G(t) be the probability that the service is down and that one of its failed cut sets lasts for t more seconds.
This is the fault tree's probability when each event's unavailability is multiplied by its persistence (see
`trees.durations`). G(0) is the unavailability, and -G'(t) is the rate of outages that last longer than t.

A month of T seconds with a downtime budget b meets the objective if the outage in progress at its start, and those
that begin in the first T - b seconds of uptime, add up to at most b. This is exact for one component. For several,
outages are taken to begin as a Poisson process, which holds while each cut set is rarely down.

References
----------
Takács, On certain sojourn time problems in the theory of stochastic processes, Acta Math. Acad. Sci. Hung. 8, 1957.
Panjer, Recursive evaluation of a family of compound distributions, ASTIN Bulletin 12, 1981.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Any

import numpy as np
from numpy.typing import NDArray

from meshlab.base.units import UNITS
from meshlab.simulate.availability.diagrams.compiler import CompiledCircuit
from meshlab.simulate.availability.diagrams.cut_sets import CutSets
from meshlab.simulate.availability.exact.evaluate import evaluate_probabilities
from meshlab.simulate.availability.trees.durations import Persistence

MONTH_S = UNITS["duration"]["mo"]
_STEPS = 200
"""Downtime is counted in this many parts of the budget."""
_MIN_BUDGET_S = 0.01
"""Every outage exceeds this. Smaller steps would be lost in rounding."""
_CANDIDATE_CAUSES = 40
_MAX_CAUSES = 10


@dataclass(frozen=True)
class MissCause:
    """A minimal cut set, how often it occurs, and the probability that its outages alone miss the objective."""

    events: tuple[str, ...]
    miss_probability: float
    outages_per_year: float


@dataclass(frozen=True)
class Promise:
    """The probability that a service's availability in one month is below `objective`.

    `interval` is the 90 % interval that uncertain failure rates give it. `causes` has the largest first.
    """

    objective: float
    miss_probability: float
    interval: tuple[float, float]
    causes: tuple[MissCause, ...]

    def to_dict(self) -> dict[str, Any]:
        return {
            "monthly_miss_probability": self.miss_probability,
            "monthly_miss_interval": list(self.interval),
            "monthly_miss_causes": [
                {
                    "events": list(cause.events),
                    "monthly_miss_probability": cause.miss_probability,
                    "outages_per_year": cause.outages_per_year,
                }
                for cause in self.causes
            ],
        }


def compute_budget(objective: float) -> float:
    """Return the seconds of downtime that an objective allows in a month of average length."""
    return (1 - objective) * MONTH_S


def analyse_promise(
    cut_sets: CutSets,
    p_down: NDArray[np.float64],
    draws: NDArray[np.float64],
    persistences: Sequence[Persistence],
    objective: float,
) -> Promise:
    """Return the probability of missing an objective.

    Parameters
    ----------
    p_down
        The unavailability of each event of the compiled circuit.
    draws
        Samples of those unavailabilities, indexed by [event, sample].
    persistences
        How long each event lasts.
    objective
        The share of a month in which the service must be up, such as 0.999.
    """
    diagrams = cut_sets.compiled
    budget_s = max(compute_budget(objective), _MIN_BUDGET_S)
    # The budget lies halfway between two steps, so rounding a sum to whole steps has no bias.
    step_s = budget_s / (_STEPS + 0.5)
    # G is needed at each step up to the first beyond the budget. One more time, a very short one, gives G'(0).
    times = np.append(np.arange(_STEPS + 2) * step_s, _MIN_BUDGET_S)
    persistence = np.array([compute(times) for compute in persistences]).reshape(
        -1, times.size
    )  # [event, time]

    # G of the whole service, for the expected unavailabilities and for each end of the interval.
    low_draw, high_draw = _select_draws(diagrams, draws, persistence[:, _STEPS])
    service_curves = [
        evaluate_probabilities(diagrams, unavailability[:, None] * persistence)
        for unavailability in (p_down, low_draw, high_draw)
    ]

    # G of each likely cut set by itself: it is down, and each of its events lasts for t more seconds.
    ranked = cut_sets.most_probable_first(dict(zip(diagrams.events, p_down.tolist(), strict=True)))
    candidates = [
        cut_set for cut_set in islice(ranked, _CANDIDATE_CAUSES) if cut_set.probability and cut_set.events
    ]
    row_by_event = {event: row for row, event in enumerate(diagrams.events)}
    cut_set_curves = []
    for cut_set in candidates:
        rows = [row_by_event[event] for event in cut_set.events]
        cut_set_curves.append(cut_set.probability * persistence[rows].prod(axis=0))

    curves_by_step = np.array([*service_curves, *cut_set_curves])[:, :-1]  # without the short time
    point, low, high, *cut_set_misses = _compute_misses(curves_by_step, budget_s, step_s).tolist()
    causes = [
        MissCause(cut_set.events, miss, _compute_outages_per_year(curve))
        for cut_set, curve, miss in zip(candidates, cut_set_curves, cut_set_misses, strict=True)
    ]
    causes.sort(key=lambda cause: -cause.miss_probability)
    return Promise(objective, point, (min(low, point), max(high, point)), tuple(causes[:_MAX_CAUSES]))


def _compute_outages_per_year(curve: NDArray[np.float64]) -> float:
    """Return the rate of all outages, -G'(0) = (G(0) - G(e)) / e. The curve's last time is e = `_MIN_BUDGET_S`."""
    return float(curve[0] - curve[-1]) / _MIN_BUDGET_S * UNITS["duration"]["y"]


def _select_draws(
    diagrams: CompiledCircuit, draws: NDArray[np.float64], budget_persistence: NDArray[np.float64]
) -> Sequence[NDArray[np.float64]]:
    """Return the samples at the 5th and 95th percentile of the downtime, counting each outage up to the budget.

    That downtime is G(0) - G(b). An outage misses the objective once it exceeds b, so the rest of it must not count.
    """
    unavailability = evaluate_probabilities(diagrams, draws)
    beyond_budget = evaluate_probabilities(diagrams, draws * budget_persistence[:, None])
    order = np.argsort(unavailability - beyond_budget, kind="stable")
    return [draws[:, order[int(share * order.size)]] for share in (0.05, 0.95)]


def _compute_misses(curves: NDArray[np.float64], budget_s: float, step_s: float) -> NDArray[np.float64]:
    """Return the probability of exceeding the budget for each row of `curves`.

    Notes
    -----
    With the step h and N = `_STEPS`, the budget is b = (N + 1/2) h. Column k of `curves` is G(k h), for k = 0 to N + 1.
    The month meets the objective if its new outages take k <= N steps, and the outage in progress at its start ends
    within the rest of the budget::

        P(miss) = 1 - sum(P[k] * (1 - G((N - k + 1/2) h)) for k = 0 to N)

    P[k] follows from L[k], the expected number of new outages that take more than k steps. L is the rate -G', per
    second of uptime, times the T - b seconds in which an outage can begin::

        L[k] = (G(k h) - G((k + 1) h)) / h * (T - b) / (1 - G(0))

    Averaging -G' over a step rounds each duration up or down to whole steps, and keeps the mean downtime exact.
    """
    p_up = np.maximum(1 - curves[:, :1], np.finfo(float).eps)
    longer_counts = -np.diff(curves) / step_s * (MONTH_S - budget_s) / p_up
    p_new_steps = _compute_total_steps(longer_counts)

    at_half_steps = (curves[:, :-1] + curves[:, 1:]) / 2  # Column k is G((k + 1/2) h).
    p_first_fits = 1 - at_half_steps[:, ::-1]
    p_met = (p_new_steps * p_first_fits).sum(axis=1)
    misses: NDArray[np.float64] = np.clip(1 - p_met, 0.0, 1.0)
    return misses


def _compute_total_steps(longer_counts: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return P[k], the probability that the new outages take k steps in total, for each row L of `longer_counts`.

    Notes
    -----
    The expected number of outages of exactly j steps is n[j] = L[j - 1] - L[j]. Their total is a compound Poisson sum,
    for which Panjer's recursion is::

        P[0] = exp(-L[0])
        P[k] = sum(j * n[j] * P[k - j] for j = 1 to k) / k
    """
    weights = -np.diff(longer_counts) * np.arange(1, _STEPS + 1)  # Column j - 1 is j * n[j].
    p_total = np.zeros_like(longer_counts)
    p_total[:, 0] = np.exp(-longer_counts[:, 0])
    for k in range(1, _STEPS + 1):
        p_remainder = p_total[:, k - 1 :: -1]  # P[k - j] for j = 1 to k
        p_total[:, k] = (weights[:, :k] * p_remainder).sum(axis=1) / k
    return p_total
