"""What happens to one attempt of a request, given the queues: it is served, fails at once, or times out.

A proxy skips the replicas that are at its limit, and rejects an attempt if all are. It sends an attempt that was
refused or answered with an error to another replica. It cannot repeat one that times out, because the caller has left.

An origin is a group of callers, and each of its routes leads to one replica through some queues, of which the replica
is the last. A queue's `Backlog` has the shares of its arrivals that are `refused` and that are `late`.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from meshlab.base.units import humanize_duration

if TYPE_CHECKING:
    from meshlab.simulate.requests.queues import Backlog
    from meshlab.simulate.requests.routes import Path, Route

REJECTED = "every replica is at the proxy's max-in-flight"
_INDEPENDENCE = 0.6
"""Fitted to simulations of single requests behind a proxy."""


class Outcome(NamedTuple):
    """What happens to some requests of an origin. With a `failure`, nothing else matters.

    The others take a `path`, and wait in the `backlogs` of its uplinks and links, and then of a replica. `earlier_s` is
    the time that their failed attempts took.
    """

    origin: int
    failure: str = ""
    path: Path | None = None
    backlogs: tuple[Backlog, ...] = ()
    earlier_s: float = 0.0


Outcomes = tuple[tuple[Outcome, float], ...]
"""Each outcome, with its share of the requests of its origin. Identical replicas have one outcome."""


@dataclass
class Attempt:
    """The shares of one origin's attempts that have each outcome, and that arrive at each queue.

    `quick` is the share that fails at once, and `late` the share that times out.
    """

    origin: int
    outcomes: dict[Outcome, float] = field(default_factory=lambda: defaultdict(float))
    arrivals: dict[str, float] = field(default_factory=lambda: defaultdict(float))
    quick: float = 0.0
    late: float = 0.0

    def fail_at_once(self, cause: str, share: float) -> None:
        if share:
            self.outcomes[Outcome(self.origin, cause)] += share
            self.quick += share

    def time_out(self, cause: str, share: float) -> None:
        if share:
            self.outcomes[Outcome(self.origin, cause)] += share
            self.late += share


def make_attempt(
    origin: int, routes: Sequence[Route], backlogs: Mapping[str, Backlog], proxy_retries: int
) -> Attempt:
    """Return what happens to an attempt that picks one of `routes`. Their shares need not add up to 1."""
    attempt = Attempt(origin)
    weights = _weigh_routes(routes, backlogs)
    rejected, total_weight = _compute_all_full(routes, backlogs), sum(weights)
    # The share that each route gets from all tries of the proxy, and from the latest one.
    sent = latest = [(1 - rejected) * part / total_weight for part in weights]
    # A replica that fails every request is never full, but a retry needs another one.
    answering = [route for route in routes if route.errors < 1]
    can_retry = answering and any(route.errors for route in routes)
    for _ in range(proxy_retries if can_retry else 0):
        others_full = _compute_all_full(answering, backlogs)
        errors = [share * route.errors for route, share in zip(routes, latest, strict=True)]
        rejected += others_full * sum(errors)
        latest = [(1 - others_full) * share for share in _redirect(routes, errors, weights)]
        sent = [earlier + share for earlier, share in zip(sent, latest, strict=True)]
    attempt.fail_at_once(REJECTED, rejected)
    for route, share, last_share in zip(routes, sent, latest, strict=True):
        attempt.fail_at_once(route.failure, last_share * route.errors)
        if route.is_unresponsive:
            attempt.time_out(route.failure, share)
        elif route.path:
            _pass_queues(attempt, route, share * (1 - route.errors), backlogs)
    return attempt


def _weigh_routes(routes: Sequence[Route], backlogs: Mapping[str, Backlog]) -> list[float]:
    """Return the weight with which the proxy picks each route. If a replica is full, the others take turns."""
    shares = [route.share for route in routes]
    chances = [_get_full_chance(route, backlogs) for route in routes]
    if not any(chances):
        return shares
    skipped = [share * chance for share, chance in zip(shares, chances, strict=True)]
    turns = [route.replicas if route.queues else 0 for route in routes]
    passed_on = _redirect(routes, skipped, turns)
    return [
        (share + further) * (1 - chance)
        for share, further, chance in zip(shares, passed_on, chances, strict=True)
    ]


def _get_full_chance(route: Route, backlogs: Mapping[str, Backlog]) -> float:
    return backlogs[route.queues[-1]].refused if route.queues else 0.0


def _compute_all_full(routes: Sequence[Route], backlogs: Mapping[str, Backlog]) -> float:
    """Return the chance that the replicas of all routes are full at once.

    That is more than the product of their chances, because a full replica's requests fill the others. N equal ones
    count as N to the power of `_INDEPENDENCE`.
    """
    all_full, count = 1.0, 0
    for chance, replicas in sorted((_get_full_chance(route, backlogs), route.replicas) for route in routes):
        all_full *= math.pow(chance, (count + replicas) ** _INDEPENDENCE - count**_INDEPENDENCE)
        count += replicas
        if not all_full:
            break
    return all_full


def _redirect(routes: Sequence[Route], errors: Sequence[float], weights: Sequence[float]) -> list[float]:
    """Divide the errors of each replica among the others by their weights. The only replica gets its own again."""
    counts = [route.replicas for route in routes]
    if counts == [1]:
        return list(errors)
    total_weight = sum(weights)
    per_weight = [
        share / max(total_weight - part / count, 1e-12)
        for share, part, count in zip(errors, weights, counts, strict=True)
    ]
    total = sum(per_weight)
    return [
        part * max(total - own / count, 0.0)
        for part, own, count in zip(weights, per_weight, counts, strict=True)
    ]


def _pass_queues(attempt: Attempt, route: Route, share: float, backlogs: Mapping[str, Backlog]) -> None:
    """Add the outcomes of a `share` of the attempts."""
    *channels, name = route.queues
    for channel in channels:
        attempt.arrivals[channel] += share
        if refused := backlogs[channel].refused:
            attempt.time_out(f"{channel} is saturated", share * refused)
            share *= 1 - refused
    replica = backlogs[name]
    # A queue's `refused` is a share of its arrivals, so those that the proxy has sent elsewhere count too.
    attempt.arrivals[name] += share / route.replicas / (1 - replica.refused)
    late = 1 - (1 - replica.late) * (1 - route.network_late)
    if late:
        if replica.is_saturated:
            attempt.time_out(f"{name} is saturated", share * late)
        else:
            timeout = humanize_duration(replica.server.timeout_s)
            attempt.time_out(f"the client times out after {timeout}", share * late)
    if served := share * (1 - late):
        passed = tuple(map(backlogs.__getitem__, route.queues))
        attempt.outcomes[Outcome(attempt.origin, path=route.path, backlogs=passed)] += served
