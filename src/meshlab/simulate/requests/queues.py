"""One queue: how long it is, and which of its requests are late or refused.

A server works on c = limit x mean service time requests at full speed. Its *length* n counts those beyond that. A
request with the work W is answered after

- W + n / k, if the server takes requests in order. It clears k of the length each second;
- W (1 + n / c), if all requests share the CPU.

The length is random. It diffuses, and drifts by k g each second, where g = utilisation x `Server.get_taken` - 1. In
the steady state its density is therefore proportional to exp(integral of g), and Erlang's loss formula gives the chance
that it is 0. That is exact for exponential work in order, with or without a timeout (the M/M/c+D queue). Otherwise it
is the heavy-traffic approximation.

A `Backlog` holds fixed quantiles of the length. After a change, each of them moves to its new steady value at the speed
of the drift or of the diffusion, whichever is higher. So the cost does not depend on the request rate.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from functools import cache, cached_property, lru_cache
from typing import TYPE_CHECKING, NamedTuple

from meshlab.model import Distribution

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    Array = NDArray[np.float64]

_LONGEST = 1e12
"""The length of a queue that grows without a bound."""
_MAX_ERLANG_TERMS = 10_000
_MIN_WORK = Distribution.constant(1e-6)
_NEGLIGIBLE_SHARE = 1e-7
_NOTICEABLE_SHARE = 0.01
_FELT_IF_DROPPED, _FELT_IF_FINISHED = 0.1, 0.4
"""A request that shares the CPU is also slowed down by later ones. It feels the length that the queue will have after
this share of the timeout. Both are fitted to simulations of single requests."""


class _Quantiles(NamedTuple):
    """Probabilities that are dense in both tails, and the share of the distribution that each stands for.

    `lower_tails` and `upper_tails` are the negative logarithms of the chances to be below and above each quantile.
    """

    levels: Array
    weights: Array
    lower_tails: Array
    upper_tails: Array


@cache
def _get_quantiles(count: int = 129, max_logit: float = 10.0) -> _Quantiles:
    import numpy as np

    levels = 1 / (1 + np.exp(-np.linspace(-max_logit, max_logit, count)))
    weights = np.diff(np.concatenate(([0.0], (levels[1:] + levels[:-1]) / 2, [1.0])))
    return _Quantiles(levels, weights, -np.log(levels), -np.log(1 - levels))


class _Cells(NamedTuple):
    """The grid on which a steady state is integrated. `lengths` has 0, and then the middle of each cell."""

    bounds: Array
    widths: Array
    lengths: Array


@lru_cache(maxsize=64)
def _divide_lengths(edge: float) -> _Cells:
    """Return cells that are narrowest near 0 and near an edge."""
    import numpy as np

    distances = _get_distances()
    bounds = np.unique(np.concatenate((distances, edge + distances, edge - distances[distances < edge])))
    widths = np.diff(bounds)
    return _Cells(bounds, widths, np.concatenate(([0.0], bounds[:-1] + widths / 2)))


@cache
def _get_distances() -> Array:
    import numpy as np

    return np.concatenate(([0.0], np.geomspace(0.02, _LONGEST, 330)))


class WorkTable(NamedTuple):
    """A service time W, tabulated at some `seconds` t.

    `below` is P(W <= t), and `done` the mean of min(W, t). `residual` is the mean work that a request in progress has
    left, if none gets more than t.
    """

    seconds: Array
    below: Array
    done: Array
    residual: Array


@lru_cache(maxsize=64)
def _tabulate_work(service_time: Distribution) -> WorkTable:
    import numpy as np

    levels = _get_quantiles(641, 16.0).levels
    quantiles = [service_time.quantile(level) for level in levels.tolist()]
    seconds = np.array([0.0, quantiles[0], *quantiles, quantiles[-1]])
    below = np.concatenate(([0.0, 0.0], levels, [1.0]))
    areas = np.diff(seconds) * (1 - (below[1:] + below[:-1]) / 2)
    done = np.concatenate(([0.0], np.cumsum(areas)))
    moments = np.concatenate(([0.0], np.cumsum(areas * (seconds[1:] + seconds[:-1]) / 2)))
    return WorkTable(seconds, below, done, moments / np.maximum(done, math.ulp(0.0)))


@dataclass(frozen=True)
class Server:
    """A replica, an uplink or a link.

    Attributes
    ----------
    limit
        The requests per second that it can serve; infinite if that is unknown.
    drops_abandoned
        It spends no more time on a request after `timeout_s`. In order, it still finishes one that it has begun.
    max_in_flight
        Further requests are refused, while the callers of so many are waiting.
    """

    limit: float
    service_time: Distribution
    timeout_s: float
    shares_cpu: bool = False
    drops_abandoned: bool = True
    max_in_flight: float = math.inf

    def __hash__(self) -> int:
        # Every cached queue is looked up by its server, and hashing the distribution takes longer than the lookup.
        return hash(self.limit)

    @cached_property
    def work(self) -> WorkTable:
        return _tabulate_work(self.service_time if self.service_time.mean else _MIN_WORK)

    @cached_property
    def mean_s(self) -> float:
        return self.service_time.mean or _MIN_WORK.mean

    @cached_property
    def workers(self) -> float:
        """How many requests it works on at once (c). This is below 1 if it is blocked for longer than it works."""
        return min(self.limit * self.mean_s, self.max_in_flight)

    @cached_property
    def capacity(self) -> float:
        """The requests per second that it can serve within `max_in_flight`."""
        return min(self.limit, self.max_in_flight / self.mean_s)

    @cached_property
    def full_speed(self) -> float:
        """The length that it clears per second (k), if it cuts no request short."""
        return self.workers / float(self.work.residual[-1])

    @cached_property
    def max_length(self) -> float:
        """The length at which `max_in_flight` is reached. In order, that measures work rather than requests."""
        waiting = self.max_in_flight - max(self.workers, 1.0) if self.workers < math.inf else math.inf
        return waiting if self.shares_cpu else waiting * self.full_speed / self.capacity

    def get_in_time_when_idle(self, time_s: float) -> float:
        """Return the share of the requests whose work takes at most some time."""
        import numpy as np

        return float(np.interp(time_s, self.work.seconds, self.work.below))

    def get_allowed_work(self, lengths: Array, time_s: Array | float) -> Array:
        """Return the most work that is finished within a time."""
        if self.shares_cpu:
            return time_s / (1 + lengths / self.workers)
        return time_s - lengths / self.full_speed

    def get_in_time(self, lengths: Array, time_s: Array | float) -> Array:
        """Return the share of the requests that is answered within a time."""
        import numpy as np

        return np.interp(self.get_allowed_work(lengths, time_s), self.work.seconds, self.work.below)

    def get_admitted(self, lengths: Array, rate: float) -> Array | float:
        """Return the share of the arrivals that `max_in_flight` lets in.

        A place is also freed when its caller leaves. If that alone lets in more than the server can finish, abandoned
        requests pile up behind the limit.
        """
        import numpy as np

        if math.isinf(self.max_in_flight):
            return 1.0
        freed_rate = self.max_in_flight / self.timeout_s
        piles_up = not self.drops_abandoned and freed_rate > self.capacity
        admitted_when_full = 1 / max(rate / freed_rate, 1.0) if piles_up else 0.0
        return np.where(lengths <= self.max_length, 1.0, admitted_when_full)

    def get_taken(self, lengths: Array, rate: float) -> Array | float:
        """Return the share of the arriving work that is done."""
        import numpy as np

        admitted = self.get_admitted(lengths, rate)
        if not self.drops_abandoned:
            return admitted
        allowed_s = self.get_allowed_work(lengths, self.timeout_s)
        if not self.shares_cpu:
            return np.where(allowed_s > 0, admitted, 0.0)
        done = self.work.done
        return np.asarray(admitted * np.interp(allowed_s, self.work.seconds, done) / done[-1])

    def get_speed(self, lengths: Array) -> Array | float:
        """Return the length cleared per second (k). It is higher where the timeout cuts long requests short."""
        import numpy as np

        if not (self.shares_cpu and self.drops_abandoned):
            return self.full_speed
        allowed_s = self.get_allowed_work(lengths, self.timeout_s)
        return self.workers / np.interp(allowed_s, self.work.seconds, self.work.residual)

    def find_edge(self, utilisation: float) -> float:
        """Return the length near which the density or the failures change fastest."""
        import numpy as np

        if not self.shares_cpu:
            return min(self.max_length, self.timeout_s * self.full_speed, _LONGEST)
        if utilisation <= 1 or not self.drops_abandoned:
            return min(self.max_length, _LONGEST)
        work = self.work
        allowed_s = float(np.interp(work.done[-1] / utilisation, work.done, work.seconds))
        return min(self.max_length, max(self.timeout_s / allowed_s - 1, 0.0) * self.workers)


class _Failures(NamedTuple):
    refused: float
    late: float


@dataclass(frozen=True, eq=False)
class Backlog:
    """The `lengths` of a queue at fixed quantiles.

    `refused` is a share of the requests that arrive, and `late` a share of the others.
    """

    server: Server
    lengths: Array
    refused: float
    late: float
    is_steady: bool

    @cached_property
    def delay_s(self) -> float:
        """What the queue adds to a request of average size."""
        server = self.server
        speed = server.capacity if server.shares_cpu else server.full_speed
        return float(_get_quantiles().weights @ self.lengths) / speed

    @cached_property
    def is_saturated(self) -> bool:
        """Whether a request is refused, or usually waits for a noticeable part of the timeout."""
        is_busy = self.lengths[len(self.lengths) // 2] > 0
        return self.refused > _NOTICEABLE_SHARE or bool(
            is_busy and self.delay_s > _NOTICEABLE_SHARE * self.server.timeout_s
        )

    def sample_served(self, length_picks: Array, work_picks: Array) -> tuple[Array, Array]:
        """Return the wait and the work of requests that are answered in time, given numbers between 0 and 1."""
        import numpy as np

        server = self.server
        in_time = server.get_in_time(self.lengths, server.timeout_s)
        cumulative = np.cumsum(
            np.where(self.lengths <= server.max_length, _get_quantiles().weights * in_time, 0.0)
        )
        chosen = np.searchsorted(cumulative, length_picks * cumulative[-1])
        work = np.interp(work_picks * in_time[chosen], server.work.below, server.work.seconds)
        lengths = self.lengths[chosen]
        wait = work * lengths / server.workers if server.shares_cpu else lengths / server.full_speed
        return wait, work


@lru_cache(maxsize=256)
def compute_delayed_share(backlog: Backlog, time_s: float) -> float:
    """Return the share that takes longer than a time, among the requests that would not on an idle server."""
    in_time = backlog.server.get_in_time(backlog.lengths, time_s)
    when_idle = backlog.server.get_in_time_when_idle(time_s)
    return max(1 - float(_get_quantiles().weights @ in_time / when_idle), 0.0) if when_idle else 0.0


def _count_failures(server: Server, rate: float, lengths: Array, weights: Array, felt: Array) -> _Failures:
    """Return the averages over `lengths`. A request that finds one of them is slowed down as by its `felt` length."""
    admitted = weights * server.get_admitted(lengths, rate)
    admitted_share = max(float(admitted.sum()), _NEGLIGIBLE_SHARE)
    late = float(admitted @ (1 - server.get_in_time(felt, server.timeout_s))) / admitted_share
    refused, late = (share if share > _NEGLIGIBLE_SHARE else 0.0 for share in (1 - admitted_share, late))
    return _Failures(refused, late if late < 1 - _NEGLIGIBLE_SHARE else 1.0)


def _compute_idle_odds(workers: float, busy: float) -> float:
    """Return the odds of Erlang's loss system for a free worker, if the requests would keep `busy` of them busy."""
    import numpy as np

    factors = (workers - np.arange(min(math.ceil(workers), _MAX_ERLANG_TERMS))) / busy
    return float(np.exp(np.minimum(np.log(factors).cumsum(), 600.0)).sum())


@lru_cache(maxsize=4096)
def settle_queue(server: Server, rate: float) -> Backlog:
    """Return the steady state at `rate` requests per second."""
    import numpy as np

    levels = _get_quantiles().levels
    if not rate or math.isinf(server.capacity):
        failures = _count_failures(server, rate, np.zeros(1), np.ones(1), np.zeros(1))
        return Backlog(server, np.zeros(len(levels)), *failures, is_steady=True)
    utilisation = rate / server.capacity
    if 1 < utilisation != 2 and not server.drops_abandoned and math.isinf(server.max_in_flight):
        # Nothing bounds this queue, so every overload has the same steady state.
        return settle_queue(server, 2 * server.capacity)
    bounds, widths, lengths = _divide_lengths(server.find_edge(utilisation))
    taken = np.full(len(lengths), server.get_taken(lengths, rate))
    # The density is exponential within each cell. Its logarithm is shifted, so that nothing overflows.
    rises = (utilisation * taken[1:] - 1) * widths
    heights = np.concatenate(([0.0], rises.cumsum()))
    heights -= heights.max()
    drops = np.maximum(np.abs(rises), 1e-12)
    cells = np.exp(np.maximum(heights[:-1], heights[1:])) * widths * -np.expm1(-drops) / drops
    workers = max(server.workers, 1.0)
    # A length of 0 has a weight of its own, for the times at which a worker is free.
    empty = math.exp(heights[0]) * _compute_idle_odds(workers, utilisation * workers * taken[0])
    weights = np.concatenate(([empty], cells)) / (empty + cells.sum())
    quantiles = np.interp(levels, weights.cumsum(), bounds)
    return Backlog(
        server, quantiles, *_count_failures(server, rate, lengths, weights, lengths), is_steady=True
    )


@lru_cache(maxsize=4096)
def advance_queue(backlog: Backlog, server: Server, rate: float, seconds: float) -> Backlog:
    """Return a backlog after some seconds at `rate`. The `server` may have become slower or faster."""
    steady = settle_queue(server, rate)
    if backlog is steady or math.isinf(seconds) or math.isinf(server.capacity):
        return steady
    lengths = _move(backlog.lengths, steady, rate, seconds)
    if (lengths == steady.lengths).all():
        return steady
    felt = lengths
    if server.shares_cpu:
        ahead_s = server.timeout_s * (_FELT_IF_DROPPED if server.drops_abandoned else _FELT_IF_FINISHED)
        felt = _move(lengths, steady, rate, ahead_s)
    return Backlog(
        server,
        lengths,
        *_count_failures(server, rate, lengths, _get_quantiles().weights, felt),
        is_steady=False,
    )


def _move(lengths: Array, steady: Backlog, rate: float, seconds: float) -> Array:
    """Return the quantiles of a length after they have moved towards the steady ones for some seconds."""
    import numpy as np

    server, quantiles = steady.server, _get_quantiles()
    gaps = steady.lengths - lengths
    direction, distances = np.sign(gaps), np.abs(gaps)
    scale = server.get_speed(lengths) * seconds
    drifted = scale * direction * (rate / server.capacity * server.get_taken(lengths, rate) - 1)
    # By diffusion alone, a quantile's squared distance from a wall grows in proportion to the time.
    from_wall = np.minimum(lengths, distances)
    tails = np.where(gaps > 0, quantiles.upper_tails, quantiles.lower_tails)
    diffused = np.sqrt(from_wall * from_wall + 2 * scale * tails) - from_wall
    moves = np.maximum(drifted, diffused)
    moved = np.where(moves < distances, lengths + direction * moves, steady.lengths)
    moved.sort()
    return moved
