"""Review rules for IP address ranges and the address that etcd advertises."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator
from itertools import combinations

from meshlab.model.components import Machine
from meshlab.model.topology import Topology
from meshlab.review.address_ranges import Range, ranges
from meshlab.review.interface import Finding, Severity, names, review_rule, stated

TAKEN: tuple[tuple[str, Severity, str], ...] = (
    ("172.17.0.0/16", "warning", "Docker's default bridge and some AWS services"),
    ("127.0.0.0/8", "error", "loopback interfaces"),
    ("169.254.0.0/16", "error", "link-local addresses and cloud metadata services"),
    ("224.0.0.0/3", "error", "multicast and reserved addresses"),
)


@review_rule(
    "etcd-address-open",
    sources=[
        "https://docs.siderolabs.com/talos/v1.13/networking/multihoming",
        "https://github.com/siderolabs/talos/issues/7718",
    ],
)
def check_etcd_advertised_subnet(topology: Topology) -> Iterator[Finding]:
    """A master with several addresses may tell its etcd peers another one after a reboot, at which nobody finds it."""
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


@review_rule(
    "pods-network-too-small",
    sources=["https://kubernetes.io/docs/reference/command-line-tools-reference/kube-controller-manager/"],
)
def check_pod_network_size(topology: Topology) -> Iterator[Finding]:
    """Kubernetes gives each node a /24 of the pods network (a /64 of IPv6), until there are none left."""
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


@review_rule(
    "range-taken-elsewhere",
    sources=[
        "https://docs.docker.com/engine/network/drivers/bridge/",
        "https://docs.aws.amazon.com/vpc/latest/userguide/vpc-cidr-blocks.html",
        "https://www.iana.org/assignments/iana-ipv4-special-registry/",
    ],
)
def check_reserved_ranges(topology: Topology) -> Iterator[Finding]:
    """Some ranges are in use on every machine that people work with, or are no addresses for machines at all."""
    everybody = tuple(machine.name for machine in topology.machines)
    for text, severity, whose in TAKEN:
        taken = ipaddress.ip_network(text)
        found = [
            one
            for one in ranges(topology)
            if one.network.version == taken.version and one.network.overlaps(taken)
        ]
        if found:
            words = names([one.words for one in found])
            yield Finding(
                "range-taken-elsewhere",
                severity,
                tuple(one.owner for one in found if one.owner) or everybody,
                f"{text} is used by {whose}, and overlaps {words}",
                "Hosts that use this range locally do not route it, so they cannot reach nodes or APIs in it.",
                words,
                "Choose a private CIDR that does not overlap this range.",
            )


@review_rule(
    "ranges-overlap",
    sources=[
        "https://github.com/siderolabs/talos/issues/8302",
        "https://github.com/siderolabs/talos/issues/13469",
        "https://github.com/kubernetes/kops/issues/16340",
    ],
)
def check_ranges_overlap(topology: Topology) -> Iterator[Finding]:
    """An address that two ranges hold leads to one of them, and the other is not reached."""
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
