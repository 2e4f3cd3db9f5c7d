"""The cluster as the evidence names it, for an incident that nobody gave a design for."""

from __future__ import annotations

import re
from dataclasses import replace

from meshlab.incident.parse.names import Names, is_address
from meshlab.model import Topology
from meshlab.model.components import Machine
from meshlab.model.exchange.complete import complete
from meshlab.model.exchange.stated import Part, Stated
from meshlab.model.spec import reference

ORIGIN = "what the evidence names"
STANDS_IN = "the reference cluster: the evidence names no machine of a control plane"


def seen(names: Names, name: str) -> Topology:
    """Gives the topology of the machines that evidence names, the rest assumed as for an import.

    Where it names none of a control plane, the reference cluster stands in, and its `origin` says so.
    """
    # The name comes from a file or folder, and must be valid when the saved spec is loaded again.
    name = re.sub(r"[^A-Za-z0-9._-]+", "-", name)[:63].strip("._-") or "incident"
    parts = []
    for machine, others in names.machines.items():
        role = names.roles.get(machine) or ("control-plane" if _leads(machine) else "worker")
        address = next(filter(is_address, others), "")
        parts.append(
            Part(Machine, machine, {"role": role, **({"address": address} if address else {})}, ORIGIN)
        )
    if not any(part.said["role"] == "control-plane" for part in parts):
        return replace(reference(), name=name, origin=STANDS_IN)
    return complete(Stated(tuple(parts)), name, ORIGIN)


def _leads(name: str) -> bool:
    return any(word in name for word in ("master", "control", "cp-", "server"))
