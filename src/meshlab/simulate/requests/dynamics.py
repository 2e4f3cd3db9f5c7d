"""Follow all queues of a Service through time, and find their steady state.

Time advances in steps, which grow longer while little changes. They are cached by the step before them, so replicates
that differ only in their timing share them.

A steady state is one step of infinite length, the *balance*. Readiness probes can keep the queues from reaching it, and
remove and return replicas for ever. The steady state is then the average of that *cycle*, which a few coarse steps
give. Steady states are cached by their inputs, so all designs and analyses that have one share it.

Equal replicas that begin with equal queues stay equal, so a steady state merges them and costs the same for any number
of them. A simulation cannot, since each has its own past.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterator, Mapping
from dataclasses import replace
from functools import lru_cache, partial
from typing import TYPE_CHECKING, NamedTuple

from meshlab.base.method_cache import cache_calls
from meshlab.model.states import State, classify_failed_share
from meshlab.simulate.requests.queues import Server, advance_queue, settle_queue
from meshlab.simulate.requests.routes import Path, Route, Routing
from meshlab.simulate.requests.steps import Readiness, Retrying, Step, are_close, take_step

if TYPE_CHECKING:
    from meshlab.model.chains.request_settings import CallerSettings, QueuedProbe

_MAX_STEP_CHANGE = 0.04
"""How much a share of the attempts may change in one step. A delay or a rate may change five times as much."""
_COARSE_STEPS_PER_REMOVAL = 12
"""The first coarse step after a change of readiness is this part of the time in which a probe can remove a replica."""
_COARSE_SHARE = 0.6
"""The length of a coarse step, as a share of the time since a probe last removed or returned a replica."""
_FIFO_REFINEMENT = 10
"""A replica that serves in order goes from no timeouts to all within seconds, so its steps are this much shorter."""
_SETTLING_REMOVALS, _LAST_REMOVAL = 2, 3
"""The cycle of a probe is averaged between these removals of one replica."""
_LAST_REMOVAL_OF_COLLAPSE = 4
"""A cycle that only retries keep up can still die out, so it is followed for longer."""
_MAX_STEPS = 1000
"""Queues that still swing after this many steps are averaged over the second half."""
_FLOOD = 5.0
"""The utilisation that has filled the queues before an overload is left to itself."""


class QueueDynamics:
    """The queues of one Service. `probes` has those that wait in a replica's queue, by machine."""

    def __init__(
        self,
        callers: CallerSettings,
        probes: Mapping[str, QueuedProbe],
        estimate_timeout_share: Callable[[Path, Server], float],
    ) -> None:
        proxy_retries = callers.proxy.retries if callers.proxy else 0
        self._retrying = Retrying(callers.timeout_s, callers.retries, proxy_retries)
        self._probes = probes
        self._estimate_timeout_share = cache_calls(estimate_timeout_share)
        self._shortest_s = min(callers.timeout_s / 10, 1.0)
        self.settle = cache_calls(self._settle)
        self._complete = cache_calls(self._complete_routes)
        self._get_next = cache_calls(self._take_next_step)
        self._get_part = cache_calls(partial(take_step, self._retrying))
        self._get_rest = cache_calls(partial(_find_rest, self._retrying))

    def _complete_routes(self, routing: Routing) -> Routing:
        """Return a routing with the `probe` and the `network_late` of each route."""

        def complete(route: Route) -> Route:
            if not route.path:
                return route
            probe = self._probes.get(route.machine)
            late = self._estimate_timeout_share(route.path, routing.servers[route.queues[-1]])
            return route._replace(probe=probe, network_late=late) if probe or late else route

        return replace(routing, routes=tuple(tuple(map(complete, routes)) for routes in routing.routes))

    def _settle(self, routing: Routing, overloaded: bool, /) -> Step:
        """Return the steady state that is reached from empty queues or, if `overloaded`, from full ones."""
        routing = self._complete(routing)
        merged = merge_equal_replicas(routing)
        retrying = self._retrying
        if not any(route.errors for routes in merged.routing.routes for route in routes):
            retrying = retrying._replace(proxy_retries=0)  # A proxy repeats only errors.
        return _unmerge(_find_steady_state(retrying, merged.routing, overloaded), merged, routing)

    def follow(self, start: Step, routing: Routing, seconds: float) -> list[Step]:
        """Return the steps from the state after `start`. Only the last one may end before or after `seconds`."""
        # Most routings of a recovery end before the queues come near their steady state.
        get_usual = partial(self.settle, routing, False)
        routing = self._complete(routing)
        if start.routing == routing and math.isinf(start.seconds):
            return [start]
        steps: list[Step] = []
        for step in _iter_steps(start, routing, get_usual, self._get_next, self._get_rest):
            if step.seconds > seconds and math.isfinite(step.seconds):
                # Rounding the length lets other replicates share the step.
                rounded_s = round(seconds / self._shortest_s, 1) * self._shortest_s
                previous = steps[-1] if steps else start
                return [*steps, self._get_part(previous, routing, rounded_s or seconds)]
            steps.append(step)
            seconds -= step.seconds
            if seconds <= 0:
                break
        return steps

    def _take_next_step(self, previous: Step, routing: Routing) -> Step:
        """Return the next step: twice as long as the previous one, or shorter if too much changes in it."""
        is_continued = previous.routing == routing and math.isfinite(previous.seconds)
        seconds = 2 * previous.seconds if is_continued else self._shortest_s
        step = take_step(self._retrying, previous, routing, seconds)
        while seconds > self._shortest_s and not _changes_little(previous, step, self._retrying.retries):
            seconds = max(seconds / 4, self._shortest_s)
            step = take_step(self._retrying, previous, routing, seconds)
        return step


@lru_cache(maxsize=1024)
def _find_steady_state(retrying: Retrying, routing: Routing, overloaded: bool, /) -> Step:
    balance = _find_balance(retrying, routing, overloaded)
    if _is_steady(balance):
        return balance
    # Probes end an overload long before the queues reach their balance, which may be endless.
    if overloaded:
        start = replace(_flood(routing, retrying.timeout_s), waiting=balance.waiting)
        usual = _find_balance(retrying, routing, False)
    else:
        start, usual = _find_balance(retrying, replace(routing, rate=0.0), False), balance
    get_next, get_rest = partial(_take_coarse_step, retrying), partial(_find_rest, retrying)
    *_, last = _iter_steps(start, routing, lambda: usual, get_next, get_rest)
    return last


def _find_balance(retrying: Retrying, routing: Routing, overloaded: bool) -> Step:
    return take_step(retrying, _flood(routing, math.inf if overloaded else 0.0), routing, math.inf)


def _take_coarse_step(retrying: Retrying, previous: Step, routing: Routing) -> Step:
    """Return the next step of a cycle. It ends about when a probe removes or returns a replica."""
    probes = {r.queues[-1]: r.probe for routes in routing.routes for r in routes if r.probe}
    refinement = 1 if all(routing.servers[queue].shares_cpu for queue in probes) else _FIFO_REFINEMENT
    removal_s = min(probe.period_s * probe.failure_threshold for probe in probes.values())
    first_s = removal_s / _COARSE_STEPS_PER_REMOVAL / refinement
    seconds = max(_COARSE_SHARE / refinement * previous.readiness.age_s, first_s)
    step = take_step(retrying, previous, routing, seconds, is_coarse=True)
    while step.readiness.overdue_s > first_s / 2:
        # The margin keeps the change within the shorter step, in which the probe sees another queue.
        seconds += first_s / 4 - step.readiness.overdue_s
        step = take_step(retrying, previous, routing, seconds, is_coarse=True)
    return step


def _iter_steps(
    step: Step,
    routing: Routing,
    get_usual: Callable[[], Step],
    get_next: Callable[[Step, Routing], Step],
    get_rest: Callable[[Step, Step], Step],
) -> Iterator[Step]:
    """Yield the steps after `step`, up to an infinite one. The usual step is where empty queues lead."""
    removals: Counter[str] = Counter()
    steps: list[Step] = []
    first_averaged = _MAX_STEPS // 2
    while len(steps) < _MAX_STEPS:
        previous, step = step, get_next(step, routing)
        if _is_steady(step):
            yield get_rest(step, get_usual())
            return
        yield step
        steps.append(step)
        removals.update(step.readiness.removed - previous.readiness.removed)
        most_removals = max(removals.values(), default=0)
        if most_removals < _SETTLING_REMOVALS:
            continue
        first_averaged = min(first_averaged, len(steps))
        usual = get_usual()
        if usual.cycle:
            yield usual
            return
        if most_removals >= (_LAST_REMOVAL_OF_COLLAPSE if _is_steady(usual) else _LAST_REMOVAL):
            break
    yield _average(tuple(steps[first_averaged:]))


def _is_steady(step: Step) -> bool:
    """Return whether the queues, the probes and the rates of timeouts have all stopped changing."""
    if not all(backlog.is_steady for backlog in step.backlogs.values()) or step.readiness.is_changing:
        return False
    if step.readiness.advance(step.routing, step.backlogs, 0.0).is_changing:
        return False
    tolerance = 1e-4 * step.routing.rate
    for timeouts in step.waiting:
        for rates, latest_rates in zip(timeouts.rates, step.waiting[-1].rates, strict=True):
            if not all(abs(a - b) <= tolerance for a, b in zip(rates, latest_rates, strict=True)):
                return False
    return True


def _find_rest(retrying: Retrying, step: Step, usual: Step) -> Step:
    """Return the infinite step after a steady one: the `usual` one, unless retries keep up an overload."""
    if are_close(step.rates, usual.rates, 0.01):
        return usual
    rest = take_step(retrying, step, step.routing, math.inf)
    return usual if are_close(rest.rates, usual.rates, 0.01) else rest


def _unmerge(step: Step, merged: MergedRouting, routing: Routing) -> Step:
    """Return a step of a merged routing with the queue and the readiness of every replica."""
    machines, queues = merged.machines.items(), merged.queues.items()
    removed, progress = step.readiness.removed, step.readiness.progress
    return replace(
        step,
        routing=routing,
        backlogs={name: step.backlogs[first] for name, first in queues},
        rates={name: step.rates[first] for name, first in queues if first in step.rates},
        readiness=Readiness(
            removed=frozenset(machine for machine, first in machines if first in removed),
            progress={machine: progress[first] for machine, first in machines if first in progress},
        ),
    )


def _flood(routing: Routing, seconds: float) -> Step:
    """Return the state after idle replicas were overloaded for some seconds.

    Uplinks and links stay empty. A flooded one would shed the retries that keep the replicas behind it overloaded.
    """
    backlogs = {name: settle_queue(server, 0.0) for name, server in routing.servers.items()}
    if seconds:
        for name in {route.queues[-1] for routes in routing.routes for route in routes if route.queues}:
            server = routing.servers[name]
            backlogs[name] = advance_queue(backlogs[name], server, _FLOOD * server.capacity, seconds)
    return Step(routing, math.inf, attempts=(), backlogs=backlogs, rates={})


def _classify(step: Step, retries: int) -> State:
    """Return the state that users see if their retries find the same step."""
    shares = (step.routing.weights[a.origin] * (a.quick + a.late) ** (retries + 1) for a in step.attempts)
    return classify_failed_share(sum(shares))


def _changes_little(before: Step, after: Step, retries: int) -> bool:
    if before.readiness.removed != after.readiness.removed:
        return False
    # A whole step has the failed share of its end, so a long one would date the start of an outage too early.
    if _classify(before, retries) is not _classify(after, retries):
        return False
    if not are_close(before.rates, after.rates, 5 * _MAX_STEP_CHANGE):
        return False
    for old, new in zip(before.attempts, after.attempts, strict=True):
        if abs(old.quick - new.quick) + abs(old.late - new.late) > _MAX_STEP_CHANGE:
            return False
    return are_close(_measure_delays(before), _measure_delays(after), 5 * _MAX_STEP_CHANGE)


def _measure_delays(step: Step) -> dict[str, float]:
    """Return the delay of each queue as far as it matters. Far beyond the timeout, every request fails anyway."""
    return {
        name: min(backlog.delay_s, 4 * backlog.server.timeout_s) + backlog.server.mean_s
        for name, backlog in step.backlogs.items()
    }


@lru_cache(maxsize=64)
def _average(cycle: tuple[Step, ...]) -> Step:
    """Return the infinite step that repeats some steps."""
    unready = sum(step.unready * step.seconds for step in cycle) / sum(step.seconds for step in cycle)
    return replace(cycle[-1], seconds=math.inf, unready=unready, cycle=cycle)


class MergedRouting(NamedTuple):
    """A `routing` to the first of each set of equal replicas, which stands in for all their `machines` and `queues`."""

    routing: Routing
    machines: dict[str, str]
    queues: dict[str, str]


def merge_equal_replicas(routing: Routing) -> MergedRouting:
    """Return a routing with one route from each origin to each set of equal replicas."""
    traits: dict[str, list[Hashable]] = defaultdict(list)
    replica_queues: dict[str, str] = {}
    for origin, routes in enumerate(routing.routes):
        for route in routes:
            traits[route.machine].append((origin, _describe_route(route, routing)))
            if route.queues:
                replica_queues[route.machine] = route.queues[-1]
    first: dict[Hashable, str] = {}
    machines = {machine: first.setdefault(tuple(own), machine) for machine, own in traits.items()}
    queues = {name: name for name in routing.servers}
    queues |= {name: replica_queues[machines[machine]] for machine, name in replica_queues.items()}
    counts = Counter(machines.values())
    merged_routes = tuple(
        tuple(_multiply_route(route, counts[route.machine]) for route in routes if route.machine in counts)
        for routes in routing.routes
    )
    servers = {name: server for name, server in routing.servers.items() if queues[name] == name}
    return MergedRouting(replace(routing, routes=merged_routes, servers=servers), machines, queues)


def _describe_route(route: Route, routing: Routing) -> Hashable:
    """Return what a route has in common with those to equal replicas."""
    if not route.queues:
        return route.share, route.failure, route.is_unresponsive
    *channels, replica = route.queues
    return route.share, route.errors, route.path, route.probe, routing.servers[replica], *channels


def _multiply_route(route: Route, replicas: int) -> Route:
    # Rounding removes the error of floating-point sums, so that equal routings are recognised.
    return route._replace(share=float(f"{route.share * replicas:.12g}"), replicas=replicas)
