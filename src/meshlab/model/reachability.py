"""Whether two machines can ever reach each other: over the mesh, or at addresses of their own."""

from __future__ import annotations

import ipaddress

from meshlab.model.components import Machine
from meshlab.model.topology import Topology


def meet(topology: Topology, a: Machine, b: Machine) -> bool:
    """Whether two machines reach each other at addresses of their own: in one site, or where the way is routed."""
    if a.site == b.site or (reached(a) and reached(b)):
        return True
    link = topology.link_between(a.name, b.name)
    return link is not None and link.routed


def never_meet(topology: Topology, a: Machine, b: Machine) -> bool:
    """Whether two machines have no way to each other even with nothing down.

    KubeSpan joins two peers unless both are behind NATs of different sites (it relays over no third). Without an
    overlay their own addresses must meet.
    """
    if a.site == b.site:
        return False
    return a.nat and b.nat if topology.overlay is not None else not meet(topology, a, b)


def reached(machine: Machine) -> bool:
    """Whether a machine is reached from anywhere."""
    own = bool(machine.address) and ipaddress.ip_address(machine.address).is_global
    return not machine.nat and (machine.public_address or own)


def stranded(topology: Topology, machine: Machine) -> bool:
    """Whether a machine has no way to any control-plane machine: it never joins, and no pod is started on it."""
    masters = topology.control_plane
    return bool(masters) and all(never_meet(topology, machine, master) for master in masters)
