"""A topology as a Mermaid flowchart that `import_design` reads back."""

from meshlab.importers.mermaid import Edge, Flowchart, Node, Subgraph, write
from meshlab.model.components import Machine, MachineGroup, Site
from meshlab.model.profiles import CHAINS, PROFILES
from meshlab.model.topology import Topology

_POD_LABELS = {
    name: f"{profile.title}-node pod" if name in CHAINS else profile.title
    for name, profile in PROFILES.items()
}


def to_mermaid(topology: Topology) -> str:
    """Render sites and groups as subgraphs, and machines as nodes that list their workloads.

    Links are dotted and labelled with their latency. A group that spans sites is omitted because subgraphs
    cannot overlap.
    """
    return write(build_flowchart(topology))


def build_flowchart(topology: Topology) -> Flowchart:
    """Return the flowchart that `to_mermaid` renders."""
    nodes = []
    if topology.orchestrator:
        hosted = "SaaS" if topology.orchestrator.hosted == "saas" else "Self-hosted"
        label = f"{hosted} Omni\n({topology.orchestrator.endpoint})".replace("\n()", "")
        nodes.append(Node(topology.orchestrator.name, label))
    if topology.overlay:
        overlay_label = (
            f"/{topology.overlay.claimed_prefix} overlay" if topology.overlay.claimed_prefix else "overlay"
        )
        nodes.append(Node(topology.overlay.name, f"KubeSpan {overlay_label} (WireGuard)"))
    if topology.discovery:
        nodes.append(Node(topology.discovery.name, f"Discovery service\n({topology.discovery.endpoint})"))
    subgraphs = [Subgraph(site.name, _site_label(site)) for site in topology.sites]
    parents: dict[str, str] = {}
    for group in topology.get_components(MachineGroup):
        sites = {topology.machine(name).site for name in group.machines}
        if len(sites) == 1 and not set(group.machines) & set(parents):
            kind = "Auto Scaling group" if group.technology == "autoscaling-group" else "pool"
            subgraphs.append(Subgraph(group.name, f"{group.name} ({kind})", next(iter(sites))))
            parents.update(dict.fromkeys(group.machines, group.name))
    for machine in topology.machines:
        nodes.append(
            Node(machine.name, _machine_label(topology, machine), parents.get(machine.name, machine.site))
        )
    return Flowchart("TD", tuple(nodes), tuple(subgraphs), tuple(_edges(topology, nodes, subgraphs)))


def _edges(topology: Topology, nodes: list[Node], subgraphs: list[Subgraph]) -> list[Edge]:
    visible_ids = {n.id for n in nodes} | {s.id for s in subgraphs}
    edges = [
        Edge(edge.source, edge.target, edge.label, edge.both)
        for edge in topology.drawn
        if {edge.source, edge.target} <= visible_ids
    ]
    for link in topology.links:
        if link.a != link.b and {link.a, link.b} <= visible_ids:
            edges.append(
                Edge(link.a, link.b, f"link {link.latency.quantile(0.5) * 1000:.4g} ms", dotted=True)
            )
    return edges


def _site_label(site: Site) -> str:
    if site.place == "datacentre":
        return f"{site.name} (data centre)"
    provider = "AWS" if site.place == "aws-region" else site.provider
    return f"{provider} Cloud\n({site.region or site.name})".lstrip()


def _machine_label(topology: Topology, machine: Machine) -> str:
    lines = [f"{machine.name} (EC2 {machine.zone})" if machine.zone else f"{machine.name} (Talos)"]
    if any(machine.name in s.members for s in topology.services if s.role == "api"):
        lines.append("• kube-api-server")
    lines += ["• etcd" for g in topology.raft_groups if g.engine == "etcd" and machine.name in g.voters]
    lines += [f"• {_POD_LABELS[w.role]}" for w in topology.workloads if machine.name in w.machines]
    return "\n".join(lines)
