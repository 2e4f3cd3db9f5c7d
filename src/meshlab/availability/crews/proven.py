"""A circuit whose parts wait for crews, exactly: as much of the chain as the answer needs."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

import numpy as np

from meshlab.availability.crews.kinds import Counted, Kind, counted
from meshlab.availability.crews.long_run import between_visits
from meshlab.availability.crews.mission import within
from meshlab.availability.crews.states import Chain, TooManyStates, explored
from meshlab.availability.sampling.crews import Crews, Order
from meshlab.availability.trees.circuit import Circuit

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from meshlab.model import Reliability

    Progress = Callable[[str], None]

MOST_STATES = 1_000_000
_NARROW = 1e-9
"""How wide the proven interval may be, relative to its upper end, before more parts down at once are looked at."""
_ENOUGH = 0.05
"""And how wide it may stay where the next larger chain has too many states: a sampled one is seldom narrower."""
_FIRST_DEPTH = 3


@dataclass(frozen=True)
class Proven:
    """A number between two that are proven."""

    low: float
    value: float
    high: float

    def within(self, share: float) -> bool:
        """Whether the interval is no wider than this share of its upper end."""
        return self.high - self.low <= share * self.high


@dataclass(frozen=True)
class Solved:
    """The long run and, if asked for, a mission of a chain of so many states with at most `depth` parts down."""

    states: int
    depth: int
    whole: bool
    unavailability: Proven
    outages_per_second: Proven
    mission: tuple[Proven, Proven, Proven] | None = None
    """Share of the time down, expected outages, chance of an outage."""


def solved(
    circuit: Circuit,
    parts: Mapping[str, Reliability],
    crews: Crews,
    *,
    end: float | None = None,
    most_states: int = MOST_STATES,
    progress: Progress | None = None,
) -> Solved:
    """Gives how unavailable a service is whose failed parts wait for a crew.

    Lives are exponential; repair times count by their first moments (`phases`), so exponential ones are exact.
    States in which more parts are down than matters are left out; what they could change is in the interval.

    Parameters
    ----------
    end
        Seconds of a mission from all well that is answered too.

    Raises
    ------
    TooManyStates
        The answer needs more than `most_states`.
    NotSolved
        The chain's equations did not settle (crews that are hopelessly overloaded).
    """
    kinds = counted(circuit, parts, crews)
    every = sum(kind.size for kind in kinds.kinds)
    if not every:
        return _unchanging(kinds, end)
    if not crews.count:
        crews = replace(crews, count=every)
    fails = sum(kind.size * kind.fails for kind in kinds.kinds)
    found = None
    first = _FIRST_DEPTH if math.isfinite(way_back(kinds.kinds, crews, every)) else every
    for depth in _depths(first, every):
        if progress:
            progress(f"up to {depth} components down at once")
        try:
            chain = explored(kinds.kinds, crews, depth, most_states)
        except TooManyStates:
            if found is None or not found.unavailability.within(_ENOUGH):
                raise
            break
        back = max(way_back(kinds.kinds, crews, depth + 1), end or 0.0)
        served = _Served(chain, kinds.holds(chain.down), back, fails)
        found = Solved(chain.states, depth, depth == every, *served.long_run())
        if found.unavailability.within(_NARROW):
            break
    assert found is not None
    return replace(found, mission=served.mission(end, progress)) if end is not None else found


def way_back(kinds: tuple[Kind, ...], crews: Crews, down: int) -> float:
    """Gives seconds within which "all well" is expected from wherever so many parts are down; infinite: perhaps never.

    Notes
    -----
    No crew is idle while something waits, so the work that lies before them shrinks by 1 - load each second on
    average, load being the sum of rate x mean repair over all parts. So it takes (what is left) / (1 - load) at most.
    """
    searching = crews.inspection if crews.order is Order.SEARCH else 0.0
    load = sum(kind.size * kind.fails * (kind.repair.mean + searching) for kind in kinds)
    longest = sorted((max(k.repair.left) + searching for k in kinds for _ in k.members), reverse=True)
    return sum(longest[:down]) / (1 - load) if load < 1 else math.inf


def _unchanging(kinds: Counted, end: float | None) -> Solved:
    """Gives the answer where nothing can fail."""
    down = float(kinds.holds(np.zeros((1, 0), np.int64))[0])
    always = Proven(down, down, down)
    never = Proven(0.0, 0.0, 0.0)
    return Solved(1, 0, True, always, never, None if end is None else (always, never, always))


def _depths(first: int, every: int) -> Iterator[int]:
    depth = min(first, every)
    while depth < every:
        yield depth
        depth += max(1, depth // 4)
    yield every


@dataclass(frozen=True, eq=False)
class _Served:
    """A chain and in which of its states the service is down; where it leaves off, it is back after `back` seconds.

    No more outages begin than parts fail, at `fails` a second in all.
    """

    chain: Chain
    down: NDArray[np.bool_]
    back: float
    fails: float

    @property
    def breaks(self) -> NDArray[np.float64]:
        """How fast an outage begins in each state."""
        return np.where(self.down, 0.0, self.chain.rates @ self.down.astype(float))

    def long_run(self) -> tuple[Proven, Proven]:
        """Gives the share of the time down, and the outages a second."""
        ones = np.ones(self.chain.states)
        values = np.stack([self.down.astype(float), self.breaks, ones, self.chain.leaving], axis=1)
        total, error = between_visits(self.chain, values)
        least = np.maximum(total - error, 0.0)
        most = total + error
        beyond = most[3] * self.back if most[3] else 0.0

        def share(of: int, more: float) -> Proven:
            low = least[of] / (most[2] + beyond)
            high = (most[of] + beyond * more) / least[2]
            return Proven(float(low), float(total[of] / total[2]), float(high))

        return share(0, 1.0), share(1, self.fails)

    def mission(self, end: float, progress: Progress | None) -> tuple[Proven, Proven, Proven]:
        """Gives the share of the time down, the outages and the chance of one, from all well to `end`."""

        def told(done: float) -> None:
            if progress:
                progress(f"computing outage risk over the period: {done:.0%}")

        chain = self.chain
        up = ~self.down
        values = np.stack([self.down.astype(float), self.breaks, chain.leaving], axis=1)
        seconds, outages, left = within(chain.rates, chain.exits, values, end, told)
        chance = 1.0
        if up[0]:
            first = within(chain.rates[up][:, up], chain.exits[up], values[up], end, told)
            chance = float(first[1])
        return (
            _around(seconds / end, left),
            _around(outages, left * self.fails * end),
            _around(chance, left),
        )


def _around(value: float, more: float) -> Proven:
    """Gives the interval of a sum over a mission: what rounding and what is left out may change."""
    return Proven(float(value * (1 - _NARROW)), float(value), float(value * (1 + _NARROW) + more))
