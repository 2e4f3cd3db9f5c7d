"""Raft group lookup shared by several review rules."""

from meshlab.model.components import Machine, RaftGroup
from meshlab.model.topology import Topology


def find_etcd_groups(topology: Topology) -> tuple[RaftGroup, ...]:
    return tuple(group for group in topology.raft_groups if group.engine == "etcd")


def list_voters(topology: Topology, group: RaftGroup) -> list[Machine]:
    return [topology.machine(name) for name in group.voters if name in topology]


def list_etcd_voters(topology: Topology) -> list[tuple[RaftGroup, Machine]]:
    return [(group, voter) for group in find_etcd_groups(topology) for voter in list_voters(topology, group)]
