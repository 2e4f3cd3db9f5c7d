"""Network components: links, KubeSpan, load balancers and firewalls."""

from dataclasses import dataclass
from typing import ClassVar, Literal

from meshlab.base.distribution import Distribution
from meshlab.model.components.base import Component


@dataclass(frozen=True, kw_only=True)
class Link(Component):
    """A network link between two sites or zones, or within one (`a == b`). `latency` is one-way, in seconds.

    `routed` means that the link carries private addresses (a VPN, peering or leased line).
    """

    kind: ClassVar[str] = "link"
    a: str
    b: str
    latency: Distribution
    loss: float = 0.0
    bandwidth: float = 0.0  # Bits per second
    mtu: int = 1500
    routed: bool = False


@dataclass(frozen=True, kw_only=True)
class Overlay(Component):
    """KubeSpan, a full WireGuard mesh. `claimed_prefix` is the prefix length that the design expects.

    `endpoint_filters` is Talos `filters.endpoints`: the last matching CIDR wins, and `!` excludes.
    """

    kind: ClassVar[str] = "overlay"
    technology: Literal["kubespan"] = "kubespan"
    mtu: int = 1420
    port: int = 51820
    discovery: str = ""
    claimed_prefix: int = 0
    advertise_kubernetes_networks: bool = False
    allow_down_peer_bypass: bool = False
    endpoint_filters: tuple[str, ...] = ()


@dataclass(frozen=True, kw_only=True)
class Discovery(Component):
    """The discovery service for KubeSpan peers. `within` names the orchestrator that embeds it, if any."""

    kind: ClassVar[str] = "discovery"
    endpoint: str = "https://discovery.talos.dev/"
    within: str = ""


@dataclass(frozen=True, kw_only=True)
class LoadBalancer(Component):
    """A load balancer that listens on `ports` and forwards to the machines in `targets`.

    `vip` is a layer-2 virtual IP (Talos, kube-vip, keepalived), and `dns` a name with one record per target.
    `keeps_client_address` is client IP preservation, which breaks hairpin connections; None if unspecified.
    """

    kind: ClassVar[str] = "load-balancer"
    technology: Literal["aws-nlb", "vip", "dns", "haproxy", "other"] = "other"
    address: str = ""
    ports: tuple[int, ...] = (6443,)
    targets: tuple[str, ...] = ()
    keeps_client_address: bool | None = None


@dataclass(frozen=True)
class FirewallRule:
    """An inbound rule: protocol, port range and sources (CIDRs or component names)."""

    protocol: Literal["tcp", "udp"]
    ports: tuple[int, int]
    sources: tuple[str, ...]
    reason: str = ""


@dataclass(frozen=True)
class EgressRule:
    """An outbound rule: protocol, port range and destinations (CIDRs or component names)."""

    protocol: Literal["tcp", "udp"]
    ports: tuple[int, int]
    destinations: tuple[str, ...]
    reason: str = ""


@dataclass(frozen=True, kw_only=True)
class Firewall(Component):
    """Rules for a set of machines, such as an EC2 security group. Empty `egress` allows all outbound traffic."""

    kind: ClassVar[str] = "firewall"
    machines: tuple[str, ...] = ()
    rules: tuple[FirewallRule, ...] = ()
    egress: tuple[EgressRule, ...] = ()


@dataclass(frozen=True)
class DrawnEdge:
    """An arrow from an imported diagram, kept for the design review. `both` means that it is bidirectional."""

    source: str
    target: str
    label: str = ""
    both: bool = False
