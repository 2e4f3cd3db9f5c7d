"""etcd is given a voter that never runs: one that was added and not started, or a removed one that came back.

It counts for the quorum. Three members that live then need all three.
"""

from __future__ import annotations

from meshlab.model.topology import Topology
from meshlab.model.units import duration
from meshlab.simulate.scenario.kinds.interface import Effects, Given
from meshlab.simulate.scenario.kinds.services.members import OfMembers


class AddVoter(OfMembers):
    name = "add-voter"
    keys = ("for",)
    engines = ("etcd",)

    def strike(self, fault: Given, topology: Topology, effects: Effects) -> None:
        why = f"added as a voter at {duration(fault.at)} but never started"
        effects.dead_voters.setdefault(fault.targets[0], []).append((fault.at, fault.until, why))

    def says(self, fault: Given) -> str:
        return f"{fault.targets[0]} gains a voter that never starts"
