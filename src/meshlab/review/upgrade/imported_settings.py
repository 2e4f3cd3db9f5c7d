"""Look up Talos machine configuration settings that meshlab does not model, for the upgrade review.

When a cluster is imported, such settings are recorded in the `left-out` list of its spec.
"""

import re
from collections.abc import Callable

from meshlab.model.topology import Topology
from meshlab.review.interface import join_names
from meshlab.review.upgrade.interface import ChangeImpact

ETCD_ARGUMENTS = "cluster.etcd.extraArgs."
_LEFT_OUT_PATTERN = re.compile(r"(?P<place>\S.*?:\d+): (?P<path>[\w.-]+)")
"""Matches importer entries such as ``controlplane.yaml:12: cluster.etcd.extraArgs.quota-backend-bytes``."""


def find_settings(topology: Topology, *paths: str) -> ChangeImpact | None:
    """Return the machines that use any of these settings, with file and line as evidence.

    A path may end in ``*``. Settings under `machine` may affect every machine; the rest affect the control plane.
    """
    path_pattern = re.compile("|".join(re.escape(path).replace(r"\*", r"[\w-]+") for path in paths))
    settings = {
        f"{match['path']} at {match['place']}": match["path"]
        for match in map(_LEFT_OUT_PATTERN.match, topology.left_out)
        if match and path_pattern.fullmatch(match["path"])
    }
    if not settings:
        return None
    affects_all = any(path.startswith("machine.") for path in settings.values())
    machines = topology.machines if affects_all else topology.control_plane
    return ChangeImpact(tuple(machine.name for machine in machines), join_names(list(settings)))


def match_settings(*paths: str, below: str = "") -> Callable[[Topology], ChangeImpact | None]:
    """Return a check for `find_settings`. `below` precedes each path."""
    return lambda topology: find_settings(topology, *(below + path for path in paths))
