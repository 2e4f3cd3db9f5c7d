"""One step of time for all queues of a Service, with the two feedbacks that an overload has.

- **Retries.** An attempt that fails at once is repeated within the same step, and one that times out a timeout later.
  So the queues and the rates depend on each other, and can stay overloaded after the cause has gone.
- **The readiness probe** waits in its replica's queue. When it is late too often, the replica gets no requests until
  it answers again. It counts as a typical request, and each change comes after its mean time at the present queue.

A `Routing` says which share of each group of callers (origin) goes to which replica, through which queues. An `Attempt`
says what happens to one try of an origin: the share `quick` fails at once, and the share `late` times out. A `Backlog`
is the state of one queue.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

from meshlab.model.chains.load import FULL
from meshlab.simulate.requests.attempts import Attempt, make_attempt
from meshlab.simulate.requests.queues import (
    Backlog,
    Server,
    advance_queue,
    compute_delayed_share,
    settle_queue,
)
from meshlab.simulate.requests.routes import Route, Routing

if TYPE_CHECKING:
    from meshlab.model.chains.request_settings import QueuedProbe

UNREADY = "the readiness probe times out on every replica"
_LONGEST_WAIT_S = 86_400.0
"""A removal that is rarer than this is left out."""
_MAX_ITERATIONS = 200


def _compute_removal_s(probe: QueuedProbe, late: float) -> float:
    """Return the mean seconds until enough probes in a row are late, if each is with the chance `late`."""
    if late**probe.failure_threshold < probe.period_s / _LONGEST_WAIT_S:
        return math.inf
    probes = sum(late**-number for number in range(1, probe.failure_threshold + 1))
    return (probes - 0.5) * probe.period_s + probe.timeout_s


def _compute_return_s(probe: QueuedProbe, late: float) -> float:
    """Return the mean seconds until one probe is answered in time."""
    return probe.period_s / (1 - late) if late < 1 else math.inf


@dataclass(frozen=True)
class Readiness:
    """The machines whose replica is `removed`, and each one's `progress` from 0 to 1 towards its next change.

    `age_s` is the time since the last change. A change comes at the end of a step, but was due `overdue_s` earlier.
    """

    removed: frozenset[str] = frozenset()
    progress: Mapping[str, float] = field(default_factory=dict)
    age_s: float = 0.0
    overdue_s: float = 0.0

    @property
    def is_changing(self) -> bool:
        return bool(self.removed or self.progress)

    def advance(self, routing: Routing, backlogs: Mapping[str, Backlog], seconds: float) -> Readiness:
        """Return the readiness after the queues have had some `backlogs` for some seconds."""
        probed = {
            route.machine: (route.probe, backlogs[route.queues[-1]])
            for routes in routing.routes
            for route in routes
            if route.probe
        }
        removed, progress = set(self.removed & probed.keys()), {}
        overdue_s = 0.0
        for machine, (probe, backlog) in probed.items():
            late = compute_delayed_share(backlog, probe.timeout_s)
            wait_s = _compute_return_s(probe, late) if machine in removed else _compute_removal_s(probe, late)
            if math.isinf(wait_s):
                continue
            progress[machine] = self.progress.get(machine, 0.0) + seconds / wait_s
            if progress[machine] >= 1:
                removed ^= {machine}
                overdue_s = max(overdue_s, (progress[machine] - 1) * wait_s)
                progress[machine] = 0.0
        age_s = self.age_s + seconds if removed == self.removed else 0.0
        return Readiness(frozenset(removed), progress, age_s, overdue_s)


def exclude_unready(routing: Routing, readiness: Readiness) -> tuple[tuple[Route, ...], ...]:
    """Return each origin's routes to the replicas that are Ready."""
    if not readiness.removed:
        return routing.routes
    none_left = (Route(1.0, failure=UNREADY, errors=1.0),)
    return tuple(
        tuple(route for route in routes if route.machine not in readiness.removed) or none_left
        for routes in routing.routes
    )


class Retrying(NamedTuple):
    """When callers give up an attempt, and how often they and their proxy repeat one."""

    timeout_s: float
    retries: int
    proxy_retries: int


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


def take_step(
    retrying: Retrying, previous: Step, routing: Routing, seconds: float, is_coarse: bool = False
) -> Step:
    """Return the next step. Its rates and its queues depend on each other, so they are found by iteration.

    The attempts find the queues as they are at the end of the step. In a coarse step the queues change too much for
    that, so the attempts find them as in its middle.
    """
    starts = {
        name: previous.backlogs.get(name) or settle_queue(server, 0.0)
        for name, server in routing.servers.items()
    }
    routes = exclude_unready(routing, previous.readiness)
    due, still_waiting = _split_waiting(previous.waiting, seconds)
    due_rates = [_average_rates(due, origin, retrying.retries) for origin in range(len(routes))]
    # In a step that is longer than the timeout, some of its own timeouts are already repeated.
    repeated_share = max(1 - retrying.timeout_s / seconds, 0.0)
    tolerance = 1e-7 if math.isinf(seconds) else 1e-3
    found_after_s = seconds
    if is_coarse:
        tolerance, found_after_s = 1e-2, seconds / 2

    def advance_all(time_s: float) -> dict[str, Backlog]:
        backlogs = {}
        for name, server in routing.servers.items():
            rate = rates.get(name, 0.0)
            # An uplink or a link has no timeout. While it is half empty, it delays nothing noticeably.
            is_free_channel = math.isinf(server.timeout_s) and rate < server.capacity / 2
            if is_coarse or is_free_channel:
                rate = _round_rate(rate, server)
            backlogs[name] = advance_queue(starts[name], server, rate, time_s)
        return backlogs

    backlogs = starts
    rates: dict[str, float] = {}
    for iteration in range(_MAX_ITERATIONS):
        attempts = tuple(
            make_attempt(origin, choices, backlogs, retrying.proxy_retries)
            for origin, choices in enumerate(routes)
        )
        sent = [_count_attempts(routing, attempt, due_rates, repeated_share) for attempt in attempts]
        earlier, rates = rates, _add_up_rates(attempts, sent)
        if iteration and are_close(earlier, rates, tolerance):
            break
        found, backlogs = backlogs, advance_all(found_after_s)
        if backlogs == found:  # The same attempts would follow.
            break
    # The last attempt of a request is not repeated, so its timeouts are left out.
    timeouts = tuple(
        tuple(rate * attempt.late for rate in by_number[:-1])
        for attempt, by_number in zip(attempts, sent, strict=True)
    )
    latest = Timeouts(min(seconds, retrying.timeout_s), timeouts)
    waiting = (*still_waiting, latest) if retrying.retries else ()
    readiness = previous.readiness
    if math.isfinite(seconds):
        readiness = readiness.advance(routing, backlogs, seconds)
    if is_coarse:
        backlogs = advance_all(seconds)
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


def _average_rates(timeouts: Sequence[Timeouts], origin: int, retries: int) -> list[float]:
    """Return the mean rate at which an origin's attempts time out, by the number of the attempt."""
    total_s = sum(part.seconds for part in timeouts)
    return [
        sum(part.rates[origin][number] * part.seconds / total_s for part in timeouts)
        for number in range(retries)
    ]


def _count_attempts(
    routing: Routing, attempt: Attempt, due: Sequence[Sequence[float]], repeated_share: float
) -> list[float]:
    """Return an origin's first attempts per second, its second ones, and so on. `due` is from `_average_rates`."""
    rates = [routing.rate * routing.weights[attempt.origin]]
    for earlier in due[attempt.origin]:
        late = repeated_share * rates[-1] * attempt.late + (1 - repeated_share) * earlier
        rates.append(rates[-1] * attempt.quick + late)
    return rates


def _round_rate(rate: float, server: Server) -> float:
    """Round up to a thousandth of the capacity, so that a queue with much free capacity stays in one cached state."""
    unit = server.capacity / 1000
    return math.ceil(rate / unit) * unit if unit < math.inf else 0.0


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
        total = sum(by_number)
        for queue, share in attempt.arrivals.items():
            rates[queue] += share * total
    return {queue: float(f"{rate:.10g}") for queue, rate in rates.items()}


def are_close(a: Mapping[str, float], b: Mapping[str, float], tolerance: float) -> bool:
    return a == b or all(
        math.isclose(a.get(name, 0.0), b.get(name, 0.0), rel_tol=tolerance) for name in {*a, *b}
    )
