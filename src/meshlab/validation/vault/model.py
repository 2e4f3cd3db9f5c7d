"""Simulate a Vault experiment, using only its settings and the host measurements."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from meshlab.parameters import Parameters
from meshlab.simulate.raft.timed.environment import World
from meshlab.simulate.raft_groups.hashicorp import HashicorpGroup
from meshlab.simulate.tracks import Track
from meshlab.validation.etcd.machine import Machine
from meshlab.validation.experiment import Setting
from meshlab.validation.vault.trials import LOST_AFTER_S, VaultTrial

if TYPE_CHECKING:
    import numpy as np

LEADER = "m0"
WARM_TIMEOUTS = 8.0
LEASE_SHARE = 0.5
"""The leader lease as a fraction of the heartbeat timeout: 500 ms to 1 s in hashicorp/raft, scaled together."""


class VaultModel:
    """Simulates the trials of one Vault experiment, given the host's measurements."""

    def __init__(self, setting: Setting, machine: Machine) -> None:
        self.setting = setting
        self.machine = machine
        self.names = tuple(f"m{i}" for i in range(setting.members))
        self.parameters = Parameters.defaults()

    def draws(self, count: int) -> Iterator[VaultTrial]:
        """Yield ``count`` independent trials."""
        import numpy as np

        for replicate in range(count):
            yield self._draw(np.random.default_rng([self.setting.seed, replicate]))

    def _draw(self, rng: np.random.Generator) -> VaultTrial:
        if self.setting.fault == "seal-after-restart":
            # Without auto-unseal, a restarted server stays sealed until an operator acts.
            return VaultTrial(None, None)
        experiment = self.setting
        fault_time = (WARM_TIMEOUTS + float(rng.random())) * experiment.heartbeat
        environment = self._world(rng)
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
        _, log = group.run(fault_time + LOST_AFTER_S)
        elected = next((e for e in log if e.kind == "leader" and e.time > fault_time), None)
        if elected is None:
            return VaultTrial(None, None)
        mount = float(self.parameters.distribution("vault.mount").sample(rng))
        poll_delay = float(rng.random()) * experiment.poll
        return VaultTrial(elected.time - fault_time, elected.time - fault_time + mount + poll_delay)

    def _world(self, rng: np.random.Generator) -> World:
        names = self.names
        fsync = self.machine.fsync
        round_trips = self.machine.ask
        return World(
            members=names,
            running={m: Track(True) for m in names},
            frozen={m: Track(False) for m in names},
            flows={(a, b): Track(True) for a in names for b in names if a != b},
            delay=lambda a, b, time: 0.5 * round_trips[int(rng.integers(len(round_trips)))],
            fsync=lambda member: fsync[int(rng.integers(len(fsync)))],
        )
