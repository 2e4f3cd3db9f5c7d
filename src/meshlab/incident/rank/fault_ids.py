"""Map simulator faults to the ids of the fault catalogue."""

from __future__ import annotations

from collections.abc import Collection
from itertools import zip_longest

from meshlab.incident.catalogue.table import SIMULATED_AS
from meshlab.incident.rank.simulation.candidates import Candidate, candidates
from meshlab.incident.rank.simulation.explain import Cause
from meshlab.model import Topology
from meshlab.model.components import Service
from meshlab.simulate.scenario.kinds.interface import KUBELET
from meshlab.simulate.scenario.scenario import Fault as SimulatorFault


def classify_fault(fault: SimulatorFault, topology: Topology) -> str:
    """Return the catalogue id of a simulator fault."""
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
    if engines := [component.engine for component in topology.raft_groups if component.name == name]:
        return "members-ended" if engines == ["etcd"] else "vaults-ended"
    if isinstance(topology[name], Service):
        return "api-away"
    if name in {place.name for place in (*topology.zones, *topology.sites)}:
        return "place-lost"
    return "process-lost" if name in {component.name for component in topology.workloads} else "provider-away"


def get_fault_id(candidate: Candidate, topology: Topology) -> str:
    """Return the catalogue id of a candidate, which must have a fault."""
    assert candidate.fault is not None
    return candidate.fault_id or classify_fault(candidate.fault, topology)


def find_candidates(fault_id: str, components: Collection[str], topology: Topology) -> list[Candidate]:
    """Return the candidates for a fault on some components. Without components, return all of its kind."""
    return [
        candidate
        for candidate in candidates(topology)
        if candidate.fault and get_fault_id(candidate, topology) == fault_id
        if not components or {*components} == {*candidate.components}
    ]


def list_fault_ids(cause: Cause, topology: Topology) -> list[str]:
    """Return the catalogue id of each fault of a cause."""
    pairs = zip_longest(cause.scenario.faults, cause.fault_ids)
    return [fault_id or classify_fault(fault, topology) for fault, fault_id in pairs]
