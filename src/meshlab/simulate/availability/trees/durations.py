"""How long the basic events of a fault tree last, as the share of their downtime that still has some time to go."""

from collections.abc import Callable, Iterable, Mapping
from functools import lru_cache, partial

import numpy as np
from numpy.typing import NDArray

from meshlab.model import Distribution, Reliability, Topology
from meshlab.simulate.availability.trees.chain_recovery import ReplicaOutage, collect_outages
from meshlab.simulate.availability.trees.common_causes import collect_common_causes
from meshlab.simulate.availability.trees.delays import collect_delays
from meshlab.simulate.availability.trees.restarts import count_consecutive_restarts, iter_restarts

Persistence = Callable[["NDArray[np.float64]"], "NDArray[np.float64]"]
"""Returns the probability that an event in progress lasts for each of some numbers of seconds more."""
_QUANTILES = 2_000
_MAX_DEVIATIONS = 7.0
_GROUPED_SAMPLES = 16


class Durations:
    """The possible durations of an event in seconds, in ascending order, and their relative probabilities."""

    def __init__(self, seconds: NDArray[np.float64], weights: NDArray[np.float64]) -> None:
        self._seconds = seconds
        self._weights = weights

    def limit(self, seconds: float) -> Durations:
        """Return the durations of an event that ends after `seconds` at the latest."""
        return Durations(np.minimum(self._seconds, seconds), self._weights)

    def compute_persistence(self, times: NDArray[np.float64]) -> NDArray[np.float64]:
        """Return the probability that an event in progress lasts for each of `times` more: E[(D - t)+] / E[D]."""
        longer_weight = np.append(np.cumsum(self._weights[::-1])[::-1], 0.0)
        longer_seconds = np.append(np.cumsum((self._weights * self._seconds)[::-1])[::-1], 0.0)
        first = np.searchsorted(self._seconds, times, side="right")
        remaining: NDArray[np.float64] = np.maximum(0.0, longer_seconds[first] - times * longer_weight[first])
        return remaining / (float(longer_seconds[0]) or 1.0)


class EventDurations:
    """The durations of the failures, delays, planned restarts and `overloads` of one topology."""

    def __init__(self, topology: Topology, overloads: Mapping[str, Reliability]) -> None:
        self._topology = topology
        self._delays = collect_delays(topology)
        # Each of several consecutive restarts has a share of their one outage.
        self._restarts = {
            event: _sample_outage(outage, count_consecutive_restarts(topology, chain))
            for event, chain, outage in iter_restarts(topology)
        }
        self._repairs = {c.name: c.reliability.repair for c in topology if c.reliability}
        causes = {**collect_common_causes(topology), **overloads}
        self._repairs |= {event: cause.repair for event, cause in causes.items()}

    def list_for(self, service: str, events: Iterable[str]) -> list[Persistence]:
        """Return the persistence of some events of a service, with the recovery of the chains that it needs."""
        outages = collect_outages(self._topology, service)

        def get_durations(event: str) -> Durations:
            if event in self._restarts:
                return self._restarts[event]
            if event in outages:
                return _sample_outage(outages[event])
            return _discretise(self._repairs.get(event, Distribution.constant(0.0)))

        return [
            partial(_compute_delay_persistence, get_durations(delay.component), delay.seconds)
            if (delay := self._delays.get(event))
            else get_durations(event).compute_persistence
            for event in events
        ]


def _compute_delay_persistence(
    repair: Durations, delay_s: float, times: NDArray[np.float64]
) -> NDArray[np.float64]:
    """A delay occurs only with its component. The product of both persistences is that of the limited repair."""
    still_down = repair.compute_persistence(times)
    return repair.limit(delay_s).compute_persistence(times) / np.where(still_down > 0, still_down, 1.0)


@lru_cache(maxsize=256)
def _sample_outage(outage: ReplicaOutage, count: int = 1) -> Durations:
    """Return the durations of `count` stops in a row, with their recoveries. Each is the mean of similar samples."""
    stop_s, *recoveries = outage.sample()
    totals = (np.sum([np.roll(stop_s + part, i) for i in range(count)], axis=0) for part in recoveries)
    seconds = np.concatenate([np.sort(total).reshape(-1, _GROUPED_SAMPLES).mean(axis=1) for total in totals])
    weights = np.repeat([1 - outage.disk_share, outage.disk_share], seconds.size // 2)
    order = np.argsort(seconds, kind="stable")
    return Durations(seconds[order], weights[order])


@lru_cache(maxsize=256)
def _discretise(distribution: Distribution) -> Durations:
    """Return quantiles at equal steps of a normal variable, which resolves the rare long repairs."""
    from scipy.special import ndtr

    deviations = np.linspace(-_MAX_DEVIATIONS, _MAX_DEVIATIONS, _QUANTILES)
    seconds = np.sort([distribution.quantile(p) for p in ndtr(deviations).tolist()])
    return Durations(seconds, np.exp(-(deviations**2) / 2))
