"""The editable fields of each kind of component, and the edits that the editor's form makes with them."""

from __future__ import annotations

import itertools
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

from meshlab.api import edits
from meshlab.api.design import Design
from meshlab.model import Component, Link, Machine, Topology
from meshlab.model.components import Workload, is_specified
from meshlab.model.units import humanize_bandwidth, humanize_size

DesignT = TypeVar("DesignT", bound=Design)

PLACE_KEY = "place"
_DISK_PREFIX = "disk:"
_TEXT_KEYS = ("instance-type", "address", PLACE_KEY)
_SINGLE_MACHINE_KEYS = ("address", PLACE_KEY)


@dataclass(frozen=True)
class Field:
    """One input of the form. `key` is a spec key, ``place`` or ``disk:NAME``; `value` is written as in a spec."""

    key: str
    label: str
    value: str


def list_editable_components(topology: Topology) -> list[Component]:
    """Return the components that the form can change or remove."""
    return [*topology.machines, *topology.all_workloads, *topology.links, *topology.sites, *topology.zones]


def list_fields(topology: Topology, components: Sequence[Component]) -> list[Field]:
    """Return the fields that all of the components have. A value in which they differ is empty."""
    first, *others = (_list_component_fields(topology, component) for component in components)
    other_values = [{field.key: field.value for field in fields} for fields in others]
    return [
        field
        if all(values[field.key] == field.value for values in other_values)
        else Field(field.key, field.label, "")
        for field in first
        if all(field.key in values for values in other_values)
        and not (others and field.key in _SINGLE_MACHINE_KEYS)
    ]


def _list_component_fields(topology: Topology, component: Component) -> list[Field]:
    match component:
        case Machine():
            return _list_machine_fields(topology, component)
        case Link():
            return [
                Field("latency", "latency (one way)", f"{1000 * component.latency.quantile(0.5):.4g}ms"),
                Field(
                    "bandwidth",
                    "bandwidth",
                    humanize_bandwidth(component.bandwidth) if component.bandwidth else "",
                ),
                Field("loss", "packet loss", f"{100 * component.loss:.4g}%"),
                Field("mtu", "MTU", str(component.mtu)),
            ]
        case Workload():
            rates = [
                Field(
                    "requests-per-second", "peak requests/s", _format_number(component.requests_per_second)
                ),
                Field(
                    "max-requests-per-second",
                    "limit per replica",
                    _format_number(component.max_requests_per_second),
                ),
            ]
            return [
                Field("replicas", "replicas", str(component.replicas)),
                Field("cores", "cores per pod", _format_number(component.cores)),
                Field("memory", "memory per pod", _format_size(component.memory)),
                Field("machines", "on machines", ", ".join(component.machines)),
                *(rates if component.is_blockchain else ()),
            ]
    return []


def _list_machine_fields(topology: Topology, machine: Machine) -> list[Field]:
    is_on_aws = any(site.name == machine.site and site.place == "aws-region" for site in topology.sites)
    if machine.instance_type or is_on_aws:
        fields = [Field("instance-type", "instance type", machine.instance_type)]
    else:
        fields = []
    if not (is_on_aws and machine.instance_type):  # EC2 instance types determine these
        cost = "" if machine.monthly_cost is None else f"{machine.monthly_cost:g}"
        fields += [
            Field("cores", "cores", _format_number(machine.cores)),
            Field("memory", "memory", _format_size(machine.memory)),
            Field("monthly-cost", "USD per month", cost),
        ]
    fields += [
        Field(_DISK_PREFIX + disk.name, f"disk {disk.name}", _format_size(disk.size))
        for disk in machine.disks
    ]
    if not is_on_aws:  # an assumed address is left empty, so that typing the same one confirms it
        fields.append(
            Field("address", "address", machine.address if is_specified(machine, "address") else "")
        )
    return [*fields, Field(PLACE_KEY, "zone or site", machine.place)]


def _format_number(value: float) -> str:
    return f"{value:g}" if value else ""


def _format_size(size_bytes: float) -> str:
    return humanize_size(size_bytes) if size_bytes else ""


def apply_fields(design: DesignT, names: Sequence[str], values: Mapping[str, str]) -> DesignT:
    """Return the design with the typed values applied to one component, or to all machines of a pool.

    Raises
    ------
    InputError
        The result is not a valid spec.
    """
    spec = edits.to_spec(design.topology)
    if len(names) == 1:
        entries = {entry["name"]: entry for entry in spec["machines"]}
        entries |= {link.name: entry for link, entry in zip(design.links, spec.get("links", ()), strict=True)}
        return design.update(names[0], **_to_spec_changes(design, entries.get(names[0], {}), values))
    # Each `update` validates the whole spec, which would take minutes for a large pool.
    for entry in spec["machines"]:
        if entry["name"] in names:
            edits.set_fields(entry, _to_spec_changes(design, entry, values))
    return design._with_topology(edits.validate_spec(spec, "the pool", design.origin))


def _to_spec_changes(topology: Topology, entry: edits.Entry, values: Mapping[str, str]) -> edits.Entry:
    """Convert typed values to changes of a spec entry. An empty value resets its key."""
    changes: edits.Entry = {}
    for key, text in values.items():
        value = (text.strip() or None) if key in _TEXT_KEYS else _parse_value(text)
        if key == PLACE_KEY:
            changes["zone" if any(zone.name == value for zone in topology.zones) else "site"] = value
        elif key == "machines":
            changes[key] = text.replace(",", " ").split() or None
        elif key.startswith(_DISK_PREFIX):
            changes["disks"] = [
                disk | {"size": value} if _DISK_PREFIX + disk["name"] == key else disk
                for disk in changes.get("disks") or entry["disks"]
            ]
        elif key == "latency" and isinstance(entry[key], dict) and "median" in entry[key]:
            changes[key] = entry[key] | {"median": value}  # the spread is unchanged
        else:
            changes[key] = value
    return changes


def _parse_value(text: str) -> Any:
    """Return a number, or else the text for the spec to interpret, such as ``64GiB``."""
    for number_type in (int, float):
        try:
            return number_type(text)
        except ValueError:
            continue
    return text.strip() or None


def choose_copy_name(topology: Topology, machine: str) -> str:
    """Return a free name that continues a machine's numbering, such as ``worker-4`` for ``worker-1``."""
    stem = machine.rstrip("0123456789")
    digits = machine[len(stem) :]
    if not digits:
        stem += "-"
    names = (f"{stem}{number:0{len(digits)}}" for number in itertools.count(int(digits or 1) + 1))
    return next(name for name in names if name not in topology)
