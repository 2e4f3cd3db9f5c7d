"""Decide which boxes of a diagram are machines, and name them."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import replace

from meshlab.importers.diagrams.facts import machine_facts
from meshlab.importers.diagrams.kinds import NODE_SOFTWARE, OF_EVERY_NODE, kind_of
from meshlab.importers.diagrams.names import (
    SOFTWARE,
    Named,
    Role,
    host_like,
    machines_named,
    slug,
    unnumbered,
    with_role,
)
from meshlab.importers.diagrams.roles import told_by_arrows
from meshlab.importers.diagrams.tree import Box, Tree
from meshlab.importers.mermaid import Node, Subgraph

_ROLES: dict[str, Role] = {"control-plane": "control-plane", "worker": "worker"}
_SIZES = {"cores", "memory", "instance_type"}
_CLUSTER = re.compile(r"\b(?:kubernetes|k8s|k3s|rke2?|microk8s|talos)\b", re.IGNORECASE)
_BESIDE = re.compile(
    r"nginx|haproxy|squid|\bproxy\b|jenkins|gitlab|postgres|mysql|mongo|redis|kafka|\bnat\b", re.IGNORECASE
)
"""Software that often runs on dedicated machines outside the cluster."""
_AROUND = ("hypervisor", "bastion")
"""Machines that are not cluster nodes unless their name includes a role."""


def hosts(tree: Tree, said_as: Mapping[str, str]) -> dict[str, Named]:
    """Return the machines that each box represents, by box id.

    The user's `kind_overrides` take precedence. The other rules apply in this order:

    1. Nodes with a machine name.
    2. Frames with a machine name and no machine inside. Their contents run on that machine.
    3. Siblings of those frames with a hostname in parentheses.
    4. Nodes with a machine size, or with a hostname and machines as siblings.
    5. A "worker nodes" frame that shows no machines.
    """
    roles, pointed_at = told_by_arrows(tree)
    machines: dict[str, Named] = {}
    for node in tree.chart.nodes:
        named = _said(node, said_as) if node.id in said_as else pointed_at.get(node.id) or _by_name(node)
        if named and node.id not in said_as and _is_within_machine(node, tree):
            continue
        if named:
            machines[node.id] = named
    for frame in sorted(tree.chart.subgraphs, key=lambda frame: -len(tree.around(frame))):
        inside = [box for box in tree.within(frame) if box.id in machines]
        named = _said(frame, said_as) if frame.id in said_as else _frame_named(frame, tree)
        if named and not inside:
            machines[frame.id] = named
    row = {frame.parent for frame in tree.chart.subgraphs if frame.id in machines}
    for frame in tree.chart.subgraphs:
        host = re.search(r"\(([a-z][\w.-]*\d)\)\s*$", frame.label, re.IGNORECASE)
        if (
            host
            and frame.parent in row
            and frame.id not in machines
            and host_like(host[1])
            and tree.within(frame)
        ):
            machines[frame.id] = Named((host_like(host[1]),), "")
    in_frames = {
        box.id for frame in tree.chart.subgraphs if frame.id in machines for box in tree.within(frame)
    }
    machine_parents = {box.parent for box in tree.boxes if box.id in machines}
    for node in tree.chart.nodes:
        if node.id in {*machines, *said_as, *in_frames, *roles} or kind_of(node):
            continue
        in_cluster = any(_CLUSTER.search(frame.label) for frame in tree.around(node))
        named = _by_look(node, node.parent in machine_parents, in_cluster)
        if named and any(named.names == other.names for other in machines.values()):
            named = replace(named, names=(_apart(node, named.names[0], tree),))
        if named:
            machines[node.id] = named
    if not any(named.role == "worker" for named in machines.values()):
        machines |= _without_machines(tree, {*machines, *said_as})
    return {id_: named for id_, named in machines.items() if id_ not in in_frames}


def _is_within_machine(node: Node, tree: Tree) -> bool:
    """Return whether a node is labelled as software inside a machine's frame, even if its id suggests a machine."""
    software = machines_named(node.label) is None and SOFTWARE.search(node.label)
    return bool(software) and any(machines_named(frame.label) for frame in tree.around(node))


def _apart(node: Node, name: str, tree: Tree) -> str:
    """Make a duplicate machine name unique using the node's id or enclosing frame."""
    frame = next(iter(tree.around(node)), None)
    return host_like(node.id) or (f"{slug(frame.id)}-{name}" if frame else f"{name}-{node.line}")


def _without_machines(tree: Tree, taken: set[str]) -> dict[str, Named]:
    """Return frames titled like "worker nodes" that show workloads but no machines."""
    machines = {}
    for frame in tree.chart.subgraphs:
        plain = unnumbered(frame.label)
        inside = {box.id for box in tree.within(frame)}
        ancestors = {box.id for box in tree.around(frame)}
        if plain and plain.role == "worker" and inside and not taken & {frame.id, *inside, *ancestors}:
            machines[frame.id] = plain
    return machines


def _said(box: Box, said_as: Mapping[str, str]) -> Named | None:
    kind = said_as[box.id]
    if kind not in _ROLES:
        return None
    named = machines_named(box.label) or unnumbered(box.label) or machines_named(box.id)
    names = named.names if named else (host_like(box.label) or host_like(box.id) or box.id.lower(),)
    return Named(names, _ROLES[kind])


def _by_name(box: Box) -> Named | None:
    kind = kind_of(box)
    named = machines_named(box.label)
    if kind in ("omni", "managed") or (kind == "load-balancer" and not _runs_one(box, named)):
        return None
    named = named or (with_role(box.label) if kind not in _AROUND else None) or machines_named(box.id)
    return None if named and not named.role and kind in _AROUND else named


def _runs_one(box: Box, named: Named | None) -> bool:
    """Return whether a box is a machine that runs a load balancer, judging by the role in its title."""
    title = replace(box, id="", label=box.label.split("\n", 1)[0])
    return named is not None and bool(named.role) and kind_of(title) != "load-balancer"


def _frame_named(frame: Subgraph, tree: Tree) -> Named | None:
    """Match a frame that has a machine name or contains node software."""
    if kind_of(frame) == "managed":
        return None
    inside = [box.label for box in tree.within(frame) if isinstance(box, Node)]
    named = machines_named(frame.label) or with_role(frame.label)
    if named and (inside or not named.counted) and (named.role or kind_of(frame) not in _AROUND):
        return named
    if any(map(_is_master_or_worker, inside)):
        return None
    if any(OF_EVERY_NODE.search(label) for label in inside) and (plain := unnumbered(frame.label)):
        return plain
    host = frame.label.strip().lower()
    is_host = re.fullmatch(r"[a-z][a-z0-9.-]*", host) and any(NODE_SOFTWARE.search(label) for label in inside)
    return Named((host,), "") if is_host else None


def _is_master_or_worker(label: str) -> bool:
    """Return whether a label is a hostname with a role, such as "k3s-master"."""
    plain = unnumbered(label)
    return (
        plain is not None
        and bool(plain.role)
        and re.fullmatch(r"[\w.-]+", label.split("\n", 1)[0]) is not None
    )


def _by_look(node: Node, beside_machines: bool, in_cluster: bool) -> Named | None:
    plain = unnumbered(node.label)
    if plain:
        return plain
    name = host_like(node.label)
    evidence_fields = _SIZES | {"address"} if in_cluster else _SIZES
    if name and (beside_machines or evidence_fields & machine_facts(node.label).keys()):
        return Named((name,), "")
    if _BESIDE.search(node.label.split("\n", 1)[0]) or not _is_sized(node):
        return None
    return Named((host_like(node.id) or node.id.lower(),), "")


def _is_sized(node: Node) -> bool:
    return bool({"cores", "instance_type"} & machine_facts(node.label).keys())
