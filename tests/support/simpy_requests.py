"""A plain SimPy model of the requests to a Service, against which meshlab's request model is checked and timed.

It follows every request, and shares no formula with that model.
"""

from __future__ import annotations

import heapq
import itertools
import math
import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Literal, NamedTuple

import simpy

BACKOFF_S = 0.15
"""The wait before a caller's first retry. It doubles with each further one, as in viem."""
LONG_LIVED_CONNECTIONS = 1000
CHECKS_TO_CHANGE = 2
"""How many health checks in a row take a replica out of the proxy, or bring it back."""


@dataclass(frozen=True)
class Replica:
    """It works on `workers` requests at full speed. Only a `shared` one can have a fraction of a worker."""

    workers: float
    service_time: Callable[[random.Random], float]
    queueing: Literal["shared", "fifo"] = "shared"
    abandoned: Literal["dropped", "finished"] = "dropped"


@dataclass(frozen=True)
class Proxy:
    max_in_flight: float = math.inf
    retries: int = 0
    health_check_s: float = 2


@dataclass(frozen=True)
class Outage:
    """A replica is dead from `start_s` to `end_s`, and leaves the Service at `removed_s`.

    If it `refuses`, as after an exit, its requests fail at once. Otherwise they get no answer.
    """

    replica: int
    start_s: float
    removed_s: float
    end_s: float
    refuses: bool = False


@dataclass(frozen=True)
class Change:
    """`value` is a factor of the load or of a replica's service time, or a replica's share of errors."""

    kind: Literal["load", "slow", "errors"]
    start_s: float
    end_s: float
    value: float
    replica: int | None = None


class Request(NamedTuple):
    """`seconds` includes the retries, and is infinite if every attempt failed."""

    start_s: float
    seconds: float


class _SharedCpu:
    """All requests advance at the same speed, so one counter of the work that each has received describes them."""

    def __init__(self, env, replica):
        self.env, self.replica = env, replica
        self.slowdown = 1.0
        self.progress_s = self.updated_s = 0.0
        self.running = set()
        self.ends = []
        self.order = itertools.count()
        self.timer = None

    def submit(self, work_s):
        self._advance()
        done = self.env.event()
        self.running.add(done)
        heapq.heappush(self.ends, (self.progress_s + work_s, next(self.order), done))
        self._set_timer()
        return done

    def abandon(self, done):
        if self.replica.abandoned == "dropped":
            self._advance()
            self.running.discard(done)
            self._set_timer()

    def set_slowdown(self, slowdown):
        self._advance()
        self.slowdown = slowdown
        self._set_timer()

    def _get_speed(self):
        return min(1, self.replica.workers / max(1, len(self.running))) / self.slowdown

    def _advance(self):
        self.progress_s += (self.env.now - self.updated_s) * self._get_speed()
        self.updated_s = self.env.now

    def _set_timer(self):
        while self.ends and self.ends[0][-1] not in self.running:
            heapq.heappop(self.ends)
        self.timer = None
        if self.ends:
            self.timer = self.env.timeout(max(0, self.ends[0][0] - self.progress_s) / self._get_speed())
            self.timer.callbacks.append(self._finish_first)

    def _finish_first(self, timer):
        if timer is self.timer:
            self._advance()
            *_, done = heapq.heappop(self.ends)
            self.running.remove(done)
            done.succeed()
            self._set_timer()


class _Queue:
    """Workers take requests in order. They may skip one whose caller has left, but finish what they have begun."""

    def __init__(self, env, replica):
        self.env, self.replica = env, replica
        self.workers = simpy.Resource(env, round(replica.workers))
        self.skipped = set()
        self.slowdown = 1.0

    def set_slowdown(self, slowdown):
        """It applies to the requests that begin from now on."""
        self.slowdown = slowdown

    def submit(self, work_s):
        return self.env.process(self._serve(work_s))

    def abandon(self, done):
        if self.replica.abandoned == "dropped":
            self.skipped.add(done)

    def _serve(self, work_s):
        with self.workers.request() as turn:
            yield turn
            if self.env.active_process not in self.skipped:
                yield self.env.timeout(self.slowdown * work_s)


class _Server:
    """The state of one replica. `outage` is None while it lives."""

    def __init__(self, env, index, replica):
        self.env, self.index, self.replica = env, index, replica
        self.outage = None
        self.is_listed = self.is_healthy = True
        self.in_flight = set()
        self.start()

    def start(self):
        self.cpu = (_SharedCpu if self.replica.queueing == "shared" else _Queue)(self.env, self.replica)

    def slow_down(self, change):
        yield self.env.timeout(change.start_s)
        self.cpu.set_slowdown(change.value)
        yield self.env.timeout(change.end_s - change.start_s)
        self.cpu.set_slowdown(1.0)

    def suffer(self, outage):
        yield self.env.timeout(outage.start_s)
        self.outage = outage
        self.start()
        if outage.refuses:
            for reply in [reply for reply in self.in_flight if not reply.triggered]:
                reply.succeed("error")
        if outage.removed_s < outage.end_s:
            yield self.env.timeout(outage.removed_s - self.env.now)
            self.is_listed = False
        if outage.end_s < math.inf:
            yield self.env.timeout(outage.end_s - self.env.now)
            self.outage, self.is_listed = None, True


@dataclass
class _Simulation:
    env: simpy.Environment
    rng: random.Random
    servers: list[_Server]
    changes: Sequence[Change]
    timeout_s: float
    retries: int
    connections: str
    proxy: Proxy | None

    def __post_init__(self):
        self.requests = []
        self.idle = []
        self.long_lived = [self.servers[i % len(self.servers)] for i in range(LONG_LIVED_CONNECTIONS)]
        self.last_listed = self.servers
        self.rotation = itertools.cycle(self.servers)

    def list_values(self, kind, replica=None):
        current = (change for change in self.changes if change.start_s <= self.env.now < change.end_s)
        return [change.value for change in current if (change.kind, change.replica) == (kind, replica)]

    def arrive(self, rate, horizon_s):
        """Draw arrivals at the highest rate, and keep the share that the present rate calls for."""
        highest = math.prod(max(1, change.value) for change in self.changes if change.kind == "load")
        while True:
            yield self.env.timeout(self.rng.expovariate(rate * highest))
            if self.env.now >= horizon_s:
                return
            if self.rng.random() * highest < math.prod(self.list_values("load")):
                self.env.process(self.request())

    def request(self):
        start_s, seconds = self.env.now, math.inf
        attempt = (
            self.call_proxy if self.proxy else getattr(self, f"call_{self.connections.replace('-', '_')}")
        )
        for number in range(self.retries + 1):
            if number:
                yield self.env.timeout(BACKOFF_S * 2 ** (number - 1))
            if (yield from attempt()) == "ok":
                seconds = self.env.now - start_s
                break
        self.requests.append(Request(start_s, seconds))

    def call(self, server, timeout_s):
        """Send one attempt to a replica, and return "ok", "error" or "timeout"."""
        if server is None or (server.outage and server.outage.refuses):
            return "error"
        if any(self.rng.random() < share for share in self.list_values("errors", server.index)):
            return "error"
        reply, cpu, done = self.env.event(), server.cpu, None

        def answer(_):
            if cpu is server.cpu and not reply.triggered:
                reply.succeed("ok")

        if not server.outage:
            done = cpu.submit(server.replica.service_time(self.rng))
            done.callbacks.append(answer)
        server.in_flight.add(reply)
        yield reply | self.env.timeout(timeout_s)
        server.in_flight.remove(reply)
        if reply.triggered:
            return reply.value
        if done is not None:
            cpu.abandon(done)
        return "timeout"

    def connect(self):
        listed = [server for server in self.servers if server.is_listed]
        return self.rng.choice(listed) if listed else None

    def call_new(self):
        return (yield from self.call(self.connect(), self.timeout_s))

    def call_pooled(self):
        """A connection carries one request at a time, and returns to the pool unless that fails."""
        # A process that exits closes its idle connections.
        self.idle = [server for server in self.idle if not (server.outage and server.outage.refuses)]
        server = self.idle.pop() if self.idle else self.connect()
        outcome = yield from self.call(server, self.timeout_s)
        if outcome == "ok":
            self.idle.append(server)
        return outcome

    def call_long_lived(self):
        """A connection carries any number of requests. All those of a replica move when it leaves the Service."""
        listed = [server for server in self.servers if server.is_listed]
        if listed and listed != self.last_listed:
            self.long_lived = [server if server.is_listed else self.connect() for server in self.long_lived]
            self.last_listed = listed
        return (yield from self.call(self.rng.choice(self.long_lived), self.timeout_s))

    def call_proxy(self):
        deadline_s, server, outcome = self.env.now + self.timeout_s, None, "error"
        for _ in range(max(self.proxy.retries, 1) + 1):
            server = self.choose_backend(avoided=server)
            if server is None:
                break
            if server.outage and server.outage.refuses:
                continue  # The request was never sent, so even a proxy without `retries` tries another replica.
            outcome = yield from self.call(server, deadline_s - self.env.now)
            if outcome != "error" or not self.proxy.retries:
                break
        return outcome

    def choose_backend(self, avoided):
        """Return the next healthy replica that has room. The one that just failed is the last resort."""
        fallback = None
        for server in itertools.islice(self.rotation, len(self.servers)):
            # A connection to a replica that has left the Service fails, and is made to another.
            if server.is_healthy and server.is_listed and len(server.in_flight) < self.proxy.max_in_flight:
                if server is not avoided:
                    return server
                fallback = server
        return fallback

    def check_health(self, server, horizon_s):
        """The interval starts when a check ends. A check of a silent replica takes one interval to time out."""
        interval_s, streak = self.proxy.health_check_s, 0
        yield self.env.timeout(self.rng.uniform(0, interval_s))
        while self.env.now < horizon_s:
            outage = server.outage
            if outage and not outage.refuses:
                yield self.env.timeout(interval_s)
            streak = streak + 1 if server.is_healthy != (outage is None) else 0
            if streak == CHECKS_TO_CHANGE:
                server.is_healthy, streak = not server.is_healthy, 0
            yield self.env.timeout(interval_s)


def run_requests(
    *,
    replicas: Sequence[Replica],
    rate: float,
    timeout_s: float,
    horizon_s: float,
    seed: int,
    outages: Sequence[Outage] = (),
    changes: Sequence[Change] = (),
    retries: int = 0,
    connections: Literal["new", "pooled", "long-lived"] = "new",
    proxy: Proxy | None = None,
) -> list[Request]:
    """Return the requests that start before the horizon, in that order. Each attempt has the whole `timeout_s`.

    Behind a proxy, `connections` does not matter.
    """
    env = simpy.Environment()
    servers = [_Server(env, index, replica) for index, replica in enumerate(replicas)]
    simulation = _Simulation(
        env, random.Random(seed), servers, changes, timeout_s, retries, connections, proxy
    )
    # The load goes on while the last requests wait, or they would find idle replicas.
    end_s = horizon_s + (retries + 1) * timeout_s + BACKOFF_S * 2**retries
    for outage in outages:
        env.process(servers[outage.replica].suffer(outage))
    for change in changes:
        if change.kind == "slow":
            env.process(servers[change.replica].slow_down(change))
    if proxy:
        for server in servers:
            env.process(simulation.check_health(server, end_s))
    env.process(simulation.arrive(rate, end_s))
    env.run(until=end_s)
    return sorted(request for request in simulation.requests if request.start_s < horizon_s)
