"""Choose the design to recommend, and find how often it stays the choice when the uncertain failure rates vary.

The promise is the availability and latency that the user requires. A draw is one Monte Carlo sample of the failure
rates. A level is the largest single loss that a chain survives; `simulate.verdict.table` defines it, and N+1.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from meshlab.capacity.explore.chains.scores import NO_WORSE, ScoredDesign, Scorer, Shortfall
from meshlab.simulate.availability.long_run import sample_chain_year
from meshlab.simulate.verdict.row import Status

if TYPE_CHECKING:
    from numpy.typing import NDArray

type Draws = dict[str, NDArray[np.float64]]

DRAWS = 600
MATERIAL = 0.05
"""A design wins a draw unless the choice for that draw is cheaper, or fails fewer requests, by more than this share."""
SETTLED = 0.95
"""A recommendation that wins this often needs no measurement."""
_PRICE_TIE_USD = 1.0
_MIN_EFFECT = 0.1
"""A smaller difference between two shares of wins could be sampling noise."""


class Figures(NamedTuple):
    """What the choice depends on. `failed` is the share of requests that fail.

    `shortfall` is the sum of the chains' `Shortfall`. A design `is_worse` than today's if any chain is, for any group.
    `usd` is the monthly bill, which the budget limits. `moving_usd` is the price of the move for each month.
    """

    usd: float
    failed: float
    p99_s: float
    keeps_promise: bool = True
    shortfall: int = 0
    is_worse: bool = False
    moving_usd: float = 0.0

    @property
    def total_usd(self) -> float:
        """The monthly price by which designs are compared, so that a saving must pay back within the horizon."""
        return self.usd + self.moving_usd


@dataclass(frozen=True)
class Certainty:
    """How often the recommendation wins against `rival_count` similar designs, and against which it loses most.

    `measurement` is the input that decides most. The design wins `wins_if_low` of the draws in which that is in the
    lowest third of its range, and `wins_if_high` of those in the highest. It is empty if no input decides.
    """

    wins: float
    rival_count: int
    runner_up: str = ""
    measurement: str = ""
    wins_if_low: float | None = None
    wins_if_high: float | None = None


def get_figures(design: ScoredDesign, today: ScoredDesign, scorer: Scorer) -> Figures:
    pairs = {chain: (score, today.chains[chain]) for chain, score in design.chains.items()}
    return Figures(
        usd=design.usd_per_month,
        failed=design.failed_fraction,
        p99_s=design.p99_s,
        keeps_promise=design.keeps_promise,
        shortfall=sum(scorer.find_shortfall(chain, new, old) for chain, (new, old) in pairs.items()),
        is_worse=any(
            new.is_less_reliable_than(old) or new.list_slower_groups(old) for new, old in pairs.values()
        ),
        moving_usd=design.moving_usd,
    )


def describe_rule(design: ScoredDesign, today: ScoredDesign, scorer: Scorer) -> str:
    """Return why `choose` chose a design. It claims only what is true of that design."""
    misses_requirement = get_figures(design, today, scorer).shortfall
    if scorer.has_promise:
        rule = "it is the cheapest that keeps the promise"
        return rule if misses_requirement else f"{rule} and makes no other chain worse"
    if scorer.has_limits:
        rule = "it fails the fewest requests within the budget"
        return rule if misses_requirement else f"{rule}, of those in which no chain survives less than today"
    if misses_requirement:
        return "it comes closest to N+1 capacity for every chain without making one worse"
    spare = "has N+1 capacity" if design.n_plus_one is Status.HOLDS else "may have N+1 capacity"
    return f"it is the cheapest that {spare}, keeps each chain's data, and makes no chain worse for any users"


def choose(designs: Sequence[Figures], budget: float, has_promise: bool) -> int | None:
    """Return the index of the design that `describe_rule` describes; None if none keeps the budget and the promise.

    Of designs that fail equally many requests, one that is no worse than today's wins.
    """
    allowed = [design for design in designs if design.keeps_promise and design.usd <= budget]
    if not allowed:
        return None
    least = min(design.shortfall for design in allowed)
    allowed = [design for design in allowed if design.shortfall == least]
    if has_promise or budget == math.inf:  # Otherwise, the whole budget may be spent.
        lowest_usd = min(design.total_usd for design in allowed)
        allowed = [design for design in allowed if design.total_usd <= lowest_usd + _PRICE_TIE_USD]
    fewest = min(design.failed for design in allowed)
    best = (design for design in allowed if design.failed <= fewest * NO_WORSE)
    return designs.index(min(best, key=lambda item: (item.is_worse, item.p99_s, round(item.total_usd))))


def assess_certainty(
    recommended: ScoredDesign,
    rivals: Sequence[ScoredDesign],
    today: ScoredDesign,
    scorer: Scorer,
    seed: int,
) -> Certainty:
    """Choose again for each draw of the failure rates. All designs get the same draws."""
    inputs: Draws = {}
    designs = (recommended, *rivals)
    today_failed = _draw_failed_shares(today, scorer, seed, inputs)
    draws = []
    for design in designs:
        failed = _draw_failed_shares(design, scorer, seed, inputs)
        draws.append(_list_figures(design, get_figures(design, today, scorer), failed, today_failed, scorer))
    wins = np.zeros(DRAWS, bool)
    defeats = dict.fromkeys((rival.name for rival in rivals), 0)
    for draw, figures in enumerate(zip(*draws, strict=True)):
        winner = choose(figures, scorer.budget, scorer.has_promise)
        wins[draw] = winner is not None and _is_as_good(figures[0], figures[winner])
        if winner and not wins[draw]:  # index 0 is the recommended design itself
            defeats[designs[winner].name] += 1
    share = float(wins.mean())
    runner_up = max(defeats, key=lambda name: defeats[name]) if any(defeats.values()) else ""
    splits = _split_wins(wins, inputs) if share < SETTLED else {}
    effects = {name: abs(if_low - if_high) for name, (if_low, if_high) in splits.items()}
    measurement = max(effects, key=effects.__getitem__, default="")
    if not measurement or effects[measurement] < _MIN_EFFECT:
        return Certainty(share, len(rivals), runner_up)
    wins_if_low, wins_if_high = splits[measurement]
    return Certainty(share, len(rivals), runner_up, measurement, wins_if_low, wins_if_high)


def _draw_failed_shares(design: ScoredDesign, scorer: Scorer, seed: int, inputs: Draws) -> Draws:
    """Return each chain's failed share in each draw, and add the draws of its inputs to `inputs`."""
    topology = scorer.prepare(design.topology)
    shares = {}
    for chain, score in design.chains.items():
        draws = sample_chain_year(topology, chain, score.year, DRAWS, seed)
        inputs |= draws.inputs
        shares[chain] = draws.failed_fractions
    return shares


def _list_figures(
    design: ScoredDesign, usual: Figures, shares: Draws, today_shares: Draws, scorer: Scorer
) -> list[Figures]:
    """Return a design's figures in each draw of its chains' failed shares."""
    failed, keeps_promise = np.zeros(DRAWS), np.ones(DRAWS, bool)
    shortfall = np.full(DRAWS, usual.shortfall)
    for chain, score in design.chains.items():
        failed += scorer.weights[chain] * shares[chain]
        keeps_promise &= shares[chain] <= scorer.get_max_failed(chain)
        keeps_promise &= scorer.is_fast_enough(chain, score.year)
        if not scorer.has_limits:
            shortfall[shares[chain] > today_shares[chain] * NO_WORSE] += Shortfall.WORSE
    rows = zip(failed.tolist(), keeps_promise.tolist(), shortfall.tolist(), strict=True)
    return [
        usual._replace(failed=share, keeps_promise=kept, shortfall=missed) for share, kept, missed in rows
    ]


def _is_as_good(design: Figures, winner: Figures) -> bool:
    """Return whether a design keeps the promise, and is close to the winner in failed requests and in price."""
    is_as_reliable = design.failed <= winner.failed * (1 + MATERIAL)
    return design.keeps_promise and is_as_reliable and design.total_usd <= winner.total_usd * (1 + MATERIAL)


def _split_wins(
    wins: NDArray[np.bool_], inputs: Mapping[str, NDArray[np.float64]]
) -> dict[str, tuple[float, float]]:
    """Return the shares of wins in the lowest and in the highest third of each input that varies."""
    shares = {}
    for name, values in inputs.items():
        if np.ptp(values):
            lowest, _, highest = np.array_split(wins[np.argsort(values, kind="stable")], 3)
            shares[name] = float(lowest.mean()), float(highest.mean())
    return shares
