"""Drop the gaps of a spec file whose values were edited after the file was written.

A gap is a ``field: reason`` note that marks a component's value as assumed, typically by an import.

The key `assumed` has the values as they were written. Releases up to 0.3.0 stated them only in a gap's reason. The
phrases in this module are those releases' file format: they do not follow the importers' current wording.
"""

import re
from collections.abc import Iterator
from dataclasses import fields, replace

from meshlab.model.assumptions.gaps import get_gap_value, map_components, without_gaps
from meshlab.model.components import Component, Link
from meshlab.model.spec.writing.write import dump_assumed_values
from meshlab.model.topology import Topology

_LEGACY_MAX_LOSS = 0.01
"""An import assumed less packet loss than this."""
_LEGACY_FIELD_LIST = re.compile(r": the design gives no (?P<fields>[^;]*)(?P<rest>.*)", re.IGNORECASE)
_LEGACY_VALUE = re.compile(
    r"; (?:(?:assuming (?:version |the CIDR )?|a plan would launch (?!none))(?P<value>[^\s,]+)(?:,|$)"
    r"|(?P<cidr>\S+/\d+) is assumed$)"
)
_LEGACY_PHRASES = {
    "assuming the machine is behind NAT": "true",
    "assuming a data centre": "datacentre",
    "assuming AWS": "aws-region",
    "assuming KubeSpan is disabled": "false",
    "assuming Shamir key shares": "shamir",
    "assuming Omni does not hold disk encryption keys": "false",
}


def resolve_stored_gaps(topology: Topology) -> Topology:
    """Return a topology that was read from a file with one gap for each value that is still assumed."""
    return map_components(topology, lambda component: _resolve_gaps(topology, component))


def _resolve_gaps(topology: Topology, component: Component) -> Component:
    if component.assumed:
        current = dump_assumed_values(topology, component)
        return without_gaps(component, {key for key, value in component.assumed if current.get(key) != value})
    gaps = tuple(
        single
        for gap in component.gaps
        if not _is_stale_legacy_gap(topology, component, gap)
        for single in _split_legacy_gap(component, gap)
    )
    return component if gaps == component.gaps else replace(component, gaps=gaps)


def _split_legacy_gap(component: Component, gap: str) -> Iterator[str]:
    """Yield a gap for each field of one such as "cores: the design gives no cores or memory"."""
    match = _LEGACY_FIELD_LIST.search(gap)
    if match is None:
        yield gap
        return
    names = {field.name.replace("_", "-") for field in fields(component)}
    words = re.findall(r"[\w-]+", match["fields"].lower())
    own_field, _, _ = gap.partition(":")
    covered = dict.fromkeys((own_field, *(word for word in words if word in names)))
    if len(covered) == 1:
        yield gap
        return
    if isinstance(component, Link):
        if component.mtu != Link.mtu:
            covered.pop("mtu", None)
        if component.loss > _LEGACY_MAX_LOSS:
            covered.pop("loss", None)
    yield from (f"{field}: not specified{match['rest']}" for field in covered)


def _is_stale_legacy_gap(topology: Topology, component: Component, gap: str) -> bool:
    field, _, _ = gap.partition(":")
    value = get_gap_value(topology, component, field)
    if gap.endswith("assuming all machines share a site"):
        return value is None
    if gap.endswith("left unknown"):
        return bool(value)
    assumed = _parse_legacy_value(gap)
    if not assumed or not isinstance(value, str | int) or _normalize(value) == _normalize(assumed):
        return False
    # A machine that meshlab copied has the gap of its template, and an address that nobody confirmed.
    return field != "address" or all(machine.address != assumed for machine in topology.machines)


def _parse_legacy_value(gap: str) -> str:
    """Return the value that a gap names, or an empty string."""
    for phrase, value in _LEGACY_PHRASES.items():
        if phrase in gap:
            return value
    match = _LEGACY_VALUE.search(gap)
    return (match["value"] or match["cidr"]) if match else ""


def _normalize(value: str | int) -> str:
    """Return a value as text, without the optional ``v`` of a version."""
    return str(value).lower().removeprefix("v")
