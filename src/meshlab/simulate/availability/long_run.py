"""The requests to each chain over a year of random failures."""

import math
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from meshlab.base.messages.sanitize import join_truncated
from meshlab.model import Topology
from meshlab.model.resolved_design import resolve
from meshlab.simulate.availability import ServiceAvailability
from meshlab.simulate.availability.chains.year import ChainYear
from meshlab.simulate.availability.exact.services import availability, sample_downtime
from meshlab.simulate.availability.trees.rates import SAMPLES, SEED, draw_uncertain_rates
from meshlab.simulate.paths.hops import format_failed_share
from meshlab.simulate.paths.state import SettledState
from meshlab.simulate.requests.model import ChainRequests, Demand, list_modelled_services


@dataclass(frozen=True)
class YearlyRequests:
    """The shares of a chain's requests that fail in the long run, over the rates of its daily cycle.

    Attributes
    ----------
    outage
        Too few replicas run, or a common cause stops them all. The downtime of an overload is in `degraded`.
    degraded
        It serves, but is overloaded or out of some callers' reach.
    failover
        A replica or a site has failed, and still gets requests.
    p99_by_group
        The p99 in seconds of each group of callers, at the peak rate while nothing has failed.
    rate
        The requests per second at the peak.
    upgraded
        The same once its clients support every past hard fork; None if they already do.
    unrecovered
        The part of `degraded` in which an overload goes on after its cause has ended.
    by_event
        What each single failure adds to `degraded` and `failover`. The rest fails while nothing else has.
    assumptions
        Notes on the defaults that decide an overload, if there can be one.
    """

    outage: float
    degraded: float
    failover: float
    p99_by_group: Mapping[str, float]
    rate: float
    has_limit: bool
    upgraded: YearlyRequests | None = None
    unrecovered: float = 0.0
    by_event: Mapping[str, float] = field(default_factory=dict)
    assumptions: tuple[str, ...] = ()

    @property
    def p99_s(self) -> float:
        """The p99 of the slowest group of callers."""
        return max(self.p99_by_group.values())

    @property
    def failed_fraction(self) -> float:
        return min(self.outage + self.degraded + self.failover, 1.0)

    def describe(self) -> str:
        """Return the failed share as text."""
        if math.isnan(self.outage):
            return "unknown"
        text = format_failed_share(self.failed_fraction)
        return f"{text}; upgraded: {self.upgraded.describe()}" if self.upgraded else text


def estimate_yearly_requests(
    topology: Topology,
    services: Mapping[str, ServiceAvailability],
    latency_rate: float | None = None,
    *,
    without_proxy: bool = False,
) -> dict[str, YearlyRequests]:
    """Return the requests of each chain workload in `services`. Those of one Service have the same answer.

    The p99 is that at `latency_rate`, by default at the peak. Every other figure is for the demand of the spec.
    """
    topology = resolve(topology).topology
    chains = [s for s in list_modelled_services(topology) if services.keys() & set(s.workload_names)]
    if not chains:
        return {}
    healthy = SettledState(topology)
    results: dict[str, YearlyRequests] = {}
    for service in chains:
        names = [name for name in service.workload_names if name in services]
        result = services[names[0]]
        saved = result.proxy_unavailability if without_proxy else 0.0
        unavailability = math.nan if result.unknown else result.stopped_unavailability - saved
        chain_year = ChainYear(healthy, service, Demand(without_proxy=without_proxy))
        timed = ChainRequests(healthy, service, Demand(latency_rate)) if latency_rate else chain_year.at_peak
        year = _summarise(chain_year, unavailability, timed)
        if result.upgraded:
            fixed = estimate_yearly_requests(
                resolve(topology).upgraded.topology,
                {names[0]: result.upgraded},
                latency_rate,
                without_proxy=without_proxy,
            )
            year = replace(year, upgraded=fixed[names[0]])
        results |= dict.fromkeys(names, year)
    return results


def _summarise(year: ChainYear, unavailability: float, timed: ChainRequests) -> YearlyRequests:
    shares = year.estimate_shares(unavailability)
    chain = year.at_peak
    p99_by_group = {
        origin.name: timed.measure_latency(timed.usual, origin.name).p99_s for origin in chain.origins
    }
    can_overload = shares.degraded and year.can_overload()
    return YearlyRequests(
        outage=unavailability,
        degraded=shares.degraded,
        failover=shares.failover,
        rate=chain.rate,
        has_limit=bool(chain.load.replica_limit),
        unrecovered=shares.unrecovered,
        p99_by_group=p99_by_group,
        by_event=shares.by_event,
        assumptions=tuple(chain.describe_assumed_overload()) if can_overload else (),
    )


def estimate_chain_year(topology: Topology, name: str) -> YearlyRequests:
    """Return what `Cluster.availability` gives for the requests to one chain workload, without the other services."""
    return estimate_yearly_requests(topology, availability(topology, name, top=0, samples=1))[name]


class FailureDraws(NamedTuple):
    """A chain's failed fraction under draws of the uncertain failure rates.

    `inputs` has the draws of each rate as a multiple of its usual value, by a label such as "`fails` of dc-1". Equal
    estimates get equal draws in every design, so designs can be compared draw by draw.
    """

    failed_fractions: NDArray[np.float64]
    inputs: dict[str, NDArray[np.float64]]


def sample_chain_year(
    topology: Topology, name: str, year: YearlyRequests, samples: int = SAMPLES, seed: int = SEED
) -> FailureDraws:
    """Return the spread of `year`, which is from `estimate_chain_year`. No state is settled again.

    The downtime is exact for each draw. What a failure adds to it is in proportion to that failure's rate.
    """
    downtime = sample_downtime(topology, name, samples, seed)
    rates = draw_uncertain_rates(topology, samples, seed)
    failed = downtime.samples + year.degraded + year.failover
    for event, share in year.by_event.items():
        if event in rates:
            failed += share * (rates[event].factors - 1)
    used = (rates[event] for event in (*downtime.events, *year.by_event) if event in rates)
    return FailureDraws(failed.clip(0.0, 1.0), {rate.label: rate.factors for rate in used})


def describe_yearly_requests(requests: Mapping[str, YearlyRequests]) -> list[str]:
    """Return what `YearlyRequests.failed_fraction` includes, and for which chains it is a lower bound."""
    if not requests:
        return []
    unknown = [name for name, year in requests.items() if not (year.rate and year.has_limit)]
    note = "Failed requests include downtime, failovers, and overload after one failure."
    notes = [note + (f" Overload is unknown for {join_truncated(unknown)}." if unknown else "")]
    if stuck := [name for name, year in requests.items() if year.unrecovered]:
        notes.append(
            f"An overload of {join_truncated(stuck)} does not end with the failure that caused it. "
            "It is counted until an operator intervenes, after the assumed `overload.intervention`."
        )
    return [*notes, *dict.fromkeys(text for year in requests.values() for text in year.assumptions)]
