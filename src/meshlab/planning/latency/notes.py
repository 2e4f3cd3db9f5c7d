"""Notes on what a latency estimate assumes or leaves out."""

from __future__ import annotations

import math
from collections.abc import Iterable
from typing import TYPE_CHECKING

from meshlab.model.sanitize import join_truncated
from meshlab.model.units import humanize_duration
from meshlab.planning.latency.all_pairs import NEIGHBOUR
from meshlab.review.network import VXLAN_OVERHEAD_BYTES
from meshlab.simulate.layers.overlay import describe_black_hole

if TYPE_CHECKING:
    from meshlab.model import Topology
    from meshlab.planning.latency.network import Connection

UNUSED_FIELDS = (
    "Not modelled: Raft heartbeat, lease and elections caused by loss; disk iops and throughput; "
    "database-size; memory; the CPU use of other pods; sysctls; and other traffic on the links."
)


def describe_connections(topology: Topology, connections: Iterable[Connection]) -> list[str]:
    """Name the black holes on some connections, and the values that the spec does not state for them."""
    notes = []
    for connection in connections:
        if connection.is_local:
            continue
        black_holes = filter(None, (describe_black_hole(topology, link) for link in connection.links))
        notes += [f"{text[0].upper()}{text[1:]}." for text in black_holes]
        if not connection.links:
            notes.append(
                "Machines of one site that no link joins are assumed to be "
                f"{humanize_duration(NEIGHBOUR.a)} apart, without loss."
            )
        if math.isinf(connection.request.tcp.rate_bps):
            notes.append(
                "Some paths have neither a bandwidth nor a network-rate, and are assumed to be unlimited."
            )
    return notes


def describe_unknown_cores(topology: Topology, machines: Iterable[str]) -> list[str]:
    """Name the servers whose size is unknown, which matters under load."""
    names = [name for name in machines if not topology.machine(name).cores]
    if not names:
        return []
    return [
        f"The cores of {join_truncated(names, 3)} are unknown, so the maximum request rate is a lower bound."
    ]


def describe_pod_mtu(topology: Topology) -> list[str]:
    """Warn if the packets of pods may not fit the tunnel. Like `fail`, the estimate counts that as no outage."""
    overlay = topology.overlay
    pod_mtu = topology.networks.pod_mtu
    if overlay is None or 0 < pod_mtu <= overlay.mtu - VXLAN_OVERHEAD_BYTES:
        return []
    max_mtu = overlay.mtu - VXLAN_OVERHEAD_BYTES
    if not pod_mtu:
        return [f"pod-mtu is not stated, and is assumed to be {max_mtu}, which fits the tunnel."]
    return [
        f"pod-mtu {pod_mtu} does not fit the tunnel, so large messages between pods may hang. "
        f"The estimate assumes {max_mtu}."
    ]
