"""A machine is restarted in order: its services are stopped, then it boots; or one process ends and is started anew."""

from __future__ import annotations

from typing import Any

from meshlab.model.topology import Topology
from meshlab.simulate.scenario.kinds.interface import Effects, Given, Item, called
from meshlab.simulate.scenario.kinds.machines import OfMachine
from meshlab.simulate.scenario.kinds.processes import process_of


class Restart(OfMachine):
    name = "restart"
    keys = ("machine",)
    stops = True

    def read(self, item: Item) -> dict[str, Any] | None:
        fields = super().read(item)
        return None if fields is None else {**fields, "lasts": 0.0}

    def strike(self, fault: Given, topology: Topology, effects: Effects) -> None:
        name = fault.targets[0]
        window = self.window(fault, "was restarted")
        if fault.machine:
            effects.ended.setdefault(process_of(name, fault.machine, topology), []).append(window)
            return
        effects.off.setdefault(name, []).append(window)
        effects.clean_stops.setdefault(name, set()).add(fault.at)

    def says(self, fault: Given) -> str:
        return f"{called(fault)} is restarted"
