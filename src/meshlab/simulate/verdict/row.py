"""What one loss does to the requests of one Service at its peak rate, and whether that meets the objectives.

Values are computed when they are first read, so a search that needs only the status samples no latency.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from enum import StrEnum
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

from meshlab.model.assumptions.scope import NODE_STATES, NODES, Scope
from meshlab.model.chains.load import FULL
from meshlab.model.health.shortages import get_chain_shortages
from meshlab.model.states import State, classify_failed_share
from meshlab.simulate.requests.attempts import REJECTED
from meshlab.simulate.requests.endpoints import SettledInstant

if TYPE_CHECKING:
    from meshlab.simulate.paths.state import SettledState
    from meshlab.simulate.requests.model import ChainRequests
    from meshlab.simulate.requests.periods import Period
    from meshlab.simulate.verdict.losses import Loss


class Status(StrEnum):
    """Whether a claim is true. With an unknown input, it never holds."""

    HOLDS = "holds"
    UNKNOWN = "unknown"
    FAILS = "fails"


class Problem(StrEnum):
    """Why a row does not hold, worst first. The last two make it unknown."""

    DOWN = "down"
    FAILED_REQUESTS = "failed requests"
    MAX_LOAD = "max-load"
    MAX_LATENCY = "max-latency"
    UNKNOWN_LOAD = "unknown load"
    INCOMPLETE_IMPORT = "incomplete import"


class Resource(StrEnum):
    """What can limit a Service. `ROUTE` means that requests do not reach a replica that serves."""

    REPLICAS = "replicas"
    PORT = "port"
    UPLINK = "uplink"
    PROXY = "proxy"
    TIMEOUT = "timeout"
    DISK = "disk"
    ROUTE = "route"


class Bottleneck(NamedTuple):
    """The `resource` that limits a Service first, and the machine or site that has it, if there is one."""

    resource: Resource
    place: str = ""


class LossRow:
    """One Service after any one of `losses`, which all do the same to it.

    Attributes
    ----------
    chain
        The request model of the Service. Its `load` has the demand and the objectives.
    cluster
        The cluster after the first of the losses.
    """

    def __init__(
        self, chain: ChainRequests, cluster: SettledState, losses: Sequence[Loss], coverage: Scope
    ) -> None:
        self.chain = chain
        self.cluster = cluster
        self.losses = losses
        self._coverage = coverage

    @property
    def service(self) -> str:
        """The name of the Service's main workload."""
        return self.chain.name

    @property
    def loss(self) -> Loss:
        return self.losses[0]

    @cached_property
    def _instant(self) -> SettledInstant:
        return SettledInstant(self.cluster, self.chain.service)

    @cached_property
    def period(self) -> Period:
        """The steady state of the requests."""
        return self.chain.settle(self._instant)

    @cached_property
    def survivors(self) -> tuple[str, ...]:
        """The machine of each replica that serves."""
        return tuple(filter(self._instant.serves, self._instant.machines))

    @property
    def is_available(self) -> bool:
        """Whether enough replicas serve, with everything that they need. An overload can still fail every request."""
        return self._instant.is_available()

    @cached_property
    def failed_fraction(self) -> float:
        failed = self.chain.compute_failed_fraction(self.period)
        if self.chain.rate or not self.load:
            return failed
        # Only CPU use gives the load, so the request model sees idle replicas. At least the excess fails.
        return max(failed, 1 - 1 / self.load)

    @property
    def state(self) -> State:
        """What the users see, by the share of their requests that fails."""
        return classify_failed_share(self.failed_fraction)

    @property
    def cause(self) -> str:
        """Why most of the failed requests fail, as a clause; empty if none does."""
        return self.chain.find_main_cause(self.period)

    @cached_property
    def max_rate(self) -> float | None:
        """The requests per second that fill the bottleneck; None if a replica's limit is unknown."""
        if not self.is_available:
            return 0.0
        rate = self.chain.compute_max_rate(self._instant)
        return None if math.isnan(rate) else rate

    @cached_property
    def load(self) -> float | None:
        """The load of the bottleneck, where 1.0 is full. It is infinite without a replica, and None if unknown."""
        if not self.is_available:
            return math.inf
        if self.chain.rate and self.max_rate:
            return self.chain.rate / self.max_rate
        # Without a request rate, measured CPU use can still give the load.
        return self.chain.load.on(self.survivors).get_load(len(self.survivors))

    def measure_p99_s(self, group: str = "") -> float:
        """Return the p99 of one group of callers, by default of all. It is infinite if 1 % of the requests fail."""
        return self.chain.measure_latency(self.period, group).p99_s

    @cached_property
    def bottleneck(self) -> Bottleneck:
        """What fails the requests, or else what would be full first."""
        if (slow_hardware := self._find_slow_hardware()) and self.problem:
            return slow_hardware
        if not self.is_available:
            return Bottleneck(Resource.REPLICAS)
        # Above full load, the proxy only sheds what the bottleneck could not serve anyway.
        if self.state is not State.UP and self.cause == REJECTED and (self.load or 0.0) <= FULL:
            return Bottleneck(Resource.PROXY)
        # If the peak itself fits, only the retries of requests that have failed for another reason can overload.
        peak_fits = self.load is not None and not self._exceeds_max_load
        if self.state is State.UP or (self.period.step.overloaded and not peak_fits):
            return self._find_fullest_queue()
        if any(not route.queues for routes in self.period.routing.routes for route in routes):
            return Bottleneck(Resource.ROUTE)
        return self._find_fullest_queue() if self._exceeds_max_load else Bottleneck(Resource.TIMEOUT)

    def _find_slow_hardware(self) -> Bottleneck | None:
        """Return the disk or the connection because of which a replica cannot follow its chain."""
        for (workload, _), load in get_chain_shortages(self.cluster.topology).stale.items():
            if workload in self.chain.service.workload_names:
                if load.quantity == "uplink":
                    return Bottleneck(Resource.UPLINK, load.subject)
                return Bottleneck(
                    Resource.PORT if load.quantity == "network" else Resource.DISK, load.subject
                )
        return None

    def _find_fullest_queue(self) -> Bottleneck:
        queue = self.chain.find_fullest_queue(self._instant)
        # A replica whose limit is unknown may be full long before its port.
        if queue is None or (self.max_rate is None and self.state is State.UP):
            return Bottleneck(Resource.REPLICAS)
        if not queue.is_replica:
            return Bottleneck(Resource.UPLINK, self.cluster.topology.machine(queue.machine).site)
        if queue.server.capacity < queue.server.limit:
            return Bottleneck(Resource.PROXY)
        if queue.server.limit < self.chain.servers[queue.machine].limit:
            return Bottleneck(Resource.PORT, queue.machine)
        return Bottleneck(Resource.REPLICAS, queue.machine)

    @cached_property
    def status(self) -> Status:
        """Whether under 1 % of the requests fail, within `max-load` and `max-latency`."""
        if self._coverage.reasons(NODES):  # Nodes that were not read may run further replicas.
            return Status.UNKNOWN
        # The load is much quicker to find than the course of an overload, so it is asked first.
        if self._exceeds_max_load or self.state is not State.UP or self._exceeds_max_latency:
            return Status.FAILS
        if self.load is None or self._coverage.reasons(NODE_STATES):
            return Status.UNKNOWN
        return Status.HOLDS

    @property
    def problem(self) -> Problem | None:
        """The worst reason for the `status`; None if the row holds."""
        if self.status is Status.HOLDS:
            return None
        if self.status is Status.UNKNOWN:
            is_incomplete = self._coverage.reasons(NODES, NODE_STATES)
            return Problem.INCOMPLETE_IMPORT if is_incomplete else Problem.UNKNOWN_LOAD
        if self.state is not State.UP:
            return Problem.FAILED_REQUESTS if self.state.serving else Problem.DOWN
        return Problem.MAX_LOAD if self._exceeds_max_load else Problem.MAX_LATENCY

    @property
    def _exceeds_max_load(self) -> bool:
        return (self.load or 0.0) > self.chain.load.max_load * FULL

    @property
    def _exceeds_max_latency(self) -> bool:
        limit_s = self.chain.load.max_latency_s
        return limit_s is not None and self.measure_p99_s() > limit_s

    @property
    def impact_rank(self) -> tuple[int, float, int]:
        """A sort key that is larger for a worse row."""
        return list(Status).index(self.status), self.load or 0.0, -len(self.survivors)
