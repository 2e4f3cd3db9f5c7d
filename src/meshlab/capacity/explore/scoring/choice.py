"""Choose the design to recommend, and find how often it stays the choice when the uncertain inputs vary.

The promise is the availability and latency that the user requires. A draw is one Monte Carlo sample of the
inputs. A level is the largest single loss that a chain survives; `simulate.verdict.table` defines it, and N+1.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from meshlab.capacity.explore.measures import NEGLIGIBLE_DOWNTIME, is_worse
from meshlab.capacity.explore.scoring.scores import NO_WORSE, ScoredDesign, Scorer, Shortfall
from meshlab.simulate.availability.uncertain_inputs import Draws, InputSampler, Measurement
from meshlab.simulate.verdict.row import Status

DRAWS = 1_500
MATERIAL = 0.05
"""A design wins a draw unless the choice for that draw is cheaper, or fails fewer requests, by more than this share."""
SETTLED = 0.95
"""A recommendation that wins this often needs no measurement."""
_PRICE_TIE_USD = 1.0
_MIN_EFFECT = 0.1
"""A smaller difference between two shares of wins could be sampling noise."""


class Figures(NamedTuple):
    """The figures of one design that `choose` compares. `failed` is the share of requests that fail.

    `shortfall` is the sum of the `Shortfall` of the chains and the other services, and `downtime` the sum of these
    services' unavailabilities. A design `is_worse` than today's if any of them is, for any group of users.
    `usd` is the monthly bill, which the budget limits. `moving_usd` is the price of the move for each month.
    """

    usd: float
    failed: float
    p99_s: float
    keeps_promise: bool = True
    shortfall: int = 0
    is_worse: bool = False
    moving_usd: float = 0.0
    downtime: float = 0.0

    @property
    def total_usd(self) -> float:
        """The monthly price by which designs are compared, so that a saving must pay back within the horizon."""
        return self.usd + self.moving_usd


@dataclass(frozen=True)
class Certainty:
    """How often the recommendation wins against `rival_count` similar designs, and against which it loses most.

    `gains` is the share of the draws in which it fails materially fewer requests than the current design.
    `measurement` is the measurable input that decides most, and `advice` says how to measure it. Both are empty if none
    decides. The design wins `wins_if_low` of the draws in which that is in the lowest third of its range, and
    `wins_if_high` of those in the highest. If it wins anyway, these two count the draws in which it gains.
    """

    wins: float
    gains: float
    rival_count: int
    runner_up: str = ""
    measurement: str = ""
    advice: str = ""
    wins_if_low: float | None = None
    wins_if_high: float | None = None


def get_figures(design: ScoredDesign, today: ScoredDesign, scorer: Scorer) -> Figures:
    pairs = {chain: (score, today.chains[chain]) for chain, score in design.chains.items()}
    shortfall = sum(scorer.find_shortfall(chain, new, old) for chain, (new, old) in pairs.items())
    sacrificed = scorer.list_sacrificed_services(design, today)
    worsens_a_chain = any(
        new.is_less_reliable_than(old) or new.list_slower_groups(old) for new, old in pairs.values()
    )
    return Figures(
        usd=design.usd_per_month,
        failed=max(design.failed_fraction, NEGLIGIBLE_DOWNTIME),
        p99_s=design.p99_s,
        keeps_promise=design.keeps_promise,
        shortfall=shortfall + len(sacrificed) * Shortfall.WORSE,
        is_worse=worsens_a_chain or bool(sacrificed),
        moving_usd=design.moving_usd,
        downtime=sum(design.downtimes.values()),
    )


def describe_rule(design: ScoredDesign, today: ScoredDesign, scorer: Scorer) -> str:
    """Return why `choose` chose a design. It claims only what is true of that design."""
    misses_requirement = get_figures(design, today, scorer).shortfall
    subjects = " or ".join(
        noun for noun, names in (("chain", scorer.weights), ("service", scorer.services)) if names
    )
    if scorer.has_promise:
        rule = "it is the cheapest that keeps the promise"
        return rule if misses_requirement else f"{rule} and makes no other {subjects or 'service'} worse"
    if not scorer.weights:
        best = "has the least downtime within the budget" if scorer.has_limits else "is the cheapest"
        rule = f"it {best} of those that are not rejected"
        return rule if misses_requirement else f"{rule} and make no service worse"
    if scorer.has_limits:
        rule = "it fails the fewest requests within the budget"
        return rule if misses_requirement else f"{rule}, of those in which no chain survives less than today"
    if misses_requirement:
        return "it comes closest to N+1 capacity for every chain without making one worse"
    spare = "has N+1 capacity" if design.n_plus_one is Status.HOLDS else "may have N+1 capacity"
    return f"it is the cheapest, with the price of moving, that {spare} and makes no {subjects} worse for any users"


def choose(designs: Sequence[Figures], budget: float, has_promise: bool) -> int | None:
    """Return the index of the design that `describe_rule` describes; None if none keeps the budget and the promise.

    Of designs that fail equally many requests, one that is no worse than today's wins. The downtime of the other
    services decides next, and then the p99.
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
    best = [design for design in allowed if design.failed <= fewest * NO_WORSE]
    best = [design for design in best if not design.is_worse] or best
    least_downtime = min(design.downtime for design in best)
    best = [design for design in best if not is_worse(design.downtime, least_downtime)]
    return designs.index(min(best, key=lambda design: (design.p99_s, round(design.total_usd))))


class DesignSampler:
    """Draws the failures of the designs that one scorer has evaluated. All get the same draws of the inputs."""

    def __init__(self, scorer: Scorer, seed: int) -> None:
        self.inputs = InputSampler(DRAWS, seed)
        self._scorer = scorer
        self._shares: dict[tuple[str | float, ...], Draws] = {}

    def sample(self, design: ScoredDesign, name: str) -> Draws:
        """Return a chain's failed share, or a service's downtime. Designs with the very same figure share the draws."""
        year = design.chains[name].year if name in design.chains else None
        key = (name, year.outage, year.degraded, year.failover) if year else (name, design.downtimes[name])
        if key not in self._shares:
            topology = self._scorer.prepare(design.topology)
            if year:
                self._shares[key] = self.inputs.sample_chain(topology, name, year)
            else:
                self._shares[key] = self.inputs.sample_service(topology, name)
        return self._shares[key]

    def sample_failed(self, design: ScoredDesign) -> Draws:
        """Return the design's `failed_fraction` in each draw."""
        weights = self._scorer.weights or dict.fromkeys(filter(None, [design.worst_service]), 1.0)
        return sum((weight * self.sample(design, name) for name, weight in weights.items()), np.zeros(DRAWS))

    def find_gains(self, design: ScoredDesign, today: ScoredDesign) -> NDArray[np.bool_]:
        """Return in which draws a design fails materially fewer requests than the current one."""
        return self.sample_failed(design) * (1 + MATERIAL) < self.sample_failed(today)

    def list_figures(self, design: ScoredDesign, today: ScoredDesign) -> list[Figures]:
        """Return a design's figures in each draw. Without limits, a chain that is no worse must stay so."""
        scorer = self._scorer
        usual = get_figures(design, today, scorer)
        keeps_promise = np.full(
            DRAWS, all(scorer.is_fast_enough(c, s.year) for c, s in design.chains.items())
        )
        for name in scorer.min_success:
            keeps_promise &= self.sample(design, name) <= scorer.get_max_failed(name)
        for chain, score in design.chains.items():
            if not (scorer.has_limits or score.is_less_reliable_than(today.chains[chain])):
                keeps_promise &= self.sample(design, chain) <= self.sample(today, chain) * (1 + MATERIAL)
        failed = self.sample_failed(design).clip(min=NEGLIGIBLE_DOWNTIME)
        rows = zip(failed.tolist(), keeps_promise.tolist(), strict=True)
        return [usual._replace(failed=share, keeps_promise=kept) for share, kept in rows]


def assess_certainty(
    recommended: ScoredDesign,
    alternatives: Sequence[ScoredDesign],
    today: ScoredDesign,
    scorer: Scorer,
    seed: int,
) -> Certainty:
    """Choose again for each draw of the failure rates, the repair times and the request limits."""
    sampler = DesignSampler(scorer, seed)
    own = sampler.list_figures(recommended, today)
    contenders = [
        alternative
        for alternative in alternatives
        if _can_win(get_figures(alternative, today, scorer), own, scorer)
    ]
    designs = (recommended, *contenders)
    draws = [own, *(sampler.list_figures(alternative, today) for alternative in contenders)]
    wins = np.zeros(DRAWS, bool)
    defeats = dict.fromkeys((alternative.name for alternative in alternatives), 0)
    for draw, figures in enumerate(zip(*draws, strict=True)):
        winner = choose(figures, scorer.budget, scorer.has_promise)
        wins[draw] = winner is not None and _is_as_good(figures[0], figures[winner])
        if winner and not wins[draw]:  # index 0 is the recommended design itself
            defeats[designs[winner].name] += 1
    gains = sampler.find_gains(recommended, today)
    runner_up = max(defeats, key=lambda name: defeats[name]) if any(defeats.values()) else ""
    certainty = Certainty(float(wins.mean()), float(gains.mean()), len(alternatives), runner_up)
    if certainty.wins < SETTLED:
        return add_measurement(certainty, wins, sampler.inputs.measurable)
    if claims_gain(recommended, today) and certainty.gains < SETTLED:
        return add_measurement(certainty, gains, sampler.inputs.measurable)
    return certainty


def _can_win(alternative: Figures, draws: Sequence[Figures], scorer: Scorer) -> bool:
    """Return whether an alternative is worth its draws. Where the cheapest wins, a dearer one is only a fallback."""
    if alternative.usd > scorer.budget:
        return False
    if scorer.has_limits and not scorer.has_promise:
        return True
    needs_fallback = sum(draw.keeps_promise for draw in draws) < SETTLED * len(draws)
    return needs_fallback or alternative.total_usd <= draws[0].total_usd + _PRICE_TIE_USD


def claims_gain(design: ScoredDesign, today: ScoredDesign) -> bool:
    """Return whether a design fails materially fewer requests than the current one, with the inputs as stated."""
    return is_worse(today.failed_fraction, design.failed_fraction)


def _is_as_good(design: Figures, winner: Figures) -> bool:
    """Return whether a design keeps the promise, and is close to the winner in failed requests and in price."""
    is_as_reliable = design.failed <= winner.failed * (1 + MATERIAL)
    return design.keeps_promise and is_as_reliable and design.total_usd <= winner.total_usd * (1 + MATERIAL)


def add_measurement(
    certainty: Certainty, successes: NDArray[np.bool_], inputs: Mapping[Measurement, Draws]
) -> Certainty:
    """Name the input whose lowest and highest thirds differ most in their share of successes, if one matters."""
    shares = {}
    for measurement, values in inputs.items():
        lowest, _, highest = np.array_split(successes[np.argsort(values, kind="stable")], 3)
        shares[measurement] = float(lowest.mean()), float(highest.mean())
    effects = {measurement: abs(if_low - if_high) for measurement, (if_low, if_high) in shares.items()}
    if max(effects.values(), default=0.0) < _MIN_EFFECT:
        return certainty
    best = max(effects, key=effects.__getitem__)
    if_low, if_high = shares[best]
    return replace(
        certainty, measurement=best.name, advice=best.advice, wins_if_low=if_low, wins_if_high=if_high
    )
