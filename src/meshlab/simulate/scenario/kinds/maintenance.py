"""Planned maintenance: drains, and rolling operations that drain and reboot one node after another.

Their effects depend on the state of the pods, so they inject nothing. `layers.maintenance` carries them out.
"""

import math
from collections.abc import Iterator
from typing import Any

from meshlab.base.messages.sanitize import join_truncated
from meshlab.model.components import Component, Host, Machine, MachineGroup, Site, Zone
from meshlab.model.topology import Topology
from meshlab.simulate.scenario.kinds.interface import (
    Effects,
    FaultArguments,
    FaultEntry,
    FaultKind,
    FaultProblem,
)

_TIMEOUT_ACTIONS = ("stop", "reboot")


class MaintenanceKind(FaultKind):
    """Base class for operations that drain nodes."""

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        return

    def check_options(self, fault: FaultArguments) -> Iterator[tuple[str, FaultProblem]]:
        if not fault.timeout > 0:
            yield "timeout", ("the drain's timeout must be positive", "omit `timeout` to wait indefinitely")


class Drain(MaintenanceKind):
    """A node is cordoned and its pods are evicted, as by ``kubectl drain``. It is uncordoned when the fault ends."""

    name = "drain"
    description = "{component} is drained"
    keys = ("for", "timeout")

    def read(self, item: FaultEntry) -> dict[str, Any] | None:
        fields = super().read(item)
        return None if fields is None else fields | _read_durations(item, "timeout")

    def check_target(self, component: Component, topology: Topology) -> FaultProblem | None:
        if isinstance(component, Machine):
            return None
        return (
            f"'drain' applies only to a machine; {component.name!r} is a {component.kind}",
            "write one drain per machine, or use rolling-reboot",
        )


class RollingReboot(MaintenanceKind):
    """Each machine is drained, rebooted, and uncordoned once it is Ready. The next one then follows."""

    name = "rolling-reboot"
    keys = ("parallel", "timeout", "on-timeout", "delay")
    takes_all_targets = True

    def read(self, item: FaultEntry) -> dict[str, Any] | None:
        targets = item.values[self.name]
        if any(target is None or isinstance(target, (list, dict)) for target in targets):
            item.problem(self.name, f"{self.name} takes a name or a list of names", "for example $worker.all")
            return None
        return {
            "targets": tuple(map(str, targets)),
            "lasts": 0.0,
            "parallel": item.values.get("parallel", 1),
            "on_timeout": item.values.get("on-timeout", "stop"),
            **_read_durations(item, "timeout", "delay"),
        }

    def check_target(self, component: Component, topology: Topology) -> FaultProblem | None:
        if not isinstance(component, (Machine, MachineGroup, Host, Zone, Site)):
            return (
                f"{self.name!r} applies to machines, groups, hosts, zones and sites; "
                f"{component.name!r} is a {component.kind}",
                "select machines by role, as in $worker.all",
            )
        return None if topology.machines_in(component.name) else (f"{component.name!r} has no machines", "")

    def check_options(self, fault: FaultArguments) -> Iterator[tuple[str, FaultProblem]]:
        yield from super().check_options(fault)
        if not fault.targets:
            yield self.name, (f"{self.name} has no machines", "for example $worker.all")
        if type(fault.parallel) is not int or fault.parallel < 1:
            message = f"parallel must be a whole number from 1, got {str(fault.parallel)[:60]!r}"
            yield "parallel", (message, "it is the number of workers that are drained at once")
        if fault.on_timeout not in _TIMEOUT_ACTIONS:
            message = f"unknown on-timeout {str(fault.on_timeout)[:60]!r}"
            yield "on-timeout", (message, "use stop or reboot; omit `timeout` to wait indefinitely")
        elif fault.on_timeout == "reboot" and fault.timeout == math.inf:
            yield "on-timeout", ("on-timeout needs a timeout", "add timeout: 5m, which is the limit of Talos")
        if not 0 <= fault.delay < math.inf:
            yield "delay", ("the delay between nodes must be finite and not negative", "")

    def describe(self, fault: FaultArguments) -> str:
        return f"a {self.name.replace('-', ' ')} of {join_truncated(fault.targets)} starts"


class RollingUpgrade(RollingReboot):
    """A rolling reboot in which each machine installs a Talos image before it is drained."""

    name = "rolling-upgrade"


def _read_durations(item: FaultEntry, *keys: str) -> dict[str, float]:
    return {key: item.duration(key) for key in keys if key in item.values}
