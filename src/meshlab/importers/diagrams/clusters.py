"""Detect several clusters in one diagram. A spec holds one cluster, so only the first is imported.

A frame is a subgraph of the diagram, and a box is a node or a subgraph.
"""

import re
from collections.abc import Mapping

from meshlab.importers.diagrams.kinds import CLUSTER
from meshlab.importers.diagrams.names import SOFTWARE, MachineNames, detect_role
from meshlab.importers.diagrams.tree import DiagramTree
from meshlab.importers.mermaid import Subgraph

_CLUSTER_WORD = re.compile(r"\bclusters?\b", re.IGNORECASE)
_ENVIRONMENT = re.compile(
    r"\W*(?:pre-?)?(?:prod(?:uction)?|stag(?:e|ing)|dev(?:elopment)?|test(?:ing)?|qa|uat|sandbox|management|mgmt|dr)"
    r"(?:\s+environment)?\b(?:\W.*)?",
    re.IGNORECASE | re.DOTALL,
)


def find_cluster_frames(tree: DiagramTree, hosts: Mapping[str, MachineNames]) -> tuple[Subgraph, ...]:
    """Return the frames that are separate clusters, in source order. Empty unless there are at least two.

    A frame qualifies if it is titled as a cluster or environment and has a control plane. A frame titled
    "cluster" also qualifies with machines of unknown role, but not with workers alone.
    """
    candidates = [frame for frame in tree.chart.subgraphs if _is_cluster(frame, tree, hosts)]
    outer = {ancestor.id for frame in candidates for ancestor in tree.ancestors(frame)}
    innermost = sorted((frame for frame in candidates if frame.id not in outer), key=lambda frame: frame.line)
    return tuple(innermost) if len(innermost) > 1 else ()


def _is_cluster(frame: Subgraph, tree: DiagramTree, hosts: Mapping[str, MachineNames]) -> bool:
    if (
        detect_role(frame.label)
        or {frame.id, *(ancestor.id for ancestor in tree.ancestors(frame))} & hosts.keys()
    ):
        return False
    roles = set()
    for box in tree.descendants(frame):
        if box.id in hosts:
            inherited_roles = [
                role for ancestor in tree.ancestors(box) if (role := detect_role(ancestor.label))
            ]
            roles.add(hosts[box.id].role or next(iter(inherited_roles), ""))
    if "control-plane" in roles:
        return bool(CLUSTER.search(frame.label) or _ENVIRONMENT.fullmatch(frame.label))
    return "" in roles and bool(_CLUSTER_WORD.search(frame.label)) and not SOFTWARE.search(frame.label)
