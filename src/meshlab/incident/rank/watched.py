"""Map simulator faults to the ids of the fault catalogue."""

from __future__ import annotations

from itertools import zip_longest

from meshlab.incident.catalogue.table import SIMULATED_AS
from meshlab.incident.rank.simulation.candidates import Candidate
from meshlab.incident.rank.simulation.explain import Cause
from meshlab.model import Topology
from meshlab.model.components import Service
from meshlab.simulate import Fault as Simulated
from meshlab.simulate.scenario.kinds.interface import KUBELET


def kind_of(fault: Simulated, topology: Topology) -> str:
    """Gives the vocabulary's word for a fault that was simulated."""
    machines = {machine.name for machine in topology.machines}
    if fault.kind == "partition":
        if machines.issuperset(fault.names) and len(fault.groups[0]) == 1:
            return "mesh-pair-down" if len(fault.names) == 2 else "mesh-down"
        return "one-way-path" if fault.direction == "forward" else "cut-apart"
    if fault.machine and fault.kind in ("fail", "restart", "pause"):
        (name,) = fault.targets
        if name == KUBELET or isinstance(topology[name], Service):
            return "kubelet-away" if name == KUBELET else "api-away"
        return "stalled" if fault.kind == "pause" else "ended"
    if fault.kind != "fail":
        return SIMULATED_AS[fault.kind]
    (name,) = fault.targets
    if name in machines:
        return "machine-lost"
    if engines := [one.engine for one in topology.raft_groups if one.name == name]:
        return "members-ended" if engines == ["etcd"] else "vaults-ended"
    if isinstance(topology[name], Service):
        return "api-away"
    if name in {place.name for place in (*topology.zones, *topology.sites)}:
        return "place-lost"
    return "process-lost" if name in {one.name for one in topology.workloads} else "provider-away"


def word_of(candidate: Candidate, topology: Topology) -> str:
    """Gives the vocabulary's word for a candidate that is a fault."""
    assert candidate.fault is not None
    return candidate.word or kind_of(candidate.fault, topology)


def kinds_of(cause: Cause, topology: Topology) -> list[str]:
    """Gives the vocabulary's word for each fault of a cause."""
    both = zip_longest(cause.scenario.faults, cause.words)
    return [word or kind_of(fault, topology) for fault, word in both]
