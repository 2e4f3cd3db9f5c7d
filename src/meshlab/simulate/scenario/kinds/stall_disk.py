"""The disks of a machine stall: what is written waits, and everything else goes on."""

from __future__ import annotations

from meshlab.model.topology import Topology
from meshlab.simulate.scenario.kinds.interface import Effects, Given
from meshlab.simulate.scenario.kinds.machines import OfMachine


class StallDisk(OfMachine):
    name = "stall-disk"

    def strike(self, fault: Given, topology: Topology, effects: Effects) -> None:
        window = self.window(fault, "is blocked on a disk that stalled")
        effects.stalled.setdefault(fault.targets[0], []).append(window)

    def says(self, fault: Given) -> str:
        return f"the disks of {fault.targets[0]} stall"
