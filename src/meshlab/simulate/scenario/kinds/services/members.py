"""What the kinds share that strike members of a raft group: one of them by its machine, or else all."""

from __future__ import annotations

from collections.abc import Iterator
from typing import ClassVar

from meshlab.model.components import Component, RaftGroup, Workload
from meshlab.model.topology import Topology
from meshlab.simulate.scenario.kinds.interface import KUBELET, FaultKind, Given, Objection, Process
from meshlab.simulate.scenario.kinds.processes import process_of


class OfMembers(FaultKind):
    """A fault of members of a raft group with one of the `engines`; Vault goes by its group's name or its pods'."""

    keys: ClassVar[tuple[str, ...]] = ("machine", "for")
    engines: ClassVar[tuple[str, ...]] = ("hashicorp",)

    def objection(self, component: Component, topology: Topology) -> Objection | None:
        return self._no_group(component.name, topology)

    def clashes(self, fault: Given, topology: Topology) -> Iterator[Objection]:
        if fault.machine and (objection := self._no_group(fault.targets[0], topology)):
            yield objection

    def members(self, fault: Given, topology: Topology) -> list[Process]:
        """Gives the members that a fault strikes."""
        group, _ = process_of(fault.targets[0], fault.machine, topology)
        machines = (fault.machine,) if fault.machine else topology.raft_group(group).voters
        return [(group, machine) for machine in machines]

    def _no_group(self, name: str, topology: Topology) -> Objection | None:
        found = topology[name] if name != KUBELET else None
        group = topology[found.group] if isinstance(found, Workload) and found.group else found
        if isinstance(group, RaftGroup) and group.engine in self.engines:
            return None
        known = [one.name for one in topology.raft_groups if one.engine in self.engines]
        hint = f"available: {', '.join(known)}" if known else "this cluster has no such Raft group"
        return f"fault {self.name!r} does not apply to {name!r}", hint
