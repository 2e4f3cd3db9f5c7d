"""From rates of failure and repair to probabilities: steady state, at a moment, and how uncertain they are."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import TYPE_CHECKING

import numpy as np

from meshlab.availability.trees.delays import delay_shares

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from meshlab.model import Reliability, Topology

SAMPLES = 2000
SEED = 0
_NORMAL_95 = 1.6448536269514722


@dataclass(frozen=True)
class Rates:
    """One component's failure and repair rate, per second."""

    fails: float
    repairs: float

    @property
    def steady(self) -> float:
        """The share of time that it is down in the long run."""
        return self.fails / (self.fails + self.repairs) if self.fails else 0.0

    def at(self, seconds: float) -> float:
        """The probability that it is down at a moment, having begun as new; repair times exponential."""
        return self.steady * -math.expm1(-(self.fails + self.repairs) * seconds)


def rates(topology: Topology) -> dict[str, Rates]:
    """Return the rates of every component that can fail and of every eviction delay.

    A component without a repair time is never down. A delay's rates make each failure count as one outage.
    """
    delays = {
        name: Rates(1 / repair, (1 - share) / share / repair)
        for name, (share, repair) in delay_shares(topology).items()
    }
    return delays | {
        component.name: _rates(component.reliability)
        for component in topology
        if component.reliability and component.reliability.rate > 0
    }


def _rates(reliability: Reliability) -> Rates:
    mean = reliability.repair.mean
    return Rates(reliability.rate, 1 / mean) if mean > 0 else Rates(0.0, 1.0)


def sampled(topology: Topology, samples: int = SAMPLES, seed: int = SEED) -> dict[str, NDArray[np.float64]]:
    """Gives each component's steady unavailability in every sample, its failure rate drawn from what is known.

    Notes
    -----
    `low` and `high` of a rate are its 5 % and 95 % points, the rate itself the median: two half lognormals, one
    on each side. Components with the same rate, bounds and source share one draw: what is not known of one zone
    is not known of the other either (state-of-knowledge correlation), which widens the answer, rightly. Draws are
    stratified: each of the n slices of a distribution gives one sample.

    References
    ----------
    Apostolakis and Kaplan, Pitfalls in risk calculations, Reliability Engineering 2, 1981.
    """
    found = {name: np.broadcast_to(share, samples) for name, (share, _) in delay_shares(topology).items()}
    for component in topology:
        r = component.reliability
        if r is None or r.rate <= 0 or r.repair.mean <= 0:
            continue
        load = _drawn((r.rate, r.low, r.high, r.source or component.source), samples, seed) * r.repair.mean
        found[component.name] = load / (1 + load)
    return found


@lru_cache(maxsize=1_000)
def _drawn(known: tuple[float, float, float, str], samples: int, seed: int) -> NDArray[np.float64]:
    """Gives the failure rate in every sample: what is `known` is the rate, its low and high bounds, its source."""
    from scipy.special import ndtri

    from meshlab.simulate.streams import Streams  # the whole simulator comes with it

    rate, low, high, _ = known
    stream = Streams(seed, 0).of(repr(known))
    z = ndtri((stream.permutation(samples) + stream.random(samples)) / samples)
    below = math.log(rate / low) / _NORMAL_95 if 0 < low < rate else 0.0
    above = math.log(high / rate) / _NORMAL_95 if high > rate else 0.0
    found: NDArray[np.float64] = rate * np.exp(np.where(z < 0, below, above) * z)
    found.flags.writeable = False
    return found


def steady(found: Mapping[str, Rates]) -> dict[str, float]:
    """Gives every component's long-run unavailability."""
    return {name: one.steady for name, one in found.items()}
