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

from meshlab.importers.configs.normalize import address_of, name_of, version_of
from meshlab.importers.configs.places import PLATFORMS, place
from meshlab.importers.defaults import complete
from meshlab.importers.partial_spec import Part, Stated, few_enough, merge
from meshlab.importers.possible import possible
from meshlab.incident.parse.names import Names
from meshlab.incident.store.events import speakers
from meshlab.model import InputError, Topology
from meshlab.model.components import Machine, Orchestrator, Overlay, RaftGroup, Workload
from meshlab.model.parsing import parse_yaml_documents
from meshlab.model.parsing.coercion import mapping, mappings, text, texts
from meshlab.model.snapshot import Detail, Snapshot
from meshlab.model.spec import reference

if TYPE_CHECKING:
    from meshlab.incident.collect.files import Source
    from meshlab.incident.store.ingest import Ingested

ORIGIN = "derived from the evidence"
STANDS_IN = "the reference cluster: the evidence names no control-plane node"
_INVENTORY = "inventory: "
"""Prefix of the gap that marks a derived topology; unlike `origin`, gaps are saved with the spec."""
_HEAD = 64 << 10
_MAX_BYTES = 16 << 20
_RESOURCE = re.compile(
    rb'type"?: ?"?(?:Members|Infos|PlatformMetadatas|SiderolinkStatuses)\.[\w.]*talos\.dev'
)
_CNI_LOG = re.compile(r"kube-system/.*\b(cilium|calico|flannel)\b")
_MIN_UNLISTED = 3
"""With etcd logs from fewer nodes and no member list, the logs are more likely an excerpt than a whole cluster."""


def seen(names: Names, name: str) -> Topology:
    """Return a provisional topology of the named machines, for the detectors.

    Without a control-plane node, return the reference cluster with `PLACEHOLDER_ORIGIN`.
    """
    name = name_of(name) or "incident"
    parts = []
    for machine in names.machines:
        guess = "control-plane" if re.search("master|control|cp-|server", machine) else "worker"
        parts.append(_machine(machine, names.roles.get(machine) or guess, names.address(machine), ORIGIN))
    if not _control_plane(parts):
        return replace(reference(), name=name, origin=STANDS_IN)
    return complete(Stated(tuple(parts)), name, ORIGIN)


def derived(
    read: Ingested, snapshot: Snapshot, groups: Sequence[Mapping[str, Any]], provisional: Topology
) -> Topology:
    """Return the topology that the evidence describes, or `provisional` if its control plane is unknown.

    `groups` holds the last known members of etcd and Vault.
    """
    # A Vault server is listed as "POD (on NODE)".
    voters = {
        entry["group"]: tuple(name_of(name.rpartition(" ")[2]) for name in entry["voters"])
        for entry in groups
    }
    partial = _inventory(read, _from_snapshot(snapshot, voters.get("etcd", ())))
    files = sorted({re.sub(r"(?::\d+)?: Node .*", "", part.where) for part in partial.of(Machine)})
    basis = f"nodes are taken from {', '.join(files[:2])}, as they were at capture"
    if not _control_plane(partial.parts):
        partial = merge([partial, _from_logs(read, voters.get("etcd", ()))])
        basis = "the evidence has no complete node list; nodes that the logs do not mention are missing"
    if not _control_plane(partial.parts):
        return provisional
    parts = (*partial.parts, *_raft_groups(partial, voters))
    plugins = {match[1] for source in read.sources if (match := _CNI_LOG.search(source.name))}
    versions = {**({"cni": plugins.pop()} if len(plugins) == 1 else {}), **partial.versions}
    partial = replace(partial, parts=parts, versions=versions, doubts=(_INVENTORY + basis, *partial.doubts))
    try:
        few_enough([len(partial.of(Machine))], ORIGIN)
        return possible(
            partial, partial.name or name_of(snapshot.name) or provisional.name.partition(".")[0], ORIGIN
        )
    except InputError:  # A contradictory inventory must not prevent the diagnosis.
        return provisional


def is_derived(topology: Topology) -> bool:
    """Return whether a topology came from `derive_topology` and is complete enough to simulate."""
    return any(gap.startswith(_INVENTORY) for component in topology for gap in component.gaps)


def assumptions(topology: Topology) -> dict[str, list[str]]:
    """Return each assumption of a topology with the components it applies to, the node inventory first."""
    components_by_gap: dict[str, list[str]] = defaultdict(list)
    for component in topology:
        for gap in component.gaps:
            components_by_gap[gap].append(component.name)
    return dict(sorted(components_by_gap.items(), key=lambda item: not item[0].startswith(_INVENTORY)))


def _machine(name: str, role: str, address: str, where: str, *doubts: str) -> Part:
    return Part(Machine, name, {"role": role, **({"address": address} if address else {})}, where, doubts)


def _control_plane(parts: Iterable[Part]) -> set[str]:
    return {part.name for part in parts if part.get("role") == "control-plane"}


def _from_snapshot(snapshot: Snapshot, voters: Sequence[str]) -> Stated:
    """Return the machines and the overlay network of a snapshot."""
    from meshlab.importers.configs.kubernetes.nodes import stated_nodes
    from meshlab.importers.configs.kubernetes.objects import Index

    records = [node for node in snapshot.of("Node") if "nodeInfo" in node.status]
    records.sort(key=lambda node: (node.file, node.line))
    nodes = Stated()
    with suppress(InputError):
        nodes = stated_nodes(Index(Snapshot(records)))
    # Tables and descriptions are often pasted only in part.
    printed = all(node.detail != Detail.FULL for node in records)
    if printed and (len(records) == 1 or len(_control_plane(nodes.parts)) < len(voters)):
        nodes = Stated()
    parts = [
        _machine(name_of(entry.name), role, text(entry.status.get("address")), entry.file)
        for entry in snapshot.of("TalosMachine")
        if not records and (role := text(entry.status.get("role")))
    ]
    # `wg show` also lists peers, of any WireGuard interface.
    peers = [peer for peer in snapshot.of("KubeSpanPeer") if "wireguard" not in peer.status]
    parts += [Part(Overlay, "kubespan", where=peer.file) for peer in peers[:1]]
    return merge([nodes, Stated(tuple(parts))])


def _inventory(read: Ingested, nodes: Stated) -> Stated:
    """Add the Talos resources that a snapshot has no records for. `nodes` takes precedence."""
    resources = {}
    for source in read.sources:
        for entry in _objects(source):
            metadata = mapping(entry.get("metadata"))
            kind = text(metadata.get("type")).partition(".")[0]
            node = text(entry.get("node")) or source.about.get("machine", "")
            # Every node repeats the cluster-wide resources.
            key = kind, node if kind == "PlatformMetadatas" else text(metadata.get("id"))
            resources[key] = mapping(entry.get("spec")), source.name
    partial = merge([nodes, *(_resource(*key, *value) for key, value in resources.items())])
    machines = {key: part for part in partial.of(Machine) for key in (part.name, part.get("address"))}
    placements = [
        _placement(machine.name, *value)
        for (kind, node), value in resources.items()
        if kind == "PlatformMetadatas"
        and (machine := machines.get(node) or machines.get(read.names.meant(node).component))
    ]
    return merge([partial, *placements])


def _objects(source: Source) -> list[dict[str, Any]]:
    """Return the objects of a file that starts with relevant Talos resources."""
    with source.path.open("rb") as file:
        head = file.read(_HEAD)
        if b"metadata" not in head[:1024] or not _RESOURCE.search(head, 0, 1024):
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
    return mappings(documents)


def _resource(kind: str, identity: str, spec: Mapping[str, Any], file: str) -> Stated:
    if kind == "Members" and name_of(identity):
        role = "control-plane" if spec.get("machineType") in ("controlplane", "init") else "worker"
        addresses = sorted(
            filter(None, map(address_of, texts(spec.get("addresses")))),
            key=lambda candidate: ":" in candidate,
        )
        several = sum(":" not in address for address in addresses) > 1
        caveats = ["address: the node has several addresses; assuming the first"] if several else []
        version = version_of(text(spec.get("operatingSystem")).removeprefix("Talos (").removesuffix(")"))
        machine = _machine(name_of(identity), role, next(iter(addresses), ""), file, *caveats)
        return Stated((machine,), {"talos": version} if version else {}, places={"talos": file})
    if kind == "SiderolinkStatuses" and spec.get("host"):
        return Stated(
            (Part(Orchestrator, "omni", {}, file, ("hosted: SideroLink is in use; assuming Omni",)),)
        )
    return Stated(name=name_of(text(spec.get("clusterName"))) if kind == "Infos" else "")


def _placement(machine: str, spec: Mapping[str, Any], file: str) -> Stated:
    platform = text(spec.get("platform"))
    fields, places = place(
        text(spec.get("region")), text(spec.get("zone")), file, PLATFORMS.get(platform, platform)
    )
    return Stated((*places, Part(Machine, machine, fields, file)))


def _from_logs(read: Ingested, members: Sequence[str]) -> Stated:
    """Infer the nodes from etcd's members and from which machines logged as etcd or kubelet."""
    writers = sorted((name_of(name), program) for name, program in speakers(read.folder) if name != program)
    nodes = {*read.names.machines, *(source.about.get("machine") for source in read.sources)}
    if not members:
        members = [name for name, program in writers if program == "etcd" and name in nodes]
        if len(members) < _MIN_UNLISTED:
            return Stated()
    workers = (name for name, program in writers if program == "kubelet" and name in nodes)
    roles = dict.fromkeys(workers, "worker") | dict.fromkeys(members, "control-plane")
    caveat = "role: inferred from the programs that the node runs"
    return Stated(
        tuple(_machine(name, roles[name], read.names.address(name), ORIGIN, caveat) for name in sorted(roles))
    )


def _raft_groups(stated: Stated, voters: Mapping[str, tuple[str, ...]]) -> Iterator[Part]:
    etcd = voters.get("etcd", ())
    vault = voters.get("vault", ())
    if etcd and _control_plane(stated.parts).issuperset(etcd):
        yield Part(RaftGroup, "etcd", {"voters": etcd})
    else:
        reason = (
            f"not all {len(etcd)} logged members match a node" if etcd else "the evidence has no member list"
        )
        yield Part(RaftGroup, "etcd", doubts=(f"voters: {reason}; assuming one on each control-plane node",))
    if vault and {part.name for part in stated.of(Machine)}.issuperset(vault):
        yield Part(Workload, "vault-server", {"role": "vault", "machines": vault})
