"""Simulate a Vault failover, for comparison with the real `trials`.

The inputs are the experiment's settings, the default parameters and the host's measured latencies. Faults are
expressed as changes to a `Track`, which is a value over simulated time.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from meshlab.simulate.parameters import Parameters
from meshlab.simulate.raft.timed.environment import RaftEnvironment
from meshlab.simulate.raft_groups.hashicorp import HashicorpGroup
from meshlab.simulate.tracks import Track
from meshlab.validation.etcd.host_measurements import HostMeasurements
from meshlab.validation.experiment import Experiment
from meshlab.validation.vault.trials import FAILOVER_TIMEOUT_S, VaultTrial

if TYPE_CHECKING:
    import numpy as np

LEADER = "m0"
WARMUP_TIMEOUTS = 8.0
LEASE_SHARE = 0.5
"""The leader lease as a fraction of the heartbeat timeout: 500 ms to 1 s in hashicorp/raft, scaled together."""


class VaultModel:
    """Simulates the trials of one Vault experiment, given the host's measurements."""

    def __init__(self, experiment: Experiment, host: HostMeasurements) -> None:
        self.experiment = experiment
        self.host = host
        self.names = tuple(f"m{i}" for i in range(experiment.members))
        self.parameters = Parameters.defaults()

    def simulate_trials(self, count: int) -> Iterator[VaultTrial]:
        """Yield ``count`` independent trials."""
        import numpy as np

        for replicate in range(count):
            yield self._simulate_trial(np.random.default_rng([self.experiment.seed, replicate]))

    def _simulate_trial(self, rng: np.random.Generator) -> VaultTrial:
        if self.experiment.fault == "seal-after-restart":
            # Without auto-unseal, a restarted server stays sealed until an operator acts.
            return VaultTrial(None, None)
        experiment = self.experiment
        fault_time = (WARMUP_TIMEOUTS + float(rng.random())) * experiment.heartbeat
        environment = self._build_environment(rng)
        for member in self.names if experiment.fault == "full-restart" else (LEADER,):
            environment.running[member].set(fault_time, False, "killed")
            if experiment.fault == "full-restart":
                environment.running[member].set(fault_time + 1e-3, True, "restarted")
        if experiment.fault == "kill-before-promotion":
            for member in self.names[1:]:
                environment.voting[member] = Track(False)
        group = HashicorpGroup(
            environment,
            heartbeat=experiment.heartbeat,
            election=experiment.election,
            lease=experiment.heartbeat * LEASE_SHARE,
            rng=rng,
            leader=LEADER,
            startup=self.parameters.value("vault.startup-multiplier"),
            reconnect=self.parameters.distribution("vault.reconnect"),
            commit_interval=self.parameters.distribution("vault.commit-interval"),
        )
        _, log = group.run(fault_time + FAILOVER_TIMEOUT_S)
        leader_event = next(
            (event for event in log if event.kind == "leader" and event.time > fault_time), None
        )
        if leader_event is None:
            return VaultTrial(None, None)
        mount_s = float(self.parameters.distribution("vault.mount").sample(rng))
        poll_delay = float(rng.random()) * experiment.poll
        return VaultTrial(
            leader_event.time - fault_time, leader_event.time - fault_time + mount_s + poll_delay
        )

    def _build_environment(self, rng: np.random.Generator) -> RaftEnvironment:
        names = self.names
        fsync = self.host.fsync
        round_trips = self.host.ask
        return RaftEnvironment(
            members=names,
            running={m: Track(True) for m in names},
            frozen={m: Track(False) for m in names},
            flows={(a, b): Track(True) for a in names for b in names if a != b},
            delay=lambda a, b, time: 0.5 * round_trips[int(rng.integers(len(round_trips)))],
            fsync=lambda member: fsync[int(rng.integers(len(fsync)))],
        )
