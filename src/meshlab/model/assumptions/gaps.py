"""Tie each gap to the value that was assumed, so that a gap ends when its value is changed.

A gap is a note in `Component.gaps` that marks a value as assumed, typically by an import. It has the form ``FIELD`` or
``FIELD: reason``, and covers that one field. The reason is only for people.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace

from meshlab.model.components import AssumedValue, Component, Service, Site
from meshlab.model.topology import Topology


def iter_gap_values(topology: Topology, component: Component) -> Iterator[tuple[str, AssumedValue]]:
    """Yield the field and the current value of each gap that has a reason and a single value.

    A list counts only while it is empty. A bare ``FIELD`` is a marker that holds for any value.
    """
    for gap in component.gaps:
        field, _, reason = gap.partition(":")
        if reason and field != "name":
            value = get_gap_value(topology, component, field)
            if isinstance(value, str | int | float):
                yield field, value


def get_gap_value(topology: Topology, component: Component, field: str) -> object:
    """Return the value that a gap refers to, or None if it names no value. An empty list is an empty string."""
    owners: tuple[object, ...] = (component,)
    if isinstance(component, Service | Site):  # these hold the gaps of the whole cluster
        owners += (topology.versions, topology.networks, topology.settings)
        if field == "overlay":
            return topology.overlay is not None
        if field == "site":
            return "shared" if all(machine.site == component.name for machine in topology.machines) else None
    name = field.replace("-", "_")
    value = next((getattr(owner, name) for owner in owners if hasattr(owner, name)), None)
    return "" if value == () else value


def record_assumed_values(topology: Topology) -> Topology:
    """Return the topology with the current value of each gap in `Component.assumed`."""

    def record(component: Component) -> Component:
        values = tuple(iter_gap_values(topology, component))
        return component if values == component.assumed else replace(component, assumed=values)

    return map_components(topology, record)


def drop_stale_gaps(topology: Topology) -> Topology:
    """Return the topology without the gaps whose value has changed since it was assumed."""

    def refresh(component: Component) -> Component:
        changed = {
            key for key, value in component.assumed if get_gap_value(topology, component, key) != value
        }
        return without_gaps(component, changed)

    return map_components(topology, refresh)


def without_gaps(component: Component, fields: set[str]) -> Component:
    """Return the component without the gaps of these fields."""
    gaps = tuple(gap for gap in component.gaps if gap.partition(":")[0] not in fields)
    return component if gaps == component.gaps else replace(component, gaps=gaps)


def map_components(topology: Topology, change: Callable[[Component], Component]) -> Topology:
    """Apply `change` to each component. If none changes, the topology and its cached views are kept."""
    stated = (*topology.components, *topology.candidates)
    components = tuple(map(change, stated))
    if all(new is old for new, old in zip(components, stated, strict=True)):
        return topology
    return replace(topology, components=components, candidates=())
