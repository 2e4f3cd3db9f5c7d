"""Describe the chain replicas that run on a cluster as workloads, so that guards and predictions count them.

A chain replica is a blockchain node in its own StatefulSet, and a spare is a replica that serves while another is down.
The spec is not enough: it may list replicas that are not deployed yet, or have dropped some that still run. Nor does
it say which are spares for each other. `DeployedChains` decides that from the selectors of the running Services.

A replica is "unselected" if no Service selects its pod, although one selects another replica with the same data. It
answers no requests, so it counts as a member of that Service that is not Ready. If the Service itself is missing, no
replica has clients, and all of them count.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from typing import NamedTuple

from meshlab.importers.snapshot import Snapshot
from meshlab.model import Topology, Workload
from meshlab.model.chains.replicas import NAMESPACE, as_designed
from meshlab.model.platform.chain_data import ChainData
from meshlab.model.platform.chain_service import ChainService
from meshlab.provision.manifests.chains import MODE_ANNOTATION
from meshlab.provision.systems.chains.head_watch import FreshBlocks
from meshlab.provision.systems.chains.running import DeployedChains, DeployedReplica, parse_snapshot
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.baseline import is_chain_object, is_ready
from meshlab.provision.systems.kubernetes.reading import read_kinds

CHAIN_KINDS = ("Node", "Pod", "StatefulSet")
"""The kinds that `find_running_chains` reads, besides those of `with_chain_services`."""


class _GroupKey(NamedTuple):
    """Identifies the replicas of one workload that run behind the same Services."""

    workload: Workload
    services: frozenset[str]


def with_chain_services(context: OperationContext, snapshot: Snapshot) -> Snapshot:
    """Add the chains' Services to a snapshot that has a chain replica. Raises `StepFailed` if they cannot be read.

    Only their namespace is listed, because a plan's RBAC policy allows no more.
    """
    has_replicas = any(is_chain_object(record) for record in snapshot.get_records("StatefulSet"))
    if not has_replicas or snapshot.covers("Service"):
        return snapshot
    services = read_kinds(context, "reading the chains' Services", "Service", namespace=NAMESPACE)
    return Snapshot((*snapshot, *services), (*snapshot.reads, *services.reads))


def find_running_chains(
    spec: Topology, snapshot: Snapshot, retired: Collection[str] = ()
) -> dict[Workload, list[str]]:
    """Return each deployed chain as a workload with its live replicas, and the names of their StatefulSets.

    The workloads of one running Service have the same `part_of`. Replicas on `retired` machines are left out, as are
    those whose machine is neither a Node nor in the spec: they will never be Ready again.
    """
    chains = parse_snapshot(snapshot)
    members: dict[_GroupKey, dict[str, DeployedReplica]] = {}
    # Release 0.4.0 could leave two StatefulSets on one machine, of which at most one is Ready. That one wins.
    for replica in sorted(chains.replicas, key=lambda replica: replica.is_ready):
        is_known = replica.machine in spec or snapshot.find("Node", "", replica.machine)
        if is_known and replica.machine not in retired:
            key = _GroupKey(_find_workload(spec, replica), _find_services(chains, replica))
            members.setdefault(key, {})[replica.machine] = replica

    running: dict[Workload, list[str]] = {}
    first_workloads: dict[tuple[str, frozenset[str]], str] = {}
    for chain, services in sorted(members, key=lambda key: (key.workload.name, sorted(key.services))):
        replicas = members[_GroupKey(chain, services)]
        name = chain.name
        if any(other.name == name for other in running):
            # The spec has one workload, but its replicas still run behind different Services.
            name = f"{name}-{min(replicas)}"
        part_of = first_workloads.setdefault((chain.role, services), name)
        readiness = {machine: _serves(snapshot, chains, replica) for machine, replica in replicas.items()}
        placed = _place(spec, replace(chain, name=name, part_of=part_of), readiness)
        running[placed] = [replica.name for replica in replicas.values()]
    return running


def list_unselected_pods(snapshot: Snapshot) -> set[str]:
    """Return the names of the chain pods that are missing from their Service."""
    chains = parse_snapshot(snapshot)
    return {replica.pod_name for replica in chains.replicas if _is_unselected(chains, replica)}


def find_unselected_spares(
    topology: Topology, snapshot: Snapshot, machines: Collection[str]
) -> dict[str, list[str]]:
    """Return, by Service, the pods that would stand in for those on the machines if the Service selected them.

    `topology` has the running chains.
    """
    chains = parse_snapshot(snapshot)
    unselected = {}
    for service, members in _iter_affected_services(topology, snapshot, chains, machines):
        if pods := [replica.pod_name for replica in members if _is_unselected(chains, replica)]:
            unselected[service.main.name] = pods
    return unselected


def find_unconfirmed_spares(
    topology: Topology, snapshot: Snapshot, machines: Collection[str], fresh_blocks: FreshBlocks
) -> dict[str, list[str]]:
    """Return, by Service, the Ready replicas that must import a new block before one of the machines goes down.

    A replica can be Ready although it has stopped importing blocks, so only a new block confirms it as a spare.
    `topology` has the running chains. Replicas that are not Ready are the concern of `rule.find_objections`.
    """
    chains = parse_snapshot(snapshot)
    unconfirmed: dict[str, list[str]] = {}
    for service, members in _iter_affected_services(topology, snapshot, chains, machines):
        ready = [replica for replica in members if _serves(snapshot, chains, replica)]
        stopped = [replica for replica in ready if replica.machine in machines]
        spares, needed = _select_spares(service, ready, stopped)
        following = fresh_blocks.poll(spares)
        if len(following) < needed:
            unconfirmed[service.main.name] = [spare.name for spare in spares if spare.name not in following]
    return unconfirmed


def _iter_affected_services(
    topology: Topology, snapshot: Snapshot, chains: DeployedChains, machines: Collection[str]
) -> Iterator[tuple[ChainService, list[DeployedReplica]]]:
    """Yield each Service that one of the machines serves, with all of its replicas."""
    for service in topology.platform.chain_services:
        members = list(filter(None, (chains.find(service.role, machine) for machine in service.machines)))
        if any(replica.machine in machines and _serves(snapshot, chains, replica) for replica in members):
            yield service, members


def _select_spares(
    service: ChainService, ready: list[DeployedReplica], stopped: list[DeployedReplica]
) -> tuple[list[DeployedReplica], int]:
    """Return the Ready replicas that stand in for the `stopped` ones, and how many of them must follow the chain."""
    if len(stopped) > 1:
        # Omni takes several machines in an order of its own, so each replica is a spare for another.
        return ready, len(ready)

    spares = [replica for replica in ready if replica not in stopped]
    needed = service.needed
    if service.budget:
        needed = max(needed, service.budget.count_desired_pods(service.replica_count))
    return spares, min(needed, len(spares))


def _find_services(chains: DeployedChains, replica: DeployedReplica) -> frozenset[str]:
    """Return the Services that select a replica, or those from which an unselected one is missing."""
    if names := chains.list_service_names(replica):
        return frozenset(names)
    peers = [other for other in chains.replicas if other.data == replica.data]
    selected_peers = [peer for peer in peers if chains.list_service_names(peer)]
    if not selected_peers:
        return frozenset()
    closest = max(selected_peers, key=lambda peer: peer.workload == replica.workload)
    return frozenset(chains.list_service_names(closest))


def _is_unselected(chains: DeployedChains, replica: DeployedReplica) -> bool:
    return not chains.list_service_names(replica) and bool(_find_services(chains, replica))


def _serves(snapshot: Snapshot, chains: DeployedChains, replica: DeployedReplica) -> bool:
    """Return whether a replica answers requests: its pod is Ready, on a Node that is up, and in its Service."""
    pod = snapshot.find("Pod", NAMESPACE, replica.pod_name)
    return pod is not None and is_ready(snapshot, pod) and not _is_unselected(chains, replica)


def _find_workload(spec: Topology, replica: DeployedReplica) -> Workload:
    """Return the spec's workload with a replica's data, or a new one if the spec has none."""
    candidates = [
        workload
        for service in spec.platform.chain_services
        for workload in service.workloads
        if service.data == replica.data or _has_unrecorded_mode(replica, workload, service.data)
    ]
    if candidates:  # Prefer the one that lists the replica's machine, and then the one with its name.
        return max(
            candidates, key=lambda chain: (replica.machine in chain.machines, chain.name == replica.workload)
        )
    name = replica.workload
    if name in spec:
        name = f"{name}-{replica.data.network}-{replica.data.mode}"
    return replace(replica.to_workload(), name=name, machines=())


def _has_unrecorded_mode(replica: DeployedReplica, workload: Workload, data: ChainData) -> bool:
    """Return whether a replica of unknown mode, such as archive or full, is on a workload's machine and network.

    Earlier releases recorded the mode only in files, which a snapshot lacks. The spec's mode is then assumed.
    """
    annotations = replica.stateful_set["metadata"].get("annotations") or {}
    if MODE_ANNOTATION in annotations or replica.stated_mode:
        return False
    return replica.machine in workload.machines and data.shares_network(replica.data)


def _place(spec: Topology, chain: Workload, readiness: Mapping[str, bool]) -> Workload:
    """Put a chain on the machines in `readiness`. A replica on a Node that the spec lacks counts as unscheduled."""
    machines = tuple(machine.name for machine in spec.machines if machine.name in readiness)
    unplaced_count = sum(not ready for machine, ready in readiness.items() if machine not in machines)
    return replace(
        as_designed(chain),
        machines=machines,
        replicas=len(machines) + unplaced_count,
        unscheduled=unplaced_count,
        not_ready=tuple(machine for machine in machines if not readiness[machine]),
        not_started=("",) * unplaced_count,
        replica_names=(),
    )
