"""Build or update a topology from the snapshot of a running cluster."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from meshlab.importers.configs.kubectl import stated_snapshot
from meshlab.importers.configs.normalize import name_of
from meshlab.importers.extend import extended, without_gaps
from meshlab.importers.partial_spec import few_enough, merge
from meshlab.importers.possible import possible
from meshlab.model.components import Machine
from meshlab.model.errors import InputError
from meshlab.model.scope import NODE_STATES
from meshlab.model.snapshot import Snapshot
from meshlab.model.topology import Topology


def topology_of(snapshot: Snapshot, name: str = "") -> Topology:
    """Return the cluster that a snapshot describes, with what the snapshot does not cover.

    Raises
    ------
    InputError
        The snapshot has no nodes, or an object is malformed.
    """
    origin = next((record.file for record in snapshot.of("Node")), "Kubernetes")
    stated = merge([stated_snapshot(snapshot)])
    if not stated.of(Machine):
        reason = snapshot.why_unread("Node") or "the cluster has no Node objects"
        hint = "check the result of `kubectl get nodes`"
        raise InputError.single(origin, f"no machines found: {reason}", hint)
    few_enough([len(stated.of(Machine))], origin)
    return possible(stated, name_of(name or snapshot.name) or "imported", origin)


def with_workloads(topology: Topology, snapshot: Snapshot) -> Topology:
    """Return the topology with the workloads and node facts of a snapshot. Its plans do not change.

    Raises
    ------
    InputError
        An object is malformed, or the result is not a valid spec.
    """
    return extended(topology, stated_snapshot(snapshot, running=True))


def with_node_states(topology: Topology, failed: Mapping[str, bool]) -> Topology:
    """Return the topology with newly observed machine states. Machines that are not named keep their state."""
    components = tuple(
        replace(component, not_ready=failed[component.name])
        if isinstance(component, Machine) and component.name in failed
        else component
        for component in topology
    )
    updated = replace(topology, components=components)
    if all(machine.name in failed for machine in topology.machines):
        return without_gaps(updated, [NODE_STATES])
    return updated
