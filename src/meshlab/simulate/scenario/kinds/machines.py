"""Faults of machines, their disks, processes and Kubernetes objects, and the failure of any component.

`keys` lists a kind's optional keys in a scenario file. Kinds with `stops` cannot overlap on the same target.
"""

from typing import Any

from meshlab.base.units import humanize_duration
from meshlab.model.components import Component, Firewall, Host, Machine, MachineGroup, Service, Site, Zone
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


class Fail(FaultKind):
    """A component fails and any machines in it lose power. With `machine`, only that process crashes.

    The target can also be a chain's client, which stops every replica that runs it, or the provider of sites.
    """

    name = "fail"
    description = "{target} fails"
    keys = ("machine", "for")
    stops = True

    def check_target(self, component: Component, topology: Topology) -> FaultProblem | None:
        if isinstance(component, Firewall):
            return f"a {component.kind} cannot fail: {component.name!r}", ""
        return None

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


class Restart(MachineFaultKind):
    """A machine reboots gracefully, or a single process restarts."""

    name = "restart"
    description = "{target} is restarted"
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


class Pause(MachineFaultKind):
    """A machine or process freezes, keeping its connections open."""

    name = "pause"
    description = "{target} is paused"
    keys = ("machine", "for")
    stops = True

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        window = self.window(fault, "was paused")
        if fault.machine:
            process = resolve_process(fault.targets[0], fault.machine, topology)
            effects.paused.setdefault(process, []).append(window)
        else:
            effects.frozen.setdefault(fault.targets[0], []).append(window)


class LoseDisk(MachineFaultKind):
    """A machine's data disk fails. If the replacement time is not given, it is drawn from the parameters."""

    name = "lose-disk"
    description = "{component} loses its data disk"

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        effects.disks.append((fault.targets[0], fault.at, fault.lasts))


class StallDisk(MachineFaultKind):
    """Disk writes block on a machine that otherwise keeps running."""

    name = "stall-disk"
    description = "the disks of {component} stall"

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        window = self.window(fault, "is blocked on a disk that stalled")
        effects.stalled.setdefault(fault.targets[0], []).append(window)


class DeleteNode(MachineFaultKind):
    """The Node object of a running machine is deleted. Its pods are deleted about a minute later.

    A kubelet registers only at startup (pkg/kubelet/kubelet_node_status.go), so pods with local volumes cannot
    be scheduled until it restarts. Static pods and etcd keep running.
    """

    name = "delete-node"
    description = "the Node object of {component} is deleted"

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        effects.no_node.setdefault(fault.targets[0], []).append(self.window(fault, "lost its Node object"))


class RefusePods(FaultKind):
    """The API rejects new pods, for example because a mandatory admission webhook is down.

    Existing pods keep running and their containers are still restarted, but deleted pods are not replaced.
    """

    name = "refuse-pods"
    description = "{component} refuses new pods"

    def check_target(self, component: Component, topology: Topology) -> FaultProblem | None:
        if isinstance(component, Service) and component.role == "api":
            return None
        available = [service.name for service in topology.services if service.role == "api"]
        return (
            f"'refuse-pods' applies only to the Kubernetes API, not to {component.name!r}",
            f"available: {', '.join(available)}" if available else "this cluster has no Kubernetes API",
        )

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        cause = f"{fault.targets[0]} refuses new pods since {humanize_duration(fault.at)}"
        effects.no_pods.append((fault.at, fault.until, cause))
