"""Draw the failures of a chain or a service when its failure rates, repair times and request limit are all uncertain.

A draw is one Monte Carlo sample of every input. An input has the same draws in every design, so that designs can be
compared draw by draw. The ranges of repair times and request limits are estimates.
"""

import math
from dataclasses import dataclass, field
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from meshlab.model import Machine, Topology
from meshlab.simulate.availability.chains.year import ChainYear, FailedShares
from meshlab.simulate.availability.exact.services import sample_downtime
from meshlab.simulate.availability.long_run import YearlyRequests
from meshlab.simulate.availability.trees.chain_recovery import extend_repairs
from meshlab.simulate.availability.trees.client_faults import collect_client_faults
from meshlab.simulate.availability.trees.rates import draw_uncertain_rates
from meshlab.simulate.paths.state import SettledState
from meshlab.simulate.requests.model import Demand
from meshlab.simulate.streams import RandomStreams

type Draws = NDArray[np.float64]

_DURATION_SIGMA = math.log(2) / 1.645
"""A mean repair or sync time is lognormal, and within a factor of two of the stated one in 90 % of the draws."""
_LIMIT_FACTORS = (0.7, 1.0, 1.4)
_LIMIT_WEIGHTS = (0.3, 0.4, 0.3)
"""A request limit takes only three values, because the queues are solved again for each."""


class Measurement(NamedTuple):
    """An input that the owner can measure, and the sentence that says how."""

    name: str
    advice: str


@dataclass
class InputSampler:
    """Draws the uncertain inputs. `measurable` has those drawn so far that an owner can measure, as factors."""

    count: int
    seed: int
    measurable: dict[Measurement, Draws] = field(default_factory=dict)

    def sample_service(self, topology: Topology, service: str) -> Draws:
        """Return the unavailability of a service in each draw."""
        durations = _Durations(self, topology, service)
        return sample_downtime(topology, service, self.count, self.seed, durations.draw_factors).samples

    def sample_chain(self, topology: Topology, chain: str, year: YearlyRequests) -> Draws:
        """Return the share of a chain's requests that fails in each draw. `year` is from `estimate_chain_year`."""
        durations = _Durations(self, topology, chain)
        rates = draw_uncertain_rates(topology, self.count, self.seed)

        def spread(shares: FailedShares) -> Draws:
            """What a failure adds is in proportion to its rate, and the part while it lasts also to its duration."""
            failed = np.full(self.count, shares.degraded + shares.failover)
            total = sum(shares.by_event.values())
            lasting = 1 - (shares.failover + shares.unrecovered) / total if total else 0.0
            for event, share in shares.by_event.items():
                frequency = rates[event].factors if event in rates else 1.0
                failed += share * (frequency * (1 - lasting + lasting * durations.draw_factors(event)) - 1)
            return failed

        failed = spread(FailedShares(year.degraded, year.failover, year.unrecovered, dict(year.by_event)))
        if year.rate and year.has_limit:
            limits = self._draw_limit(chain)
            healthy, service = SettledState(topology), topology.platform.get_service(chain)
            for factor in _LIMIT_FACTORS:
                if factor < 1 or (factor > 1 and year.degraded):
                    # More requests fill the replicas as a lower limit does, and need no states of another cluster.
                    other = ChainYear(healthy, service, Demand(year.rate / factor))
                    failed = np.where(limits == factor, spread(other.estimate_shares(year.outage)), failed)
        return (failed + self.sample_service(topology, chain)).clip(0.0, 1.0)

    def _draw_limit(self, chain: str) -> Draws:
        limit = Measurement(f"the request limit of {chain}", "Load-test one replica first")
        if limit not in self.measurable:
            self.measurable[limit] = self._get_stream(limit).choice(
                _LIMIT_FACTORS, self.count, p=_LIMIT_WEIGHTS
            )
        return self.measurable[limit]

    def draw_duration(self, duration: Measurement) -> Draws:
        """Return the draws of a mean duration, as multiples of the stated one."""
        if duration not in self.measurable:
            self.measurable[duration] = self._get_stream(duration).lognormal(0.0, _DURATION_SIGMA, self.count)
        return self.measurable[duration]

    def _get_stream(self, measurement: Measurement) -> np.random.Generator:
        return RandomStreams(self.seed, 0).get(measurement.name)


class _Durations:
    """How long each failure stops one service: the repair, and then the recovery of the replicas that it needs."""

    def __init__(self, sampler: InputSampler, topology: Topology, service: str) -> None:
        self._sampler = sampler
        self._topology = topology
        self._extended = extend_repairs(topology, service)
        self._client_faults = collect_client_faults(topology)
        self._recovery = Measurement(
            f"the recovery time of {service}", "Time a replica's restore or sync first"
        )

    def draw_factors(self, event: str) -> Draws:
        """Return the draws of an event's mean duration, as multiples of the usual one.

        The wait for the fix of a client or of a common cause does not vary, since nobody can time it in advance.
        """
        factors = np.ones(self._sampler.count)
        component = self._topology[event] if event in self._topology else None
        reliability = component.reliability if component else self._client_faults.get(event)
        if component and reliability and reliability.rate:
            factors = self._sampler.draw_duration(self._describe_repair(event))
        if reliability and event in self._extended and (total_s := self._extended[event].repair.mean):
            repair_share = reliability.repair.mean / total_s
            return repair_share * factors + (1 - repair_share) * self._sampler.draw_duration(self._recovery)
        return factors

    def _describe_repair(self, name: str) -> Measurement:
        """The servers of a site are repaired by the same people, so they share their draws."""
        component = self._topology[name]
        subject = f"the servers in {component.site}" if isinstance(component, Machine) else name
        return Measurement(
            f"the repair time of {subject}", "Ask the provider for its past repair times first"
        )
