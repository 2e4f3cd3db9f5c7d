"""The workloads that run on a cluster now, as a topology in which only Ready pods have a machine.

A snapshot is a set of Kubernetes objects. Blockchain nodes ("chains") are read by `running_chains`, and everything else
by the kubectl importer. A `ServingGroup` is the workloads that provide one service together.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace

from meshlab.importers.configs.kubectl import import_snapshot
from meshlab.importers.configs.kubernetes.controllers import pod_sets
from meshlab.importers.configs.kubernetes.objects import Index
from meshlab.importers.configs.normalize import normalize_name
from meshlab.importers.extend import extend_and_map_names
from meshlab.importers.snapshot import Record, Snapshot
from meshlab.model import Topology, Workload
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.model.components import Application
from meshlab.model.health.serving import list_dependency_edges
from meshlab.model.platform.platform import ServingGroup
from meshlab.provision.protection.running_chains import find_running_chains
from meshlab.provision.systems.kubernetes.baseline import is_chain_object, is_ready


@dataclass(frozen=True)
class RunningApplications:
    """The spec's machines and profiles, with the workloads of a snapshot.

    Attributes
    ----------
    workload_by_controller
        The name in `topology` of each controller's workload, by ``NAMESPACE/NAME``.
    """

    topology: Topology
    workload_by_controller: Mapping[str, str]

    @classmethod
    def from_snapshot(
        cls, spec: Topology, snapshot: Snapshot, retired: Collection[str] = ()
    ) -> RunningApplications:
        """Import a snapshot. Applications and chains of the spec that do not run are left out.

        So are the chain replicas on `retired` machines. Pass the snapshot through `with_chain_services` first.

        Raises
        ------
        InputError
            An object is malformed.
        """
        chains = find_running_chains(spec, snapshot, retired)
        deployed_names = {chain.name for chain in chains}
        for chain in spec.workloads:
            if chain.is_blockchain and chain.name not in deployed_names:
                # If it runs at all, someone else deployed it, and it is imported like any application.
                spec = spec.with_component(Application(name=chain.name, min_ready=chain.min_ready))
        others = Snapshot((record for record in snapshot if not is_chain_object(record)), snapshot.reads)
        partial_spec = import_snapshot(others, running=True)
        topology, names = extend_and_map_names(spec, partial_spec)
        workload_by_controller: dict[str, str] = {}
        for chain, stateful_sets in chains.items():
            topology = topology.with_component(chain)
            workload_by_controller |= {
                f"{NAMESPACE}/{normalize_name(name)}": chain.name for name in stateful_sets
            }
        for component in partial_spec.components:
            if component.name in names:
                key = f"{component.get('namespace', 'default')}/{component.ids['controller']}"
                workload_by_controller.setdefault(key, names[component.name])
        absent = {application.name for application in topology.applications} - set(names.values())
        return cls(_without_applications(topology, absent), workload_by_controller)


def _without_applications(topology: Topology, names: Collection[str]) -> Topology:
    """Remove some applications, and the dependencies of the others on them."""
    components = []
    for kept in topology:
        if kept.name in names:
            continue
        if isinstance(kept, Application):
            kept = replace(kept, needs=tuple(name for name in kept.needs if name not in names))
        components.append(kept)
    return replace(topology, components=tuple(components))


def unbind_unready_pods(snapshot: Snapshot, draining_node: str = "") -> Snapshot:
    """Return a snapshot in which pods that are not Ready have no node, so an import counts them as unscheduled.

    If the drain of `draining_node` has begun, the pods that it left Pending count as still on that node.
    """
    pods = snapshot.get_records("Pod")
    draining_owners = {pod.owner for pod in pods if pod.node == draining_node and is_ready(snapshot, pod)}

    def rebind(pod: Record) -> Record:
        if is_ready(snapshot, pod):
            return pod
        is_pending_from_drain = not pod.node and pod.owner in draining_owners
        node = draining_node if is_pending_from_drain else ""
        # The node alone now says whether the pod counts, so its status is dropped.
        return replace(
            pod,
            data={
                **pod.data,
                "spec": {**(pod.get("spec") or {}), "nodeName": node},
                "status": {"reason": "Unbound"},
            },
        )

    return Snapshot(
        (rebind(record) if record.kind == "Pod" else record for record in snapshot), snapshot.reads
    )


def iter_controller_pods(snapshot: Snapshot) -> Iterator[tuple[str, Record]]:
    """Yield each unfinished pod, with the key of `RunningApplications.workload_by_controller`."""
    for pod_set in pod_sets(Index(snapshot)):
        for pod in pod_set.pods:
            yield f"{pod_set.namespace}/{normalize_name(pod_set.name)}", pod


def list_services(topology: Topology) -> list[ServingGroup]:
    """Return the groups of workloads that can be interrupted. Per-node pods and Jobs are expected to stop."""
    return [group for group in topology.platform.groups if group.replicas and _is_service(group.members[0])]


def _is_service(workload: Workload) -> bool:
    return workload.controller in ("deployment", "statefulset")


def list_needed_groups(topology: Topology, name: str) -> list[str]:
    """Return the groups that a workload needs, directly or not, such as cluster DNS."""
    workloads = {workload.name for workload in topology.all_workloads}
    needed = (dependency for _, dependency in list_dependency_edges(topology, topology.workload(name)))
    return sorted({topology.platform.get_group(other).name for other in needed if other in workloads})


def count_required_pods(topology: Topology, group: ServingGroup) -> int:
    """Return how many pods of a group must be Ready for it to serve."""
    return max(group.min_ready, topology.pods_needed(group.members[0]))


def is_replicated_and_stateful(group: ServingGroup) -> bool:
    """Return whether a group's pods hold copies of data or form a quorum, so that they must go down one by one."""
    has_quorum = group.profile is not None and group.profile.quorum == "majority"
    main = group.members[0]
    return group.replicas > 1 and (main.controller == "statefulset" or main.is_blockchain or has_quorum)


def list_ready_machines(group: ServingGroup) -> list[str]:
    """Return the machine of each Ready pod of a group."""
    return [
        machine
        for member in group.members
        for replica, machine in enumerate(member.bound)
        if machine and replica not in member.unready_replicas
    ]
