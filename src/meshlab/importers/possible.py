"""Build a valid topology from a partial spec, replacing invalid CIDR ranges and Raft settings with defaults."""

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
    """Complete a partial spec. Invalid cluster-wide settings become gaps; other errors raise `InputError`."""
    topology = complete(stated, name, origin)
    errors = objections(topology)
    cleaned = _without(stated, errors)
    if cleaned != stated:
        topology = complete(cleaned, name, origin)
        errors = objections(topology)
    if errors:
        messages = "; ".join(error.message for error in errors[:5])
        raise InputError.single(
            topology.origin, f"the design is inconsistent: {messages}", "correct the source file"
        )
    return topology


def _without(stated: Stated, found: Iterable[Found]) -> Stated:
    """Remove the rejected ranges and Raft settings, and record each reason as a gap."""
    for error in found:
        key = (
            str(error.path[1]).replace("-", "_") if error.path[:1] == ("networks",) and error.path[1:] else ""
        )
        if key in stated.networks:
            rest = {other: value for other, value in stated.networks.items() if other != key}
            gap = _doubt(key, stated.places.get(key, "the design"), stated.networks[key], error)
            stated = replace(stated, networks=rest, doubts=(*stated.doubts, gap))
        elif error.path[:1] == ("raft-groups",):
            stated = replace(stated, parts=tuple(_without_times(part, error) for part in stated.parts))
    return stated


def _without_times(part: Part, found: Found) -> Part:
    if part.kind is not RaftGroup or not _TIMES & part.said.keys():
        return part
    rest = {key: value for key, value in part.said.items() if key not in _TIMES}
    return replace(part, said=rest, doubts=(*part.doubts, f"election: {part.where}: {found.message}"))


def _doubt(key: str, place: str, value: Any, found: Found) -> str:
    return f"{key.replace('_', '-')}: {place} specifies {value}, which is invalid: {found.message}"
