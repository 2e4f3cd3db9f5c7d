"""Whether a chain has N+1 capacity: after any one loss, its other replicas stay within `max-load` and `max-latency`.

The load follows from `model.chains.load`, and the latency from the request model. A failed request counts as too slow.
"""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Sequence
from dataclasses import replace
from datetime import date
from functools import cached_property
from typing import TYPE_CHECKING

from meshlab.method_cache import cache_calls
from meshlab.model.chains.load import ChainLoad, build_chain_load
from meshlab.model.chains.serving import ReplicaLoss, find_planned_replicas, list_replica_losses
from meshlab.model.scheduling.redundancy import DOMAINS
from meshlab.model.units import humanize_duration

if TYPE_CHECKING:
    from meshlab.model import Topology, Workload

_SAMPLES = 4000
_RATE_STEPS = 256
"""The highest rate within `max-latency` is found to this fraction of the highest within `max-load`."""


class SpareCapacity:
    """The requests of `demand` on the replicas of `design` that a single loss leaves.

    Attributes
    ----------
    loss
        The loss that leaves the highest load. It is none if the chain does not need a spare replica.
    demand
        The requests, with the lowest limit among the replicas that this loss leaves.

    Examples
    --------
    >>> import meshlab
    >>> cluster = meshlab.load("hardened").update("tron", requests_per_second=900, max_requests_per_second=1000)
    >>> spare = check_spare(cluster.topology, cluster["tron"])
    >>> spare.holds, spare.load, spare.max_rate
    (False, 0.9, 800.0)
    """

    def __init__(self, design: Topology, demand: ChainLoad, domains: Sequence[str] = DOMAINS) -> None:
        self._design = design
        self._domains = domains
        self.loss = find_planned_replicas(design, demand, domains)
        self.demand = demand.on(self.loss.survivors)
        self._estimate_p99_s = cache_calls(self._sample_p99_s)

    @property
    def holds(self) -> bool:
        """Whether the chain has N+1 capacity today. An unknown load does not count against it."""
        return bool(self.loss.serving) and self.demand.replicas > 1 and not self._is_short(self.demand, 0)

    @property
    def load(self) -> float | None:
        """Today's load after the loss, where 1.0 is full; None if it is unknown."""
        return self.demand.get_load(self.loss.serving)

    @property
    def p99_s(self) -> float:
        """Today's highest p99 after a loss that leaves a replica. It is infinite if 1 % of the requests fail."""
        rate = self.demand.get_rate()
        return self._estimate_p99_s(self._find_slowest_loss(rate), rate)

    @cached_property
    def max_rate(self) -> float | None:
        """The highest requests per second within both objectives; None if a replica's limit is unknown."""
        if not (limit := self.demand.replica_limit):
            return None
        highest = self.demand.max_load * limit * self.loss.serving
        rates = [highest * step / _RATE_STEPS for step in range(_RATE_STEPS + 1)]
        return rates[max(bisect_left(rates, True, key=self._is_too_slow) - 1, 0)]

    @property
    def is_too_slow_when_idle(self) -> bool:
        """Whether the service time and the network alone exceed `max-latency`, so that further replicas cannot help."""
        return self._is_too_slow(0.0)

    @property
    def sizing_demand(self) -> ChainLoad:
        """`demand`, with a `max_load` that also keeps `max-latency`, unless even idle replicas are too slow."""
        limit = self.demand.replica_limit
        if self.demand.max_latency_s is None or not (limit and self.max_rate):
            return self.demand
        return replace(self.demand, max_load=self.max_rate / (limit * self.loss.serving))

    def find_end_day(self, last_day: int, demand: ChainLoad | None = None) -> int | None:
        """Return the first day without N+1 capacity, or None. `demand` can have another growth rate."""
        load = demand.on(self.loss.survivors) if demand else self.demand
        if not self._is_short(load, last_day):
            return None
        return bisect_left(range(last_day), True, key=lambda days: self._is_short(load, days))

    def withstands(self, loss: ReplicaLoss) -> bool:
        """Return whether today's requests stay within both objectives after one loss."""
        if self.demand.on(loss.survivors).exceeds_margin(loss.serving):
            return False
        if self.demand.max_latency_s is None or not loss.serving:
            return True
        return self._estimate_p99_s(loss, self.demand.get_rate()) <= self.demand.max_latency_s

    def explain(self, demand: ChainLoad, days: int) -> tuple[ReplicaLoss, str]:
        """Return the loss that ends N+1 capacity after some days, and a clause that says how."""
        load, loss = demand.on(self.loss.survivors), self.loss
        if load.exceeds_margin(loss.serving, days):
            return loss, f"{loss.condition}, {load.describe_shortage(loss.serving, days)}"
        rate = load.get_rate(days)
        loss = self._find_slowest_loss(rate)
        p99_s = self._estimate_p99_s(loss, rate)
        detail = f"p99 is {humanize_duration(p99_s)}" if p99_s < math.inf else "over 1% of its requests fail"
        if self.is_too_slow_when_idle:
            detail += "; even idle replicas are too slow"
        objective = f"`max-latency` of {humanize_duration(load.max_latency_s or 0.0)}"
        return loss, f"{loss.condition}, {load.workload.name} exceeds its {objective} ({detail})"

    def _is_short(self, load: ChainLoad, days: int) -> bool:
        return load.exceeds_margin(self.loss.serving, days) or self._is_too_slow(load.get_rate(days))

    def _is_too_slow(self, rate: float) -> bool:
        if self.demand.max_latency_s is None:
            return False
        return any(self._estimate_p99_s(loss, rate) > self.demand.max_latency_s for loss in self._losses)

    def _find_slowest_loss(self, rate: float) -> ReplicaLoss:
        return max(self._losses, key=lambda loss: self._estimate_p99_s(loss, rate))

    @cached_property
    def _losses(self) -> list[ReplicaLoss]:
        """The losses that leave a replica, or else no loss."""
        losses = list_replica_losses(self._design, self.demand, self._domains)
        return [loss for loss in losses if loss.serving] or [ReplicaLoss(self.loss.survivors)]

    def _sample_p99_s(self, loss: ReplicaLoss, rate: float) -> float:
        from meshlab.planning.latency.chains.endpoints import SettledInstant
        from meshlab.planning.latency.chains.model import ChainRequests, Demand
        from meshlab.planning.latency.state import SettledState

        state = SettledState(self._design, [loss.name] if loss.name else [])
        service = self._design.platform.get_service(self.demand.workload.name)
        chain = ChainRequests(state.before_failures, service, Demand(rate))
        period = chain.settle(SettledInstant(state, service))
        seconds = chain.sample_seconds(period, period.routing.weights, _SAMPLES)
        return float(seconds[int(0.99 * _SAMPLES)])


def check_spare(design: Topology, workload: Workload, day: date | None = None) -> SpareCapacity:
    """Return the spare capacity of a chain's Service on a day (default: today), at median growth."""
    return SpareCapacity(design, build_chain_load(design, workload, day))
