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

from meshlab.capacity.explore.chains.scores import NO_WORSE, ScoredDesign, Scorer, is_slower
from meshlab.simulate.availability.long_run import sample_chain_year

if TYPE_CHECKING:
    from numpy.typing import NDArray

DRAWS = 600
MATERIAL = 0.05
"""A design wins a draw unless the choice for that draw is cheaper, or fails fewer requests, by more than this share."""
SETTLED = 0.95
"""A recommendation that wins this often needs no measurement."""
_PRICE_TIE = 1.01
"""Prices, and failed requests, that are within these factors count as equal."""
_MIN_EFFECT = 0.1
"""A smaller difference between two shares of wins could be sampling noise."""


class Figures(NamedTuple):
    """What the choice depends on. `failed` is the share of requests that fail, and a group is a group of users."""

    usd: float
    failed: float
    p99_s: float
    has_n_plus_one: bool
    keeps_promise: bool
    p99_by_group: Mapping[str, float]
    keeps_levels: bool = True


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


def get_figures(design: ScoredDesign) -> Figures:
    return Figures(
        usd=design.usd_per_month,
        failed=design.failed_fraction,
        p99_s=design.p99_s,
        has_n_plus_one=design.has_n_plus_one,
        keeps_promise=design.keeps_promise,
        p99_by_group=design.p99_by_group,
        keeps_levels=design.keeps_levels,
    )


def describe_rule(budget: float, has_promise: bool) -> str:
    """Return the rule of `choose`, as what is true of the chosen design."""
    if has_promise:
        return "it is the cheapest that keeps the promise and makes no other chain worse"
    if budget < math.inf:
        return "it fails the fewest requests within the budget"
    return "it is the cheapest on the frontier that has N+1 capacity and is no worse than the current design"


def choose(designs: Sequence[Figures], today: Figures, budget: float, has_promise: bool) -> int | None:
    """Return the index of the design that `describe_rule` describes; None if none keeps the budget and the promise.

    Without either, and without a design that has N+1 capacity, it is the one that fails the fewest requests.
    Of designs that fail equally many, one that slows no group of users wins.
    """
    allowed = [design for design in designs if design.keeps_promise and design.usd <= budget]
    allowed = [design for design in allowed if not any(_beats(other, design) for other in allowed)]
    if not allowed:
        return None
    if has_promise:
        sufficient = allowed
    elif budget == math.inf:
        sufficient = _select_no_worse(allowed, today)
    else:
        sufficient = []  # the whole budget may be spent
    if sufficient:
        lowest_usd = min(design.usd for design in sufficient)
        allowed = [design for design in sufficient if design.usd <= lowest_usd * _PRICE_TIE]
    fewest = min(design.failed for design in allowed)
    best = (design for design in allowed if design.failed <= fewest * NO_WORSE)
    return designs.index(min(best, key=lambda d: (_slows_a_group(d, today), d.p99_s, d.usd)))


def _select_no_worse(designs: Sequence[Figures], today: Figures) -> list[Figures]:
    """Return the designs with N+1 capacity that are as reliable and as fast as today's, if possible for each group."""
    no_worse = []
    for design in designs:
        is_as_reliable = design.keeps_levels and design.failed <= today.failed * NO_WORSE
        is_as_fast = not is_slower(design.p99_s, today.p99_s)
        if design.has_n_plus_one and is_as_reliable and is_as_fast:
            no_worse.append(design)
    return [design for design in no_worse if not _slows_a_group(design, today)] or no_worse


def _slows_a_group(design: Figures, today: Figures) -> bool:
    groups = design.p99_by_group.items()
    return any(is_slower(p99_s, today.p99_by_group[group]) for group, p99_s in groups)


def _beats(design: Figures, other: Figures) -> bool:
    values, other_values = (
        (item.usd, item.failed, item.p99_s, not item.keeps_levels) for item in (design, other)
    )
    return values != other_values and all(a <= b for a, b in zip(values, other_values, strict=True))


def assess_certainty(
    recommended: ScoredDesign,
    rivals: Sequence[ScoredDesign],
    today: ScoredDesign,
    scorer: Scorer,
    budget: float,
    seed: int,
) -> Certainty:
    """Choose again for each draw of the failure rates. All designs get the same draws."""
    inputs: dict[str, NDArray[np.float64]] = {}
    designs = (recommended, *rivals)
    today_draws, *draws = (_draw_figures(design, scorer, seed, inputs) for design in (today, *designs))
    wins = np.zeros(DRAWS, bool)
    defeats = dict.fromkeys((rival.name for rival in rivals), 0)
    for draw, figures in enumerate(zip(*draws, strict=True)):
        winner = choose(figures, today_draws[draw], budget, scorer.has_promise)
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


def _draw_figures(
    design: ScoredDesign, scorer: Scorer, seed: int, inputs: dict[str, NDArray[np.float64]]
) -> list[Figures]:
    """Return a design's figures in each draw, and add the draws of its inputs to `inputs`."""
    topology = scorer.prepare(design.topology)
    failed, keeps_promise = np.zeros(DRAWS), np.ones(DRAWS, bool)
    for chain, score in design.chains.items():
        draws = sample_chain_year(topology, chain, score.year, DRAWS, seed)
        inputs |= draws.inputs
        failed += scorer.weights[chain] * draws.failed_fractions
        keeps_promise &= draws.failed_fractions <= scorer.get_max_failed(chain)
        keeps_promise &= scorer.is_fast_enough(chain, score.year)
    usual = get_figures(design)
    pairs = zip(failed.tolist(), keeps_promise.tolist(), strict=True)
    return [usual._replace(failed=share, keeps_promise=is_kept) for share, is_kept in pairs]


def _is_as_good(design: Figures, winner: Figures) -> bool:
    """Return whether a design keeps the promise, and is close to the winner in failed requests and in price."""
    is_as_reliable = design.failed <= winner.failed * (1 + MATERIAL)
    return design.keeps_promise and is_as_reliable and design.usd <= winner.usd * (1 + MATERIAL)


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
