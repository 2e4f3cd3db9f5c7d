"""Several clusters in one drawing: a spec has one, so the first is taken and the others are left out by name."""

from __future__ import annotations

import re
from collections.abc import Mapping

from meshlab.importers.diagrams.kinds import CLUSTER
from meshlab.importers.diagrams.names import SOFTWARE, Named, role_of
from meshlab.importers.diagrams.tree import Tree
from meshlab.importers.mermaid import Subgraph

_OWN = re.compile(r"\bclusters?\b", re.IGNORECASE)
_ENVIRONMENT = re.compile(
    r"\W*(?:pre-?)?(?:prod(?:uction)?|stag(?:e|ing)|dev(?:elopment)?|test(?:ing)?|qa|uat|sandbox|management|mgmt|dr)"
    r"(?:\s+environment)?\b(?:\W.*)?",
    re.IGNORECASE | re.DOTALL,
)


def clusters(tree: Tree, hosts: Mapping[str, Named]) -> tuple[Subgraph, ...]:
    """Gives the frames that are a cluster each, in the order of the drawing; nothing where there is one at most.

    Such a frame is called a cluster or an environment and has a control plane. One that is called a cluster may also
    have machines of which nothing tells the role; one that has only workers is a part of another.
    """
    found = [frame for frame in tree.chart.subgraphs if _is_one(frame, tree, hosts)]
    outer = {around.id for frame in found for around in tree.around(frame)}
    apart = sorted((frame for frame in found if frame.id not in outer), key=lambda frame: frame.line)
    return tuple(apart) if len(apart) > 1 else ()


def _is_one(frame: Subgraph, tree: Tree, hosts: Mapping[str, Named]) -> bool:
    if role_of(frame.label) or {frame.id, *(around.id for around in tree.around(frame))} & hosts.keys():
        return False
    roles = set()
    for box in tree.within(frame):
        if box.id in hosts:
            around = [found for one in tree.around(box) if (found := role_of(one.label))]
            roles.add(hosts[box.id].role or next(iter(around), ""))
    if "control-plane" in roles:
        return bool(CLUSTER.search(frame.label) or _ENVIRONMENT.fullmatch(frame.label))
    return "" in roles and bool(_OWN.search(frame.label)) and not SOFTWARE.search(frame.label)
