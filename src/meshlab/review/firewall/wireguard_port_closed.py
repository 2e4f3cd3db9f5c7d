"""Without UDP 51820 let in on one side of each pair, there is no mesh."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.components import Firewall
from meshlab.model.topology import Topology
from meshlab.review.firewall.ingress import GUIDE, is_everybody, opens, unwalled, walls_around
from meshlab.review.interface import Finding, names

SOURCES = ("https://docs.siderolabs.com/talos/v1.13/networking/kubespan",)


def look(topology: Topology) -> Iterator[Finding]:
    overlay = topology.overlay
    if overlay is None:
        return
    port = overlay.port
    why = (
        f"Unless the control plane allows UDP {port} (WireGuard), workers behind NAT cannot join or run pods."
    )
    unguarded = unwalled(topology)
    if unguarded:
        yield Finding(
            "wireguard-port-closed",
            "warning",
            (overlay.name, *unguarded),
            f"no inbound rules are specified for {names(unguarded)}, so UDP {port} may be closed",
            why,
            "no `firewalls` entry lists these machines; a new AWS security group denies all inbound traffic",
            f"Allow UDP {port} from all peer addresses. {GUIDE} incorrectly lists TCP.",
        )
    walls = {w.name: w for m in topology.control_plane for w in walls_around(topology, m)}
    for wall in walls.values():
        yield from _wireguard_at(topology, wall, port, why)


def _wireguard_at(topology: Topology, wall: Firewall, port: int, why: str) -> Iterator[Finding]:
    rules = [rule for rule in wall.rules if opens(rule, "udp", port)]
    mistaken = [rule for rule in wall.rules if opens(rule, "tcp", port) and rule.ports[0] == rule.ports[1]]
    sources = {source for rule in rules for source in rule.sources}
    inside = {topology.machine(name).site for name in wall.machines}
    hidden = [m.name for m in topology.machines if m.site not in inside and m.nat]
    name = (wall.name, *wall.machines)
    if not rules:
        yield Finding(
            "wireguard-port-closed",
            "error",
            name,
            f"{wall.name} blocks inbound UDP {port}"
            + (" (it allows TCP, but WireGuard uses UDP)" if mistaken else ""),
            why,
            f"firewalls {wall.name}: no udp rule for {port}"
            + (f"; tcp {port} is allowed" if mistaken else ""),
            f"Add the firewall rule {{protocol: udp, ports: {port}, sources: [0.0.0.0/0]}}.",
        )
    elif hidden and not any(is_everybody(source) for source in sources):
        yield Finding(
            "wireguard-port-closed",
            "warning",
            (*name, *hidden),
            f"{wall.name} allows UDP {port} only from {names(sorted(sources))}, but {names(hidden)} are behind NAT",
            f"{why} Their traffic arrives from the NAT's public address.",
            f"firewalls {wall.name}: udp {port}; machines {names(hidden)}: nat true",
            "Allow the NAT's public address if it is static, otherwise 0.0.0.0/0; WireGuard ignores unknown peers.",
        )
    else:
        yield Finding(
            "wireguard-port-closed",
            "info",
            name,
            f"checked: UDP {port} is open on {names(wall.machines)}",
            why,
            f"firewalls {wall.name}: udp {port} from {names(sorted(sources))}",
            f"No action needed. {GUIDE} opens {port} as TCP; copying that rule would block KubeSpan (UDP).",
        )
