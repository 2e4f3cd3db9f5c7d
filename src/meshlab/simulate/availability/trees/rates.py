"""Convert failure and repair rates to steady-state and point unavailability, and sample their uncertainty."""

import math
from collections.abc import Hashable, Mapping
from dataclasses import dataclass, replace
from functools import lru_cache
from statistics import NormalDist
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from meshlab.model import Reliability, Topology
from meshlab.simulate.availability.trees.chain_recovery import extend_repairs
from meshlab.simulate.availability.trees.client_faults import collect_client_faults
from meshlab.simulate.availability.trees.common_causes import collect_common_causes, find_common_cause
from meshlab.simulate.availability.trees.delays import delay_shares
from meshlab.simulate.availability.trees.restarts import collect_restarts

SAMPLES = 2000
SEED = 0
_NORMAL_95TH_PERCENTILE = 1.6448536269514722


@dataclass(frozen=True)
class ComponentRates:
    """One component's failure and repair rate, per second."""

    failure_rate: float
    repair_rate: float

    @property
    def unavailability(self) -> float:
        """The steady-state fraction of time that the component is down."""
        return self.failure_rate / (self.failure_rate + self.repair_rate) if self.failure_rate else 0.0

    def unavailability_at(self, seconds: float) -> float:
        """Return the probability of being down after `seconds`, starting up and with exponential repair times."""
        return self.unavailability * -math.expm1(-(self.failure_rate + self.repair_rate) * seconds)


NEVER_FAILS = ComponentRates(0.0, 1.0)


def collect_rates(topology: Topology, service: str | None = None) -> dict[str, ComponentRates]:
    """Return the rates of every component, client and common cause, every eviction delay and every planned restart.

    A component without a repair time is never down. A delay's rates make each failure count as one outage.
    With `service`, repairs include the recovery of the blockchain nodes that it needs.
    """
    delays = {
        name: ComponentRates(1 / mean_repair_s, (1 - share) / share / mean_repair_s)
        for name, (share, mean_repair_s) in delay_shares(topology).items()
    }
    extended = extend_repairs(topology, service) if service else {}
    chain_events = (
        collect_restarts(topology) | collect_client_faults(topology) | collect_common_causes(topology)
    )
    return (
        delays
        | {event: to_rates(extended.get(event, reliability)) for event, reliability in chain_events.items()}
        | {
            component.name: to_rates(extended.get(component.name, component.reliability))
            for component in topology
            if component.reliability and component.reliability.rate > 0
        }
    )


def to_rates(reliability: Reliability) -> ComponentRates:
    mean = reliability.repair.mean
    return ComponentRates(reliability.rate, 1 / mean) if mean > 0 else NEVER_FAILS


def sample_unavailabilities(
    topology: Topology, samples: int = SAMPLES, seed: int = SEED
) -> dict[str, NDArray[np.float64]]:
    """Sample each component's steady-state unavailability from the uncertainty of its failure rate.

    Notes
    -----
    A rate follows a two-piece lognormal distribution, with the nominal rate as the median and `low` and `high`
    as the 5th and 95th percentiles. Components with the same rate, bounds and source share their draws. This
    state-of-knowledge correlation correctly widens the interval. Draws are stratified, with one from each of n
    equally likely slices.

    References
    ----------
    Apostolakis and Kaplan, Pitfalls in risk calculations, Reliability Engineering 2, 1981.
    """
    draws = {name: np.broadcast_to(share, samples) for name, (share, _) in delay_shares(topology).items()}
    for event, restart in collect_restarts(topology).items():
        draws[event] = np.broadcast_to(restart.unavailability, samples)
    for event, fault in collect_client_faults(topology).items():
        draws[event] = sample_unavailability(separate_by_chain(event, fault), "", samples, seed)
    for event, outage in collect_common_causes(topology).items():
        draws[event] = sample_unavailability(outage, "", samples, seed)
    for component in topology:
        reliability = component.reliability
        if reliability is None or reliability.rate <= 0 or reliability.repair.mean <= 0:
            continue
        draws[component.name] = sample_unavailability(reliability, component.source, samples, seed)
    return draws


def sample_unavailability(
    reliability: Reliability, source: str, samples: int, seed: int
) -> NDArray[np.float64]:
    """Return the draws of `sample_unavailabilities` for one component, whose own source is `source`."""
    load = _draw_failure_rates(_get_estimate(reliability, source), samples, seed) * reliability.repair.mean
    return load / (1 + load)


class UncertainRate(NamedTuple):
    """The spec key of a failure rate, such as "`fails` of dc-1", and its draws as multiples of its usual value."""

    label: str
    factors: NDArray[np.float64]


def draw_uncertain_rates(topology: Topology, samples: int, seed: int) -> dict[str, UncertainRate]:
    """Return the draws behind `sample_unavailabilities`, for each event whose rate has a range.

    Components that share their draws also share a label, which names the first of them.
    """
    rates = {}

    def add(event: str, label: str, reliability: Reliability, source: str = "") -> None:
        if reliability.rate and (
            reliability.high > reliability.rate or 0 < reliability.low < reliability.rate
        ):
            draws = _draw_failure_rates(_get_estimate(reliability, source), samples, seed)
            rates[event] = UncertainRate(label, draws / reliability.rate)

    for event, fault in collect_client_faults(topology).items():
        add(event, f"`software-faults` of {_get_subject(event)}", separate_by_chain(event, fault))
    for event, outage in collect_common_causes(topology).items():
        if cause := find_common_cause(event):
            add(event, f"`{cause.key}`", outage)
    first_names: dict[Hashable, str] = {}
    for component in topology:
        if reliability := component.reliability:
            first = first_names.setdefault(_get_estimate(reliability, component.source), component.name)
            add(component.name, f"`fails` of {first}", reliability, component.source)
    return rates


def separate_by_chain(event: str, fault: Reliability) -> Reliability:
    """Return a client's fault with draws that only its own chain shares. One chain says nothing about another's."""
    return replace(fault, source=_get_subject(event))


def _get_subject(event: str) -> str:
    return event.rpartition("(")[2].removesuffix(")")


def _get_estimate(reliability: Reliability, source: str) -> tuple[float, float, float, str]:
    return reliability.rate, reliability.low, reliability.high, reliability.source or source


@lru_cache(maxsize=1_000)
def _draw_failure_rates(
    estimate: tuple[float, float, float, str], samples: int, seed: int
) -> NDArray[np.float64]:
    """Draw failure rates for an `estimate` of (rate, low, high, source)."""
    from meshlab.simulate.streams import RandomStreams  # deferred because it imports the simulator

    rate, low, high, _ = estimate
    stream = RandomStreams(seed, 0).get(repr(estimate))
    # Importing scipy for its `ndtri` takes longer than a hundred of these draws.
    levels = (stream.permutation(samples) + stream.random(samples)) / samples
    z = np.fromiter(map(NormalDist().inv_cdf, levels.tolist()), float, samples)
    sigma_low = math.log(rate / low) / _NORMAL_95TH_PERCENTILE if 0 < low < rate else 0.0
    sigma_high = math.log(high / rate) / _NORMAL_95TH_PERCENTILE if high > rate else 0.0
    draws: NDArray[np.float64] = rate * np.exp(np.where(z < 0, sigma_low, sigma_high) * z)
    draws.flags.writeable = False
    return draws


def to_unavailabilities(component_rates: Mapping[str, ComponentRates]) -> dict[str, float]:
    """Return each component's steady-state unavailability."""
    return {name: rate.unavailability for name, rate in component_rates.items()}
