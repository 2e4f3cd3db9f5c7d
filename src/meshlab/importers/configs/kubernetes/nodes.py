"""Convert Node objects to machines."""

import math
import re
from pathlib import Path
from typing import Any

from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string
from meshlab.importers.configs.kubernetes.objects import (
    Index,
    format_location,
    get_labels,
    parse_quantity,
    report_malformed,
)
from meshlab.importers.configs.normalize import normalize_address, normalize_name, without_empty
from meshlab.importers.configs.places import REGION, ZONE, place_by_labels
from meshlab.importers.partial_spec import PartialComponent, PartialSpec
from meshlab.importers.snapshot import Detail, Record
from meshlab.model import components
from meshlab.model.assumptions.observed import build_observed_markers
from meshlab.model.scheduling.nodes import CONTROL_PLANE

_CONTROL_PLANE_LABELS = {
    CONTROL_PLANE,
    "node-role.kubernetes.io/master",
    "node-role.kubernetes.io/controlplane",
}
_CONTROL_PLANE_TAINT = f"{CONTROL_PLANE}:NoSchedule"
_CORDON_TAINT = "node.kubernetes.io/unschedulable:NoSchedule"
_NOT_READY_TAINT_PREFIXES = ("node.kubernetes.io/not-ready:", "node.kubernetes.io/unreachable:")
_INSTANCE_TYPE = "node.kubernetes.io/instance-type"
_OLD_LABELS = {
    "failure-domain.beta.kubernetes.io/region": REGION,
    "failure-domain.beta.kubernetes.io/zone": ZONE,
    "beta.kubernetes.io/instance-type": _INSTANCE_TYPE,
}
_TALOS_OS_IMAGE_PATTERN = re.compile(r"Talos \((v\d+\.\d+\.\d+\S*)\)")
_VERSION = re.compile(r"v\d+\.\d+\.\d+")


def import_nodes(index: Index) -> PartialSpec:
    """Return the machines, their sites and zones, and the software versions."""
    nodes = index.get_records("Node")
    if not nodes:
        return PartialSpec()
    file = Path(nodes[0].file).name
    control_plane = [
        node
        for node in nodes
        if node.detail > Detail.TABLE and _CONTROL_PLANE_LABELS & node_labels(node).keys()
    ]
    is_control_plane_tainted = all(_CONTROL_PLANE_TAINT in node_taints(node) for node in control_plane)
    machines_and_places: list[PartialComponent] = []
    versions_by_software: dict[str, dict[str, None]] = {}
    non_talos_notes = []
    for node in nodes:
        with report_malformed(node):
            machines_and_places += _import_node(
                node, {_CORDON_TAINT, _CONTROL_PLANE_TAINT} if is_control_plane_tainted else {_CORDON_TAINT}
            )
        image = as_string(node.get("status", "nodeInfo", "osImage"))
        if kubelet := _VERSION.match(as_string(node.get("status", "nodeInfo", "kubeletVersion"))):
            versions_by_software.setdefault("kubernetes", {})[kubelet[0]] = None
        if talos := _TALOS_OS_IMAGE_PATTERN.search(image):
            versions_by_software.setdefault("talos", {})[talos[1]] = None
        elif image:
            non_talos_notes.append(f"{format_location(node)}: the OS is not Talos; modelled as a Talos node")
    return PartialSpec(
        tuple(machines_and_places),
        {key: next(iter(versions)) for key, versions in versions_by_software.items()},
        settings={"allow_scheduling": not is_control_plane_tainted} if control_plane else {},
        absent=frozenset({components.Overlay, components.Discovery})
        if len(non_talos_notes) == len(nodes)
        else frozenset(),
        left_out=tuple(non_talos_notes),
        field_locations=dict.fromkeys(
            (*versions_by_software, "allow_scheduling", "overlay", "discovery"), file
        ),
        gaps=tuple(
            f"{key}: the nodes run {', '.join(v)}; using the first"
            for key, v in versions_by_software.items()
            if len(v) > 1
        ),
    )


def node_labels(node: Record) -> dict[str, str]:
    """Return the labels of a node."""
    return {"kubernetes.io/hostname": normalize_name(node.name), **get_labels(node)}


def node_taints(node: Record) -> list[str]:
    """Return the taints of a node as ``key=value:effect``."""
    return [
        f"{as_string(taint.get('key'))}={as_string(taint.get('value'))}".removesuffix("=")
        + f":{as_string(taint.get('effect'))}"
        for taint in as_mappings(node.get("spec", "taints"))
    ]


def is_not_ready(node: Record) -> bool | None:
    """Return whether a node is NotReady, by its Ready condition or else its taints; None if unknown."""
    if node.health.state != "unknown":
        return node.health.state == "down"
    return True if any(taint.startswith(_NOT_READY_TAINT_PREFIXES) for taint in node_taints(node)) else None


def _import_node(node: Record, implied_taints: set[str]) -> list[PartialComponent]:
    raw_labels = node_labels(node)
    labels = {new: raw_labels[old] for old, new in _OLD_LABELS.items() if old in raw_labels} | raw_labels
    provider, _, instance = as_string(node.get("spec", "providerID")).partition("://")
    provider = "oci" if provider.startswith("ocid1.") else provider
    location, places = place_by_labels(labels, format_location(node), provider)
    addresses: dict[str, list[str]] = {}
    for entry in as_mappings(node.get("status", "addresses")):
        addresses.setdefault(as_string(entry.get("type")), []).append(as_string(entry.get("address")))
    internal_ips, external_ips = (
        list(filter(None, map(normalize_address, addresses.get(kind, []))))
        for kind in ("InternalIP", "ExternalIP")
    )
    disk = parse_quantity(node.get("status", "capacity", "ephemeral-storage"))
    # `not_ready` replaces the taints that follow from the Ready condition, so that one edit clears the state.
    taints = tuple(
        taint
        for taint in node_taints(node)
        if taint not in implied_taints and not taint.startswith(_NOT_READY_TAINT_PREFIXES)
    )
    sorted_labels = tuple(sorted(raw_labels.items()))
    fields = {
        "role": "control-plane" if _CONTROL_PLANE_LABELS & labels.keys() else "worker",
        "address": next(iter(internal_ips), ""),
        "other_addresses": tuple(internal_ips[1:]),
        "public_address": bool(external_ips),
        "instance_type": "" if provider in ("k3s", "rke2", "proxmox") else labels.get(_INSTANCE_TYPE),
        # The Proxmox cloud controller manager reports the hypervisor as the zone.
        "host": labels.get(ZONE)
        if provider == "proxmox"
        else labels.get("topology.proxmox.sinextra.dev/node"),
        "labels": sorted_labels,
        "taints": taints,
        "observed": build_observed_markers(sorted_labels, taints),
        "unschedulable": node.get("spec", "unschedulable") is True,
        "disks": (components.Disk("system", disk, "unknown", system=True),) if disk else (),
    }
    ids = {
        "uuid": as_string(node.get("status", "nodeInfo", "systemUUID")),
        "instance": instance.rpartition("/")[2] if provider == "aws" else "",
        "hostname": next(iter(addresses.get("InternalDNS", addresses.get("Hostname", []))), ""),
        "address": next(iter(external_ips), ""),
    }
    values = without_empty(fields) | location | _resources(node)
    if (not_ready := is_not_ready(node)) is not None:
        values["not_ready"] = not_ready
    gaps = ("disks: Kubernetes reports only the size of the system partition",) if disk else ()
    name, where = normalize_name(node.name), format_location(node)
    return [*places, PartialComponent(components.Machine, name, values, where, gaps, ids=without_empty(ids))]


def _resources(node: Record) -> dict[str, Any]:
    capacity, allocatable = (
        {name: parse_quantity(value) for name, value in as_mapping(node.get("status", key)).items()}
        for key in ("capacity", "allocatable")
    )
    total = allocatable | capacity
    usable = capacity | allocatable
    fields: dict[str, Any] = {}
    for resource, name in (("cpu", "cores"), ("memory", "memory")):
        if amount := total.get(resource):
            fields[name] = math.ceil(amount) if resource == "cpu" else amount
            if resource in allocatable:
                fields[f"reserved_{name}"] = round(max(0.0, fields[name] - allocatable[resource]), 3)
    if "pods" in usable:
        fields["max_pods"] = int(usable["pods"])
    if allocatable.get("ephemeral-storage"):
        fields["ephemeral_storage"] = allocatable["ephemeral-storage"]
    if extended := sorted(
        (k, v) for k, v in usable.items() if v and ("/" in k or k.startswith("hugepages-"))
    ):
        fields["extended_resources"] = tuple(extended)
    return fields
