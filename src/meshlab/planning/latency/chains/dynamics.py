"""Follow all queues of a Service through time, with the two feedbacks that an overload has.

- **Retries.** An attempt that fails at once is repeated within the same step, and one that times out a timeout later.
  So the queues and the rates depend on each other, and can stay overloaded after the cause has gone.
- **The readiness probe** waits in its replica's queue. When it is late too often, the replica gets no requests until
  it answers again. That can repeat for ever, and the steady state is then the average of the cycle.

Time advances in steps, which grow longer while little changes. A steady state is one step of infinite length. Steps are
cached by the step before them, so replicates that differ only in their timing share them.

A `Routing` says which share of each group of callers (origin) goes to which replica, through which queues. An `Attempt`
says what happens to one try of an origin: the share `quick` fails at once, and the share `late` times out. A `Backlog`
is the state of one queue.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

from meshlab.method_cache import cache_calls
from meshlab.model.chains.load import FULL
from meshlab.planning.latency.chains.attempts import Attempt, make_attempt
from meshlab.planning.latency.chains.queues import Backlog, advance_queue, settle_queue
from meshlab.planning.latency.chains.readiness import Readiness, exclude_unready

if TYPE_CHECKING:
    from meshlab.model.chains.request_settings import CallerSettings, QueuedProbe
    from meshlab.planning.latency.chains.attempts import TimeoutShare
    from meshlab.planning.latency.chains.routes import Routing

_MAX_STEP_CHANGE = 0.04
"""How much a share of the attempts may change in one step. A delay or a rate may change five times as much."""
_MAX_ITERATIONS = 200
_SETTLING_REMOVALS, _LAST_REMOVAL = 2, 4
"""The cycle of a probe is averaged between these removals of one replica."""
_MAX_STEPS = 1000
"""Queues that still swing after this many steps are averaged over the second half."""
_FLOOD = 5.0
"""The utilisation that has filled the queues before an overload is left to itself."""


class Timeouts(NamedTuple):
    """For some `seconds`, the attempts per second that time out: by origin, and by the number of the attempt."""

    seconds: float
    rates: tuple[tuple[float, ...], ...]


@dataclass(frozen=True, eq=False)
class Step:
    """The `attempts` of each origin for some `seconds`, and the state after them.

    Attributes
    ----------
    rates
        The attempts per second that arrive at each queue.
    waiting
        The attempts whose callers are still waiting in vain, oldest first. They cover one timeout.
    unready
        The share of the step in which probes have removed every replica.
    cycle
        The steps that an infinite one is the average of.
    """

    routing: Routing
    seconds: float
    attempts: tuple[Attempt, ...]
    backlogs: Mapping[str, Backlog]
    rates: Mapping[str, float]
    waiting: tuple[Timeouts, ...] = ()
    readiness: Readiness = field(default_factory=Readiness)
    unready: float = 0.0
    cycle: tuple[Step, ...] = ()

    @cached_property
    def overloaded(self) -> str:
        """A queue that gets more than it can serve, or has not yet worked that off; empty if there is none."""
        for name, backlog in self.backlogs.items():
            is_draining = backlog.is_saturated and not backlog.is_steady
            if is_draining or self.rates.get(name, 0.0) > backlog.server.capacity * FULL:
                return name
        return next(filter(None, (step.overloaded for step in self.cycle)), "")


class QueueDynamics:
    """The queues of one Service. `probes` has those that wait in a replica's queue, by machine."""

    def __init__(
        self, callers: CallerSettings, probes: Mapping[str, QueuedProbe], estimate_timeout_share: TimeoutShare
    ) -> None:
        self._callers = callers
        self._probes = probes
        self._estimate_timeout_share = estimate_timeout_share
        self._shortest_s = min(callers.timeout_s / 10, 1.0)
        self.settle = cache_calls(self._settle)
        self._balance = cache_calls(self._build_balance)
        self._get_next = cache_calls(self._take_next_step)
        self._get_part = cache_calls(self._advance)
        self._get_average = cache_calls(_average)

    def _settle(self, routing: Routing, overloaded: bool, /) -> Step:
        """Return the steady state that is reached from empty queues or, if `overloaded`, from full ones."""
        balance = self._balance(routing, overloaded)
        if self._is_steady(balance):
            return balance
        # Probes end an overload long before the queues reach their balance, which may be endless.
        filling_s = self._callers.timeout_s if overloaded else 0.0
        *_, last = self._iter_steps(_flood(routing, filling_s), routing)
        return last

    def _build_balance(self, routing: Routing, overloaded: bool, /) -> Step:
        """Return the steady state without probes."""
        return self._advance(_flood(routing, math.inf if overloaded else 0.0), routing, math.inf)

    def follow(self, start: Step, routing: Routing, seconds: float) -> list[Step]:
        """Return the steps from the state after `start`. Only the last one may end before or after `seconds`."""
        if start.routing is routing and math.isinf(start.seconds):
            return [start]
        steps: list[Step] = []
        for step in self._iter_steps(start, routing, usual=self.settle(routing, False)):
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

    def _iter_steps(self, step: Step, routing: Routing, usual: Step | None = None) -> Iterator[Step]:
        """Yield the steps after `step`, up to an infinite one. `usual` is the result of `settle`, if known."""
        removals: Counter[str] = Counter()
        steps: list[Step] = []
        first_averaged = _MAX_STEPS // 2
        while len(steps) < _MAX_STEPS and max(removals.values(), default=0) < _LAST_REMOVAL:
            previous, step = step, self._get_next(step, routing)
            if self._is_steady(step):
                yield self._find_rest(step)
                return
            yield step
            steps.append(step)
            removals.update(step.readiness.removed - previous.readiness.removed)
            if max(removals.values(), default=0) >= _SETTLING_REMOVALS:
                first_averaged = min(first_averaged, len(steps))
                if usual and usual.cycle:
                    yield usual
                    return
        yield self._get_average(tuple(steps[first_averaged:]))

    def _is_steady(self, step: Step) -> bool:
        """Return whether the queues, the probes and the rates of timeouts have all stopped changing."""
        if not all(backlog.is_steady for backlog in step.backlogs.values()) or step.readiness.is_changing:
            return False
        if self._advance_probes(step.readiness, step.routing, step.backlogs, self._shortest_s).is_changing:
            return False
        tolerance = 1e-4 * step.routing.rate
        for timeouts in step.waiting:
            for rates, latest_rates in zip(timeouts.rates, step.waiting[-1].rates, strict=True):
                if not all(abs(a - b) <= tolerance for a, b in zip(rates, latest_rates, strict=True)):
                    return False
        return True

    def _find_rest(self, step: Step) -> Step:
        """Return the infinite step after a steady one: as from empty queues, unless retries keep up an overload."""
        usual = self._balance(step.routing, False)
        if _are_close(step.rates, usual.rates, 0.01):
            return usual
        rest = self._get_part(step, step.routing, math.inf)
        return usual if _are_close(rest.rates, usual.rates, 0.01) else rest

    def _take_next_step(self, previous: Step, routing: Routing) -> Step:
        """Return the next step: twice as long as the previous one, or shorter if too much changes in it."""
        is_continued = previous.routing is routing and math.isfinite(previous.seconds)
        seconds = 2 * previous.seconds if is_continued else self._shortest_s
        step = self._advance(previous, routing, seconds)
        while seconds > self._shortest_s and not _changes_little(previous, step):
            seconds = max(seconds / 4, self._shortest_s)
            step = self._advance(previous, routing, seconds)
        return step

    def _advance(self, previous: Step, routing: Routing, seconds: float) -> Step:
        """Return the next step. Its rates and its queues depend on each other, so they are found by iteration."""
        starts = {
            name: previous.backlogs.get(name) or settle_queue(server, 0.0)
            for name, server in routing.servers.items()
        }
        routes = exclude_unready(routing, previous.readiness)
        due, still_waiting = _split_waiting(previous.waiting, seconds)
        # In a step that is longer than the timeout, some of its own timeouts are already repeated.
        repeated_share = max(1 - self._callers.timeout_s / seconds, 0.0)
        proxy_retries = self._callers.proxy.retries if self._callers.proxy else 0
        tolerance = 1e-7 if math.isinf(seconds) else 1e-3
        backlogs = starts
        rates: dict[str, float] = {}
        for iteration in range(_MAX_ITERATIONS):
            attempts = tuple(
                make_attempt(origin, choices, backlogs, proxy_retries, self._estimate_timeout_share)
                for origin, choices in enumerate(routes)
            )
            sent = [self._count_attempts(routing, attempt, due, repeated_share) for attempt in attempts]
            earlier, rates = rates, _add_up_rates(attempts, sent)
            if iteration and _are_close(earlier, rates, tolerance):
                break
            backlogs = {
                name: advance_queue(starts[name], server, rates.get(name, 0.0), seconds)
                for name, server in routing.servers.items()
            }
        # The last attempt of a request is not repeated, so its timeouts are left out.
        timeouts = tuple(
            tuple(rate * attempt.late for rate in by_number[:-1])
            for attempt, by_number in zip(attempts, sent, strict=True)
        )
        latest = Timeouts(min(seconds, self._callers.timeout_s), timeouts)
        waiting = (*still_waiting, latest) if self._callers.retries else ()
        readiness = previous.readiness
        if math.isfinite(seconds):
            readiness = self._advance_probes(readiness, routing, backlogs, seconds)
        is_unready = bool(previous.readiness.removed) and not rates
        return Step(
            routing,
            seconds,
            attempts,
            backlogs,
            rates=rates,
            waiting=waiting,
            readiness=readiness,
            unready=float(is_unready),
        )

    def _count_attempts(
        self, routing: Routing, attempt: Attempt, due: Sequence[Timeouts], repeated_share: float
    ) -> list[float]:
        """Return an origin's first attempts per second, its second ones, and so on."""
        rates = [routing.rate * routing.weights[attempt.origin]]
        due_s = sum(timeouts.seconds for timeouts in due)
        for number in range(self._callers.retries):
            earlier = sum(t.rates[attempt.origin][number] * t.seconds / due_s for t in due)
            late = repeated_share * rates[-1] * attempt.late + (1 - repeated_share) * earlier
            rates.append(rates[-1] * attempt.quick + late)
        return rates

    def _advance_probes(
        self, readiness: Readiness, routing: Routing, backlogs: Mapping[str, Backlog], seconds: float
    ) -> Readiness:
        probed = {
            route.machine: (self._probes[route.machine], backlogs[route.queues[-1]])
            for routes in routing.routes
            for route in routes
            if route.queues and route.machine in self._probes
        }
        return readiness.advance(probed, seconds)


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


def _split_waiting(waiting: Sequence[Timeouts], seconds: float) -> tuple[list[Timeouts], list[Timeouts]]:
    """Return the attempts that time out within some seconds, and the others."""
    due, later = [], []
    for timeouts in waiting:
        if seconds > 0:
            due.append(timeouts._replace(seconds=min(timeouts.seconds, seconds)))
        if timeouts.seconds > seconds + 1e-9:
            later.append(timeouts._replace(seconds=timeouts.seconds - max(seconds, 0.0)))
        seconds -= timeouts.seconds
    return due, later


def _add_up_rates(attempts: Sequence[Attempt], sent: Sequence[Sequence[float]]) -> dict[str, float]:
    """Return the attempts per second at each queue. They are rounded, so that equal queues are computed once."""
    rates: dict[str, float] = defaultdict(float)
    for attempt, by_number in zip(attempts, sent, strict=True):
        for queue, share in attempt.arrivals.items():
            rates[queue] += share * sum(by_number)
    return {queue: float(f"{rate:.10g}") for queue, rate in rates.items()}


def _are_close(a: Mapping[str, float], b: Mapping[str, float], tolerance: float) -> bool:
    return all(math.isclose(a.get(name, 0.0), b.get(name, 0.0), rel_tol=tolerance) for name in {*a, *b})


def _changes_little(before: Step, after: Step) -> bool:
    if before.readiness.removed != after.readiness.removed:
        return False
    if not _are_close(before.rates, after.rates, 5 * _MAX_STEP_CHANGE):
        return False
    for old, new in zip(before.attempts, after.attempts, strict=True):
        if abs(old.quick - new.quick) + abs(old.late - new.late) > _MAX_STEP_CHANGE:
            return False
    return _are_close(_measure_delays(before), _measure_delays(after), 5 * _MAX_STEP_CHANGE)


def _measure_delays(step: Step) -> dict[str, float]:
    """Return the delay of each queue as far as it matters. Far beyond the timeout, every request fails anyway."""
    return {
        name: min(backlog.delay_s, 4 * backlog.server.timeout_s) + backlog.server.mean_s
        for name, backlog in step.backlogs.items()
    }


def _average(cycle: tuple[Step, ...]) -> Step:
    """Return the infinite step that repeats some steps."""
    unready = sum(step.unready * step.seconds for step in cycle) / sum(step.seconds for step in cycle)
    return replace(cycle[-1], seconds=math.inf, unready=unready, cycle=cycle)
