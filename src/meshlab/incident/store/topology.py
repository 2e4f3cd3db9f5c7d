"""Derive a cluster's topology from the evidence, for incidents that come without a spec.

The snapshot's Nodes go through the importer, and the result is completed like any imported design, so every
assumed value is listed in the `gaps` of its component.
"""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from meshlab.base.parsing import parse_yaml_documents
from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string, as_strings
from meshlab.importers.configs.normalize import (
    normalize_address,
    normalize_name,
    normalize_version,
    without_empty,
)
from meshlab.importers.configs.places import PLATFORMS, resolve_placement
from meshlab.importers.defaults import complete
from meshlab.importers.partial_spec import PartialComponent, PartialSpec, check_machine_limit, merge
from meshlab.importers.snapshot import Detail, Snapshot
from meshlab.importers.valid_topology import build_valid_topology
from meshlab.incident.parse.names import NameResolver
from meshlab.incident.store.events import find_log_writers
from meshlab.model import InputError, Topology
from meshlab.model.components import Machine, Orchestrator, Overlay, RaftGroup, Workload
from meshlab.model.spec import reference

if TYPE_CHECKING:
    from meshlab.incident.collect.files import EvidenceFile
    from meshlab.incident.store.ingest import IngestResult

ORIGIN = "derived from the evidence"
PLACEHOLDER_ORIGIN = "the reference cluster: the evidence names no control-plane node"
_INVENTORY_GAP_PREFIX = "inventory: "
"""The prefix of the gap (a recorded assumption) that marks a topology as derived.

A gap is used because gaps are saved with the spec, while `origin` is not.
"""
_HEAD_BYTES = 64 << 10
_MAX_BYTES = 16 << 20
_TALOS_RESOURCE_PATTERN = re.compile(
    rb'type"?: ?"?(?:Members|Infos|PlatformMetadatas|SiderolinkStatuses)\.[\w.]*talos\.dev'
)
_IMAGE_RESOURCE = re.compile(
    r"/(?:apiserverconfigs|staticpod\w*|kubelet(?:spec|config)s)\.[\w.]*yaml$|/dmesg\.log$", re.IGNORECASE
)
_KUBERNETES_IMAGE = re.compile(rb"/(kube-apiserver|kubelet):(v1\.\d+\.\d+)")
_CNI_LOG = re.compile(r"kube-system/.*\b(cilium|calico|flannel)\b")
_MIN_MEMBERS_WITHOUT_LIST = 3
"""With etcd logs from fewer nodes and no member list, the logs are more likely an excerpt than a whole cluster."""


def build_provisional_topology(names: NameResolver, name: str) -> Topology:
    """Return a provisional topology of the named machines, for the detectors.

    Without a control-plane node, return the reference cluster with `PLACEHOLDER_ORIGIN`.
    """
    name = normalize_name(name) or "incident"
    components = []
    for machine in names.machines:
        guess = "control-plane" if re.search("master|control|cp-|server", machine) else "worker"
        components.append(
            _make_machine(machine, names.roles.get(machine) or guess, names.find_address(machine), ORIGIN)
        )
    if not _get_control_plane_names(components):
        return replace(reference(), name=name, origin=PLACEHOLDER_ORIGIN)
    return complete(PartialSpec(tuple(components)), name, ORIGIN)


def derive_topology(
    ingested: IngestResult, snapshot: Snapshot, groups: Sequence[Mapping[str, Any]], provisional: Topology
) -> Topology:
    """Return the topology that the evidence describes, or `provisional` if its control plane is unknown.

    `groups` holds the last known members of etcd and Vault.
    """
    # A Vault server is listed as "POD (on NODE)".
    voters = {
        entry["group"]: tuple(normalize_name(name.rpartition(" ")[2]) for name in entry["voters"])
        for entry in groups
    }
    partial_spec = _add_talos_resources(ingested, _infer_from_snapshot(snapshot, voters.get("etcd", ())))
    locations = (machine.location for machine in partial_spec.find_all(Machine))
    files = sorted({re.sub(r"(?::\d+)?: Node .*", "", location) for location in locations})
    basis = f"nodes are taken from {', '.join(files[:2])}, as they were at capture"
    if not _get_control_plane_names(partial_spec.components):
        partial_spec = merge([partial_spec, _infer_from_logs(ingested, voters.get("etcd", ()))])
        basis = "the evidence has no complete node list; nodes that the logs do not mention are missing"
    if not _get_control_plane_names(partial_spec.components):
        return provisional
    components = (*partial_spec.components, *_infer_raft_groups(partial_spec, voters))
    plugins = {match[1] for source in ingested.sources if (match := _CNI_LOG.search(source.name))}
    versions = {
        **({"cni": plugins.pop()} if len(plugins) == 1 else {}),
        **_read_kubernetes_version(ingested),
        **partial_spec.versions,
    }
    gaps = (_INVENTORY_GAP_PREFIX + basis, *partial_spec.gaps)
    partial_spec = replace(partial_spec, components=components, versions=versions, gaps=gaps)
    name = partial_spec.name or normalize_name(snapshot.name) or provisional.name.partition(".")[0]
    try:
        check_machine_limit([len(partial_spec.find_all(Machine))], ORIGIN)
        return build_valid_topology(partial_spec, name, ORIGIN)
    except InputError:  # A contradictory inventory must not prevent the diagnosis.
        return provisional


def is_derived(topology: Topology) -> bool:
    """Return whether a topology came from `derive_topology` and is complete enough to simulate."""
    return any(gap.startswith(_INVENTORY_GAP_PREFIX) for component in topology for gap in component.gaps)


def collect_assumptions(topology: Topology) -> dict[str, list[str]]:
    """Return each assumption of a topology with the components it applies to, the node inventory first."""
    components_by_gap: dict[str, list[str]] = defaultdict(list)
    for component in topology:
        for gap in component.gaps:
            components_by_gap[gap].append(component.name)
    return dict(
        sorted(components_by_gap.items(), key=lambda item: not item[0].startswith(_INVENTORY_GAP_PREFIX))
    )


def _make_machine(name: str, role: str, address: str, location: str, *caveats: str) -> PartialComponent:
    fields = {"role": role, **without_empty({"address": address})}
    return PartialComponent(Machine, name, fields, location, caveats)


def _get_control_plane_names(components: Iterable[PartialComponent]) -> set[str]:
    return {component.name for component in components if component.get("role") == "control-plane"}


def _infer_from_snapshot(snapshot: Snapshot, voters: Sequence[str]) -> PartialSpec:
    """Return the machines and the overlay network of a snapshot."""
    from meshlab.importers.configs.kubernetes.nodes import import_nodes
    from meshlab.importers.configs.kubernetes.objects import Index

    records = [node for node in snapshot.get_records("Node") if "nodeInfo" in node.status]
    records.sort(key=lambda node: (node.file, node.line))
    nodes = PartialSpec()
    with suppress(InputError):
        nodes = import_nodes(Index(Snapshot(records)))
    # Tables and descriptions are often pasted only in part.
    is_from_text_output = all(node.detail != Detail.FULL for node in records)
    if is_from_text_output and (
        len(records) == 1 or len(_get_control_plane_names(nodes.components)) < len(voters)
    ):
        nodes = PartialSpec()
    components = [
        _make_machine(normalize_name(entry.name), role, as_string(entry.status.get("address")), entry.file)
        for entry in snapshot.get_records("TalosMachine")
        if not records and (role := as_string(entry.status.get("role")))
    ]
    # `wg show` also lists peers, of any WireGuard interface.
    peers = [peer for peer in snapshot.get_records("KubeSpanPeer") if "wireguard" not in peer.status]
    components += [PartialComponent(Overlay, "kubespan", location=peer.file) for peer in peers[:1]]
    return merge([nodes, PartialSpec(tuple(components))])


def _add_talos_resources(ingested: IngestResult, nodes: PartialSpec) -> PartialSpec:
    """Add the Talos resources that a snapshot has no records for. `nodes` takes precedence."""
    resources = {}
    for source in ingested.sources:
        for entry in _read_talos_resources(source):
            metadata = as_mapping(entry.get("metadata"))
            kind = as_string(metadata.get("type")).partition(".")[0]
            node = as_string(entry.get("node")) or source.origin.get("machine", "")
            # Every node repeats the cluster-wide resources.
            key = kind, node if kind == "PlatformMetadatas" else as_string(metadata.get("id"))
            resources[key] = as_mapping(entry.get("spec")), source.name
    partial_spec = merge([nodes, *(_convert_resource(*key, *value) for key, value in resources.items())])
    machines = {
        key: component
        for component in partial_spec.find_all(Machine)
        for key in (component.name, component.get("address"))
    }
    placements = [
        _convert_placement(machine.name, *value)
        for (kind, node), value in resources.items()
        if kind == "PlatformMetadatas"
        and (machine := machines.get(node) or machines.get(ingested.names.resolve(node).component))
    ]
    return merge([partial_spec, *placements])


def _read_talos_resources(source: EvidenceFile) -> list[dict[str, Any]]:
    """Return the objects of a file that starts with relevant Talos resources."""
    with source.path.open("rb") as file:
        head = file.read(_HEAD_BYTES)
        if b"metadata" not in head[:1024] or not _TALOS_RESOURCE_PATTERN.search(head, 0, 1024):
            return []
        content = (head + file.read(_MAX_BYTES)).decode("utf-8-sig", "replace").lstrip()
    documents = []
    with suppress(InputError, ValueError, RecursionError):
        if not content.startswith("{"):
            documents = parse_yaml_documents(content, source.name)
        while content.startswith("{"):
            document, end = json.JSONDecoder().raw_decode(content)
            documents.append(document)
            content = content[end:].lstrip()
    return as_mappings(documents)


def _convert_resource(kind: str, identity: str, spec: Mapping[str, Any], file: str) -> PartialSpec:
    if kind == "Members" and normalize_name(identity):
        role = "control-plane" if spec.get("machineType") in ("controlplane", "init") else "worker"
        addresses = sorted(
            filter(None, map(normalize_address, as_strings(spec.get("addresses")))),
            key=lambda candidate: ":" in candidate,
        )
        has_several_addresses = sum(":" not in address for address in addresses) > 1
        caveats = (
            ["address: the node has several addresses; assuming the first"] if has_several_addresses else []
        )
        version = normalize_version(
            as_string(spec.get("operatingSystem")).removeprefix("Talos (").removesuffix(")")
        )
        machine = _make_machine(normalize_name(identity), role, next(iter(addresses), ""), file, *caveats)
        return PartialSpec((machine,), {"talos": version} if version else {}, field_locations={"talos": file})
    if kind == "SiderolinkStatuses" and spec.get("host"):
        gap = "hosted: SideroLink is in use; assuming Omni"
        return PartialSpec((PartialComponent(Orchestrator, "omni", {}, file, (gap,)),))
    return PartialSpec(name=normalize_name(as_string(spec.get("clusterName"))) if kind == "Infos" else "")


def _convert_placement(machine: str, spec: Mapping[str, Any], file: str) -> PartialSpec:
    platform = as_string(spec.get("platform"))
    fields, places = resolve_placement(
        as_string(spec.get("region")), as_string(spec.get("zone")), file, PLATFORMS.get(platform, platform)
    )
    return PartialSpec((*places, PartialComponent(Machine, machine, fields, file)))


def _infer_from_logs(ingested: IngestResult, members: Sequence[str]) -> PartialSpec:
    """Infer the nodes from etcd's members and from which machines logged as etcd or kubelet."""
    writers = sorted(
        (normalize_name(name), program)
        for name, program in find_log_writers(ingested.folder)
        if name != program
    )
    nodes = {*ingested.names.machines, *(source.origin.get("machine") for source in ingested.sources)}
    if not members:
        members = [name for name, program in writers if program == "etcd" and name in nodes]
        if len(members) < _MIN_MEMBERS_WITHOUT_LIST:
            return PartialSpec()
    workers = (name for name, program in writers if program == "kubelet" and name in nodes)
    roles = dict.fromkeys(workers, "worker") | dict.fromkeys(members, "control-plane")
    caveat = "role: inferred from the programs that the node runs"
    return PartialSpec(
        tuple(
            _make_machine(name, roles[name], ingested.names.find_address(name), ORIGIN, caveat)
            for name in sorted(roles)
        )
    )


def _infer_raft_groups(
    partial_spec: PartialSpec, voters: Mapping[str, tuple[str, ...]]
) -> Iterator[PartialComponent]:
    etcd = voters.get("etcd", ())
    vault = voters.get("vault", ())
    if etcd and _get_control_plane_names(partial_spec.components).issuperset(etcd):
        yield PartialComponent(RaftGroup, "etcd", {"voters": etcd})
    else:
        reason = (
            f"not all {len(etcd)} logged members match a node" if etcd else "the evidence has no member list"
        )
        yield PartialComponent(
            RaftGroup, "etcd", gaps=(f"voters: {reason}; assuming one on each control-plane node",)
        )
    if vault and {component.name for component in partial_spec.find_all(Machine)}.issuperset(vault):
        yield PartialComponent(Workload, "vault-server", {"role": "vault", "machines": vault})


def _read_kubernetes_version(ingested: IngestResult) -> dict[str, str]:
    """Return the version of the API server's image, or else the kubelet's. Without the API, a bundle has no Nodes."""
    images = dict(
        image
        for source in ingested.sources
        if _IMAGE_RESOURCE.search(source.name)
        for image in _KUBERNETES_IMAGE.findall(source.path.read_bytes())
    )
    return {"kubernetes": normalize_version(images[min(images)].decode())} if images else {}
