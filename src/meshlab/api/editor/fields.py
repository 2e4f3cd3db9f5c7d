"""The editable fields of each kind of component, and the edits that the editor's form makes with them."""

from __future__ import annotations

import itertools
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from meshlab.api import edits
from meshlab.api.design import Design
from meshlab.base.units import humanize_bandwidth, humanize_size
from meshlab.model import Component, InputError, Link, Machine, Topology
from meshlab.model.components import Site, Uplink, Workload, is_specified
from meshlab.model.constraints import Volume
from meshlab.model.profiles import CHAINS
from meshlab.model.spec.writing.write import dump_value

PLACE_KEY = "place"
_DISK_PREFIX = "disk:"
_TEXT_KEYS = ("name", "like", "instance-type", "address", "region", "chain-network", "image", PLACE_KEY)
_SINGLE_MACHINE_KEYS = ("name", "address", PLACE_KEY)
NEW_KINDS = ("site", "server", "chain")
_REQUIRED_KEYS = ("name", "role", "machines", "latency", PLACE_KEY)
_SYSTEM_DISK = {"name": "sda", "size": "480GB", "medium": "ssd", "system": True}


@dataclass(frozen=True)
class Field:
    """One input of the form. `key` is a spec key, ``place`` (zone or site) or ``disk:NAME``; `value` is spec text."""

    key: str
    label: str
    value: str
    example: str = ""


def list_editable_components(topology: Topology) -> list[Component]:
    """Return the components that the form can change or remove."""
    return [
        *topology.machines,
        *topology.all_workloads,
        *topology.links,
        *topology.sites,
        *topology.zones,
        *topology.get_components(Uplink),
    ]


def list_fields(topology: Topology, components: Sequence[Component]) -> list[Field]:
    """Return the fields that all of the components have. A value in which they differ is empty."""
    first, *others = (
        [Field("name", "name", component.name), *_list_component_fields(topology, component)]
        for component in components
    )
    other_values = [{field.key: field.value for field in fields} for fields in others]
    shared = []
    for field in first:
        if others and field.key in _SINGLE_MACHINE_KEYS:
            continue
        if any(field.key not in values for values in other_values):
            continue
        is_equal = all(values[field.key] == field.value for values in other_values)
        shared.append(field if is_equal else Field(field.key, field.label, ""))
    return shared


def _list_component_fields(topology: Topology, component: Component) -> list[Field]:
    match component:
        case Machine():
            return _list_machine_fields(topology, component)
        case Site():
            return _list_site_fields(topology, component)
        case Uplink():
            return [Field("bandwidth", "bandwidth", _format_bandwidth(component.bandwidth))]
        case Link():
            return [
                Field("latency", "latency (one way)", f"{1000 * component.latency.quantile(0.5):.4g}ms"),
                Field("bandwidth", "bandwidth", _format_bandwidth(component.bandwidth)),
                Field("loss", "packet loss", f"{100 * component.loss:.4g}%"),
                Field("mtu", "MTU", str(component.mtu)),
            ]
        case Workload():
            return _list_workload_fields(component)
    return []


def _list_workload_fields(workload: Workload) -> list[Field]:
    volumes = ", ".join(map(_format_volume, workload.extra_volumes))
    fields = [
        Field("replicas", "replicas", str(workload.replicas)),
        Field("cores", "cores per pod", _format_number(workload.cores)),
        Field("memory", "memory per pod", _format_size(workload.memory)),
        Field("machines", "on machines", ", ".join(workload.machines)),
        Field("storage", "data volume", _format_size(workload.storage)),
        Field("extra-volumes", "other volumes", volumes, example="accounts=1TiB"),
    ]
    if workload.is_blockchain:
        peak, limit = workload.requests_per_second, workload.max_requests_per_second
        fields += [
            Field("chain-network", "network", workload.chain_network, example="mainnet, hoodi"),
            Field("image", "image", workload.image),
            Field("requests-per-second", "peak requests/s", _format_number(peak)),
            Field("max-requests-per-second", "limit per replica", _format_number(limit)),
        ]
    return fields


def _list_site_fields(topology: Topology, site: Site) -> list[Field]:
    network = Field("network", "network", site.network)
    if site.is_cloud:
        return [Field("region", "region", site.region), network]
    rates = (uplink.bandwidth for uplink in topology.get_components(Uplink) if uplink.site == site.name)
    return [
        network,
        Field(
            "monthly-cost", "rent, USD/month", "" if site.monthly_cost is None else f"{site.monthly_cost:g}"
        ),
        Field("uplinks", "uplinks", ", ".join(map(humanize_bandwidth, rates)), "1Gbps, 1Gbps"),
    ]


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


def _format_bandwidth(bits_per_second: float) -> str:
    return humanize_bandwidth(bits_per_second) if bits_per_second else ""


def _format_volume(volume: Volume) -> str:
    return f"{volume.name}={dump_value('size', volume.size)}"  # exact, because all volumes are read back


def _format_size(size_bytes: float) -> str:
    return humanize_size(size_bytes) if size_bytes else ""


def apply_fields[DesignT: Design](
    design: DesignT, names: Sequence[str], values: Mapping[str, str]
) -> DesignT:
    """Return the design with the typed values applied to one component, or to all machines of a pool.

    Raises
    ------
    InputError
        The result is not a valid spec.
    """
    spec = edits.to_spec(design.topology)
    if len(names) == 1:
        sections = (spec.get(section, ()) for section in ("machines", "workloads", "applications"))
        entries = {entry["name"]: entry for section in sections for entry in section}
        return design.update(names[0], **to_spec_changes(design, entries.get(names[0], {}), values))
    # Each `update` validates the whole spec, which would take minutes for a large pool.
    for entry in spec["machines"]:
        if entry["name"] in names:
            edits.set_fields(entry, to_spec_changes(design, entry, values))
    return design._with_topology(edits.validate_spec(spec, "the pool", design.origin))


def to_spec_changes(topology: Topology, entry: edits.Entry, values: Mapping[str, str]) -> edits.Entry:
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
        elif key == "uplinks":
            changes[key] = _split_list(text)
        elif key == "extra-volumes":
            volumes = {volume["name"]: volume for volume in entry.get(key, ())}
            pairs = (item.replace(" ", "").partition("=") for item in _split_list(text))
            changes[key] = [volumes.get(name, {}) | {"name": name, "size": size} for name, _, size in pairs]
        else:
            changes[key] = value
    return changes


def _split_list(text: str) -> list[str]:
    return [item.strip() for item in text.split(",") if item.strip()]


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
    first_number = int(digits) + 1 if digits else 2
    names = (f"{stem}{number:0{len(digits)}}" for number in itertools.count(first_number))
    return next(name for name in names if name not in topology)


def list_new_fields(topology: Topology, kind: str) -> list[Field]:
    """Return the fields for a new component of one of `NEW_KINDS`."""
    zoned_sites = {zone.site for zone in topology.zones}
    racks = [site.name for site in topology.sites if not site.is_cloud and site.name not in zoned_sites]
    rack = racks[-1] if racks else ""
    worker = topology.workers[-1].name if topology.workers else ""
    fields = {
        "site": [
            Field("network", "network", "", "10.43.0.0/24"),
            Field("monthly-cost", "rent, USD/month", "", "400"),
            Field("uplinks", "uplinks", "", "1Gbps, 1Gbps"),
            Field("latency", "latency to others", "", "4ms"),
            Field("like", "otherwise like", rack),
        ],
        "server": [
            Field(PLACE_KEY, "zone or site", rack),
            Field("cores", "cores", "", "16"),
            Field("memory", "memory", "", "64GiB"),
            Field("data-disk", "data disk", "", "3.84TB"),
            Field("monthly-cost", "USD per month", "", "260"),
            Field("like", "otherwise like", worker),
        ],
        "chain": [
            Field("role", "chain", "", ", ".join(sorted(CHAINS))),
            Field("chain-network", "network", "", "mainnet, hoodi"),
            Field("machines", "on machines", "", worker),
            Field("image", "image", ""),
            Field("cores", "cores per pod", "", "8"),
            Field("memory", "memory per pod", "", "32GiB"),
            Field("storage", "data volume", "", "600GB"),
            Field("extra-volumes", "other volumes", "", "accounts=1TiB"),
        ],
    }
    return [Field("name", "name", ""), *fields[kind]]


def add_component[DesignT: Design](design: DesignT, kind: str, values: Mapping[str, str]) -> DesignT:
    """Return the design with the component that the typed values describe.

    Raises
    ------
    MeshlabError
        A value is missing or invalid.
    """
    typed = {key: text for key, text in values.items() if text.strip()}
    required = (field for field in list_new_fields(design, kind) if field.key in _REQUIRED_KEYS)
    if missing := [field.label for field in required if field.key not in typed]:
        raise InputError.single(f"new {kind}", f"fill in: {', '.join(missing)}")
    fields = to_spec_changes(design, {}, typed)
    if kind == "site":
        return design.add_site(**fields)
    if kind == "chain":
        return design.add_workload(**fields)
    if size := fields.pop("data-disk", None):
        template = design.topology.machine(fields["like"]) if "like" in fields else None
        fields["disks"] = _list_disks(template, size)
    return design.add_machine(**fields)


def _list_disks(template: Machine | None, data_size: object) -> list[object]:
    """Return the template's system disk and one data disk, whose endurance is unknown."""
    disks = template.disks if template else ()
    system = next((disk for disk in disks if disk.system), None)
    data = next((disk for disk in disks if not disk.system), None)
    free_name = "nvme1n1" if system and system.name == "nvme0n1" else "nvme0n1"
    device = {"name": data.name, "medium": data.medium} if data else {"name": free_name}
    return [system or _SYSTEM_DISK, {**device, "size": data_size}]
