"""The way between two places loses large packets and passes small ones: a black hole of the path's MTU (RFC 2923).

Handshakes of WireGuard are small, so every tunnel stays up. A connection of TCP stands still from its first large
segment on, and one of TLS is not made anew. A kubelet has one for all that it says, and the status of its node is
large: so it is silent to its control plane from its next report on.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from meshlab.model.topology import Topology
from meshlab.model.units import duration
from meshlab.simulate.scenario.kinds.interface import Effects, Given, Item, Objection
from meshlab.simulate.scenario.kinds.paths import OfPaths, Place


class Narrow(OfPaths):
    name = "narrow"

    def read(self, item: Item) -> dict[str, Any] | None:
        ends = item.values[self.name]
        if not isinstance(ends, list) or len(ends) != 2:
            item.problem(
                self.name, "'narrow' (MTU black hole) needs two endpoints", "write narrow: [us-east-1, dc-1]"
            )
            return None
        return {"groups": ((str(ends[0]),), (str(ends[1]),))}

    def clashes(self, fault: Given, topology: Topology) -> Iterator[Objection]:
        a, b = (group[0] for group in fault.groups)
        if not beyond(a, b, topology):
            yield (
                f"cannot simulate an MTU black hole between {a} and {b}",
                "one endpoint must contain the whole control plane and the other only workers without Raft voters; "
                "otherwise use a partition as the worst case",
            )

    def strike(self, fault: Given, topology: Topology, effects: Effects) -> None:
        a, b = (group[0] for group in fault.groups)
        why = f"large packets are lost between {a} and {b} since {duration(fault.at)}"
        for machine in beyond(a, b, topology):
            effects.narrow.setdefault(machine, []).append((fault.at, fault.until, why))

    def says(self, fault: Given) -> str:
        return f"large packets are lost between {' and '.join(group[0] for group in fault.groups)}"


def beyond(a: str, b: str, topology: Topology) -> tuple[str, ...]:
    """Gives the machines at one end of a way whose other end has all masters; none where it lies between voters."""
    masters = {machine.name for machine in topology.control_plane}
    voters = {voter for group in topology.raft_groups for voter in group.voters}
    if not all(isinstance(topology[end], Place) for end in (a, b)):
        return ()
    ends = [[machine.name for machine in topology.machines_in(end)] for end in (a, b)]
    for near, far in (ends, ends[::-1]):
        if masters.issubset(near) and (voters | masters | {*near}).isdisjoint(far):
            return tuple(far)
    return ()
