"""Describe the chain replicas that run on a cluster as workloads, so that guards and predictions count them.

Each replica is its own StatefulSet. The spec cannot stand in for them: it may list replicas that are not deployed
yet, or have dropped some that still run.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace

from meshlab.live.chains import get_pinned_machine
from meshlab.model import Topology, Workload
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.model.profiles.deployment import ROLE_LABEL, WORKLOAD_LABEL
from meshlab.model.snapshot import Snapshot
from meshlab.provision.systems.kubernetes.baseline import is_chain_object, is_ready

CHAIN_KINDS = ("Node", "Pod", "StatefulSet")
"""The kinds that `find_running_chains` reads."""


@dataclass(frozen=True)
class _Replica:
    """`name` is that of its StatefulSet, and `workload` the one that it was deployed for."""

    name: str
    role: str
    workload: str
    machine: str
    is_ready: bool


def find_running_chains(
    spec: Topology, snapshot: Snapshot, retired: Collection[str] = ()
) -> dict[Workload, list[str]]:
    """Return each deployed chain as a workload with its live replicas, and the names of their StatefulSets.

    Replicas on `retired` machines are left out, as are those whose machine is neither a Node nor in the spec:
    they will never be Ready again.
    """
    replicas_by_chain: dict[Workload, dict[str, _Replica]] = {}
    # Release 0.4.0 could leave two StatefulSets on one machine, of which at most one is Ready.
    for replica in sorted(_iter_replicas(snapshot), key=lambda replica: replica.is_ready):
        is_known = replica.machine in spec or snapshot.find("Node", "", replica.machine)
        if is_known and replica.machine not in retired:
            replicas_by_chain.setdefault(_find_workload(spec, replica), {})[replica.machine] = replica
    return {
        _place(spec, chain, replicas.values()): [replica.name for replica in replicas.values()]
        for chain, replicas in sorted(replicas_by_chain.items(), key=lambda item: item[0].name)
    }


def _iter_replicas(snapshot: Snapshot) -> Iterator[_Replica]:
    for stateful_set in filter(is_chain_object, snapshot.get_records("StatefulSet")):
        role = stateful_set.labels[ROLE_LABEL]
        pod = snapshot.find("Pod", NAMESPACE, f"{stateful_set.name}-0")
        yield _Replica(
            stateful_set.name,
            role,
            stateful_set.get("spec", "template", "metadata", "labels", WORKLOAD_LABEL) or role,
            (pod and pod.node) or get_pinned_machine(stateful_set.get("spec", "template", "spec") or {}),
            pod is not None and is_ready(snapshot, pod),
        )


def _find_workload(spec: Topology, replica: _Replica) -> Workload:
    """Return the spec's workload of a replica, or a new one if the spec has dropped its chain."""
    candidates = [chain for chain in spec.workloads if chain.role == replica.role]
    if candidates:
        return max(
            candidates, key=lambda chain: (replica.machine in chain.machines, chain.name == replica.workload)
        )
    name = f"{NAMESPACE}-{replica.workload}" if replica.workload in spec else replica.workload
    return Workload(name=name, role=replica.role)


def _place(spec: Topology, chain: Workload, replicas: Collection[_Replica]) -> Workload:
    """Put a chain on the machines of its replicas. One on a Node that the spec lacks counts as unscheduled."""
    readiness = {replica.machine: replica.is_ready for replica in replicas}
    machines = tuple(machine.name for machine in spec.machines if machine.name in readiness)
    unplaced_count = sum(not ready for machine, ready in readiness.items() if machine not in machines)
    return replace(
        chain,
        machines=machines,
        replicas=len(machines) + unplaced_count,
        unscheduled=unplaced_count,
        not_ready=tuple(machine for machine in machines if not readiness[machine]),
        not_started=("",) * unplaced_count,
        replica_names=(),
    )
