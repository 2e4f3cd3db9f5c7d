"""How a proxy or a pool of connections avoids a bad replica that is still in the Service.

- A proxy's health check of an unresponsive replica fails twice. A replica that returns must pass it twice.
- A proxy cannot connect to a replica that has exited or left the Service, and sends those requests to another one,
  whatever its `retries`.
- An unresponsive replica fills the proxy's `max-in-flight`. It then gets only that many requests in each timeout.
- A pool closes a connection whose request fails, and keeps the others. So the dead replica costs about one request for
  each connection that the pool needs, however long it stays in the Service. So does one that returns errors, if the
  others can take its load.
- A connection of a pool carries one request at a time, so each replica gets requests in proportion to its speed.

A `Routing` has, for each group of callers (origin), the routes that share its requests. A route to a dead replica has
no `queues`; otherwise the last queue is the replica. An unresponsive replica never answers, so its requests time out.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from meshlab.base.method_cache import cache_calls

if TYPE_CHECKING:
    from meshlab.model.chains.request_settings import CallerSettings
    from meshlab.simulate.requests.routes import Route, Routing

_CHECKS, _CHECKS_IF_UNRESPONSIVE = 1.5, 3.5
"""The mean intervals until two checks end. A check that gets no answer takes a further interval to time out."""


class Change(NamedTuple):
    """The routing from a time on."""

    time_s: float
    routing: Routing


class _Response(NamedTuple):
    """Some seconds after it began to fail, a replica gets only a `part` of its share."""

    after_s: float
    machine: str
    part: float


class Avoidance:
    """The responses of one Service's callers. `service_s` is the mean time of a request."""

    def __init__(self, callers: CallerSettings, service_s: float) -> None:
        self._callers = callers
        self._service_s = service_s
        check_interval_s = callers.proxy.check_interval_s if callers.proxy else 0.0
        self._return_s = _CHECKS * check_interval_s
        """How long the proxy keeps a replica out after it is back."""
        self._list_responses = cache_calls(self._find_responses)
        self._reroute = cache_calls(self._apply_responses)
        self.settle = cache_calls(self.compute_settled)
        self._is_pooled = callers.connections == "pooled" and not callers.proxy

    def compute_settled(self, routing: Routing) -> Routing:
        """Return a routing once the callers have responded to all its failing replicas."""
        return self._apply_responses(routing, self._find_responses(routing))

    def follow(self, changes: Sequence[Change], horizon_s: float) -> Iterator[Change]:
        """Yield the changes, and those that the callers' responses add."""
        failing_since: dict[str, float] = {}
        trusted_from = dict.fromkeys(_list_alive(changes[0].routing), 0.0)
        ends = [*(change.time_s for change in changes[1:]), horizon_s]
        for (start_s, routing), end_s in zip(changes, ends, strict=True):
            responses = self._list_responses(routing)
            failing_since = {r.machine: failing_since.get(r.machine, start_s) for r in responses}
            trusted_from = {m: trusted_from.get(m, start_s + self._return_s) for m in _list_alive(routing)}
            times = {response: failing_since[response.machine] + response.after_s for response in responses}
            later = {
                time_s for time_s in (*times.values(), *trusted_from.values()) if start_s < time_s < end_s
            }
            for time_s in (start_s, *sorted(later)):
                due = [response for response in responses if times[response] <= time_s]
                for machine, from_s in trusted_from.items():
                    if time_s < from_s:  # it is back, but has not passed its health checks yet
                        due.append(_Response(after_s=0.0, machine=machine, part=0.0))
                yield Change(time_s, self._reroute(routing, tuple(due)))

    def _find_responses(self, routing: Routing) -> tuple[_Response, ...]:
        if not (self._is_pooled or self._callers.proxy):
            return ()
        failing: dict[str, Route] = {}
        shares: dict[str, float] = defaultdict(float)
        capacities: dict[str, float] = {}
        for weight, routes in zip(routing.weights, routing.routes, strict=True):
            for route in (route for route in routes if route.machine):
                if route.errors or route.is_unresponsive:
                    failing[route.machine] = route
                    shares[route.machine] += weight * route.share
                else:
                    capacities[route.machine] = routing.servers[route.queues[-1]].capacity
        can_shun_errors = self._is_pooled and routing.rate < sum(capacities.values())
        live_rate = routing.rate * (1 - sum(shares.values()))
        responses: list[_Response] = []
        for machine, route in failing.items():
            is_dead = not route.queues
            if is_dead or can_shun_errors:
                responses += self._respond(route, routing.rate * shares[machine], live_rate)
        return tuple(responses)

    def _respond(self, route: Route, dead_rate: float, live_rate: float) -> Iterator[_Response]:
        """Yield the responses to a replica that gets `dead_rate` requests per second, beside `live_rate` elsewhere."""
        proxy = self._callers.proxy
        if proxy:
            is_refused = route.is_removed or not route.is_unresponsive
            after_s = 0.0 if is_refused else _CHECKS_IF_UNRESPONSIVE * proxy.check_interval_s
            yield _Response(after_s, route.machine, part=0.0)
        if proxy and proxy.max_in_flight and route.is_unresponsive and dead_rate:
            filled_s = proxy.max_in_flight / dead_rate
            if filled_s < self._callers.timeout_s:
                # The other replicas take what it no longer does, so their shares stand for higher rates.
                remaining_rate = proxy.max_in_flight / self._callers.timeout_s
                part = remaining_rate / dead_rate * live_rate / (live_rate + dead_rate - remaining_rate)
                yield _Response(filled_s, route.machine, part)
        if self._is_pooled and live_rate > 0:
            # The pool has as many connections as were ever busy at once: the peak of a Poisson count.
            busy = (dead_rate + live_rate) * self._service_s
            connections = busy + 4 * math.sqrt(busy) + 3
            if route.queues:  # it answers, and only each error closes a connection
                connections /= route.errors
            elif not route.is_unresponsive:
                # A process that exits closes its idle connections, so only their replacements can fail.
                connections *= dead_rate / (dead_rate + live_rate)
            yield _Response(connections / live_rate, route.machine, part=0.0)

    def _apply_responses(self, routing: Routing, responses: tuple[_Response, ...]) -> Routing:
        """Return a routing after some responses. An origin without another route keeps its failing ones."""
        if not (responses or self._is_pooled):
            return routing
        # The lowest part of each machine comes last, and so applies.
        parts = {response.machine: response.part for response in sorted(responses, key=lambda r: -r.part)}

        def reweigh(routes: tuple[Route, ...]) -> tuple[Route, ...]:
            speeds = _compare_speeds(routing, routes) if self._is_pooled else {}
            shares = [
                route.share * parts.get(route.machine, 1.0) * speeds.get(route.machine, 1.0)
                for route in routes
            ]
            total = sum(shares)
            pairs = zip(routes, shares, strict=True)
            return tuple(route._replace(share=share / total) for route, share in pairs if share) or routes

        return replace(routing, routes=tuple(map(reweigh, routing.routes)))


def _list_alive(routing: Routing) -> list[str]:
    return [route.machine for routes in routing.routes for route in routes if route.queues]


def _compare_speeds(routing: Routing, routes: Sequence[Route]) -> dict[str, float]:
    """Return the limit of each replica that answers, as a share of the highest. Empty if that is unknown."""
    limits = {route.machine: routing.servers[route.queues[-1]].limit for route in routes if route.queues}
    highest = max(limits.values(), default=math.inf)
    return {machine: limit / highest for machine, limit in limits.items()} if math.isfinite(highest) else {}
