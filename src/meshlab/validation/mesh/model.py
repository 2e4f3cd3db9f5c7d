"""Simulate a fault between two WireGuard peers of the KubeSpan mesh, for comparison with the real `trials`.
Only the default parameters are used.

The peers are two workers in one site of the reference cluster. Talos has only one endpoint to try there, so the
comparison isolates WireGuard's behaviour. The interval and link delay of the real probe packets are added to
the simulated times.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal

from meshlab.model.spec import reference
from meshlab.simulate.layers.faults import apply_faults
from meshlab.simulate.layers.overlay import OverlayHistory, build_overlay
from meshlab.simulate.layers.underlay import build_underlay
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.scenario.scenario import FOREVER, Fault, Scenario
from meshlab.simulate.streams import RandomStreams
from meshlab.validation.experiment import Experiment
from meshlab.validation.mesh.trials import HEAL_SPREAD_S, RECOVERY_TIMEOUT_S, MeshTrial

if TYPE_CHECKING:
    import numpy as np

    from meshlab.simulate.tracks import Track

PEER_A = "worker-1"
PEER_B = "worker-2"
FAULT_TIME_S = 1000.0
"""Late enough that the age of the session keys is arbitrary."""


class MeshModel:
    """Simulates the trials of one mesh experiment."""

    def __init__(self, experiment: Experiment) -> None:
        self.experiment = experiment
        self.topology = reference()
        self.parameters = Parameters.defaults().joined(self.topology)

    def _build_scenario(self, duration_s: float) -> Scenario:
        if self.experiment.fault == "restart":
            fault = Fault.fail(PEER_B, at=FAULT_TIME_S, lasts=duration_s)
        else:  # A one-way partition drops packets from PEER_B, as in the real trials.
            direction: Literal["both", "forward"] = (
                "both" if self.experiment.fault == "partition" else "forward"
            )
            fault = Fault.partition(
                (PEER_B,), (PEER_A,), at=FAULT_TIME_S, lasts=duration_s, direction=direction
            )
        return Scenario("pair", FAULT_TIME_S + duration_s + 600.0, (fault,))

    def simulate_trials(self, count: int) -> Iterator[MeshTrial]:
        """Yield ``count`` independent trials."""
        for replicate in range(count):
            streams = RandomStreams(self.experiment.seed, replicate)
            rng = streams.get("packets")
            scenario = self._build_scenario(self.experiment.cut + float(rng.random()) * HEAL_SPREAD_S)
            faults = apply_faults(self.topology, scenario, self.parameters, streams)
            underlay = build_underlay(self.topology, scenario)
            overlay = build_overlay(self.topology, self.parameters, underlay, faults, streams)
            yield _OverlayObserver(self.experiment, overlay, scenario.faults[0].until).observe_trial(rng)


@dataclass(frozen=True)
class _OverlayObserver:
    """Derives from a simulated overlay what the real probe packets would measure."""

    experiment: Experiment
    overlay: OverlayHistory
    heal_time: float

    def observe_trial(self, rng: np.random.Generator) -> MeshTrial:
        overlay = self.overlay
        flows = (overlay.get_flow(PEER_A, PEER_B), overlay.get_flow(PEER_B, PEER_A))
        start = self._find_recovery_start()
        handshakes = [
            event.time for event in overlay.events if event.kind == "handshake" and event.time > FAULT_TIME_S
        ]
        recovered_at = max(flow.next_at(start, True) for flow in flows) + self._sample_probe_delay(
            handshakes, rng
        )
        recovery_s = (
            recovered_at - start
            if recovered_at < FOREVER and recovered_at - start < RECOVERY_TIMEOUT_S
            else None
        )
        outage_s = self.heal_time - FAULT_TIME_S + recovery_s if recovery_s is not None else None
        marked_down_times = [
            event.time - FAULT_TIME_S
            for event in overlay.events
            if event.kind == "peer-down" and FAULT_TIME_S < event.time < self.heal_time
        ]
        is_one_way = self.experiment.fault == "partition-one-way"
        is_restart = self.experiment.fault == "restart"
        # `back_after` runs from the repair to two-way traffic, and `black_hole` from the fault. `carried_on` is
        # how long the open direction of a one-way partition kept working.
        return MeshTrial(
            key_age=None,
            back_after=recovery_s,
            black_hole=outage_s,
            carried_on=self._sample_one_way_survival(flows[0], rng) if is_one_way else None,
            marked_down=None if is_restart else next(iter(marked_down_times), None),
        )

    def _find_recovery_start(self) -> float:
        """Return when the link is repaired, or when the restarted machine has discovered its peer."""
        if self.experiment.fault != "restart":
            return self.heal_time
        return self.overlay.peers_discovered[PEER_B].next_at(FAULT_TIME_S + 1e-6, True)

    def _sample_probe_delay(self, handshakes: list[float], rng: np.random.Generator) -> float:
        """Sample the delay until probe packets have arrived in both directions.

        A handshake takes two hops, and the packets queued behind it one or two more. Without a handshake, the
        next packet is up to ``poll`` later. After a restart, the other peer still has stale keys, so its
        packets are lost and not queued.
        """
        hop = self.experiment.link_delay
        poll = self.experiment.poll
        if self.experiment.fault == "restart":
            return float(rng.random()) * poll + 4 * hop
        if handshakes:
            return 4 * hop
        return float(max(rng.random(2))) * poll + hop

    def _sample_one_way_survival(self, flow: Track[bool], rng: np.random.Generator) -> float:
        lost_at = min(flow.next_at(FAULT_TIME_S, False), self.heal_time)
        return (
            max(0.0, lost_at - FAULT_TIME_S - float(rng.random()) * self.experiment.poll)
            if lost_at < self.heal_time
            else lost_at - FAULT_TIME_S
        )
