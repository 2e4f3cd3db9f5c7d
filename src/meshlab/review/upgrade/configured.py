"""What machines are configured with beside the model, as far as an import kept it in `left-out`."""

from __future__ import annotations

import re

from meshlab.model.topology import Topology
from meshlab.review.interface import names
from meshlab.review.upgrade.interface import Concern

_KEPT = re.compile(r"(?P<place>\S.*?:\d+): (?P<path>[\w.-]+)")
"""``controlplane.yaml:12: cluster.etcd.extraArgs.quota-backend-bytes``, as `exchange.files.document` writes it."""


def configured(topology: Topology, *paths: str) -> Concern | None:
    """Gives the machines that one of these settings is for, and where it stands; a path may end in ``*``.

    What is below `machine` may be every machine's, what is below `cluster` is the control plane's.
    """
    known = re.compile("|".join(re.escape(path).replace(r"\*", r"[\w-]+") for path in paths))
    found = {
        f"{kept['path']} at {kept['place']}": kept["path"]
        for kept in map(_KEPT.match, topology.left_out)
        if kept and known.fullmatch(kept["path"])
    }
    if not found:
        return None
    everywhere = any(path.startswith("machine.") for path in found.values())
    machines = topology.machines if everywhere else topology.control_plane
    return Concern(tuple(machine.name for machine in machines), names(list(found)))
