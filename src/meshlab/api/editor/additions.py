"""The editor's forms for a new site, server or chain."""

from __future__ import annotations

from collections.abc import Mapping

from meshlab.api.design import Design
from meshlab.api.editor.fields import PLACE_KEY, Field, to_spec_changes
from meshlab.model import InputError, Machine, Topology
from meshlab.model.profiles import CHAINS

NEW_KINDS = ("site", "server", "chain")
_REQUIRED_KEYS = ("name", "role", "machines", "latency", PLACE_KEY)
_SYSTEM_DISK = {"name": "sda", "size": "480GB", "medium": "ssd", "system": True}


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
