"""Raft group lookup shared by several review rules."""

from meshlab.model.components import RaftGroup
from meshlab.model.topology import Topology


def find_etcd_groups(topology: Topology) -> tuple[RaftGroup, ...]:
    return tuple(group for group in topology.raft_groups if group.engine == "etcd")
