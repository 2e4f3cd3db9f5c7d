"""A hypervisor cannot back more guest memory than it has."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.model.units import size
from meshlab.review.interface import Finding

SOURCES = ("https://pve.proxmox.com/wiki/Dynamic_Memory_Management",)


def look(topology: Topology) -> Iterator[Finding]:
    for host in topology.hosts:
        guests = topology.machines_in(host.name)
        total = sum(machine.memory for machine in guests)
        if 0 < host.memory < total:
            yield Finding(
                "host-overcommitted",
                "warning",
                (host.name, *(machine.name for machine in guests)),
                f"the machines on {host.name} have {size(total)} of memory, but the host has {size(host.memory)}",
                "kube-scheduler counts on all of a node's memory. When pods use it, the host swaps or kills a machine.",
                f"hosts {host.name}: memory; machines: memory",
                "Reduce the machines' memory, or move one to another host.",
            ).on((host, "memory"), *((machine, "memory") for machine in guests))
