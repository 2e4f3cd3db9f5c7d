"""Simulate a mesh experiment on one pair of peers, using only the default parameters.

The peers are two workers in one site of the reference cluster. Talos has only one endpoint to try there, so the
comparison isolates WireGuard's behaviour. The interval and link delay of the real probe packets are added to
the simulated times.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal

from meshlab.model.spec import reference
from meshlab.parameters import Parameters
from meshlab.simulate.layers.faults import apply_faults
from meshlab.simulate.layers.overlay import Overlay, build_overlay
from meshlab.simulate.layers.underlay import build_underlay
from meshlab.simulate.scenario.scenario import FOREVER, Fault, Scenario
from meshlab.simulate.streams import Streams
from meshlab.validation.experiment import Setting
from meshlab.validation.mesh.trials import LAST_S, SPREAD_S, MeshTrial

if TYPE_CHECKING:
    import numpy as np

    from meshlab.simulate.tracks import Track

A = "worker-1"
B = "worker-2"
AT = 1000.0
"""Late enough that the age of the session keys is arbitrary."""


class MeshModel:
    """Simulates the trials of one mesh experiment."""

    def __init__(self, setting: Setting) -> None:
        self.setting = setting
        self.topology = reference()
        self.parameters = Parameters.defaults().joined(self.topology)

    def _scenario(self, lasts: float) -> Scenario:
        if self.setting.fault == "restart":
            fault = Fault.fail(B, at=AT, lasts=lasts)
        else:  # A one-way partition drops packets from PEER_B, as in the real trials.
            direction: Literal["both", "forward"] = "both" if self.setting.fault == "partition" else "forward"
            fault = Fault.partition((B,), (A,), at=AT, lasts=lasts, direction=direction)
        return Scenario("pair", AT + lasts + 600.0, (fault,))

    def draws(self, count: int) -> Iterator[MeshTrial]:
        """Yield ``count`` independent trials."""
        for replicate in range(count):
            streams = Streams(self.setting.seed, replicate)
            rng = streams.of("packets")
            scenario = self._scenario(self.setting.cut + float(rng.random()) * SPREAD_S)
            faults = apply_faults(self.topology, scenario, self.parameters, streams)
            underlay = build_underlay(self.topology, scenario)
            overlay = build_overlay(self.topology, self.parameters, underlay, faults, streams)
            yield _Seen(self.setting, overlay, scenario.faults[0].until).trial(rng)


@dataclass(frozen=True)
class _Seen:
    """Derives from a simulated overlay what the real probe packets would measure."""

    setting: Setting
    overlay: Overlay
    heal: float

    def trial(self, rng: np.random.Generator) -> MeshTrial:
        overlay = self.overlay
        flows = (overlay.flow(A, B), overlay.flow(B, A))
        start = self._knows()
        handshakes = [e.time for e in overlay.events if e.kind == "handshake" and e.time > AT]
        recovered_at = max(flow.next_at(start, True) for flow in flows) + self._packets(handshakes, rng)
        back_after = (
            recovered_at - start if recovered_at < FOREVER and recovered_at - start < LAST_S else None
        )
        outage_s = self.heal - AT + back_after if back_after is not None else None
        down = [e.time - AT for e in overlay.events if e.kind == "peer-down" and AT < e.time < self.heal]
        one_way = self.setting.fault == "partition-one-way"
        restart = self.setting.fault == "restart"
        return MeshTrial(
            key_age=None,
            back_after=back_after,
            black_hole=outage_s,
            carried_on=self._carried_on(flows[0], rng) if one_way else None,
            marked_down=None if restart else next(iter(down), None),
        )

    def _knows(self) -> float:
        """Return when the link is repaired, or when the restarted machine has discovered its peer."""
        if self.setting.fault != "restart":
            return self.heal
        return self.overlay.joined[B].next_at(AT + 1e-6, True)

    def _packets(self, shaken: list[float], rng: np.random.Generator) -> float:
        """Sample the delay until probe packets have arrived in both directions.

        A handshake takes two hops, and the packets queued behind it one or two more. Without a handshake, the
        next packet is up to ``poll`` later. After a restart, the other peer still has stale keys, so its
        packets are lost and not queued.
        """
        hop = self.setting.link_delay
        poll = self.setting.poll
        if self.setting.fault == "restart":
            return float(rng.random()) * poll + 4 * hop
        if shaken:
            return 4 * hop
        return float(max(rng.random(2))) * poll + hop

    def _carried_on(self, way: Track[bool], rng: np.random.Generator) -> float:
        lost = min(way.next_at(AT, False), self.heal)
        return (
            max(0.0, lost - AT - float(rng.random()) * self.setting.poll) if lost < self.heal else lost - AT
        )
