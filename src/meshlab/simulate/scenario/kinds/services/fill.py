"""The database of etcd is over its quota: reads and elections go on, and writes are refused until people mend it."""

from __future__ import annotations

from meshlab.model.components import Component, RaftGroup
from meshlab.model.topology import Topology
from meshlab.simulate.scenario.kinds.interface import Effects, FaultKind, Given, Objection


class Fill(FaultKind):
    name = "fill"

    def objection(self, component: Component, topology: Topology) -> Objection | None:
        if isinstance(component, RaftGroup) and component.engine == "etcd":
            return None
        groups = [group.name for group in topology.raft_groups if group.engine == "etcd"]
        return (
            f"'fill' (database quota exceeded) applies only to etcd, not to {component.name!r}",
            f"available: {', '.join(groups)}" if groups else "this cluster has no etcd",
        )

    def strike(self, fault: Given, topology: Topology, effects: Effects) -> None:
        window = self.window(fault, "reached its quota")
        effects.full.setdefault(fault.targets[0], []).append(window)

    def says(self, fault: Given) -> str:
        return f"{fault.targets[0]} reaches its quota and rejects writes"
