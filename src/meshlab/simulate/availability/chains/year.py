"""What single failures cost a chain's callers over a year, while its Service stays available.

A failure that lasts the share p of the time, and then fails the share f of the requests, adds p f. If it begins r times
per second, and until it is noticed fails as many more requests as a total outage of d seconds, it also adds r d.
If retries keep the queues full after the failure has ended, the overload goes on until an operator intervenes.
Each lasting share is a mean over the requests of a day.
Overlapping failures count only where they cause downtime.

`ChainRequests.settle` gives the steady state of the requests for an instant: `SettledInstant` after Kubernetes has
reacted to a failure, `UnnoticedInstant` before. An origin is a group of callers, and "usual" means without failures.
"""

from collections.abc import Callable, Sequence
from functools import cache, cached_property, partial
from typing import NamedTuple

from meshlab.model.platform.chain_service import ChainService
from meshlab.model.resolved_design import resolve
from meshlab.simulate.availability.chains.daily_cycle import DailyCycle
from meshlab.simulate.availability.chains.single_failures import FailureClass, list_failure_classes
from meshlab.simulate.availability.trees.delays import estimate_detection_seconds
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.paths.state import SettledState
from meshlab.simulate.requests.endpoints import SettledInstant, UnnoticedInstant
from meshlab.simulate.requests.model import ChainRequests, Demand, Latency
from meshlab.simulate.requests.origins import Origin
from meshlab.simulate.verdict.table import get_loss_table


class FailedShares(NamedTuple):
    """The shares of requests that fail while the Service is available, and what each failure event adds to them.

    They fail while it is `degraded`, or during a `failover`. `unrecovered` is the part of `degraded` in which an
    overload outlasts its cause.
    """

    degraded: float
    failover: float
    unrecovered: float
    by_event: dict[str, float]


class ChainYear:
    """One Service over a year. `healthy` is the cluster without failures, and `demand` is that of the peak.

    A `group` is the name of one origin, or empty for all of them.
    """

    def __init__(self, healthy: SettledState, service: ChainService, demand: Demand | None = None) -> None:
        self._topology = healthy.topology
        self._service = service
        # The table of losses has settled most of the states already.
        usual = get_loss_table(resolve(self._topology)).settle()[service.main.name]
        self._healthy = usual.cluster
        self._usual = SettledInstant(usual.cluster, service)
        self.at_peak = (
            usual.chain if demand in (None, Demand()) else ChainRequests(usual.cluster, service, demand)
        )
        self._day = DailyCycle(self.at_peak.callers.daily_low)
        self._parameters = Parameters.defaults().joined(self._topology)

    @cached_property
    def survived(self) -> list[FailureClass]:
        """The single failures after which the Service is still available."""
        classes = list_failure_classes(self._healthy, self._service)
        return [failures for failures in classes if failures.state.is_available(self._service.main.name)]

    def measure_latency(self, group: str = "") -> Latency:
        """Return the latency at the peak rate while nothing has failed."""
        return self.at_peak.measure_latency(self.at_peak.usual, group)

    def estimate_shares(self, unavailability: float, group: str = "") -> FailedShares:
        """Return the shares of the requests that fail besides those of the downtime."""
        weights = self._select(group)
        usual_share = self._average(self._usual, partial(self._compute_share, self._usual, weights))
        degraded, failover, unrecovered = usual_share * (1 - unavailability), 0.0, 0.0
        by_event: dict[str, float] = {}
        if usual_share >= 1:  # no failure can add anything
            return FailedShares(degraded, failover, unrecovered, by_event)
        for failures in self.survived:
            instant = SettledInstant(failures.state, self._service)
            settled_share = self._average(instant, partial(self._compute_share, instant, weights))
            unrecovered_s = self._count_unrecovered_seconds(instant, weights)
            count_failover_s = cache(partial(self._count_failover_seconds, failures.state, instant, group))
            for event, rates in failures.events.items():
                failover_s = 0.0 if failures.is_planned else count_failover_s(1 / rates.repair_rate)
                while_unnoticed = rates.failure_rate * failover_s
                while_down = rates.unavailability * max(settled_share - usual_share, 0.0)
                afterwards = rates.failure_rate * unrecovered_s
                failover += while_unnoticed
                degraded += while_down + afterwards
                unrecovered += afterwards
                if share := while_unnoticed + while_down + afterwards:
                    by_event[event] = share
        return FailedShares(degraded, failover, unrecovered, by_event)

    def can_overload(self) -> bool:
        """Return whether the peak rate overloads a queue, without any failure or after one."""
        instants = (SettledInstant(failures.state, self._service) for failures in self.survived)
        return any(self.at_peak.settle(instant).step.overloaded for instant in (self._usual, *instants))

    def _select(self, group: str) -> tuple[float, ...] | None:
        """Return the weights of the origins that count one group alone."""
        return tuple(float(origin.name == group) for origin in self.at_peak.origins) if group else None

    def _average(self, instant: SettledInstant, evaluate: Callable[[float], float]) -> float:
        """Return the mean over the day of a share that depends on the level, and is largest at the peak."""
        evaluate = cache(evaluate)
        if not (self.at_peak.rate and evaluate(1.0)):
            return evaluate(1.0)
        return self._day.average(evaluate, self.at_peak.compute_max_rate(instant) / self.at_peak.rate)

    def _compute_share(self, instant: SettledInstant, weights: Sequence[float] | None, level: float) -> float:
        chain = self.at_peak.scale(level)
        return chain.compute_failed_fraction(chain.settle(instant), weights)

    def _count_unrecovered_seconds(self, instant: SettledInstant, weights: Sequence[float] | None) -> float:
        """Return the length of a total outage that fails as many requests as an overload that outlasts a failure."""

        def compute_lasting_share(level: float) -> float:
            chain = self.at_peak.scale(level)
            if not chain.settle(instant).step.overloaded:
                return 0.0
            afterwards = chain.compute_failed_fraction(chain.settle(self._usual, overloaded=True), weights)
            return max(afterwards - self._compute_share(self._usual, weights, level), 0.0)

        return self._average(instant, compute_lasting_share) * self._parameters.value("overload.intervention")

    def _count_failover_seconds(
        self, state: SettledState, settled: SettledInstant, group: str, duration_s: float
    ) -> float:
        """Return the length of a total outage that fails as many requests as one failover at the peak rate."""
        if not _list_lost(settled):
            return 0.0
        chain, instant = self.at_peak, UnnoticedInstant(state, self._service)
        shares = self._select(group) or chain.settle(instant).routing.weights
        seconds = 0.0
        for index, origin in enumerate(chain.origins):
            if shares[index]:
                weights = [share if i == index else 0.0 for i, share in enumerate(shares)]
                detection_s = min(self._estimate_detection(state, instant, origin), duration_s)
                seconds += chain.count_failover_seconds(instant, settled, detection_s, weights)
        return seconds

    def _estimate_detection(self, state: SettledState, instant: SettledInstant, origin: Origin) -> float:
        """Return the mean seconds until an origin's requests avoid the lost replicas; see `failover`."""
        mean = self._parameters.value
        lost = _list_lost(instant)
        serving_sites = {self._topology.machine(m).site for m in instant.machines if instant.serves(m)}
        if origin.is_outside and any(self._topology.machine(m).site not in serving_sites for m in lost):
            return mean("users.site-failover") if origin.failover_s is None else origin.failover_s
        if all(map(instant.has_contact, lost)):
            has_exited = not all(map(state.works, self._service.workloads))
            return mean("service.exit-report" if has_exited else "service.readiness-probe")
        return estimate_detection_seconds(self._parameters)


def _list_lost(instant: SettledInstant) -> list[str]:
    return [name for name in instant.machines if not (instant.serves(name) and instant.has_contact(name))]
