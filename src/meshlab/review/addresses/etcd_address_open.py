"""A master with several addresses may tell its etcd peers another one after a reboot, at which nobody finds it."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator

from meshlab.model.components import Machine
from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, names, stated

SOURCES = (
    "https://docs.siderolabs.com/talos/v1.13/networking/multihoming",
    "https://github.com/siderolabs/talos/issues/7718",
)


def look(topology: Topology) -> Iterator[Finding]:
    several = [machine for machine in topology.control_plane if _choice(machine)]
    if not several or topology.settings.advertised_subnets:
        return
    yield Finding(
        "etcd-address-open",
        "warning",
        tuple(machine.name for machine in several),
        f"{names([machine.name for machine in several])}: multiple addresses, but etcd's advertised subnet is not set",
        "Talos advertises the first address it finds to etcd peers. A late interface, a new VLAN or an address added "
        "by a pod can change that choice.",
        f"machines {several[0].name}: address {several[0].address}, other-addresses; no advertised-subnets",
        "Set control-plane.advertised-subnets (Talos: cluster.etcd.advertisedSubnets) to the control-plane network, "
        "and likewise machine.kubelet.nodeIP.validSubnets.",
    )


def _choice(machine: Machine) -> bool:
    """Whether a machine has two addresses of one family; a public one may be its cloud's, which is not on it."""
    known = [ipaddress.ip_address(text) for text in (machine.address, *machine.other_addresses) if text]
    own = [address.version for address in known if not (address.is_global and machine.public_address)]
    return stated(machine, "address") and len(own) > len(set(own))
