"""Read the running versions and the etcd leader before an upgrade."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from meshlab.model import LiveError, Machine, Topology
from meshlab.provision.observed_state import insisted, of_each
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.kubernetes.reading import read_kinds
from meshlab.provision.systems.kubernetes.upgrading import own_pods
from meshlab.provision.systems.talos.calls import LOOK_S, talos_errors
from meshlab.review.versions.compatibility import numbers


@dataclass(frozen=True)
class Running:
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

    def in_turn(self, topology: Topology) -> tuple[Machine, ...]:
        """Return the etcd followers, then the leader, then the workers."""
        control_plane = sorted(topology.control_plane, key=lambda machine: machine.name == self.leader)
        return (*control_plane, *topology.workers)


def running(context: Context, topology: Topology) -> Running:
    """Query every machine and the Kubernetes API.

    Raises
    ------
    LiveError
        Machines are unreachable or have no Node. A cluster must be repaired before it is upgraded.
    """
    replies = of_each(lambda machine: _asked(context, machine), topology.machines)
    by_name = {machine.name: reply for machine, reply in zip(topology.machines, replies, strict=True)}
    unreachable = [name for name, reply in by_name.items() if reply is None]
    if unreachable:
        raise LiveError(
            f"{', '.join(unreachable)}: Talos API unreachable. An upgrade needs every node up; check `meshlab status`"
        )

    nodes = insisted(lambda: read_kinds(context, "reading the nodes", "Node")).of("Node")
    kubelet_versions = {node.name: str(node.get("status", "nodeInfo", "kubeletVersion")) for node in nodes}
    missing = [machine.name for machine in topology.machines if machine.name not in kubelet_versions]
    if missing:
        raise LiveError(f"{', '.join(missing)}: not in the cluster yet; run `meshlab apply` before upgrading")
    reachable = {name: reply for name, reply in by_name.items() if reply is not None}
    return Running(
        {name: reply.talos for name, reply in reachable.items()},
        {
            name: min((kubelet_versions[name], *reply.programs), key=numbers)
            for name, reply in reachable.items()
        },
        next((name for name, reply in reachable.items() if reply.leads), ""),
    )


@dataclass(frozen=True)
class _Answer:
    """A node's Talos version and, on the control plane, its etcd role and static pod versions."""

    talos: str
    leads: bool = False
    programs: tuple[str, ...] = ()


def _asked(context: Context, machine: Machine) -> _Answer:
    with (
        talos_errors(f"querying {machine.name}"),
        context.connections.talos(machine.address, timeout_s=LOOK_S) as client,
    ):
        version = client.talos_version()
        if machine.role != "control-plane":
            return _Answer(version)
        status = client.etcd_status()
        return _Answer(version, status.leader == status.member_id, tuple(own_pods(client).values()))
