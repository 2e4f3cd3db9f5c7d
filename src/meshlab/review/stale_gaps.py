"""Drop the gaps that a design has outgrown, so that they neither hide nor downgrade a finding.

A gap is stale if the design no longer has the value that the gap says was assumed. This happens when a spec is edited
and its `gaps` are left as they were.
"""

from __future__ import annotations

import re
from dataclasses import replace

from meshlab.model.components import Component, Link, Site
from meshlab.model.topology import Topology

SHARED_SITE_ASSUMPTION = "assuming all machines share a site"
_MAX_ASSUMED_LOSS = 0.01
"""An import assumes less packet loss than this."""
_ASSUMED_VALUE = re.compile(r"; (?:assuming (?:version |the CIDR )?([^\s,]+)(?:,|$)|(\S+/\d+) is assumed$)")
_VALUES_BY_PHRASE = {
    "assuming the machine is behind NAT": "true",
    "assuming a data centre": "datacentre",
    "assuming AWS": "aws-region",
    "assuming Shamir key shares": "shamir",
    "assuming Omni does not hold disk encryption keys": "false",
}


def drop_stale_gaps(topology: Topology) -> Topology:
    """Return the topology without the gaps that its values contradict."""
    components = tuple(_refresh_gaps(topology, component) for component in topology)
    return topology if components == topology.components else replace(topology, components=components)


def _refresh_gaps(topology: Topology, component: Component) -> Component:
    gaps = tuple(gap for gap in component.gaps if not _is_stale(topology, component, gap))
    if isinstance(component, Link):  # one gap covers its bandwidth, loss and MTU
        if component.mtu != Link.mtu:
            gaps = tuple(gap.replace(" or MTU", "") for gap in gaps)
        if component.loss > _MAX_ASSUMED_LOSS:
            gaps = tuple(gap.replace(", loss", "") for gap in gaps)
    return component if gaps == component.gaps else replace(component, gaps=gaps)


def _is_stale(topology: Topology, component: Component, gap: str) -> bool:
    if isinstance(component, Site) and gap.endswith(SHARED_SITE_ASSUMPTION):
        return any(machine.site != component.name for machine in topology.machines)
    if "assuming KubeSpan is disabled" in gap:
        return topology.overlay is not None
    field = gap.partition(":")[0].replace("-", "_")
    owners = (component, topology.versions, topology.networks, topology.settings)
    value = next((getattr(owner, field) for owner in owners if hasattr(owner, field)), None)
    if gap.endswith("left unknown"):
        return bool(value)
    assumed = _parse_assumed_value(gap)
    return bool(assumed) and isinstance(value, str | int) and _normalize(value) != _normalize(assumed)


def _parse_assumed_value(gap: str) -> str:
    """Return the value that a gap names, or an empty string."""
    for phrase, value in _VALUES_BY_PHRASE.items():
        if phrase in gap:
            return value
    match = _ASSUMED_VALUE.search(gap)
    return (match[1] or match[2]) if match else ""


def _normalize(value: str | int) -> str:
    """Return a value as text, without the optional ``v`` of a version."""
    return str(value).lower().removeprefix("v")
