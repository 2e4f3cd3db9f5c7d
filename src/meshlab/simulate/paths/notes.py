"""Notes on what a latency estimate assumes or leaves out."""

from __future__ import annotations

import math
from collections.abc import Iterable
from itertools import islice
from typing import TYPE_CHECKING

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.units import humanize_duration
from meshlab.simulate.layers.overlay import describe_black_hole
from meshlab.simulate.paths.all_pairs import NEIGHBOUR

if TYPE_CHECKING:
    from meshlab.model import Topology
    from meshlab.simulate.paths.network import Connection

UNUSED_FIELDS = (
    "Not modelled: Raft `heartbeat` and `lease`, and elections caused by loss; disk `iops` and `throughput`; "
    "`database-size`; `memory`; `sysctls`; other pods' CPU use and traffic."
)


def describe_black_holes(topology: Topology) -> list[str]:
    """Name the links whose MTU is too small for the tunnel."""
    descriptions = filter(None, (describe_black_hole(topology, link) for link in topology.links))
    return [f"{text[0].upper()}{text[1:]}." for text in islice(descriptions, 3)]


def describe_connections(topology: Topology, connections: Iterable[Connection]) -> list[str]:
    """Name the values that had to be assumed for some connections."""
    notes = []
    pod_mtu = topology.networks.pod_mtu
    for connection in connections:
        if connection.is_local:
            continue
        path = connection.request.tcp
        if not connection.links:
            delay = humanize_duration(NEIGHBOUR.a)
            notes.append(
                f"Machines of one site that no link joins are assumed to be {delay} apart, without loss."
            )
        if math.isinf(path.rate_bps):
            notes.append("Paths with neither a `bandwidth` nor a `network-rate` are assumed to be unlimited.")
        if connection.between_pods and pod_mtu > path.mtu:
            notes.append(
                f"`pod-mtu` {pod_mtu} does not fit the path, so large messages between pods may hang. "
                f"The estimate assumes {path.mtu}."
            )
        elif connection.between_pods and pod_mtu and (limitation := topology.versions.pod_mtu_limitation):
            notes.append(f"The estimate assumes `pod-mtu` {pod_mtu}, but {limitation}.")
        elif connection.between_pods and not pod_mtu and topology.overlay:
            notes.append(
                f"`pod-mtu` is not stated, and is assumed to be {path.mtu}. "
                "The CNI's default may not fit the tunnel: see `review`."
            )
    return notes


def describe_unknown_cores(topology: Topology, machines: Iterable[str]) -> list[str]:
    """Name the servers whose size is unknown, which matters under load."""
    names = [name for name in machines if not topology.machine(name).cores]
    if not names:
        return []
    return [
        f"The `cores` of {join_truncated(names, 3)} are unknown, so the maximum request rate is a lower bound."
    ]
