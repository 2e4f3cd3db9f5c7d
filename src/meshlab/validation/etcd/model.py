"""Simulate an etcd failover with message-level Raft, for comparison with the real `trials`.

The only inputs are the experiment's settings and the host's measured latencies. Faults are expressed as changes
to a `Track`, which is a value over simulated time.

Client outages are derived from the election log by etcd's rules (server/etcdserver/v3_server.go, raft/node.go).
A member that still follows the lost leader forwards a put to it, and the put times out. A member without a
leader queues the put until one is elected.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import TYPE_CHECKING

from meshlab.simulate.raft.timed.environment import ElectionEvent, RaftEnvironment
from meshlab.simulate.raft_groups.etcd import EtcdGroup, build_stall_track
from meshlab.simulate.tracks import Track
from meshlab.validation.etcd.host_measurements import HostMeasurements
from meshlab.validation.etcd.trials import MAX_ELECTION_TIMEOUTS, EtcdTrial
from meshlab.validation.etcd.writers import PAUSE_S
from meshlab.validation.experiment import Experiment

if TYPE_CHECKING:
    import numpy as np

DEFAULT_REPLICATES = 4000
"""Enough that the simulation's sampling noise (KS 0.02) is small compared with that of the real trials."""
WARMUP_ELECTION_TIMEOUTS = 3.0
LEADER = "m0"


class EtcdModel:
    """Simulates the trials of one etcd experiment, given the host's measurements."""

    def __init__(self, experiment: Experiment, host: HostMeasurements) -> None:
        self.experiment = experiment
        self.host = host
        self.names = tuple(f"m{i}" for i in range(experiment.members))

    def simulate_trials(self, count: int = DEFAULT_REPLICATES) -> Iterator[EtcdTrial]:
        """Yield ``count`` independent trials."""
        import numpy as np

        for replicate in range(count):
            yield self._simulate_trial(np.random.default_rng([self.experiment.seed, replicate]))

    def _simulate_trial(self, rng: np.random.Generator) -> EtcdTrial:
        experiment = self.experiment
        # Randomize the phase relative to ticks and quorum checks.
        fault_time = (WARMUP_ELECTION_TIMEOUTS + float(rng.random())) * experiment.election
        environment = self._build_environment(rng)
        self._inject_fault(environment, fault_time, rng)
        phases = (
            {LEADER: self._sample_last_contact(fault_time, rng) % experiment.heartbeat}
            if self._sends_appends
            else None
        )
        group = EtcdGroup(
            environment,
            heartbeat=experiment.heartbeat,
            election=experiment.election,
            rng=rng,
            leader=LEADER,
            phases=phases,
        )
        _, log = group.run(fault_time + MAX_ELECTION_TIMEOUTS * experiment.election)
        return self._observe_trial(log, fault_time, rng)

    @property
    def _has_writers(self) -> bool:
        return self.experiment.measure == "outage"

    @property
    def _sends_appends(self) -> bool:
        """Whether the leader sends entries between its heartbeats."""
        return self._has_writers or self.experiment.fault == "disk-stall"

    def _sample_last_contact(self, fault_time: float, rng: np.random.Generator) -> float:
        """Sample when the leader last contacted its followers. Under load, every append resets their timers."""
        if self.experiment.fault == "disk-stall":
            return fault_time  # A leader sends an entry to its followers before writing it to disk.
        cycle = PAUSE_S + float(rng.choice(self.host.put)) + 2 * self.experiment.link_delay
        return fault_time - float(rng.random()) * cycle / self.experiment.members

    def _build_environment(self, rng: np.random.Generator) -> RaftEnvironment:
        names = self.names
        experiment = self.experiment
        fsync = self.host.fsync
        round_trips = self.host.ask

        def delay(a: str, b: str, time: float) -> float:
            jitter = experiment.jitter * (2 * float(rng.random()) - 1) if experiment.jitter else 0.0
            return experiment.link_delay + jitter + 0.5 * round_trips[int(rng.integers(len(round_trips)))]

        return RaftEnvironment(
            members=names,
            running={m: Track(True) for m in names},
            frozen={m: Track(False) for m in names},
            flows={(a, b): Track(True) for a in names for b in names if a != b},
            delay=delay,
            fsync=lambda member: fsync[int(rng.integers(len(fsync)))],
        )

    def _inject_fault(
        self, environment: RaftEnvironment, fault_time: float, rng: np.random.Generator
    ) -> None:
        fault = self.experiment.fault
        if fault == "kill":
            environment.running[LEADER].set(fault_time, False, "killed")
        elif fault == "kill-follower":
            follower = self.names[1 + int(rng.integers(len(self.names) - 1))]
            environment.running[follower].set(fault_time, False, "killed")
            environment.running[follower].set(fault_time + 2 * self.experiment.election, True, "restarted")
        elif fault == "pause":
            environment.frozen[LEADER].set(fault_time, True, "paused")
        elif fault == "disk-stall":
            stalled = Track(False)
            stalled.set(fault_time + 1e-4, True, "disk stalled")
            environment.frozen[LEADER] = build_stall_track(environment.frozen[LEADER], stalled)
        else:
            for other in self.names[1:]:
                environment.flows[LEADER, other].set(fault_time, False, "cut")
                if fault == "partition":
                    environment.flows[other, LEADER].set(fault_time, False, "cut")

    def _observe_trial(
        self, log: list[ElectionEvent], fault_time: float, rng: np.random.Generator
    ) -> EtcdTrial:
        """Derive from the election log what the poller and the writers would measure."""
        leader_event = next(
            (
                event
                for event in log
                if event.kind == "leader" and event.time > fault_time and event.member != LEADER
            ),
            None,
        )
        # The simulated group starts in term 1.
        if leader_event is None:
            terms = max((event.term for event in log if event.time > fault_time), default=1) - 1
            leader_after = None
        else:
            terms = leader_event.term - 1
            leader_after = leader_event.time - fault_time + self._sample_poll_delay(rng)
        stepped_down_after = self._sample_step_down_time(log, fault_time, rng)
        return EtcdTrial(
            leader_after, terms, stepped_down_after, self._sample_outages(log, leader_event, fault_time, rng)
        )

    def _sample_poll_delay(self, rng: np.random.Generator) -> float:
        """Sample the time from an event until the next poll returns. `host.ask` holds status call latencies."""
        return float(rng.random()) * self.experiment.poll + float(rng.choice(self.host.ask))

    def _sample_step_down_time(
        self, log: list[ElectionEvent], fault_time: float, rng: np.random.Generator
    ) -> float | None:
        if not self.experiment.fault.startswith("partition"):
            return None
        step_down = next(
            (
                event
                for event in log
                if event.kind == "step-down" and event.time > fault_time and event.member == LEADER
            ),
            None,
        )
        return None if step_down is None else step_down.time - fault_time + self._sample_poll_delay(rng)

    # Client outages

    def _sample_outages(
        self,
        log: list[ElectionEvent],
        leader_event: ElectionEvent | None,
        fault_time: float,
        rng: np.random.Generator,
    ) -> list[float]:
        if not self._has_writers:
            return []
        return [self._sample_outage(m, log, leader_event, fault_time, rng) for m in self.names[1:]]

    def _sample_outage(
        self,
        member: str,
        log: list[ElectionEvent],
        leader_event: ElectionEvent | None,
        fault_time: float,
        rng: np.random.Generator,
    ) -> float:
        """Sample the time from the fault until a put started after it succeeds at one surviving member."""
        timeout = self.experiment.client_timeout
        link_delay_s = self.experiment.link_delay
        # Add one round trip for replication, and one for forwarding the put to the leader.
        latency = (
            float(rng.choice(self.host.put))
            + 2 * link_delay_s
            + (2 * link_delay_s if member != LEADER else 0.0)
        )
        if self.experiment.fault == "kill-follower" or leader_event is None:
            return (
                float(rng.random()) * PAUSE_S + latency
                if leader_event is None and self._is_leader_stable(log, fault_time)
                else math.inf
            )
        detected_at = self._find_detection_time(member, log, leader_event, fault_time)
        recovered_at = leader_event.time + (0.0 if member == leader_event.member else link_delay_s)
        request_timeout = min(timeout, 5.0 + 2 * self.experiment.election)  # etcd's server-side limit
        start = fault_time + float(rng.random()) * PAUSE_S
        if float(rng.random()) < latency / (latency + PAUSE_S):  # A put was in flight.
            start = fault_time + request_timeout - float(rng.random()) * latency + PAUSE_S
        while True:
            if start >= recovered_at:
                return start + latency - fault_time
            if start >= detected_at and recovered_at + latency <= start + request_timeout:
                return recovered_at + latency - fault_time
            start += request_timeout + PAUSE_S

    def _is_leader_stable(self, log: list[ElectionEvent], fault_time: float) -> bool:
        return not any(event.kind == "step-down" and event.time > fault_time for event in log)

    def _find_detection_time(
        self, member: str, log: list[ElectionEvent], leader_event: ElectionEvent, fault_time: float
    ) -> float:
        """Return when a member stops forwarding to the lost leader: on its own pre-vote, or on a vote request."""
        campaigns = (
            event.time
            for event in log
            if event.member == member and event.time > fault_time and event.kind == "pre-candidate"
        )
        vote_requests = (
            event.time + self.experiment.link_delay
            for event in log
            if event.member != member and event.time > fault_time and event.kind == "candidate"
        )
        return min([*campaigns, *vote_requests], default=leader_event.time)
