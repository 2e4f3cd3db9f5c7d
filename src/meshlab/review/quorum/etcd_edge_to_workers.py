"""A drawing that joins workers to the etcd quorum is read as if they were members."""

from __future__ import annotations

import re
from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, names
from meshlab.review.voting import etcd_groups

SOURCES = ("https://docs.siderolabs.com/talos/v1.13/learn-more/control-plane",)


def look(topology: Topology) -> Iterator[Finding]:
    voters = {v for group in etcd_groups(topology) for v in group.voters}
    for edge in topology.drawn:
        if not re.search(r"etcd|quorum", edge.label, re.IGNORECASE):
            continue
        strangers = [
            machine.name
            for end in (edge.source, edge.target)
            if end in topology
            for machine in topology.machines_in(end)
            if machine.name not in voters
        ]
        if strangers:
            yield Finding(
                "etcd-edge-to-workers",
                "warning",
                (edge.source, edge.target, *strangers),
                f"the diagram's arrow {edge.label!r} points to {names(strangers)}, which are not etcd members",
                "Workers connect to the API server (6443, through KubePrism), never to etcd. Readers of the diagram "
                "may open 2379-2380 to workers, miscount voters, or put a voter behind the slow link.",
                f"drawn: {edge.source} -> {edge.target}; etcd voters: {names(sorted(voters)) or 'none'}",
                f"Label the arrow between {edge.source} and {edge.target} 'Kubernetes API, kubelet', and draw 'etcd "
                "quorum' inside the control plane.",
            )
