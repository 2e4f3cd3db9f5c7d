"""Talos makes every control-plane machine a member of etcd, whatever a list of voters says."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, names, stated
from meshlab.review.voting import etcd_groups

SOURCES = (
    "https://github.com/siderolabs/talos/issues/9276",
    "https://docs.siderolabs.com/talos/v1.13/learn-more/control-plane",
)


def look(topology: Topology) -> Iterator[Finding]:
    groups = etcd_groups(topology)
    voters = {voter for group in groups for voter in group.voters}
    masters = tuple(machine.name for machine in topology.control_plane)
    silent = [name for name in masters if name not in voters]
    if not silent or len(groups) != 1 or not stated(groups[0], "voters"):
        return
    (group,) = groups
    yield Finding(
        "control-plane-without-vote",
        "warning",
        (group.name, *silent),
        f"{names(silent)} will also join {group.name}, giving it {len(masters)} voters, not {len(group.voters)}",
        f"Talos makes every control-plane node an etcd voter. With {len(masters)} voters, quorum is "
        f"{len(masters) // 2 + 1}, so results computed from the listed voters are wrong.",
        f"raft-groups {group.name}: voters {names(group.voters)}; machines {names(silent)}: role control-plane",
        "List all control-plane nodes in etcd's `voters`, or make the unlisted nodes workers.",
    )
