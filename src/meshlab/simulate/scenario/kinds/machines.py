"""Faults of machines, their disks and single processes, and the failure of any component."""

from __future__ import annotations

from typing import Any

from meshlab.model.components import (
    Component,
    Discovery,
    Host,
    Link,
    LoadBalancer,
    Machine,
    MachineGroup,
    Orchestrator,
    Overlay,
    RaftGroup,
    Service,
    Site,
    Workload,
    Zone,
)
from meshlab.model.topology import Topology
from meshlab.simulate.scenario.kinds.interface import Effects, FaultKind, Given, Item, Objection, called
from meshlab.simulate.scenario.kinds.processes import process_of


class OfMachine(FaultKind):
    """Base class for faults that target a machine."""

    def objection(self, component: Component, topology: Topology) -> Objection | None:
        if isinstance(component, Machine):
            return None
        return (
            f"fault {self.name!r} applies only to a machine; {component.name!r} is a {component.kind}",
            "write one fault per machine"
            + ("; to target one process, add machine: MACHINE" if "machine" in self.keys else ""),
        )


_FAILING = (
    Site,
    Zone,
    Host,
    LoadBalancer,
    Machine,
    MachineGroup,
    Link,
    Overlay,
    Discovery,
    Orchestrator,
    RaftGroup,
    Service,
    Workload,
)


class Fail(FaultKind):
    """A component fails and any machines in it lose power. With `machine`, only that process crashes."""

    name = "fail"
    keys = ("machine", "for")
    stops = True

    def objection(self, component: Component, topology: Topology) -> Objection | None:
        if isinstance(component, _FAILING):
            return None
        return f"a {component.kind} cannot fail: {component.name!r}", ""

    def strike(self, fault: Given, topology: Topology, effects: Effects) -> None:
        window = self.window(fault, "failed")
        if fault.machine:
            process = process_of(fault.targets[0], fault.machine, topology)
            effects.ended.setdefault(process, []).append(window)
            return
        component = topology[fault.targets[0]]
        if isinstance(component, (Site, Zone, Host, Machine, MachineGroup)):
            for machine in topology.machines_in(component.name):
                effects.off.setdefault(machine.name, []).append(window)
        if not isinstance(component, Machine):
            effects.broken.setdefault(component.name, []).append(window)
        if isinstance(component, Site):
            for zone in topology.zones:
                if zone.site == component.name:
                    effects.broken.setdefault(zone.name, []).append(window)

    def says(self, fault: Given) -> str:
        return f"{called(fault)} fails"


class Restart(OfMachine):
    """A machine reboots gracefully, or a single process restarts."""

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


class Pause(OfMachine):
    """A machine or process freezes, keeping its connections open."""

    name = "pause"
    keys = ("machine", "for")
    stops = True

    def strike(self, fault: Given, topology: Topology, effects: Effects) -> None:
        window = self.window(fault, "was paused")
        if fault.machine:
            process = process_of(fault.targets[0], fault.machine, topology)
            effects.held.setdefault(process, []).append(window)
        else:
            effects.frozen.setdefault(fault.targets[0], []).append(window)

    def says(self, fault: Given) -> str:
        return f"{called(fault)} is paused"


class LoseDisk(OfMachine):
    """A machine's data disk fails. If the replacement time is not given, it is drawn from the parameters."""

    name = "lose-disk"

    def strike(self, fault: Given, topology: Topology, effects: Effects) -> None:
        effects.disks.append((fault.targets[0], fault.at, fault.lasts))

    def says(self, fault: Given) -> str:
        return f"{fault.targets[0]} loses its data disk"


class StallDisk(OfMachine):
    """Disk writes block on a machine that otherwise keeps running."""

    name = "stall-disk"

    def strike(self, fault: Given, topology: Topology, effects: Effects) -> None:
        window = self.window(fault, "is blocked on a disk that stalled")
        effects.stalled.setdefault(fault.targets[0], []).append(window)

    def says(self, fault: Given) -> str:
        return f"the disks of {fault.targets[0]} stall"
