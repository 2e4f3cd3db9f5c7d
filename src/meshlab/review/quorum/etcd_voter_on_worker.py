"""Talos runs etcd on control-plane machines only."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, names
from meshlab.review.voting import etcd_groups

SOURCES = ("https://docs.siderolabs.com/talos/v1.13/learn-more/control-plane",)


def look(topology: Topology) -> Iterator[Finding]:
    for group in etcd_groups(topology):
        strangers = [v for v in group.voters if v in topology and topology.machine(v).role == "worker"]
        if strangers:
            yield Finding(
                "etcd-voter-on-worker",
                "error",
                (group.name, *strangers),
                f"workers are listed as {group.name} voters: {names(strangers)}",
                "Talos runs etcd only on control-plane nodes, so these voters never start or help form a quorum.",
                f"raft-groups {group.name}: voters; machines {names(strangers)}: role worker",
                "Make these machines control-plane nodes, or remove them from `voters`.",
            ).on(*((topology.machine(name), "role") for name in strangers))
