"""Simulate the Kubernetes API outage after an etcd leader is killed, for comparison with the real `trials`.

The experiment sets the Raft timers and the request timeout, which is the shorter of the client's and etcd's (5
s plus two election timeouts). Message and fsync latencies are the medians measured on the host. Reading one
object is modelled as a linearizable etcd read. Nothing is fitted to the real trials.
"""

from __future__ import annotations

import statistics
from collections.abc import Iterator
from functools import cached_property
from typing import TYPE_CHECKING

from meshlab.model.spec import reference
from meshlab.simulate.layers.clients import simulate_clients
from meshlab.simulate.layers.control_plane import run_control_plane
from meshlab.simulate.layers.faults import apply_faults
from meshlab.simulate.layers.overlay import build_overlay
from meshlab.simulate.layers.quorums import run_group
from meshlab.simulate.layers.underlay import build_underlay
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.scenario.scenario import Fault, Scenario
from meshlab.simulate.streams import RandomStreams
from meshlab.simulate.tracks import Track
from meshlab.validation.api.trials import ApiTrial
from meshlab.validation.etcd.host_measurements import HostMeasurements
from meshlab.validation.experiment import Experiment

if TYPE_CHECKING:
    import numpy as np

LEADER = "master-1"
FAULT_TIME_S = 30.0
ETCD = "etcd"


class ApiModel:
    """Simulates the trials of one API experiment, given the host's measurements."""

    def __init__(self, experiment: Experiment, host: HostMeasurements) -> None:
        self.experiment = experiment
        self.host = host
        self.topology = reference()

    @cached_property
    def parameters(self) -> Parameters:
        experiment = self.experiment
        table = Parameters.defaults().joined(self.topology)
        # `ask` holds the round-trip times of status calls, so half of one is a one-way delay.
        hop_s = statistics.median(self.host.ask) / 2
        overrides = {
            f"raft.{ETCD}.heartbeat": experiment.heartbeat,
            f"raft.{ETCD}.election": experiment.election,
            "etcd.request-timeout": min(experiment.client_timeout, 5.0 + 2 * experiment.election),
            "kubespan.added-latency": 0.0,
            "local.latency": hop_s,
        }
        overrides |= {f"link.{link.name}.latency": hop_s for link in self.topology.links}
        overrides |= {
            f"machine.{machine}.fsync": statistics.median(self.host.fsync)
            for machine in self.topology.raft_group(ETCD).voters
        }
        for name, value in overrides.items():
            table = table.with_value(name, value, "validation: set, or measured beforehand")
        return table

    def simulate_trials(self, count: int) -> Iterator[ApiTrial]:
        """Yield ``count`` independent trials."""
        for replicate in range(count):
            yield self._simulate_trial(RandomStreams(self.experiment.seed, replicate))

    def _simulate_trial(self, streams: RandomStreams) -> ApiTrial:
        rng = streams.get("validation")
        fault_time = FAULT_TIME_S + float(rng.random())  # Randomize the phase relative to Raft ticks.
        scenario = Scenario("x", fault_time + 90.0, (Fault.fail(LEADER, at=fault_time),), {ETCD: LEADER})
        topology = self.topology
        parameters = self.parameters
        horizon = scenario.horizon
        underlay = build_underlay(topology, scenario)
        faults = apply_faults(topology, scenario, parameters, streams)
        overlay = build_overlay(topology, parameters, underlay, faults, streams)
        spec = topology.raft_group(ETCD)
        process_up = {m: Track(True) for m in spec.voters}
        process_up[LEADER].set(fault_time, False, "killed")
        group = run_group(
            spec, topology, parameters, underlay, overlay, faults, streams, horizon, running=process_up, leader=LEADER
        )  # fmt: skip
        control_plane = run_control_plane(topology, parameters, faults, overlay, group, streams, horizon)
        outages = simulate_clients(topology, parameters, faults, control_plane, [group], streams, horizon)
        new_leader = next(
            (leadership for leadership in group.leaderships if leadership.elected > fault_time), None
        )
        outage_durations = {
            (outage.service, outage.kind): outage.end - fault_time
            for outage in outages
            if outage.start <= fault_time + 1e-6
        }
        leader_after = None
        term_increase = 0
        if new_leader is not None:
            leader_after = new_leader.elected - fault_time + self._sample_poll_delay(rng)
            term_increase = new_leader.term - 1

        def sample_outages(service: str, kind: str) -> list[float]:
            if (service, kind) not in outage_durations:
                return []
            return [outage_durations[service, kind] + self._sample_response_time(rng)]

        write_outages = sample_outages(self._api_service_name, "write")
        read_outages = sample_outages(ETCD, "linearizable read")
        return ApiTrial(leader_after, term_increase, write_outages, read_outages)

    @property
    def _api_service_name(self) -> str:
        return next(service.name for service in self.topology.services if service.role == "api")

    def _sample_poll_delay(self, rng: np.random.Generator) -> float:
        return float(rng.random()) * self.experiment.poll + float(rng.choice(self.host.ask))

    def _sample_response_time(self, rng: np.random.Generator) -> float:
        """Sample the latency of the first request that succeeds."""
        return float(rng.choice(self.host.put))
