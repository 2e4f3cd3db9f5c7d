"""An address that two ranges hold leads to one of them, and the other is not reached."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import combinations

from meshlab.model.topology import Topology
from meshlab.review.addresses.ranges import Range, ranges
from meshlab.review.interface import Finding

SOURCES = (
    "https://github.com/siderolabs/talos/issues/8302",
    "https://github.com/siderolabs/talos/issues/13469",
    "https://github.com/kubernetes/kops/issues/16340",
)


def look(topology: Topology) -> Iterator[Finding]:
    everybody = tuple(machine.name for machine in topology.machines)
    for a, b in combinations(ranges(topology), 2):
        if not a.overlaps(b) or _may(a, b):
            continue
        people = "operators" in (a.kind, b.kind)
        yield Finding(
            "ranges-overlap",
            "warning" if people else "error",
            tuple(filter(None, (a.owner, b.owner))) or everybody,
            f"{b.words} overlaps {a.words}",
            "Nodes route pod and service addresses inside the cluster. Once a pod or service gets an operator's "
            "address, that operator receives no replies."
            if people
            else "Nodes route pod and service addresses inside the cluster, and KubeSpan routes a range to the first "
            "peer that announces it. Other hosts in the overlapping range become unreachable.",
            f"{a.words}; {b.words}",
            "Change one of the two ranges"
            + (
                "; pod and service CIDRs cannot be changed after the cluster is created."
                if {"pods", "services"} & {a.kind, b.kind}
                else "."
            ),
        )


def _may(a: Range, b: Range) -> bool:
    """Whether one range may lie in the other: a zone or address in its site, people who sit where machines are."""
    kinds = {a.kind, b.kind}
    if kinds <= {"site", "zone", "machine"}:
        return "machine" in kinds or (a.site == b.site and a.kind != b.kind)
    return "operators" in kinds and not kinds & {"pods", "services"}
