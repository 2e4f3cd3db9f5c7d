"""Which boxes and frames of a drawing are machines, and how these are called."""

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
"""Servers that people have on machines of their own, with a size, beside a cluster."""
_AROUND = ("hypervisor", "bastion")
"""Machines that are none of the cluster, unless their names tell a role in it."""


def hosts(tree: Tree, said_as: Mapping[str, str]) -> dict[str, Named]:
    """Gives what machines each box or frame stands for, by its id.

    Boxes whose names tell first; then frames that are named like a machine and hold none (what is in them runs on
    it), and those in a row with them that have a host's name in brackets; then boxes beside machines that have a host's
    name or a machine's size; last a frame of "worker nodes" that shows none of them. `said_as` is what a user says that
    boxes are, by their ids: it comes before all others.
    """
    roles, pointed_at = told_by_arrows(tree)
    found: dict[str, Named] = {}
    for node in tree.chart.nodes:
        named = _said(node, said_as) if node.id in said_as else pointed_at.get(node.id) or _by_name(node)
        if named and node.id not in said_as and _is_within_machine(node, tree):
            continue
        if named:
            found[node.id] = named
    for frame in sorted(tree.chart.subgraphs, key=lambda frame: -len(tree.around(frame))):
        inside = [box for box in tree.within(frame) if box.id in found]
        named = _said(frame, said_as) if frame.id in said_as else _frame_named(frame, tree)
        if named and not inside:
            found[frame.id] = named
    row = {frame.parent for frame in tree.chart.subgraphs if frame.id in found}
    for frame in tree.chart.subgraphs:
        host = re.search(r"\(([a-z][\w.-]*\d)\)\s*$", frame.label, re.IGNORECASE)
        if (
            host
            and frame.parent in row
            and frame.id not in found
            and host_like(host[1])
            and tree.within(frame)
        ):
            found[frame.id] = Named((host_like(host[1]),), "")
    in_frames = {box.id for frame in tree.chart.subgraphs if frame.id in found for box in tree.within(frame)}
    beside = {box.parent for box in tree.boxes if box.id in found}
    for node in tree.chart.nodes:
        if node.id in {*found, *said_as, *in_frames, *roles} or kind_of(node):
            continue
        in_cluster = any(_CLUSTER.search(frame.label) for frame in tree.around(node))
        named = _by_look(node, node.parent in beside, in_cluster)
        if named and any(named.names == other.names for other in found.values()):
            named = replace(named, names=(_apart(node, named.names[0], tree),))
        if named:
            found[node.id] = named
    if not any(named.role == "worker" for named in found.values()):
        found |= _without_machines(tree, {*found, *said_as})
    return {id_: named for id_, named in found.items() if id_ not in in_frames}


def _is_within_machine(node: Node, tree: Tree) -> bool:
    """Whether a box is a machine by its id alone, says that it is software, and stands in a frame that is a machine."""
    software = machines_named(node.label) is None and SOFTWARE.search(node.label)
    return bool(software) and any(machines_named(frame.label) for frame in tree.around(node))


def _apart(node: Node, name: str, tree: Tree) -> str:
    """A name for a machine that is called as another one: by its id, else by the frame that it is in."""
    frame = next(iter(tree.around(node)), None)
    return host_like(node.id) or (f"{slug(frame.id)}-{name}" if frame else f"{name}-{node.line}")


def _without_machines(tree: Tree, taken: set[str]) -> dict[str, Named]:
    """Frames that are called "worker nodes" and show what runs there, but no machine."""
    found = {}
    for frame in tree.chart.subgraphs:
        plain = unnumbered(frame.label)
        inside = {box.id for box in tree.within(frame)}
        around = {box.id for box in tree.around(frame)}
        if plain and plain.role == "worker" and inside and not taken & {frame.id, *inside, *around}:
            found[frame.id] = plain
    return found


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
    """Whether a box is a machine on which a load balancer runs, and none itself: its title tells a role alone."""
    title = replace(box, id="", label=box.label.split("\n", 1)[0])
    return named is not None and bool(named.role) and kind_of(title) != "load-balancer"


def _frame_named(frame: Subgraph, tree: Tree) -> Named | None:
    """A frame that is named like a machine, or in which the software of one is drawn."""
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
    """Whether a label is the name of a host that has a role: "k3s-master"."""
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
    told = _SIZES | {"address"} if in_cluster else _SIZES
    if name and (beside_machines or told & machine_facts(node.label).keys()):
        return Named((name,), "")
    if _BESIDE.search(node.label.split("\n", 1)[0]) or not _is_sized(node):
        return None
    return Named((host_like(node.id) or node.id.lower(),), "")


def _is_sized(node: Node) -> bool:
    return bool({"cores", "instance_type"} & machine_facts(node.label).keys())
