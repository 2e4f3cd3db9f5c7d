"""Build or update a topology from the snapshot of a running cluster."""

from collections.abc import Mapping
from dataclasses import replace

from meshlab.base.errors import InputError
from meshlab.importers.configs.kubectl import import_snapshot
from meshlab.importers.configs.normalize import normalize_name
from meshlab.importers.extend import extend_topology, without_gaps
from meshlab.importers.partial_spec import check_machine_limit, merge
from meshlab.importers.snapshot import Snapshot
from meshlab.importers.valid_topology import build_valid_topology
from meshlab.model.assumptions.scope import NODE_STATES
from meshlab.model.components import Machine
from meshlab.model.topology import Topology


def topology_of(snapshot: Snapshot) -> Topology:
    """Return the cluster that a snapshot describes, with what the snapshot does not cover.

    Raises
    ------
    InputError
        The snapshot has no nodes, or an object is malformed.
    """
    origin = next((record.file for record in snapshot.get_records("Node")), "Kubernetes")
    partial_spec = merge([import_snapshot(snapshot)])
    if not partial_spec.find_all(Machine):
        reason = snapshot.why_unread("Node") or "the cluster has no Node objects"
        hint = "check the result of `kubectl get nodes`"
        raise InputError.single(origin, f"no machines found: {reason}", hint)
    check_machine_limit([len(partial_spec.find_all(Machine))], origin)
    return build_valid_topology(partial_spec, normalize_name(snapshot.name) or "imported", origin)


def with_workloads(topology: Topology, snapshot: Snapshot) -> Topology:
    """Return the topology with the workloads and node facts of a snapshot. Its plans do not change.

    Raises
    ------
    InputError
        An object is malformed, or the result is not a valid spec.
    """
    return extend_topology(topology, import_snapshot(snapshot, running=True))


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
