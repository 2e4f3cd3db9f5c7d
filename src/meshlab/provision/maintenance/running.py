"""What runs on a cluster before it is upgraded: versions, and who leads etcd."""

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
    """What runs now.

    Parameters
    ----------
    talos, kubernetes
        Versions by machine, as ``v1.13.9``: the Talos that is booted, the oldest program of Kubernetes that runs.
    leader
        The machine whose etcd leads; empty where none does.
    """

    talos: Mapping[str, str]
    kubernetes: Mapping[str, str]
    leader: str = ""

    def in_turn(self, topology: Topology) -> tuple[Machine, ...]:
        """Gives the machines in the order in which they go: masters that follow, the one that leads, then workers."""
        masters = sorted(topology.control_plane, key=lambda machine: machine.name == self.leader)
        return (*masters, *topology.workers)


def running(context: Context, topology: Topology) -> Running:
    """Asks every machine and the Kubernetes API.

    Raises
    ------
    LiveError
        Somebody does not answer; names all who do not. A cluster is repaired before it is upgraded.
    """
    asked = of_each(lambda machine: _asked(context, machine), topology.machines)
    told = {machine.name: answer for machine, answer in zip(topology.machines, asked, strict=True)}
    silent = [name for name, answer in told.items() if answer is None]
    if silent:
        raise LiveError(
            f"{', '.join(silent)}: Talos API unreachable. An upgrade needs every node up; check `meshlab status`"
        )

    nodes = insisted(lambda: read_kinds(context, "reading the nodes", "Node")).of("Node")
    known = {node.name: str(node.get("status", "nodeInfo", "kubeletVersion")) for node in nodes}
    missing = [machine.name for machine in topology.machines if machine.name not in known]
    if missing:
        raise LiveError(f"{', '.join(missing)}: not in the cluster yet; run `meshlab apply` before upgrading")
    said = {name: answer for name, answer in told.items() if answer is not None}
    return Running(
        {name: answer.talos for name, answer in said.items()},
        {name: min((known[name], *answer.programs), key=numbers) for name, answer in said.items()},
        next((name for name, answer in said.items() if answer.leads), ""),
    )


@dataclass(frozen=True)
class _Answer:
    """What one machine says: its Talos; a master also whether its etcd leads, and the versions of its own pods."""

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
