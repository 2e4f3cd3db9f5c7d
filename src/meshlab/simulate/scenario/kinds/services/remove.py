"""A member is taken out of its raft group while it runs: it counts for no quorum until it has joined anew.

So two of three are left, of whom both are needed. A learner that is never promoted is worth as much.
"""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.simulate.scenario.kinds.interface import Effects, Given, Objection, called
from meshlab.simulate.scenario.kinds.services.members import OfMembers


class Remove(OfMembers):
    name = "remove"
    engines = ("etcd", "hashicorp")

    def clashes(self, fault: Given, topology: Topology) -> Iterator[Objection]:
        if fault.machine:
            yield from super().clashes(fault, topology)
        else:
            yield "'remove' needs the member to remove from the Raft group", "add machine: MACHINE"

    def strike(self, fault: Given, topology: Topology, effects: Effects) -> None:
        (member,) = self.members(fault, topology)
        effects.removed.setdefault(member, []).append(self.window(fault, "was removed from the member list"))

    def says(self, fault: Given) -> str:
        return f"{called(fault)} is removed from the member list"
