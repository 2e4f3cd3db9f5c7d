"""Kubernetes gives each node a /24 of the pods network (a /64 of IPv6), until there are none left."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding

SOURCES = ("https://kubernetes.io/docs/reference/command-line-tools-reference/kube-controller-manager/",)


def look(topology: Topology) -> Iterator[Finding]:
    pods = ipaddress.ip_network(topology.networks.pods)
    each = 24 if pods.version == 4 else 64
    room = 2 ** max(0, each - pods.prefixlen)
    count = len(topology.machines)
    if room < count:
        yield Finding(
            "pods-network-too-small",
            "error",
            tuple(machine.name for machine in topology.machines[room:]),
            f"the pod CIDR {pods} has only {room} /{each} subnets for {count} nodes",
            "Each node needs its own pod subnet. Without one, its CNI has no addresses and it stays NotReady.",
            f"networks: pods {pods}; {count} machines",
            "Use a larger pod CIDR; it cannot be changed after the cluster is created.",
        )
