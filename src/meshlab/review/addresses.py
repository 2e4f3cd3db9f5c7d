"""Review rules for IP address ranges and the address that etcd advertises."""

import ipaddress
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from itertools import combinations
from typing import Literal

from meshlab.model.components import LoadBalancer, Machine
from meshlab.model.topology import Topology
from meshlab.review.edits import set_settings
from meshlab.review.interface import (
    Finding,
    Severity,
    is_specified,
    join_names,
    report,
    report_error,
    report_warning,
    review_rule,
)

_CLUSTER_RANGES = {
    "pods": "the pod CIDR",
    "services": "the service CIDR",
    "operators": "the operators' range",
}

RESERVED_RANGES: tuple[tuple[str, Severity, str], ...] = (
    ("172.17.0.0/16", "warning", "Docker's default bridge and some AWS services"),
    ("127.0.0.0/8", "error", "loopback interfaces"),
    ("169.254.0.0/16", "error", "link-local addresses and cloud metadata services"),
    ("224.0.0.0/3", "error", "multicast and reserved addresses"),
)


@dataclass(frozen=True)
class AddressRange:
    """An IP range and its purpose. `owner` is a component name, or "" for a cluster-wide range."""

    cidr: str
    kind: Literal["site", "zone", "machine", "pods", "services", "operators"]
    owner: str = ""
    site: str = ""

    @property
    def description(self) -> str:
        return f"{self.cidr} of {self.owner}" if self.owner else f"{_CLUSTER_RANGES[self.kind]} {self.cidr}"

    @cached_property
    def network(self) -> ipaddress.IPv4Network | ipaddress.IPv6Network:
        return ipaddress.ip_network(self.cidr)

    def overlaps(self, other: ipaddress.IPv4Network | ipaddress.IPv6Network) -> bool:
        return self.network.version == other.version and self.network.overlaps(other)


def iter_address_ranges(topology: Topology) -> Iterator[AddressRange]:
    """Yield the specified ranges. A machine's primary address is included only if its site and zone have no range."""
    networks = topology.networks
    locations_with_range = {site.name for site in topology.sites if site.network}
    locations_with_range |= {zone.name for zone in topology.zones if zone.subnet}
    for site in topology.sites:
        if site.network and is_specified(site, "network"):
            yield AddressRange(site.network, "site", site.name, site.name)
    for zone in topology.zones:
        if zone.subnet and is_specified(zone, "subnet"):
            yield AddressRange(zone.subnet, "zone", zone.name, zone.site)
    for machine in topology.machines:
        primary = (machine.address,) if not {machine.site, machine.zone} & locations_with_range else ()
        for address in filter(None, (*primary, *machine.other_addresses)):
            if is_specified(machine, "address"):
                yield AddressRange(address, "machine", machine.name, machine.site)
    for balancer in topology.get_components(LoadBalancer):
        if balancer.address:
            yield AddressRange(balancer.address, "machine", balancer.name)
    yield AddressRange(networks.pods, "pods")
    yield AddressRange(networks.services, "services")
    for cidr in networks.operators:
        # A /0 or /1 stands for the whole internet, not for a specific network.
        if ipaddress.ip_network(cidr).prefixlen > 1:
            yield AddressRange(cidr, "operators")


@review_rule(
    "etcd-address-open",
    sources=[
        "https://docs.siderolabs.com/talos/v1.13/networking/multihoming",
        "https://github.com/siderolabs/talos/issues/7718",
    ],
)
def check_etcd_advertised_subnet(topology: Topology) -> Iterator[Finding]:
    """Flag multihomed control-plane nodes, which may advertise an unreachable etcd address after a reboot."""
    multihomed = [machine for machine in topology.control_plane if _is_multihomed(machine)]
    if not multihomed or topology.settings.advertised_subnets:
        return
    sites = {machine.site for machine in topology.control_plane}
    networks = tuple(site.network for site in topology.sites if site.name in sites)
    names = tuple(machine.name for machine in multihomed)
    yield report_warning(
        names,
        f"{join_names(names)}: multiple addresses, but etcd's advertised subnet is not set",
        "Talos advertises the first address it finds to etcd peers. A late interface, a new VLAN or an address added "
        "by a pod can change that choice.",
        f"machines {multihomed[0].name}: address {multihomed[0].address}, other-addresses; no advertised-subnets",
        "Set control-plane.advertised-subnets (Talos: cluster.etcd.advertisedSubnets) to the control-plane network, "
        "and likewise machine.kubelet.nodeIP.validSubnets.",
        edit=set_settings("settings", advertised_subnets=networks) if all(networks) else None,
    )


def _is_multihomed(machine: Machine) -> bool:
    """Return whether a machine has two addresses of the same IP family.

    Its public address is ignored: a cloud provider may map it without assigning it to an interface.
    """
    addresses = [ipaddress.ip_address(text) for text in (machine.address, *machine.other_addresses) if text]
    families = [
        address.version for address in addresses if not (address.is_global and machine.public_address)
    ]
    return is_specified(machine, "address") and len(families) > len(set(families))


@review_rule(
    "pods-network-too-small",
    sources=["https://kubernetes.io/docs/reference/command-line-tools-reference/kube-controller-manager/"],
)
def check_pod_network_size(topology: Topology) -> Iterator[Finding]:
    """Flag a pod CIDR that is too small to give each node a /24 (a /64 for IPv6)."""
    pod_network = ipaddress.ip_network(topology.networks.pods)
    node_prefix = 24 if pod_network.version == 4 else 64
    subnet_count = 2 ** max(0, node_prefix - pod_network.prefixlen)
    node_count = len(topology.machines)
    if subnet_count < node_count:
        yield report_error(
            tuple(machine.name for machine in topology.machines[subnet_count:]),
            f"the pod CIDR {pod_network} has only {subnet_count} /{node_prefix} subnets for {node_count} nodes",
            "Each node needs its own pod subnet. Without one, its CNI has no addresses and it stays NotReady.",
            f"networks: pods {pod_network}; {node_count} machines",
            "Use a larger pod CIDR; it cannot be changed after the cluster is created.",
        ).downgrade_if_assumed(*((service, "pods") for service in topology.services))


@review_rule(
    "range-taken-elsewhere",
    sources=[
        "https://docs.docker.com/engine/network/drivers/bridge/",
        "https://docs.aws.amazon.com/vpc/latest/userguide/vpc-cidr-blocks.html",
        "https://www.iana.org/assignments/iana-ipv4-special-registry/",
    ],
)
def check_reserved_ranges(topology: Topology) -> Iterator[Finding]:
    """Flag ranges that overlap Docker's default bridge or special-purpose addresses."""
    all_machines = tuple(machine.name for machine in topology.machines)
    for cidr, severity, used_by in RESERVED_RANGES:
        reserved_network = ipaddress.ip_network(cidr)
        overlapping_ranges = [
            item for item in iter_address_ranges(topology) if item.overlaps(reserved_network)
        ]
        if overlapping_ranges:
            description = join_names([address_range.description for address_range in overlapping_ranges])
            yield report(
                severity,
                tuple(address_range.owner for address_range in overlapping_ranges if address_range.owner)
                or all_machines,
                f"{cidr} is used by {used_by}, and overlaps {description}",
                "Hosts that use this range locally do not route it, so they cannot reach nodes or APIs in it.",
                description,
                fix="Choose a private CIDR that does not overlap this range.",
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
    """Flag overlapping ranges, of which only one can be routed."""
    all_machines = tuple(machine.name for machine in topology.machines)
    for first_range, second_range in combinations(iter_address_ranges(topology), 2):
        if not first_range.overlaps(second_range.network) or _may_overlap(first_range, second_range):
            continue
        affects_operators = "operators" in (first_range.kind, second_range.kind)
        is_fixed = bool({"pods", "services"} & {first_range.kind, second_range.kind})
        caveat = "; pod and service CIDRs cannot be changed after the cluster is created" if is_fixed else ""
        yield report(
            "warning" if affects_operators else "error",
            tuple(filter(None, (first_range.owner, second_range.owner))) or all_machines,
            f"{second_range.description} overlaps {first_range.description}",
            "Nodes route pod and service addresses inside the cluster. Once a pod or service gets an operator's "
            "address, that operator receives no replies."
            if affects_operators
            else "Nodes route pod and service addresses inside the cluster, and KubeSpan routes a range to the first "
            "peer that announces it. Other hosts in the overlapping range become unreachable.",
            f"{first_range.description}; {second_range.description}",
            fix=f"Change one of the two ranges{caveat}.",
        )


def _may_overlap(first_range: AddressRange, second_range: AddressRange) -> bool:
    """Return whether an overlap is expected: a zone or address within its site, or operators on a node network."""
    kinds = {first_range.kind, second_range.kind}
    if kinds <= {"site", "zone", "machine"}:
        return "machine" in kinds or (
            first_range.site == second_range.site and first_range.kind != second_range.kind
        )
    return "operators" in kinds and not kinds & {"pods", "services"}
