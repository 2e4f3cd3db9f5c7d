"""A component fails: machines in it lose their power, everything else stops working; or one process of it ends."""

from __future__ import annotations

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
from meshlab.simulate.scenario.kinds.interface import Effects, FaultKind, Given, Objection, called
from meshlab.simulate.scenario.kinds.processes import process_of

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
