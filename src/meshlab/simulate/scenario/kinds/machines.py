"""Faults of machines, their disks and single processes, and the failure of any component.

`keys` lists a kind's optional keys in a scenario file. Kinds with `stops` cannot overlap on the same target.
"""

from typing import Any

from meshlab.model.components import (
    Component,
    Discovery,
    Host,
    Kms,
    Link,
    LoadBalancer,
    Machine,
    MachineGroup,
    Orchestrator,
    Overlay,
    RaftGroup,
    Registry,
    Service,
    Site,
    Uplink,
    Workload,
    Zone,
)
from meshlab.model.site_providers import list_provider_sites
from meshlab.model.tables.chain_clients import list_client_workloads
from meshlab.model.topology import Topology
from meshlab.simulate.scenario.kinds.interface import (
    Effects,
    FaultArguments,
    FaultEntry,
    FaultKind,
    FaultProblem,
    Window,
    format_target,
)
from meshlab.simulate.scenario.kinds.processes import resolve_process


class MachineFaultKind(FaultKind):
    """Base class for faults that target a machine."""

    def check_target(self, component: Component, topology: Topology) -> FaultProblem | None:
        if isinstance(component, Machine):
            return None
        return (
            f"fault {self.name!r} applies only to a machine; {component.name!r} is a {component.kind}",
            "write one fault per machine"
            + ("; to target one process, add machine: MACHINE" if "machine" in self.keys else ""),
        )


_FAILABLE_TYPES = (
    Site,
    Zone,
    Host,
    LoadBalancer,
    Machine,
    MachineGroup,
    Link,
    Uplink,
    Overlay,
    Discovery,
    Orchestrator,
    Kms,
    Registry,
    RaftGroup,
    Service,
    Workload,
)


class Fail(FaultKind):
    """A component fails and any machines in it lose power. With `machine`, only that process crashes.

    The target can also be a chain's client, which stops every replica that runs it, or the provider of sites.
    """

    name = "fail"
    keys = ("machine", "for")
    stops = True

    def check_target(self, component: Component, topology: Topology) -> FaultProblem | None:
        if isinstance(component, _FAILABLE_TYPES):
            return None
        return f"a {component.kind} cannot fail: {component.name!r}", ""

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        window = self.window(fault, "failed")
        if fault.machine:
            process = resolve_process(fault.targets[0], fault.machine, topology)
            effects.crashed.setdefault(process, []).append(window)
            return
        if chains := list_client_workloads(topology, fault.targets[0]):
            for chain in chains:
                effects.failed.setdefault(chain, []).append(window)
            return
        for name in list_provider_sites(topology, fault.targets[0]) or [fault.targets[0]]:
            self._stop(topology[name], window, topology, effects)

    def _stop(self, component: Component, window: Window, topology: Topology, effects: Effects) -> None:
        if isinstance(component, (Site, Zone, Host, Machine, MachineGroup)):
            for machine in topology.machines_in(component.name):
                effects.powered_off.setdefault(machine.name, []).append(window)
        if not isinstance(component, Machine):
            effects.failed.setdefault(component.name, []).append(window)
        if isinstance(component, Site):
            for zone in topology.zones:
                if zone.site == component.name:
                    effects.failed.setdefault(zone.name, []).append(window)

    def describe(self, fault: FaultArguments) -> str:
        return f"{format_target(fault)} fails"


class Restart(MachineFaultKind):
    """A machine reboots gracefully, or a single process restarts."""

    name = "restart"
    keys = ("machine",)
    stops = True

    def read(self, item: FaultEntry) -> dict[str, Any] | None:
        fields = super().read(item)
        return None if fields is None else {**fields, "lasts": 0.0}

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        name = fault.targets[0]
        window = self.window(fault, "was restarted")
        if fault.machine:
            effects.crashed.setdefault(resolve_process(name, fault.machine, topology), []).append(window)
            return
        effects.powered_off.setdefault(name, []).append(window)
        effects.clean_stops.setdefault(name, set()).add(fault.at)

    def describe(self, fault: FaultArguments) -> str:
        return f"{format_target(fault)} is restarted"


class Pause(MachineFaultKind):
    """A machine or process freezes, keeping its connections open."""

    name = "pause"
    keys = ("machine", "for")
    stops = True

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        window = self.window(fault, "was paused")
        if fault.machine:
            process = resolve_process(fault.targets[0], fault.machine, topology)
            effects.paused.setdefault(process, []).append(window)
        else:
            effects.frozen.setdefault(fault.targets[0], []).append(window)

    def describe(self, fault: FaultArguments) -> str:
        return f"{format_target(fault)} is paused"


class LoseDisk(MachineFaultKind):
    """A machine's data disk fails. If the replacement time is not given, it is drawn from the parameters."""

    name = "lose-disk"

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        effects.disks.append((fault.targets[0], fault.at, fault.lasts))

    def describe(self, fault: FaultArguments) -> str:
        return f"{fault.targets[0]} loses its data disk"


class StallDisk(MachineFaultKind):
    """Disk writes block on a machine that otherwise keeps running."""

    name = "stall-disk"

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        window = self.window(fault, "is blocked on a disk that stalled")
        effects.stalled.setdefault(fault.targets[0], []).append(window)

    def describe(self, fault: FaultArguments) -> str:
        return f"the disks of {fault.targets[0]} stall"
