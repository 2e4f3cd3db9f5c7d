"""Which raft groups are etcd's: several rules ask."""

from __future__ import annotations

from meshlab.model.components import RaftGroup
from meshlab.model.topology import Topology


def etcd_groups(topology: Topology) -> tuple[RaftGroup, ...]:
    """Gives the raft groups that are an etcd."""
    return tuple(group for group in topology.raft_groups if group.engine == "etcd")
