"""Simulate an etcd experiment with message-level Raft, using only its settings and the host measurements.

Client outages are derived from the election log by etcd's rules (server/etcdserver/v3_server.go, raft/node.go).
A member that still follows the lost leader forwards a put to it, and the put times out. A member without a
leader queues the put until one is elected.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from meshlab.simulate.raft.timed.environment import Election, World
from meshlab.simulate.raft_groups.etcd import EtcdGroup, stands_still
from meshlab.simulate.tracks import Track
from meshlab.validation.etcd.machine import Machine
from meshlab.validation.etcd.writers import PAUSE_S
from meshlab.validation.experiment import Setting

if TYPE_CHECKING:
    import numpy as np

SIMULATED = 4000
"""Enough that the simulation's sampling noise (KS 0.02) is small compared with that of the real trials."""
GIVE_UP_ELECTIONS = 15
WARM_ELECTIONS = 3.0
LEADER = "m0"


@dataclass(frozen=True)
class Predicted:
    """The effect of one simulated fault. The fields match :class:`~meshlab.validation.etcd.trials.EtcdTrial`."""

    leader_after: float | None
    terms: int
    stepped_down_after: float | None
    outages: list[float]


class EtcdModel:
    """Simulates the trials of one etcd experiment, given the host's measurements."""

    def __init__(self, setting: Setting, machine: Machine) -> None:
        self.setting = setting
        self.machine = machine
        self.names = tuple(f"m{i}" for i in range(setting.members))

    def draws(self, count: int = SIMULATED) -> Iterator[Predicted]:
        """Yield ``count`` independent trials."""
        import numpy as np

        for replicate in range(count):
            yield self._draw(np.random.default_rng([self.setting.seed, replicate]))

    def _draw(self, rng: np.random.Generator) -> Predicted:
        experiment = self.setting
        # Randomize the phase relative to ticks and quorum checks.
        fault_time = (WARM_ELECTIONS + float(rng.random())) * experiment.election
        environment = self._world(rng)
        self._strike(environment, fault_time, rng)
        phases = (
            {LEADER: self._last_contact(fault_time, rng) % experiment.heartbeat} if self._speaks else None
        )
        group = EtcdGroup(
            environment,
            heartbeat=experiment.heartbeat,
            election=experiment.election,
            rng=rng,
            leader=LEADER,
            phases=phases,
        )
        _, log = group.run(fault_time + GIVE_UP_ELECTIONS * experiment.election)
        return self._seen(log, fault_time, rng)

    @property
    def _loaded(self) -> bool:
        return self.setting.measure == "outage"

    @property
    def _speaks(self) -> bool:
        """Whether the leader sends entries between its heartbeats."""
        return self._loaded or self.setting.fault == "disk-stall"

    def _last_contact(self, at: float, rng: np.random.Generator) -> float:
        """Sample when the leader last contacted its followers. Under load, every append resets their timers."""
        if self.setting.fault == "disk-stall":
            return at  # A leader sends an entry to its followers before writing it to disk.
        cycle = PAUSE_S + float(rng.choice(self.machine.put)) + 2 * self.setting.link_delay
        return at - float(rng.random()) * cycle / self.setting.members

    def _world(self, rng: np.random.Generator) -> World:
        names = self.names
        experiment = self.setting
        fsync = self.machine.fsync
        round_trips = self.machine.ask

        def delay(a: str, b: str, time: float) -> float:
            jitter = experiment.jitter * (2 * float(rng.random()) - 1) if experiment.jitter else 0.0
            return experiment.link_delay + jitter + 0.5 * round_trips[int(rng.integers(len(round_trips)))]

        return World(
            members=names,
            running={m: Track(True) for m in names},
            frozen={m: Track(False) for m in names},
            flows={(a, b): Track(True) for a in names for b in names if a != b},
            delay=delay,
            fsync=lambda member: fsync[int(rng.integers(len(fsync)))],
        )

    def _strike(self, world: World, at: float, rng: np.random.Generator) -> None:
        fault = self.setting.fault
        if fault == "kill":
            world.running[LEADER].set(at, False, "killed")
        elif fault == "kill-follower":
            victim = self.names[1 + int(rng.integers(len(self.names) - 1))]
            world.running[victim].set(at, False, "killed")
            world.running[victim].set(at + 2 * self.setting.election, True, "restarted")
        elif fault == "pause":
            world.frozen[LEADER].set(at, True, "paused")
        elif fault == "disk-stall":
            stalled = Track(False)
            stalled.set(at + 1e-4, True, "disk stalled")
            world.frozen[LEADER] = stands_still(world.frozen[LEADER], stalled)
        else:
            for other in self.names[1:]:
                world.flows[LEADER, other].set(at, False, "cut")
                if fault == "partition":
                    world.flows[other, LEADER].set(at, False, "cut")

    def _seen(self, log: list[Election], at: float, rng: np.random.Generator) -> Predicted:
        """Derive from the election log what the poller and the writers would measure."""
        elected = next((e for e in log if e.kind == "leader" and e.time > at and e.member != LEADER), None)
        if elected is None:
            terms = max((e.term for e in log if e.time > at), default=1) - 1
            return Predicted(None, terms, self._stepped(log, at, rng), self._outages(log, None, at, rng))
        terms = elected.term - 1
        leader_after = elected.time - at + self._poll(rng)
        return Predicted(
            leader_after, terms, self._stepped(log, at, rng), self._outages(log, elected, at, rng)
        )

    def _poll(self, rng: np.random.Generator) -> float:
        """Sample the time from an event until the next poll returns."""
        return float(rng.random()) * self.setting.poll + float(rng.choice(self.machine.ask))

    def _stepped(self, log: list[Election], at: float, rng: np.random.Generator) -> float | None:
        if not self.setting.fault.startswith("partition"):
            return None
        down = next((e for e in log if e.kind == "step-down" and e.time > at and e.member == LEADER), None)
        return None if down is None else down.time - at + self._poll(rng)

    # Client outages

    def _outages(
        self, log: list[Election], won: Election | None, at: float, rng: np.random.Generator
    ) -> list[float]:
        if not self._loaded:
            return []
        return [self._outage(m, log, won, at, rng) for m in self.names[1:]]

    def _outage(
        self, member: str, log: list[Election], won: Election | None, at: float, rng: np.random.Generator
    ) -> float:
        """Sample the time from the fault until a put started after it succeeds at one surviving member."""
        timeout = self.setting.client_timeout
        hop = self.setting.link_delay
        latency = float(rng.choice(self.machine.put)) + 2 * hop + (2 * hop if member != LEADER else 0.0)
        if self.setting.fault == "kill-follower" or won is None:
            return (
                float(rng.random()) * PAUSE_S + latency if won is None and self._quiet(log, at) else math.inf
            )
        detected_at = self._knows_it_is_gone(member, log, won, at)
        recovered_at = won.time + (0.0 if member == won.member else hop)
        request_timeout = min(timeout, 5.0 + 2 * self.setting.election)  # etcd's server-side limit
        start = at + float(rng.random()) * PAUSE_S
        if float(rng.random()) < latency / (latency + PAUSE_S):  # A put was in flight.
            start = at + request_timeout - float(rng.random()) * latency + PAUSE_S
        while True:
            if start >= recovered_at:
                return start + latency - at
            if start >= detected_at and recovered_at + latency <= start + request_timeout:
                return recovered_at + latency - at
            start += request_timeout + PAUSE_S

    def _quiet(self, log: list[Election], at: float) -> bool:
        return not any(e.kind == "step-down" and e.time > at for e in log)

    def _knows_it_is_gone(self, member: str, log: list[Election], won: Election, at: float) -> float:
        """Return when a member stops forwarding to the lost leader: on its own pre-vote, or on a vote request."""
        campaigns = (e.time for e in log if e.member == member and e.time > at and e.kind == "pre-candidate")
        vote_requests = (
            e.time + self.setting.link_delay
            for e in log
            if e.member != member and e.time > at and e.kind == "candidate"
        )
        return min([*campaigns, *vote_requests], default=won.time)
