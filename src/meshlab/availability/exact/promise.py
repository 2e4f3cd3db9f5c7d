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

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import islice
from typing import TYPE_CHECKING, Any

import numpy as np

from meshlab.availability.diagrams.compiler import CompiledCircuit
from meshlab.availability.diagrams.cut_sets import CutSets
from meshlab.availability.exact.evaluate import evaluate_probabilities
from meshlab.availability.trees.durations import Persistence
from meshlab.model.units import UNITS

if TYPE_CHECKING:
    from numpy.typing import NDArray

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
    p_down, draws
        The unavailability of each event of the compiled circuit, and a row of samples of it.
    persistences
        How long each event lasts.
    """
    diagrams = cut_sets.compiled
    budget_s = max(compute_budget(objective), _MIN_BUDGET_S)
    # The budget lies halfway between two steps, so rounding a sum to whole steps has no bias.
    step_s = budget_s / (_STEPS + 0.5)
    # The last time is so short that it measures the rate of all outages.
    times = np.append(np.arange(_STEPS + 2) * step_s, _MIN_BUDGET_S)
    persistence = np.array([compute(times) for compute in persistences]).reshape(-1, times.size)
    scenarios = (p_down, *_select_draws(diagrams, draws, persistence[:, _STEPS]))
    totals = [evaluate_probabilities(diagrams, scenario[:, None] * persistence) for scenario in scenarios]

    ranked = cut_sets.most_probable_first(dict(zip(diagrams.events, p_down.tolist(), strict=True)))
    candidates = [c for c in islice(ranked, _CANDIDATE_CAUSES) if c.probability and c.events]
    rows = {event: row for row, event in enumerate(diagrams.events)}
    parts = [
        c.probability * persistence[[rows[event] for event in c.events]].prod(axis=0) for c in candidates
    ]

    point, low, high, *misses = _compute_misses(
        np.array([*totals, *parts])[:, :-1], budget_s, step_s
    ).tolist()
    causes = [
        MissCause(cut_set.events, miss, float(part[0] - part[-1]) / _MIN_BUDGET_S * UNITS["duration"]["y"])
        for cut_set, part, miss in zip(candidates, parts, misses, strict=True)
    ]
    causes.sort(key=lambda cause: -cause.miss_probability)
    return Promise(objective, point, (min(low, point), max(high, point)), tuple(causes[:_MAX_CAUSES]))


def _select_draws(
    diagrams: CompiledCircuit, draws: NDArray[np.float64], persistence: NDArray[np.float64]
) -> Sequence[NDArray[np.float64]]:
    """Return the samples at the 5th and 95th percentile of the downtime, counting each outage up to the budget."""
    excess = evaluate_probabilities(diagrams, draws * persistence[:, None])
    order = np.argsort(evaluate_probabilities(diagrams, draws) - excess, kind="stable")
    return [draws[:, order[int(share * order.size)]] for share in (0.05, 0.95)]


def _compute_misses(lasting: NDArray[np.float64], budget_s: float, step_s: float) -> NDArray[np.float64]:
    """Return the probability of exceeding the budget for each row of `lasting`, which has G at each step."""
    p_up = 1 - lasting[:, :1]
    # Column k is the expected number of outages that take more than k steps. Their total duration is exact.
    longer = -np.diff(lasting) / step_s * (MONTH_S - budget_s) / np.maximum(p_up, np.finfo(float).eps)
    steps_by_length = -np.diff(longer) * np.arange(1, _STEPS + 1)
    p_total = np.zeros_like(longer)
    p_total[:, 0] = np.exp(-longer[:, 0])
    for k in range(1, _STEPS + 1):
        p_total[:, k] = (steps_by_length[:, :k] * p_total[:, k - 1 :: -1]).sum(axis=1) / k
    # After k steps of new outages, the one in progress at the start may take the remaining steps and a half.
    p_first_fits = 1 - (lasting[:, :-1] + lasting[:, 1:])[:, ::-1] / 2
    misses: NDArray[np.float64] = np.clip(1 - (p_total * p_first_fits).sum(axis=1), 0.0, 1.0)
    return misses
