"""Combine the attempts of requests, first tries and retries, into the outcomes of whole requests.

A request fails only if all its attempts do, and counts at the time of the first. A `Step` is an interval with one
`Attempt` for each group of callers (origin): the share `quick` fails at once, and the share `late` times out. If a step
has a `cycle`, it stands for those steps repeating for ever.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import TYPE_CHECKING, NamedTuple

from meshlab.simulate.requests.attempts import Attempt, Outcome, Outcomes

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.model.chains.request_settings import CallerSettings
    from meshlab.simulate.requests.routes import Routing
    from meshlab.simulate.requests.steps import Step

BACKOFF_S = 0.15
"""The wait before a caller's first retry. It doubles with each further one, as in viem."""
_CUTS_PER_TIMEOUT = 4
_NEGLIGIBLE_SHARE = 1e-9


class Period(NamedTuple):
    """The requests that start between two times. `step` has their first attempts.

    `lost` has, for each origin, the chance that all retries of a failed first attempt fail too. It is empty if they
    find the same step.
    """

    start_s: float
    end_s: float
    step: Step
    lost: tuple[float, ...] = ()

    @property
    def routing(self) -> Routing:
        return self.step.routing

    @property
    def seconds(self) -> float:
        return self.end_s - self.start_s


def list_outcomes(step: Step, lost: tuple[float, ...], callers: CallerSettings) -> Outcomes:
    """Return what happens to the requests of a `Period`."""
    shares: dict[Outcome, float] = defaultdict(float)
    if step.cycle:
        for outcome, share in _iter_cycle(step.cycle, callers):
            shares[outcome] += share
    else:
        for attempt in step.attempts:
            all_retries_fail = lost[attempt.origin] if lost else _get_failing(attempt) ** callers.retries
            for outcome, share in attempt.outcomes.items():
                shares[outcome] += share * (all_retries_fail if outcome.failure else 1.0)
            for outcome, share in _iter_retried(attempt, callers):
                shares[outcome] += share * _get_failing(attempt) * (1 - all_retries_fail)
    # Rounding removes the error of floating-point sums, so that equal states are recognised.
    return tuple(
        (outcome, float(f"{share:.12g}")) for outcome, share in shares.items() if share > _NEGLIGIBLE_SHARE
    )


def _get_failing(attempt: Attempt) -> float:
    return min(attempt.quick + attempt.late, 1.0)


def _iter_cycle(cycle: tuple[Step, ...], callers: CallerSettings) -> Iterator[tuple[Outcome, float]]:
    """Yield the outcomes of steps that repeat for ever. The retries of the last ones fall into the next rounds."""
    cycle_s = sum(step.seconds for step in cycle)
    periods, start_s = [], 0.0
    rounds = 1 + math.ceil(callers.retries * callers.timeout_s / cycle_s)
    for step in cycle * rounds:
        periods.append(Period(start_s, start_s + step.seconds, step))
        start_s += step.seconds
    first_round_s = periods[len(cycle) - 1].end_s
    for period in look_ahead(periods, callers):
        if period.start_s < first_round_s:
            for outcome, share in list_outcomes(period.step, period.lost, callers):
                yield outcome, share * period.seconds / cycle_s


def _iter_retried(attempt: Attempt, callers: CallerSettings) -> Iterator[tuple[Outcome, float]]:
    """Yield an outcome for each retry, with its share of the requests that retries save.

    A retry is served like most first attempts, but after the time that the failures and their backoff took.
    """
    failing = _get_failing(attempt)
    if not (failing and callers.retries):
        return
    served = [outcome for outcome in attempt.outcomes if not outcome.failure]
    usual = max(served, key=attempt.outcomes.__getitem__, default=Outcome(attempt.origin))
    failure_s = callers.timeout_s if attempt.late > attempt.quick else 0.0
    weights = [failing**number for number in range(callers.retries)]
    for failures, weight in enumerate(weights, 1):
        earlier_s = failures * failure_s + BACKOFF_S * (2**failures - 1)
        yield usual._replace(earlier_s=earlier_s), weight / sum(weights)


def look_ahead(periods: Sequence[Period], callers: CallerSettings) -> list[Period]:
    """Return consecutive periods with their `lost`, since a retry finds the state of a later time."""
    import numpy as np

    if not callers.retries or len(periods) == 1:
        return list(periods)
    parts = [part for period in periods for part in _cut(period, callers)]
    bounds = np.array([parts[0].start_s, *(part.end_s for part in parts)])
    lost = []
    for origin in range(len(parts[0].step.attempts)):
        quick, late = np.array([_get_shares(part.step, origin) for part in parts]).T
        # Going back from the last attempt, this is the chance that it and all later ones fail.
        chance = quick + late
        for number in reversed(range(callers.retries)):
            backoff_s = BACKOFF_S * 2**number
            after_quick = _average_later(bounds, chance, backoff_s)
            after_late = _average_later(bounds, chance, backoff_s + callers.timeout_s)
            chance = quick * after_quick + late * after_late
        given_first_failure = chance / np.maximum(quick + late, 1e-300)
        lost.append(np.clip(given_first_failure, 0, 1).round(8).tolist())
    return [
        part if part.step.cycle else part._replace(lost=chances)
        for part, chances in zip(parts, zip(*lost, strict=True), strict=True)
    ]


def _get_shares(step: Step, origin: int) -> tuple[float, float]:
    """Return the shares of an origin's attempts that fail at once and that time out, on average."""
    if not step.cycle:
        return step.attempts[origin].quick, step.attempts[origin].late
    cycle_s = sum(part.seconds for part in step.cycle)
    quick = sum(part.attempts[origin].quick * part.seconds for part in step.cycle)
    late = sum(part.attempts[origin].late * part.seconds for part in step.cycle)
    return quick / cycle_s, late / cycle_s


def _cut(period: Period, callers: CallerSettings) -> list[Period]:
    """Split the end of a long period, where the retries of its failed attempts reach into the next one."""
    attempts = period.step.attempts
    total_backoff_s = BACKOFF_S * (2**callers.retries - 1)
    # How long after its first attempt a request can make a retry.
    reaches_s = [total_backoff_s] if any(map(_get_failing, attempts)) else []
    if any(attempt.late for attempt in attempts):
        numbers = range(1, _CUTS_PER_TIMEOUT * callers.retries + 1)
        reaches_s += [total_backoff_s + callers.timeout_s * number / _CUTS_PER_TIMEOUT for number in numbers]
    # A short step of a change is left whole.
    if period.seconds < callers.timeout_s / _CUTS_PER_TIMEOUT and math.isfinite(period.step.seconds):
        return [period]
    cuts = [period.end_s - reach_s for reach_s in reversed(reaches_s) if reach_s < period.seconds - 1e-3]
    return [period._replace(start_s=a, end_s=b) for a, b in pairwise([period.start_s, *cuts, period.end_s])]


def _average_later(
    bounds: NDArray[np.float64], values: NDArray[np.float64], shift_s: float
) -> NDArray[np.float64]:
    """Return the mean of a step function over each of its steps, moved by some seconds. The last value goes on."""
    import numpy as np

    longer = np.append(bounds, bounds[-1] + shift_s)
    integral = np.concatenate(([0.0], np.cumsum(np.append(values, values[-1]) * np.diff(longer))))
    return np.asarray(np.diff(np.interp(bounds + shift_s, longer, integral)) / np.diff(bounds))
