"""Decide which boxes of an imported diagram are machines, and name them.

A frame is a subgraph of the diagram, and a box is a node or a subgraph.
"""

import re
from collections.abc import Mapping
from dataclasses import replace

from meshlab.importers.diagrams.kinds import NODE_SOFTWARE, SYSTEM_SOFTWARE, classify_box
from meshlab.importers.diagrams.label_fields import find_addresses, parse_machine_fields
from meshlab.importers.diagrams.names import (
    SOFTWARE,
    MachineNames,
    Role,
    parse_hostname,
    parse_machine_names,
    parse_name_with_role,
    parse_unnumbered_name,
    slug,
)
from meshlab.importers.diagrams.tree import Box, DiagramTree
from meshlab.importers.mermaid import Node, Subgraph

_ROLES: dict[str, Role] = {"control-plane": "control-plane", "worker": "worker"}
_SIZES = {"cores", "memory", "instance_type"}
_CLUSTER = re.compile(r"\b(?:kubernetes|k8s|k3s|rke2?|microk8s|talos)\b", re.IGNORECASE)
_EXTERNAL_SOFTWARE = re.compile(
    r"nginx|haproxy|squid|\bproxy\b|jenkins|gitlab|postgres|mysql|mongo|redis|kafka|\bnat\b", re.IGNORECASE
)
"""Software that often runs on dedicated machines outside the cluster."""
_EXTERNAL_KINDS = ("hypervisor", "bastion")
"""Machines that are not cluster nodes unless their name includes a role."""


def find_hosts(tree: DiagramTree, kind_overrides: Mapping[str, str]) -> dict[str, MachineNames]:
    """Return the machines that each box represents, by box id.

    The user's `kind_overrides` take precedence. The other rules apply in this order:

    1. Nodes with a machine name.
    2. Frames with a machine name and no machine inside. Their contents run on that machine.
    3. Siblings of those frames with a hostname in parentheses.
    4. Nodes with a machine size, or with a hostname and machines as siblings.
    5. A "worker nodes" frame that shows no machines.
    """
    roles, machines_by_arrow = find_role_boxes(tree)
    machines: dict[str, MachineNames] = {}
    for node in tree.chart.nodes:
        if node.id in kind_overrides:
            machine_names = _match_override(node, kind_overrides[node.id])
        elif _is_within_machine(node, tree):
            continue
        else:
            machine_names = machines_by_arrow.get(node.id) or _match_name(node)
        if machine_names:
            machines[node.id] = machine_names
    for frame in sorted(tree.chart.subgraphs, key=lambda frame: -len(tree.ancestors(frame))):
        contents = [box for box in tree.descendants(frame) if box.id in machines]
        kind = kind_overrides.get(frame.id)
        machine_names = _match_frame(frame, tree) if kind is None else _match_override(frame, kind)
        if machine_names and not contents:
            machines[frame.id] = machine_names
    frame_parents = {frame.parent for frame in tree.chart.subgraphs if frame.id in machines}
    for frame in tree.chart.subgraphs:
        match = re.search(r"\(([a-z][\w.-]*\d)\)\s*$", frame.label, re.IGNORECASE)
        hostname = parse_hostname(match[1]) if match else ""
        if hostname and frame.parent in frame_parents and tree.descendants(frame):
            machines.setdefault(frame.id, MachineNames((hostname,), ""))
    nested_ids = {
        box.id for frame in tree.chart.subgraphs if frame.id in machines for box in tree.descendants(frame)
    }
    machine_parents = {box.parent for box in tree.boxes if box.id in machines}
    for node in tree.chart.nodes:
        if node.id in {*machines, *kind_overrides, *nested_ids, *roles} or classify_box(node):
            continue
        in_cluster = any(_CLUSTER.search(frame.label) for frame in tree.ancestors(node))
        machine_names = _match_heuristically(node, node.parent in machine_parents, in_cluster)
        if machine_names and any(machine_names.names == other.names for other in machines.values()):
            machine_names = replace(
                machine_names, names=(_disambiguate_name(node, machine_names.names[0], tree),)
            )
        if machine_names:
            machines[node.id] = machine_names
    if not any(machine_names.role == "worker" for machine_names in machines.values()):
        machines |= _find_worker_frames(tree, {*machines, *kind_overrides})
    return {id_: machine_names for id_, machine_names in machines.items() if id_ not in nested_ids}


def _is_within_machine(node: Node, tree: DiagramTree) -> bool:
    """Return whether a node is labelled as software inside a machine's frame, even if its id suggests a machine."""
    software = parse_machine_names(node.label) is None and SOFTWARE.search(node.label)
    return bool(software) and any(parse_machine_names(frame.label) for frame in tree.ancestors(node))


def _disambiguate_name(node: Node, name: str, tree: DiagramTree) -> str:
    """Make a duplicate machine name unique using the node's id or enclosing frame."""
    frame = next(iter(tree.ancestors(node)), None)
    return parse_hostname(node.id) or (f"{slug(frame.id)}-{name}" if frame else f"{name}-{node.line}")


def _find_worker_frames(tree: DiagramTree, classified_ids: set[str]) -> dict[str, MachineNames]:
    """Return frames titled like "worker nodes" that show workloads but no machines."""
    machines = {}
    for frame in tree.chart.subgraphs:
        unnumbered_name = parse_unnumbered_name(frame.label)
        related_ids = tree.find_ids_within(frame) | {box.id for box in tree.ancestors(frame)}
        is_unused = tree.descendants(frame) and not classified_ids & related_ids
        if unnumbered_name and unnumbered_name.role == "worker" and is_unused:
            machines[frame.id] = unnumbered_name
    return machines


def _match_override(box: Box, kind: str) -> MachineNames | None:
    if kind not in _ROLES:
        return None
    machine_names = (
        parse_machine_names(box.label) or parse_unnumbered_name(box.label) or parse_machine_names(box.id)
    )
    name = parse_hostname(box.label) or parse_hostname(box.id) or box.id.lower()
    return MachineNames(machine_names.names if machine_names else (name,), _ROLES[kind])


def _match_name(box: Box) -> MachineNames | None:
    kind = classify_box(box)
    machine_names = parse_machine_names(box.label)
    if kind in ("omni", "managed") or (
        kind == "load-balancer" and not _hosts_load_balancer(box, machine_names)
    ):
        return None
    machine_names = (
        machine_names
        or (parse_name_with_role(box.label) if kind not in _EXTERNAL_KINDS else None)
        or parse_machine_names(box.id)
    )
    return None if machine_names and not machine_names.role and kind in _EXTERNAL_KINDS else machine_names


def _hosts_load_balancer(box: Box, machine_names: MachineNames | None) -> bool:
    """Return whether a box is a machine that runs a load balancer, according to the role in its title."""
    title = replace(box, id="", label=box.label.split("\n", 1)[0])
    return machine_names is not None and bool(machine_names.role) and classify_box(title) != "load-balancer"


def _match_frame(frame: Subgraph, tree: DiagramTree) -> MachineNames | None:
    """Match a frame that has a machine name or contains node software."""
    if classify_box(frame) == "managed":
        return None
    contents = [box.label for box in tree.descendants(frame) if isinstance(box, Node)]
    machine_names = parse_machine_names(frame.label) or parse_name_with_role(frame.label)
    if (
        machine_names
        and (contents or not machine_names.from_count)
        and (machine_names.role or classify_box(frame) not in _EXTERNAL_KINDS)
    ):
        return machine_names
    if any(map(_is_master_or_worker, contents)):
        return None
    if any(SYSTEM_SOFTWARE.search(label) for label in contents) and (
        unnumbered_name := parse_unnumbered_name(frame.label)
    ):
        return unnumbered_name
    host = frame.label.strip().lower()
    is_host = re.fullmatch(r"[a-z][a-z0-9.-]*", host) and any(
        NODE_SOFTWARE.search(label) for label in contents
    )
    return MachineNames((host,), "") if is_host else None


def _is_master_or_worker(label: str) -> bool:
    """Return whether a label is a hostname with a role, such as "k3s-master"."""
    unnumbered_name = parse_unnumbered_name(label)
    return bool(
        unnumbered_name and unnumbered_name.role and re.fullmatch(r"[\w.-]+", label.split("\n", 1)[0])
    )


def _match_heuristically(node: Node, has_machine_siblings: bool, in_cluster: bool) -> MachineNames | None:
    unnumbered_name = parse_unnumbered_name(node.label)
    if unnumbered_name:
        return unnumbered_name
    name = parse_hostname(node.label)
    evidence_fields = _SIZES | {"address"} if in_cluster else _SIZES
    if name and (has_machine_siblings or evidence_fields & parse_machine_fields(node.label).keys()):
        return MachineNames((name,), "")
    if _EXTERNAL_SOFTWARE.search(node.label.split("\n", 1)[0]) or not _is_sized(node):
        return None
    return MachineNames((parse_hostname(node.id) or node.id.lower(),), "")


def _is_sized(node: Node) -> bool:
    return bool({"cores", "instance_type"} & parse_machine_fields(node.label).keys())


def find_role_boxes(tree: DiagramTree) -> tuple[frozenset[str], Mapping[str, MachineNames]]:
    """Return the ids of the role boxes, and the hosts they point to by id.

    Both roles must be drawn this way. A lone "master node" with arrows to hosts is itself a machine.
    """
    nodes = {node.id: node for node in tree.chart.nodes}
    roles: dict[str, Role] = {}
    hosts: dict[str, MachineNames] = {}
    for node in tree.chart.nodes:
        role_label = parse_unnumbered_name(node.label)
        if role_label is None or not role_label.role:
            continue
        targets = [
            nodes[edge.target] for edge in tree.chart.edges if edge.source == node.id and edge.target in nodes
        ]
        for target in targets:
            if name := _host(target):
                roles[node.id] = role_label.role
                hosts[target.id] = MachineNames((name,), role_label.role)
    return (frozenset(roles), hosts) if len(set(roles.values())) == 2 else (frozenset(), {})


def _host(node: Node) -> str:
    """Return the hostname of a one-word box that has an address or ends in a digit."""
    if parse_machine_names(node.label) or parse_unnumbered_name(node.label):
        return ""
    word = node.label.split("\n", 1)[0].strip()
    return parse_hostname(node.label) or (
        slug(word) if find_addresses(node.label) and " " not in word else ""
    )
