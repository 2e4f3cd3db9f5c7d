"""The changes to a design that rules attach to their findings. They can be pickled, as findings can."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any, Literal

from meshlab.model.assumptions.gaps import without_gaps
from meshlab.model.components import Component
from meshlab.model.topology import Topology

Edit = Callable[[Topology], Topology]


def set_fields(*components: Component | str, **values: Any) -> Edit:
    """Return the edit that gives some components these values, in seconds and bytes."""
    names = tuple(item if isinstance(item, str) else item.name for item in components)
    return partial(_set_fields, names, values)


def _set_fields(names: tuple[str, ...], values: dict[str, Any], topology: Topology) -> Topology:
    stated_keys = {field.replace("_", "-") for field in values}
    for name in names:
        topology = topology.with_component(without_gaps(replace(topology[name], **values), stated_keys))
    return topology


def set_settings(section: Literal["versions", "networks", "settings"], **values: Any) -> Edit:
    """Return the edit that changes settings of the whole cluster."""
    return partial(_set_settings, section, values)


def _set_settings(section: str, values: dict[str, Any], topology: Topology) -> Topology:
    return replace(topology, **{section: replace(getattr(topology, section), **values)})


def add_component(component: Component) -> Edit:
    """Return the edit that adds a component, with a number after its name if that is taken."""
    return partial(_add_component, component)


def _add_component(component: Component, topology: Topology) -> Topology:
    name = component.name
    number = 1
    while name in topology:
        number += 1
        name = f"{component.name}-{number}"
    return topology.with_component(replace(component, name=name))
