"""Omni's cluster and machine locks.

Omni does not enforce them against everything: it accepts config patches and any update that drops the lock, and it
deletes a cluster with locked machines (commit b1ea5df2, ``internal/backend/runtime/omni/validations``).

meshlab sets locks too: on the cluster while it splits shared patches, and on the workers that wait for their turn in
an upgrade. A lock is an annotation. omnictl leaves its value empty, so the value tells meshlab's locks from a user's.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient
from meshlab.live.talos.resources import Resource
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.omni.calls import connect_to_omni
from meshlab.provision.systems.omni.ownership import get_cluster_names

_OWN_VALUE = "meshlab"


@dataclass(frozen=True)
class OmniLocks:
    """The error message for a locked cluster, and the message and addresses of each locked machine, by UUID.

    `awaiting_upgrade` are those of the machines that meshlab has locked.
    """

    cluster: str = ""
    machines: dict[str, str] = field(default_factory=dict)
    addresses: dict[str, list[str]] = field(default_factory=dict)
    awaiting_upgrade: set[str] = field(default_factory=set)


def _get_annotation(item: Resource) -> str:
    return types.ANNOTATION_CLUSTER_LOCKED if item.type == types.CLUSTER.name else types.ANNOTATION_LOCKED


def has_own_lock(item: Resource) -> bool:
    """Return whether meshlab has locked a ``Cluster`` or ``MachineSetNode``."""
    return item.annotations.get(_get_annotation(item)) == _OWN_VALUE


def lock(omni: OmniClient, item: Resource) -> None:
    """Lock a ``Cluster`` or ``MachineSetNode``, unless it is locked."""
    if (annotation := _get_annotation(item)) not in item.annotations:
        omni.update(item, item.spec, annotations={**item.annotations, annotation: _OWN_VALUE})


def unlock(omni: OmniClient, item: Resource) -> None:
    """Lift meshlab's lock. A user's lock stays."""
    if has_own_lock(item):
        annotations = {key: value for key, value in item.annotations.items() if key != _get_annotation(item)}
        omni.update(item, item.spec, annotations=annotations)


def read_locks(context: OperationContext) -> OmniLocks:
    locked: dict[str, Resource] = {}
    with connect_to_omni(context, "reading the locks in Omni") as omni:
        for name in get_cluster_names(context):
            cluster = omni.find(types.CLUSTER, name)
            if (
                cluster
                and types.ANNOTATION_CLUSTER_LOCKED in cluster.annotations
                and not has_own_lock(cluster)
            ):
                return OmniLocks(
                    f"cluster {name} is locked in Omni: to change it, run `omnictl cluster unlock {name}`"
                )
            nodes = omni.resources(types.MACHINE_SET_NODE, {types.LABEL_CLUSTER: name})
            locked |= {node.id: node for node in nodes if types.ANNOTATION_LOCKED in node.annotations}
        networks = {machine.id: machine.spec.network for machine in omni.machines()} if locked else {}
    locks = OmniLocks()
    for uuid, node in locked.items():
        network = networks.get(uuid)
        name = network.hostname if network and network.hostname else uuid
        command = f"`omnictl cluster machine unlock {uuid}`"
        if has_own_lock(node):
            locks.awaiting_upgrade.add(uuid)
            locks.machines[uuid] = (
                f"an unfinished upgrade has left {name} locked in Omni: repeat its `meshlab apply --upgrade`. If Omni"
                f" has the earlier version again, run {command}"
            )
        else:
            locks.machines[uuid] = f"machine {name} is locked in Omni: to change it, run {command}"
        locks.addresses[uuid] = [cidr.partition("/")[0] for cidr in network.addresses] if network else []
    return locks
