"""Omni's cluster and machine locks.

Omni does not enforce them against everything: it accepts config patches and any update that drops the lock, and it
deletes a cluster with locked machines (commit b1ea5df2, ``internal/backend/runtime/omni/validations``).
"""

from __future__ import annotations

from dataclasses import dataclass, field

from meshlab.live.omni import resources as types
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.omni.calls import connect_to_omni
from meshlab.provision.systems.omni.ownership import get_cluster_names


@dataclass(frozen=True)
class OmniLocks:
    """The error message for a locked cluster, and the message and addresses of each locked machine, by UUID."""

    cluster: str = ""
    machines: dict[str, str] = field(default_factory=dict)
    addresses: dict[str, list[str]] = field(default_factory=dict)


def read_locks(context: OperationContext) -> OmniLocks:
    locked: set[str] = set()
    with connect_to_omni(context, "reading the locks in Omni") as omni:
        for name in get_cluster_names(context):
            cluster = omni.find(types.CLUSTER, name)
            if cluster is not None and types.ANNOTATION_CLUSTER_LOCKED in cluster.annotations:
                return OmniLocks(
                    f"cluster {name} is locked in Omni: to change it, run `omnictl cluster unlock {name}`"
                )
            nodes = omni.resources(types.MACHINE_SET_NODE, {types.LABEL_CLUSTER: name})
            locked |= {node.id for node in nodes if types.ANNOTATION_LOCKED in node.annotations}
        networks = {machine.id: machine.spec.network for machine in omni.machines()} if locked else {}
    locks = OmniLocks()
    for uuid in locked:
        network = networks.get(uuid)
        name = network.hostname if network and network.hostname else uuid
        locks.machines[uuid] = (
            f"machine {name} is locked in Omni: to change it, run `omnictl cluster machine unlock {uuid}`"
        )
        locks.addresses[uuid] = [cidr.partition("/")[0] for cidr in network.addresses] if network else []
    return locks
