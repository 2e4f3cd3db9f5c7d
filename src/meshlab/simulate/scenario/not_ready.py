"""Start a scenario with the NotReady nodes of a spec, and its unready Vault and chain pods, already failed."""

from dataclasses import replace

from meshlab.model.failover import list_unready_members
from meshlab.model.topology import Topology
from meshlab.simulate.scenario.kinds.table import KINDS
from meshlab.simulate.scenario.scenario import Fault, Scenario


def with_not_ready_nodes(scenario: Scenario, topology: Topology) -> Scenario:
    """Return the scenario with these nodes down throughout. Faults that would stop them again are dropped."""
    members = list_unready_members(topology)
    if not (topology.not_ready or members):
        return scenario
    not_ready_targets = {(name,) for name in topology.not_ready}
    initial_faults = [Fault.fail(name, 0.0) for name in topology.not_ready]
    initial_faults += [Fault.fail(name, 0.0, machine=machine) for name, machine in members]
    stopped_members = {((name,), machine) for name, machine in members}
    remaining_faults = [
        fault
        for fault in scenario.faults
        if not (
            KINDS[fault.kind].stops
            and (fault.targets in not_ready_targets or (fault.targets, fault.machine) in stopped_members)
        )
    ]
    leaders = {group: name for group, name in scenario.initial.items() if name not in topology.not_ready}
    for group in topology.raft_groups:
        ready_voters = [
            voter
            for voter in group.voters
            if voter not in topology.not_ready and (group.name, voter) not in members
        ]
        if 0 < len(ready_voters) < len(group.voters):
            # A randomly drawn leader could be a failed node, which would add an election at the start.
            leaders.setdefault(group.name, ready_voters[0])
    return replace(scenario, faults=(*initial_faults, *remaining_faults), initial=leaders)
