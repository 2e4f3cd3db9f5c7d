"""Faults of the requests to a chain: more of them, slow answers and errors. Every pod keeps running.

A chain is a blockchain workload. Each kind of fault parses its entry in a scenario file (`read`), validates it
(`check_*`), and adds its effects to a simulation (`inject`). A problem is a (message, hint) pair.
"""

from collections.abc import Iterator
from typing import Any

from meshlab.model.components import Component
from meshlab.model.topology import Topology
from meshlab.simulate.scenario.kinds.chains import check_chain
from meshlab.simulate.scenario.kinds.interface import (
    Effects,
    FaultArguments,
    FaultEntry,
    FaultKind,
    FaultProblem,
    RequestFault,
    format_target,
)

_MAX_FACTOR = 1000


class RequestFaultKind(FaultKind):
    """Base class. The first of `keys` holds the fault's size, and is required."""

    example: str

    def read(self, item: FaultEntry) -> dict[str, Any] | None:
        key = self.keys[0]
        if key not in item.values:
            item.problem("", f"{self.name!r} needs {key!r}", f"for example {key}: {self.example}")
            return None
        size = item.share(key) if key == "share" else item.values[key]
        if isinstance(size, bool) or not isinstance(size, int | float):
            item.problem(key, f"{key} must be a number", f"for example {key}: {self.example}")
            return None
        fields = super().read(item)
        return None if fields is None else {**fields, key: size}

    def check_target(self, component: Component, topology: Topology) -> FaultProblem | None:
        message = f"{self.name!r} applies only to a chain, and {component.name!r} is none"
        return check_chain(component, topology, message, "chains")

    def check_arguments(self, fault: FaultArguments, topology: Topology) -> Iterator[FaultProblem]:
        # The scenario's checks skip `check_target` for a fault with `machine`, so it is called here.
        if not fault.machine:
            return
        if fault.targets[0] not in topology:
            yield f"{self.name!r} applies only to a chain", "name its workload"
        elif problem := self.check_target(topology[fault.targets[0]], topology):
            yield problem


def _list_machines(fault: FaultArguments, topology: Topology) -> tuple[str, ...]:
    return (fault.machine,) if fault.machine else topology.workload(fault.targets[0]).machines


class Load(RequestFaultKind):
    """The requests to a chain's Service are multiplied, for all its callers."""

    name = "load"
    description = "{component} gets {fault.times:g} times its requests"
    keys = ("times", "for")
    example = "3"

    def check_options(self, fault: FaultArguments) -> Iterator[tuple[str, FaultProblem]]:
        if not 0 < fault.times <= _MAX_FACTOR:
            message = f"times must be above 0 and at most {_MAX_FACTOR}, got {fault.times:g}"
            yield "times", (message, "write 3 for three times the peak rate")

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        service = topology.platform.get_service(fault.targets[0])
        window = self.window(fault, f"got {fault.times:g} times its requests")
        effects.requests.append(RequestFault(service.name, window, load=fault.times))


class Slow(RequestFaultKind):
    """A replica needs longer for every request, so it can also serve fewer of them."""

    name = "slow"
    description = "{target} is {fault.times:g} times slower"
    keys = ("times", "machine", "for")
    example = "4"

    def check_options(self, fault: FaultArguments) -> Iterator[tuple[str, FaultProblem]]:
        if not 1 <= fault.times <= _MAX_FACTOR:
            message = f"times must be from 1 to {_MAX_FACTOR}, got {fault.times:g}"
            yield "times", (message, "write 4 if each request takes four times as long")

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        service = topology.platform.get_service(fault.targets[0])
        window = self.window(fault, f"became {fault.times:g} times slower")
        machines = _list_machines(fault, topology)
        effects.requests.append(RequestFault(service.name, window, machines, slowdown=fault.times))


class Errors(RequestFaultKind):
    """A replica answers a share of its requests with an error, and stays Ready."""

    name = "errors"
    keys = ("share", "machine", "for")
    example = "20%"

    def check_options(self, fault: FaultArguments) -> Iterator[tuple[str, FaultProblem]]:
        if not 0 < fault.share <= 1:
            message = f"share must be above 0 and at most 100%, got {fault.share:g}"
            yield "share", (message, "write for example 20%")

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        service = topology.platform.get_service(fault.targets[0])
        window = self.window(fault, "began to return errors")
        machines = _list_machines(fault, topology)
        effects.requests.append(RequestFault(service.name, window, machines, error_share=fault.share))

    def describe(self, fault: FaultArguments) -> str:
        return f"{format_target(fault)} fails {100 * fault.share:g}% of its requests"
