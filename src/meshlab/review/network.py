"""Review rules for links between sites, the pod network and the overlay (KubeSpan, Talos' WireGuard mesh)."""

from collections.abc import Iterator
from dataclasses import replace
from itertools import combinations

from meshlab.model.components import Machine, MachineGroup
from meshlab.model.components.settings import VXLAN_OVERHEAD_BYTES
from meshlab.model.network.reachability import (
    can_connect_directly,
    exceeds_mtu,
    find_pairs,
    is_publicly_reachable,
    lacks_route,
)
from meshlab.model.releases import get_default_version
from meshlab.model.topology import Topology
from meshlab.review.compatibility import parse_version
from meshlab.review.edits import Edit, set_fields, set_settings
from meshlab.review.interface import (
    Finding,
    is_specified,
    join_names,
    list_location_fields,
    report,
    report_info,
    report_warning,
    review_rule,
)

MAX_PACKET_LOSS = 0.2
UNISOLATED_PODS_RISK = "pods-reach-all-pods"
_EC2_MTU = 9001
_DEFAULT_POD_MTU = {"flannel": 1450, "cilium": 1450, "calico": 1450}
WIREGUARD_OVERHEAD_BYTES = 80
"""The overhead over IPv6, which is the worst case. The KubeSpan documentation uses the same figure."""


@review_rule(
    "cilium-past-kubespan",
    sources=[
        "https://github.com/siderolabs/talos/issues/9043",
        "https://github.com/siderolabs/talos/issues/11235",
    ],
)
def check_cilium_bypasses_kubespan(topology: Topology) -> Iterator[Finding]:
    """Note that Cilium's eBPF host routing bypasses the kernel's routes, and therefore KubeSpan."""
    if topology.overlay is None or topology.versions.cni != "cilium":
        return
    yield report_info(
        (topology.overlay.name,),
        "Cilium with KubeSpan needs `bpf.hostLegacyRouting: true`, which cannot be checked from the spec",
        "With eBPF host routing (enabled by eBPF masquerading), pod traffic bypasses the KubeSpan tunnel. Pods behind "
        "NAT are then unreachable, or reached unencrypted.",
        "versions: cni cilium; overlay",
        "Check Cilium's Helm values. With native routing, also set overlay.advertise-kubernetes-networks.",
    )


@review_rule(
    "clear-text-bypass",
    sources=["https://docs.siderolabs.com/talos/v1.13/reference/configuration/network/kubespanconfig"],
)
def check_clear_text_bypass(topology: Topology) -> Iterator[Finding]:
    """Flag `allowDownPeerBypass`, which sends traffic unencrypted while a peer's tunnel is down."""
    overlay = topology.overlay
    if overlay is not None and overlay.allow_down_peer_bypass:
        yield report_warning(
            (overlay.name,),
            "traffic to a peer is sent unencrypted while its KubeSpan tunnel is down",
            "allowDownPeerBypass routes traffic for down or unknown peers outside the tunnel.",
            f"overlay {overlay.name}: allow-down-peer-bypass true",
            "Disable allow-down-peer-bypass, or document the risk and block unencrypted ports in the firewall.",
            edit=set_fields(overlay, allow_down_peer_bypass=False),
        )


@review_rule(
    "doubly-wrapped-pods",
    sources=["https://docs.siderolabs.com/talos/v1.13/reference/configuration/network/kubespanconfig"],
)
def check_double_encapsulation(topology: Topology) -> Iterator[Finding]:
    """Flag KubeSpan advertising pod networks with flannel. That option is for CNIs with native routing."""
    overlay = topology.overlay
    if overlay is not None and overlay.advertise_kubernetes_networks and topology.versions.cni == "flannel":
        yield report_warning(
            (overlay.name,),
            "KubeSpan advertises pod networks although flannel already encapsulates pod traffic",
            "advertiseKubernetesNetworks is for native routing; with flannel's VXLAN it creates competing routes.",
            f"overlay {overlay.name}: advertise-kubernetes-networks true; versions cni flannel",
            "Disable advertise-kubernetes-networks, or use a CNI with native routing.",
            edit=set_fields(overlay, advertise_kubernetes_networks=False),
        )


@review_rule("link-loses-much", sources=["https://etcd.io/docs/v3.6/tuning/"])
def check_link_packet_loss(topology: Topology) -> Iterator[Finding]:
    """Flag links whose packet loss is too high for TCP to work."""
    for link in topology.links:
        if link.loss > MAX_PACKET_LOSS and is_specified(link, "loss"):
            yield report_warning(
                (link.name,),
                f"{link.name} has a permanent packet loss of {link.loss:.0%}",
                "A link's `loss` is its packet loss in normal operation. At 20 % loss, TCP stalls "
                "and etcd cannot keep a leader.",
                f"links {link.name}: loss {link.loss:g}",
                "Set `loss` to its normal value; model temporary loss with a `degrade` fault in a scenario.",
            )


@review_rule("mtu-pod-overlay", sources=["https://github.com/siderolabs/talos/issues/13457"])
def check_pod_mtu(topology: Topology) -> Iterator[Finding]:
    """Check that VXLAN-encapsulated pod packets fit the KubeSpan tunnel."""
    overlay = topology.overlay
    if overlay is None or topology.versions.cni not in _DEFAULT_POD_MTU:
        return
    max_mtu = overlay.mtu - VXLAN_OVERHEAD_BYTES
    pod_mtu, mtu_origin = _predict_pod_mtu(topology, max_mtu)
    if not all(is_specified(component, "cni") for component in topology):
        mtu_origin += " (assuming the default Talos CNI)"
    evidence = f"overlay {overlay.name}: mtu {overlay.mtu}; {mtu_origin}; VXLAN adds {VXLAN_OVERHEAD_BYTES}"
    reason = (
        "Pod traffic between sites is encapsulated in both VXLAN and WireGuard. Oversized packets are fragmented or "
        "dropped, so small requests work and large responses hang. KubeSpan does not clamp TCP MSS for pods."
    )
    if pod_mtu > max_mtu:
        edit = None
        if topology.versions.pod_mtu_limitation:
            edit = _choose_talos_upgrade(topology)
            fix = "Use Talos 1.14 or later, which fits flannel's MTU to the tunnel"
            fix += ", and remove networks.pod-mtu." if topology.networks.pod_mtu > max_mtu else "."
        elif topology.versions.applies_pod_mtu:
            fix = f"Set networks.pod-mtu to {max_mtu}."
            edit = set_settings("networks", pod_mtu=max_mtu)
        else:
            fix = f"Configure {topology.versions.cni} for a pod MTU of {max_mtu}, and state it in networks.pod-mtu."
        yield report_warning(
            (overlay.name,),
            f"the pod MTU is {pod_mtu}, but only {max_mtu} bytes fit the KubeSpan tunnel after VXLAN overhead",
            reason,
            evidence,
            fix,
            edit=edit,
        ).downgrade_if_assumed((overlay, "overlay"))
    else:
        is_stated = "talos" not in topology.versions.unstated and all(
            is_specified(component, "talos") for component in topology
        )
        condition = "" if is_stated else f", if the cluster has Talos {topology.versions.talos}"
        yield report_info(
            (overlay.name,),
            f"checked: the pod MTU of {pod_mtu} fits the KubeSpan tunnel (maximum {max_mtu}){condition}",
            reason,
            evidence,
            "No action needed unless you raise the CNI's MTU or lower the KubeSpan tunnel's MTU.",
        )


def _choose_talos_upgrade(topology: Topology) -> Edit | None:
    """Return the move to a Talos that sets the pod MTU, unless it skips a minor release or needs the owner's files."""
    is_one_step = parse_version(topology.versions.talos)[:2] == (1, 13)
    scopes: list[Topology | Machine | MachineGroup] = [
        topology,
        *topology.machines,
        *topology.get_components(MachineGroup),
    ]
    if not is_one_step or any(scope.installer_image or scope.patches for scope in scopes):
        return None
    return _upgrade_talos


def _upgrade_talos(topology: Topology) -> Topology:
    upgraded = replace(topology, versions=topology.versions.state(talos=get_default_version("talos")))
    return set_settings("networks", pod_mtu=0)(upgraded)


def _predict_pod_mtu(topology: Topology, max_mtu: int) -> tuple[int, str]:
    """Return the MTU that pods get over KubeSpan, and its origin."""
    versions, stated = topology.versions, topology.networks.pod_mtu
    default = max_mtu if versions.applies_pod_mtu else _DEFAULT_POD_MTU[versions.cni]
    if limitation := versions.pod_mtu_limitation:
        # Flannel then follows each node's interface, so a larger tunnel does not help on EC2.
        if default <= max_mtu and any(site.place == "aws-region" for site in topology.sites):
            default = _EC2_MTU - VXLAN_OVERHEAD_BYTES
        ignored = f"pod-mtu {stated} has no effect: " if stated else ""
        return default, f"flannel defaults to {default}; {ignored}{limitation}"
    return (stated, f"pod-mtu is {stated}") if stated else (default, f"{versions.cni} defaults to {default}")


@review_rule(
    "nat-peers-cannot-meet",
    sources=[
        "https://github.com/siderolabs/talos/issues/12897",
        "https://github.com/siderolabs/talos/issues/9038",
    ],
)
def check_nat_traversal(topology: Topology) -> Iterator[Finding]:
    """Flag KubeSpan peers that NAT prevents from connecting. KubeSpan has no hole punching."""
    if topology.overlay is None:
        return
    behind_nat = [m for m in topology.machines if m.nat]
    unreachable_pairs = find_pairs(topology, lacks_route)
    confirmed = {
        m.name
        for m in behind_nat
        if all(is_specified(*field) for field in ((m, "nat"), *list_location_fields(topology, m)))
    }
    confirmed_pairs = [(a, b) for a, b in unreachable_pairs if a.name in confirmed and b.name in confirmed]
    is_confirmed = bool(confirmed_pairs)
    nat_pairs = confirmed_pairs or [(a, b) for a, b in unreachable_pairs if a.nat and b.nat]
    reason = (
        "KubeSpan has no hole punching or relay: one peer of each pair must accept inbound UDP 51820 (Talos issues "
        "12897, 9038). Otherwise they cannot connect, although discovery lists both."
    )
    if nat_pairs:
        sites = sorted({m.site for pair in nat_pairs for m in pair})
        names = sorted({m.name for pair in nat_pairs for m in pair})
        examples = "; ".join(f"{source.name} - {target.name}" for source, target in nat_pairs[:4])
        yield report(
            "error" if is_confirmed else "warning",
            tuple(names),
            f"{len(nat_pairs)} node pairs in {join_names(sites)} cannot connect because both ends are behind NAT"
            + ("" if is_confirmed else "; based on assumed values of `nat` or of their sites"),
            reason,
            f"nat: true on both, in different sites: {examples}",
            fix="Forward UDP 51820 to the machines of one site and announce the public address "
            "(KubeSpanEndpointsConfig extraAnnouncedEndpoints), or give them public addresses.",
        )
    if private_pairs := [(a, b) for a, b in unreachable_pairs if not (a.nat and b.nat)]:
        machines = {m.name: m for pair in private_pairs for m in pair}
        sites = sorted({a.site for pair in private_pairs for a, b in (pair, pair[::-1]) if not b.nat})
        yield report_warning(
            tuple(sorted(machines)),
            f"nodes in {join_names(sites)} cannot reach "
            f"{join_names(sorted(name for name, m in machines.items() if not m.nat))}: no public address",
            reason,
            "no public-address on one side, nat: true or no public-address on the other, and no `routed` link",
            "Set public-address: true and open UDP 51820. If the cluster already runs over a private route, "
            "record that with `routed: true` on the link; `plan` cannot build such a cluster.",
        )
    if unreachable_pairs:
        return
    if any(not is_specified(m, "nat") for m in topology.machines):
        unknown_nodes = tuple(m.name for m in topology.machines if not is_specified(m, "nat"))
        yield report_warning(
            unknown_nodes,
            f"the design does not specify whether other sites can reach {join_names(unknown_nodes)} on UDP 51820",
            reason,
            "`nat` is assumed: the imported files do not specify it",
            "Check whether the site is behind NAT and set `nat`. If it is, nodes in other sites need public addresses.",
        )
    elif behind_nat:
        sites = sorted({m.site for m in behind_nat})
        yield report_info(
            tuple(m.name for m in behind_nat),
            f"checked: the nodes behind NAT in {join_names(sites)} reach other sites by public address or over a "
            "routed link",
            reason,
            f"nat: true on {join_names([m.name for m in behind_nat])}",
            "No action needed unless you add a second site behind NAT or remove the public addresses.",
        )


@review_rule(
    "overlay-slash-24",
    sources=["https://github.com/siderolabs/talos/blob/v1.13.9/pkg/machinery/resources/network/ula.go"],
)
def check_overlay_subnet(topology: Topology) -> Iterator[Finding]:
    """Flag a design that expects an overlay subnet such as an IPv4 /24. KubeSpan has only an IPv6 /64."""
    overlay = topology.overlay
    if overlay is None or not overlay.claimed_prefix or overlay.claimed_prefix == 64:
        return
    yield report_warning(
        (overlay.name,),
        f"the design expects a /{overlay.claimed_prefix} overlay subnet, which KubeSpan does not provide",
        "KubeSpan has only an IPv6 ULA /64, derived from the cluster ID, with a /128 per node. It routes the nodes' "
        "real addresses through WireGuard, so these must be unique across sites (a duplicate is dropped with 'peer "
        "address overlap'). Rules or routes for an overlay /24 match nothing.",
        f"overlay {overlay.name}: claimed-prefix {overlay.claimed_prefix}; Talos v1.13, network/ula.go",
        "Give each site a unique private range and write firewall rules for those. The only /24 involved is each "
        "node's pod CIDR.",
        edit=set_fields(overlay, claimed_prefix=0),
    )


@review_rule(
    UNISOLATED_PODS_RISK,
    sources=[
        "https://kubernetes.io/docs/concepts/services-networking/network-policies/#prerequisites",
        "https://pkg.go.dev/github.com/flannel-io/flannel@v0.28.11",
    ],
)
def check_pod_isolation(topology: Topology) -> Iterator[Finding]:
    """Note a CNI that does not enforce NetworkPolicy objects, which the API server accepts regardless."""
    sensitive_workloads = tuple(w.name for w in topology.workloads if w.role)
    if sensitive_workloads and not topology.versions.enforces_network_policies:
        yield report_info(
            sensitive_workloads,
            f"pods are not isolated: {topology.versions.network_policy_warning}",
            "A compromised pod can reach unauthenticated blockchain APIs and Vault's Raft port. NetworkPolicy objects "
            "are accepted but have no effect.",
            f"versions: cni {topology.versions.cni}",
            "Use flannel on Talos 1.13 or later without `flannel-policies: false`, or use Cilium or Calico. Bring-up "
            "then creates network policies for Vault and the blockchain nodes.",
        )


@review_rule(
    "sites-cannot-meet",
    sources=[
        "https://github.com/siderolabs/talos/issues/9038",
        "https://github.com/siderolabs/talos/issues/9395",
        "https://kubernetes.io/docs/concepts/architecture/control-plane-node-communication/",
    ],
)
def check_site_connectivity(topology: Topology) -> Iterator[Finding]:
    """Flag pairs of sites whose machines cannot reach each other without an overlay."""
    if topology.overlay is not None:
        return
    for site_a, site_b in combinations(topology.sites, 2):
        machines_a = [machine for machine in topology.machines if machine.site == site_a.name]
        machines_b = [machine for machine in topology.machines if machine.site == site_b.name]
        if all(
            can_connect_directly(topology, source, target) for source in machines_a for target in machines_b
        ):
            continue
        unreachable = [
            machine for machine in (*machines_a, *machines_b) if not is_publicly_reachable(machine)
        ]
        behind_nat = [machine.name for machine in unreachable if machine.nat and is_specified(machine, "nat")]
        names = [machine.name for machine in unreachable]
        evidence = "private addresses, and no link is `routed`"
        if behind_nat:
            evidence = f"nat true on {join_names(behind_nat)}"
        yield report(
            "error" if behind_nat else "warning",
            (site_a.name, site_b.name, *names),
            f"{site_a.name} and {site_b.name} cannot form one cluster: without an overlay, the other site cannot reach "
            f"{join_names(names)}",
            "API server, kubelet and pod traffic needs every node to reach every other node. Private addresses are "
            "not routed between sites" + (", and NAT blocks inbound connections." if behind_nat else "."),
            f"overlay: not set; {evidence}",
            fix="Enable KubeSpan and its discovery service: add `overlay: {discovery: discovery}` and `discovery: {}`. "
            "For a VPN, peering or leased line, set `routed: true` on the link, and admit the other site in "
            "the firewalls.",
        )


@review_rule(
    "underlay-mtu-too-small", sources=["https://docs.siderolabs.com/talos/v1.13/networking/kubespan"]
)
def check_underlay_mtu_too_small(topology: Topology) -> Iterator[Finding]:
    """Flag links whose MTU is too small for the tunnel's packets."""
    overlay = topology.overlay
    if overlay is None:
        return
    for link in topology.links:
        if link.mtu < overlay.mtu + WIREGUARD_OVERHEAD_BYTES:
            yield report_warning(
                (link.name, overlay.name),
                f"tunnel packets of up to {overlay.mtu + WIREGUARD_OVERHEAD_BYTES} "
                f"bytes exceed the MTU of {link.name} ({link.mtu})"
                + (
                    ""
                    if exceeds_mtu(topology, link)
                    else " if the tunnel uses IPv6; other results assume IPv4"
                ),
                "WireGuard adds up to 80 bytes. Oversized packets are fragmented or lost, so connections hang on "
                "their first large packet, such as a TLS certificate or a snapshot.",
                f"link {link.name}: mtu {link.mtu}; overlay {overlay.name}: mtu {overlay.mtu}",
                f"Set overlay mtu to {link.mtu - WIREGUARD_OVERHEAD_BYTES}"
                + (
                    " - but KubeSpan needs at least 1280, so raise the link's MTU."
                    if link.mtu - WIREGUARD_OVERHEAD_BYTES < 1280
                    else "."
                ),
                edit=set_fields(overlay, mtu=link.mtu - WIREGUARD_OVERHEAD_BYTES),
            ).downgrade_if_assumed((link, "mtu"))
