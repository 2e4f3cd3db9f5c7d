"""A design of which a part cannot be so: a range that Kubernetes refuses leaves the rest as it is."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from meshlab.importers.defaults import complete
from meshlab.importers.partial_spec import Part, Stated
from meshlab.model.components import RaftGroup
from meshlab.model.errors import InputError
from meshlab.model.spec.found import Found
from meshlab.model.spec.sound import objections
from meshlab.model.topology import Topology

_TIMES = {"heartbeat", "election", "quota"}


def possible(stated: Stated, name: str, origin: str) -> Topology:
    """Gives the topology that documents describe; what they state of the whole cluster and cannot be is a gap.

    Raises
    ------
    InputError
        Something else cannot be so.
    """
    topology = complete(stated, name, origin)
    found = objections(topology)
    lighter = _without(stated, found)
    if lighter != stated:
        topology = complete(lighter, name, origin)
        found = objections(topology)
    if found:
        said = "; ".join(one.message for one in found[:5])
        raise InputError.single(
            topology.origin, f"the design is inconsistent: {said}", "correct the source file"
        )
    return topology


def _without(stated: Stated, found: Iterable[Found]) -> Stated:
    """The same without ranges and raft times that are objected to, each with a doubt that says why."""
    for one in found:
        key = str(one.path[1]).replace("-", "_") if one.path[:1] == ("networks",) and one.path[1:] else ""
        if key in stated.networks:
            rest = {other: value for other, value in stated.networks.items() if other != key}
            doubt = _doubt(key, stated.places.get(key, "the design"), stated.networks[key], one)
            stated = replace(stated, networks=rest, doubts=(*stated.doubts, doubt))
        elif one.path[:1] == ("raft-groups",):
            stated = replace(stated, parts=tuple(_without_times(part, one) for part in stated.parts))
    return stated


def _without_times(part: Part, found: Found) -> Part:
    if part.kind is not RaftGroup or not _TIMES & part.said.keys():
        return part
    rest = {key: value for key, value in part.said.items() if key not in _TIMES}
    return replace(part, said=rest, doubts=(*part.doubts, f"election: {part.where}: {found.message}"))


def _doubt(key: str, place: str, value: Any, found: Found) -> str:
    return f"{key.replace('_', '-')}: {place} specifies {value}, which is invalid: {found.message}"
