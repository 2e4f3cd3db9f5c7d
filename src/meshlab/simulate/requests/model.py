"""The requests to one chain's Service: their inputs, and what happens to them in any state.

`ChainRequests` joins these stages:

1. A `ServiceInstant` says which replicas the callers are sent to, and which of those answer.
2. `Router` turns that into a `Routing`: the share of each group of callers (origin) that goes to each replica.
3. `Avoidance` changes the routing as proxies and connection pools react to failing replicas.
4. `QueueDynamics` follows the queues, retries and readiness probes through time, in steps.
5. A `Period` is one step with its start and end. Its outcomes say which requests fail, and how long the others take.

"Usual" means while nothing has failed, and to "settle" is to find the steady state.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, partial
from typing import TYPE_CHECKING, NamedTuple

from meshlab.base.messages.warning_note import WarningNote
from meshlab.base.method_cache import cache_calls
from meshlab.model.chains.load import build_chain_load, describe_unknown_loads
from meshlab.model.chains.request_settings import find_queued_probe, get_caller_settings, get_replica_settings
from meshlab.model.tables.loading import load_latency_table
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.paths.draws import CommonDraws
from meshlab.simulate.paths.hops import compute_percentiles, format_failed_share
from meshlab.simulate.paths.tcp import TcpPath
from meshlab.simulate.requests.avoidance import Avoidance, Change
from meshlab.simulate.requests.dynamics import QueueDynamics
from meshlab.simulate.requests.endpoints import SettledInstant
from meshlab.simulate.requests.failover import SimulatedInstant
from meshlab.simulate.requests.origins import Origin, describe_origins, list_origins, list_replica_machines
from meshlab.simulate.requests.periods import Period, list_outcomes, look_ahead
from meshlab.simulate.requests.queues import Server
from meshlab.simulate.requests.routes import Connections, Route, Router, Routing
from meshlab.simulate.requests.sampling import RequestSampler
from meshlab.simulate.requests.steps import Step

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.model import Timeline, Topology, Workload
    from meshlab.model.chains.load import ChainLoad
    from meshlab.model.chains.request_settings import QueuedProbe, ReplicaSettings
    from meshlab.model.platform.chain_service import ChainService
    from meshlab.model.resolved_design import ResolvedDesign
    from meshlab.simulate.paths.state import SettledState
    from meshlab.simulate.requests.attempts import Outcomes
    from meshlab.simulate.requests.endpoints import ServiceInstant, ServiceState

    Samples = NDArray[np.float64]

_FLOOD_RATE = 1e15
"""A rate at which the requests are divided by capacity alone."""
LATENCY_SAMPLES = 4000
"""How many requests a percentile is taken from, in every result."""
_COLLAPSED_SHARE = 0.1
"""An overload counts as lasting if it fails this further share of the requests."""


@dataclass(frozen=True)
class Demand:
    """What an analysis changes about the requests. None stands for the spec's value, or else the default.

    A `design` gives the demand on every chain on its day.
    """

    rate: float | None = None
    origins: tuple[Origin, ...] | None = None
    payload_bytes: tuple[float, float] | None = None
    timeout_s: float | None = None
    without_proxy: bool = False
    design: ResolvedDesign | None = None


class Latency(NamedTuple):
    p50_s: float
    p99_s: float


class FullestQueue(NamedTuple):
    """The queue that is full at the lowest `rate`: the replica on `machine`, or a connection on the way to it."""

    rate: float
    server: Server
    machine: str
    is_replica: bool


def list_modelled_services(topology: Topology) -> list[ChainService]:
    """Return the Services of the chains whose replicas have machines."""
    return [service for service in topology.platform.chain_services if list_replica_machines(service)]


def find_modelled_service(topology: Topology, name: str) -> ChainService | None:
    """Return the Service of a workload, if that is a chain whose replicas have machines."""
    return next(
        (service for service in list_modelled_services(topology) if name in service.workload_names), None
    )


def _get_payload(service: ChainService) -> tuple[float, float]:
    """Return the mean bytes of a request and of its response."""
    row = load_latency_table()["request-bytes"]
    return (row.low + row.mid + row.high) / 3, get_caller_settings(service).response_bytes


class ChainRequests:
    """The requests to one Service. `healthy` is the cluster without failures.

    Attributes
    ----------
    rate
        The requests per second at the peak; 0 for idle replicas, or if the spec has no rate.
    """

    def __init__(self, healthy: SettledState, service: ChainService, demand: Demand | None = None) -> None:
        self._demand = demand = demand or Demand()
        self._healthy = healthy
        self._topology = topology = healthy.topology
        self.service = service
        self.name = service.main.name
        get_load = demand.design.get_load if demand.design else partial(build_chain_load, topology)
        self.load = get_load(service.main)
        self.rate = self.load.get_rate() if demand.rate is None else demand.rate
        self.origins = demand.origins or list_origins(topology, service)
        callers = get_caller_settings(service)
        self.callers = callers = replace(
            callers,
            timeout_s=demand.timeout_s or callers.timeout_s,
            proxy=None if demand.without_proxy else callers.proxy,
        )
        self._replicas = get_replica_settings(service, self.load)
        self.servers: dict[str, Server] = {}
        for member in service.workloads:
            self.servers |= dict.fromkeys(member.machines, self._build_server(self._replicas[member.name]))
        payload_bytes = demand.payload_bytes or _get_payload(service)
        self.message_bits = _count_bits(payload_bytes)
        self._router = Router(
            topology,
            self.name,
            self.origins,
            self.servers,
            message_bits=self.message_bits,
            own_traffic=_spread_traffic(topology, service, self.rate * self.message_bits),
            other_traffic=_estimate_other_traffic(topology, service, get_load),
        )
        self.sampler = RequestSampler(healthy, self.origins, payload_bytes)
        self._keeps_connections = callers.connections == "long-lived" and not callers.proxy
        self.probes: dict[str, QueuedProbe] = {}
        if not self._keeps_connections:  # a probe changes only where new connections go
            for member in service.workloads:
                if probe := find_queued_probe(member):
                    self.probes |= dict.fromkeys(member.machines, probe)
        self._dynamics = QueueDynamics(callers, self.probes, self.sampler.estimate_timeout_share)
        self._avoidance = Avoidance(callers, self._replicas[self.name].service_time.mean)
        self._route = cache_calls(self._build_routing)
        self._find_fullest_queue = cache_calls(self._compute_fullest_queue)
        self._list_outcomes = cache_calls(partial(list_outcomes, callers=callers))
        self._get_failed_fraction = cache_calls(self._sum_failures)
        self._follow_failover = cache_calls(self._list_failover_periods)
        self._samples: dict[Hashable, Samples] = {}
        self._levels: dict[float, ChainRequests] = {}

    def scale(self, level: float) -> ChainRequests:
        """Return the requests at a share of this rate."""
        if level == 1:
            return self
        if level not in self._levels:
            demand = replace(self._demand, rate=level * self.rate)
            self._levels[level] = ChainRequests(self._healthy, self.service, demand)
        return self._levels[level]

    def _build_server(self, replica: ReplicaSettings) -> Server:
        proxy = self.callers.proxy
        return Server(
            replica.limit or math.inf,
            replica.service_time,
            self.callers.timeout_s,
            shares_cpu=replica.queueing == "shared",
            drops_abandoned=replica.abandoned_requests == "dropped",
            max_in_flight=(proxy and proxy.max_in_flight) or math.inf,
        )

    def _build_routing(self, state: ServiceState, kept: Connections) -> Routing:
        return self._router.route(state, self.rate, kept)

    @cached_property
    def _proxied(self) -> list[str]:
        """The machines whose node ports a proxy calls. Without node ports, it is assumed to follow the Service."""
        expose = self.service.expose
        if not (self.callers.proxy and expose and expose.type == "NodePort"):
            return []
        usual = SettledInstant(self._healthy, self.service)
        return list(filter(usual.serves, usual.machines))

    @cached_property
    def usual_routing(self) -> Routing:
        """Where the requests go while nothing has failed."""
        state = SettledInstant(self._healthy, self.service).build_state(self.origins, self._proxied)
        return self._route(state, ())

    def _reroute(self, state: ServiceState, before: Routing | None = None) -> Routing:
        """Return the routing of a state that follows another routing, by default the usual one."""
        kept = (before or self.usual_routing).connections if self._keeps_connections else ()
        return self._route(state, kept)

    @property
    def usual(self) -> Period:
        """The steady state while nothing has failed."""
        return self.settle_routing(self.usual_routing)

    def settle(self, instant: ServiceInstant, *, overloaded: bool = False) -> Period:
        """Return what happens if an instant lasts forever. Retries can keep queues full that begin `overloaded`."""
        return self.settle_routing(
            self._reroute(instant.build_state(self.origins, self._proxied)), overloaded=overloaded
        )

    def settle_routing(self, routing: Routing, *, overloaded: bool = False) -> Period:
        """Return `settle` for the routing of a period."""
        routing = self._avoidance.settle(routing)
        return Period(0.0, math.inf, self._dynamics.settle(routing, overloaded))

    def follow(self, timeline: Timeline) -> list[Period]:
        """Return the periods of one replicate. It begins in the `usual` state."""
        changes: list[Change] = []
        instant = SimulatedInstant(self._healthy, self.service, timeline)
        for time_s, state in instant.iter_states(self.origins, self._proxied):
            before = changes[-1].routing if changes else None
            changes.append(Change(time_s, self._reroute(state, before)))
        changes = list(self._avoidance.follow(changes, timeline.horizon))
        ends = [*(change.time_s for change in changes[1:]), timeline.horizon]
        periods: list[Period] = []
        last: Step = self.usual.step
        for (now_s, routing), end_s in zip(changes, ends, strict=True):
            *steps, last = self._dynamics.follow(last, routing, end_s - now_s)
            for step in steps:
                periods.append(Period(now_s, now_s + step.seconds, step))
                now_s += step.seconds
            periods.append(Period(now_s, end_s, last))
        return look_ahead([period for period in periods if period.seconds > 0], self.callers)

    def count_failover_seconds(
        self,
        unnoticed: ServiceInstant,
        settled: ServiceInstant,
        detection_s: float,
        weights: Sequence[float] | None = None,
    ) -> float:
        """Return the length of a total outage that fails as many requests as a failover adds to the settled state.

        The failure is `unnoticed` for `detection_s`. The queues are taken to follow each change at once.
        """
        after = self.settle(settled)
        routing = self._reroute(unnoticed.build_state(self.origins, self._proxied))
        settled_share = self.compute_failed_fraction(after, weights)
        return sum(
            period.seconds * max(self.compute_failed_fraction(period, weights) - settled_share, 0.0)
            for period in self._follow_failover(routing, after.step, detection_s)
        )

    def _list_failover_periods(self, unnoticed: Routing, after: Step, detection_s: float) -> list[Period]:
        changes = list(self._avoidance.follow([Change(0.0, unnoticed)], detection_s))
        ends = [*(change.time_s for change in changes[1:]), detection_s]
        periods = [
            Period(start_s, end_s, self._dynamics.settle(routing, False))
            for (start_s, routing), end_s in zip(changes, ends, strict=True)
            if start_s < end_s
        ]
        periods = look_ahead([*periods, Period(detection_s, detection_s + 1, after)], self.callers)
        return [period for period in periods if period.start_s < detection_s]

    def list_outcomes(self, period: Period) -> Outcomes:
        """Return what happens to the requests of each origin."""
        return self._list_outcomes(period.step, period.lost)

    def count_failures(self, period: Period, weights: Sequence[float] | None = None) -> dict[str, float]:
        """Return the share of the requests that fails, by cause. `weights` replaces the shares of the origins."""
        weights = weights or period.routing.weights
        causes: dict[str, float] = defaultdict(float)
        for outcome, share in self.list_outcomes(period):
            if outcome.failure and weights[outcome.origin]:
                causes[outcome.failure] += weights[outcome.origin] * share
        return causes

    def find_main_cause(self, period: Period) -> str:
        """Return why most of the failed requests fail; empty if none does."""
        causes = self.count_failures(period)
        return max(causes, key=causes.__getitem__, default="")

    def compute_failed_fraction(self, period: Period, weights: Sequence[float] | None = None) -> float:
        """Return the share of the requests that fails."""
        return self._get_failed_fraction(period.step, period.lost, tuple(weights or ()))

    def _sum_failures(self, step: Step, lost: tuple[float, ...], weights: tuple[float, ...]) -> float:
        causes = self.count_failures(Period(0.0, math.inf, step, lost), weights)
        return min(round(sum(causes.values()), 12), 1.0)

    def choose_outcomes(self, period: Period, weights: Sequence[float], picks: Samples) -> NDArray[np.intp]:
        """Return the position in `list_outcomes` of each request, given numbers between 0 and 1."""
        import numpy as np

        shares = np.array([weights[outcome.origin] * share for outcome, share in self.list_outcomes(period)])
        positions = np.searchsorted(np.cumsum(shares) / shares.sum(), picks, side="right")
        return np.asarray(np.minimum(positions, np.flatnonzero(shares)[-1]))

    def create_draws(self, count: int, seed: int) -> CommonDraws:
        """Return the random numbers of `count` requests. Results that share them have the same percentiles."""
        return CommonDraws(f"{seed}/{self.name}", count)

    def sample_seconds(self, period: Period, weights: Sequence[float], count: int, seed: int = 0) -> Samples:
        """Return the sorted seconds of `count` requests, which are infinite for those that fail. Do not change them."""
        import numpy as np

        key = (self.list_outcomes(period), tuple(weights), count, seed)
        if key not in self._samples:
            draws = self.create_draws(count, seed)
            outcomes = [outcome for outcome, _ in self.list_outcomes(period)]
            index = self.choose_outcomes(period, weights, draws.stratified("route"))
            seconds = np.sum(self.sampler.sample(outcomes, index, draws), axis=0)
            has_failed = np.array([bool(outcome.failure) for outcome in outcomes])[index]
            self._samples[key] = np.sort(np.where(has_failed, np.inf, seconds))
        return self._samples[key]

    def measure_latency(self, period: Period, group: str = "") -> Latency:
        """Return the latency of one origin, by default of all. Every result takes its percentiles from here."""
        weights = (
            [float(origin.name == group) for origin in self.origins] if group else period.routing.weights
        )
        p50, _, p99 = compute_percentiles(self.sample_seconds(period, weights, LATENCY_SAMPLES))
        return Latency(p50.value, p99.value)

    def compute_max_rate(self, instant: ServiceInstant) -> float:
        """Return the requests per second that fill the first queue; NaN if the limit of a replica is unknown."""
        queue = self.find_fullest_queue(instant)
        return queue.rate if queue and self.load.replica_limit else math.nan

    def find_fullest_queue(self, instant: ServiceInstant) -> FullestQueue | None:
        """Return the queue that a rising rate fills first; None if no request reaches a replica."""
        return self._find_fullest_queue(instant.build_state(self.origins, self._proxied))

    def _compute_fullest_queue(self, state: ServiceState) -> FullestQueue | None:
        # This routing is read once. A cache would keep its routes, which slows down garbage collection.
        routing = self._avoidance.compute_settled(self._router.route(state, _FLOOD_RATE))
        offered: dict[str, float] = defaultdict(float)
        first_routes: dict[str, Route] = {}
        for weight, routes in zip(routing.weights, routing.routes, strict=True):
            for route in routes:
                for queue in route.queues:
                    offered[queue] += weight * route.share
                    first_routes.setdefault(queue, route)
        rates = {queue: routing.servers[queue].capacity / share for queue, share in offered.items() if share}
        if not rates:
            return None
        name = min(rates, key=rates.__getitem__)
        route = first_routes[name]
        # Rounding removes the error of the floating-point sums.
        rate = float(f"{rates[name]:.10g}")
        return FullestQueue(rate, routing.servers[name], route.machine, is_replica=name == route.queues[-1])

    def list_service_time_notes(self) -> list[str]:
        """Return where the service times come from, unless the spec states them."""
        notes = (replica.service_time_note for replica in self._replicas.values())
        return list(dict.fromkeys(filter(None, notes)))

    def list_notes(self) -> list[str]:
        """Return what the answers about this Service assume."""
        failover_s = Parameters.defaults().joined(self._topology).value("users.site-failover")
        return [*describe_origins(self._topology, self.service, failover_s), *self.list_service_time_notes()]

    def describe_collapse_risk(self, period: Period) -> list[str]:
        """Return a warning if retries could keep up an overload in a steady state, once something has caused one."""
        if not self.callers.retries:
            return []
        collapsed = self.compute_failed_fraction(self.settle_routing(period.routing, overloaded=True))
        if collapsed < self.compute_failed_fraction(period) + _COLLAPSED_SHARE:
            return []
        warning = WarningNote(
            f"If a failover or a spike overloads {self.name}, retries keep it so, and {format_failed_share(collapsed)} "
            "of its requests fail. `simulate` shows whether that happens."
        )
        return [warning]

    def describe_assumed_overload(self) -> list[str]:
        """Return a note on the defaults that decide how an overload ends, unless all are stated or measured."""
        replicas = self._replicas.values()
        values = [f"`queueing: {r.queueing}`" for r in replicas if "queueing" in r.assumed]
        values += [
            f"`abandoned-requests: {r.abandoned_requests}`"
            for r in replicas
            if "abandoned-requests" in r.assumed
        ]
        if "request-retries" in self.callers.assumed:
            values.append(f"`request-retries: {self.callers.retries}`")
        if not values:
            return []
        return [
            f"An overload assumes {', '.join(dict.fromkeys(values))}. Other values give very different figures."
        ]


def describe_unknown_requests(chains: Sequence[ChainRequests]) -> list[str]:
    """Return a note on the chains without a request rate or a limit."""
    unknown = describe_unknown_loads([chain.load for chain in chains])
    return [f"{unknown}. Until then, no request waits or fails for lack of capacity."] if unknown else []


def _count_bits(payload_bytes: tuple[float, float]) -> float:
    return TcpPath(0.0).count_wire_bits(max(payload_bytes))


def _spread_traffic(topology: Topology, service: ChainService, bits_per_s: float) -> dict[str, float]:
    """Divide a Service's traffic among its sites by their replicas."""
    sites = Counter(topology.machine(name).site for name in list_replica_machines(service))
    return {site: bits_per_s * count / sites.total() for site, count in sites.items()}


def _estimate_other_traffic(
    topology: Topology, service: ChainService, get_load: Callable[[Workload], ChainLoad]
) -> Mapping[str, float]:
    """Return the bits per second that the outside users of the other chains cause at each site."""
    traffic: dict[str, float] = defaultdict(float)
    for other in list_modelled_services(topology):
        if other.name != service.name and (topology.users or other.expose):
            bits_per_s = get_load(other.main).get_rate() * _count_bits(_get_payload(other))
            for site, share in _spread_traffic(topology, other, bits_per_s).items():
                traffic[site] += share
    return traffic
