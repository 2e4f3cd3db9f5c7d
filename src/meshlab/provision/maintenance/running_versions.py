"""Read the running versions and the etcd leader before an upgrade."""

from collections.abc import Mapping
from dataclasses import dataclass

from meshlab.model import LiveError, Machine, Topology
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.reading import read_kinds
from meshlab.provision.systems.kubernetes.upgrading import read_static_pod_versions
from meshlab.provision.systems.retries import call_with_retries, query_each
from meshlab.provision.systems.talos.calls import probe_talos
from meshlab.review.compatibility import parse_version


@dataclass(frozen=True)
class RunningVersions:
    """The versions that a cluster runs, and its etcd leader.

    Parameters
    ----------
    talos, kubernetes
        Versions by machine, such as ``v1.13.9``. For Kubernetes, that of the machine's oldest component.
    leader
        The name of the etcd leader; empty if there is none.
    """

    talos: Mapping[str, str]
    kubernetes: Mapping[str, str]
    leader: str = ""

    def get_upgrade_order(self, topology: Topology) -> tuple[Machine, ...]:
        """Return the etcd followers, then the leader, then the workers."""
        control_plane = sorted(topology.control_plane, key=lambda machine: machine.name == self.leader)
        return (*control_plane, *topology.workers)


def read_running_versions(context: OperationContext, topology: Topology) -> RunningVersions:
    """Query every machine and the Kubernetes API.

    Raises
    ------
    LiveError
        Machines are unreachable or have no Node. A cluster must be repaired before it is upgraded.
    """
    replies = query_each(lambda machine: _query_node(context, machine), topology.machines)
    by_name = {machine.name: reply for machine, reply in zip(topology.machines, replies, strict=True)}
    unreachable = [name for name, reply in by_name.items() if reply is None]
    if unreachable:
        raise LiveError(
            f"{', '.join(unreachable)}: Talos API unreachable. An upgrade needs every node up; check `meshlab status`"
        )

    nodes = call_with_retries(lambda: read_kinds(context, "reading the nodes", "Node")).get_records("Node")
    kubelet_versions = {node.name: str(node.get("status", "nodeInfo", "kubeletVersion")) for node in nodes}
    missing = [machine.name for machine in topology.machines if machine.name not in kubelet_versions]
    if missing:
        raise LiveError(
            f"{', '.join(missing)}: not in the cluster yet. First add new machines with the versions that run, and"
            " upgrade in a later change"
        )
    reachable = {name: reply for name, reply in by_name.items() if reply is not None}
    talos_versions = {}
    kubernetes_versions = {}
    leader = ""
    for name, reply in reachable.items():
        talos_versions[name] = reply.talos
        kubernetes_versions[name] = min(
            (kubelet_versions[name], *reply.static_pod_versions), key=parse_version
        )
        if reply.is_leader and not leader:
            leader = name
    return RunningVersions(talos_versions, kubernetes_versions, leader)


@dataclass(frozen=True)
class _NodeVersions:
    """A node's Talos version and, on the control plane, its etcd role and static pod versions."""

    talos: str
    is_leader: bool = False
    static_pod_versions: tuple[str, ...] = ()


def _query_node(context: OperationContext, machine: Machine) -> _NodeVersions:
    with probe_talos(context, machine.address, f"querying {machine.name}") as client:
        version = client.talos_version()
        if machine.role != "control-plane":
            return _NodeVersions(version)
        status = client.etcd_status()
        return _NodeVersions(
            version, status.leader == status.member_id, tuple(read_static_pod_versions(client).values())
        )
