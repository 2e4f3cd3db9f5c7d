"""Cluster templates: what ``omnictl cluster template`` reads, turned into the same resources (facts: §6.6).

Held against omnictl itself where there is one: it finds no difference to what was made here.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from meshlab.live import yaml_text
from meshlab.live.omni import resources as types
from meshlab.live.talos.resources import ResourceType
from meshlab.model.errors import MeshlabError
from meshlab.model.units import go_duration

ALLOWED = {
    "Cluster": "kind name kubernetes talos features systemExtensions patches",
    "ControlPlane": "kind machines patches",
    "Workers": "kind name machines machineClass updateStrategy deleteStrategy upgradeStrategy patches",
    "Machine": "kind name locked install patches",
}
"""What is read here, by kind of document; what omnictl knows beyond that is refused, not passed over."""
INSTALL_WEIGHT = 0
CLUSTER_WEIGHT = 200
SET_WEIGHT = 400
MACHINE_WEIGHT = 400
_ROLLING = 1


class TemplateError(MeshlabError, ValueError):
    """A cluster template is not valid; ``problems`` has every reason."""

    def __init__(self, problems: list[str]) -> None:
        super().__init__("cluster template: " + "; ".join(problems))
        self.problems = problems


@dataclass(frozen=True)
class Wanted:
    """One resource that a template asks for."""

    kind: ResourceType
    id: str
    spec: Any
    labels: Mapping[str, str] = field(default_factory=dict)
    annotations: Mapping[str, str] = field(default_factory=dict)


def read(text: str) -> list[Wanted]:
    """Give the resources of a template, in the order in which they must be made; the cluster is the first.

    Raises
    ------
    TemplateError
        With every problem found.
    """
    try:
        documents = [document for document in yaml_text.load_all(text) if document is not None]
    except ValueError as error:
        raise TemplateError([str(error)]) from None
    problems = list(_problems(documents))
    if problems:
        raise TemplateError(problems)
    return list(_resources(documents))


def _problems(documents: list[Any]) -> Iterator[str]:
    if not all(isinstance(document, Mapping) for document in documents):
        yield "every document must be a mapping"
        return
    kinds = [str(document.get("kind")) for document in documents]
    for document, kind in zip(documents, kinds, strict=True):
        if kind not in ALLOWED:
            yield f"unknown kind {kind!r} (supported: {', '.join(ALLOWED)})"
            continue
        for key in sorted(set(document) - set(ALLOWED[kind].split())):
            yield f"{kind}: unknown or unsupported key {key}"
    for kind in ("Cluster", "ControlPlane"):
        if kinds.count(kind) != 1:
            yield f"exactly one {kind} is needed, {kinds.count(kind)} found"
    for document in documents:
        if document.get("kind") == "Cluster":
            yield from _cluster_problems(document)
    yield from _machine_problems(documents)


def _cluster_problems(document: Mapping[str, Any]) -> Iterator[str]:
    name = str(document.get("name") or "")
    if not name or not all(letter.isalnum() or letter in "-_" for letter in name):
        yield f"Cluster: name {name!r} must be letters, digits, - and _"
    if not (document.get("kubernetes") or {}).get("version"):
        yield "Cluster: kubernetes.version is missing"
    if not str((document.get("talos") or {}).get("version") or "").startswith("v"):
        yield "Cluster: talos.version must start with v"


def _machine_problems(documents: list[Any]) -> Iterator[str]:
    owners: dict[str, str] = {}
    for document in documents:
        if document.get("kind") not in ("ControlPlane", "Workers"):
            continue
        where = str(document.get("name") or document["kind"])
        if "machineClass" in document:
            size = str((document["machineClass"] or {}).get("size"))
            if document.get("machines") or not (size.isdecimal() or size.lower() == "unlimited"):
                yield f"{where}: machineClass needs a size (a number or unlimited) and cannot be combined with machines"
        for machine in document.get("machines") or []:
            if machine in owners:
                yield f"machine {machine} is in {owners[machine]} and in {where}"
            owners[machine] = where
    for document in documents:
        if document.get("kind") == "Machine" and document.get("name") not in owners:
            yield f"Machine {document.get('name')} is not in any machine set"


def _resources(documents: list[Any]) -> Iterator[Wanted]:
    from meshlab.live._generated import omni_specs_pb2

    pb: Any = omni_specs_pb2
    cluster = next(document for document in documents if document["kind"] == "Cluster")
    name = str(cluster["name"])
    yield Wanted(types.CLUSTER, name, _cluster(pb, cluster), annotations={types.BY_TEMPLATE: ""})
    yield from _patches(pb, cluster, CLUSTER_WEIGHT, f"cluster-{name}", {types.LABEL_CLUSTER: name})
    if "systemExtensions" in cluster:
        extensions = pb.ExtensionsConfigurationSpec(extensions=cluster["systemExtensions"] or [])
        yield Wanted(types.EXTENSIONS, f"schematic-{name}", extensions, {types.LABEL_CLUSTER: name})
    locked = {str(d["name"]) for d in documents if d["kind"] == "Machine" and d.get("locked")}
    for document in documents:
        if document["kind"] not in ("ControlPlane", "Workers"):
            continue
        is_control_plane = document["kind"] == "ControlPlane"
        set_id = f"{name}-{'control-planes' if is_control_plane else document.get('name') or 'workers'}"
        role = types.LABEL_CONTROL_PLANE if is_control_plane else types.LABEL_WORKER
        labels = {types.LABEL_CLUSTER: name, role: ""}
        yield Wanted(types.MACHINE_SET, set_id, _machine_set(pb, document), labels)
        of_set = {types.LABEL_CLUSTER: name, types.LABEL_MACHINE_SET: set_id}
        yield from _patches(pb, document, SET_WEIGHT, set_id, of_set)
        for machine in map(str, document.get("machines") or []):
            noted = {types.LOCKED: ""} if machine in locked else {}
            of_node = labels | {types.LABEL_MACHINE_SET: set_id}
            yield Wanted(types.MACHINE_SET_NODE, machine, pb.MachineSetNodeSpec(), of_node, noted)
    for document in documents:
        if document["kind"] == "Machine":
            yield from _machine(pb, document, name)


def _cluster(pb: Any, document: Mapping[str, Any]) -> Any:
    said = document.get("features") or {}
    features = pb.ClusterSpec.Features(
        enable_workload_proxy=bool(said.get("enableWorkloadProxy")),
        disk_encryption=bool(said.get("diskEncryption")),
        use_embedded_discovery_service=bool(said.get("useEmbeddedDiscoveryService")),
        disable_public_discovery_service=bool(said.get("disablePublicDiscoveryService")),
        enable_node_audit_skip=bool(said.get("enableNodeAuditSkip")),
    )
    spec = pb.ClusterSpec(
        kubernetes_version=str(document["kubernetes"]["version"]).removeprefix("v"),
        talos_version=str(document["talos"]["version"]).removeprefix("v"),
        features=features,
    )
    interval = _seconds((said.get("backupConfiguration") or {}).get("interval"))
    if interval:
        spec.backup_configuration.enabled = True
        spec.backup_configuration.interval.seconds = interval
    return spec


def _seconds(duration: object) -> int:
    """Read a duration as Go writes it (``1h30m``); 0 where there is none."""
    found = go_duration(str(duration or "0"))
    if found is None or (found and found < 1):
        raise TemplateError(
            [f"Cluster: backup interval {str(duration)[:40]!r} is not a duration such as 1h or 90m"]
        )
    return round(found)


def _machine_set(pb: Any, document: Mapping[str, Any]) -> Any:
    spec = pb.MachineSetSpec(update_strategy=_ROLLING)
    if chosen := document.get("machineClass"):
        size = str(chosen["size"])
        how = {"machine_count": int(size)} if size.isdecimal() else {"allocation_type": "Unlimited"}
        spec = pb.MachineSetSpec(
            update_strategy=_ROLLING, machine_allocation={"name": chosen.get("name"), **how}
        )
    for word in ("update", "delete", "upgrade"):
        said = document.get(f"{word}Strategy") or {}
        if "type" in said:
            setattr(spec, f"{word}_strategy", _ROLLING if said["type"] == "Rolling" else 0)
        if "rolling" in said:
            most = int((said["rolling"] or {}).get("maxParallelism") or 0)
            getattr(spec, f"{word}_strategy_config").rolling.max_parallelism = most
    return spec


def _machine(pb: Any, document: Mapping[str, Any], cluster: str) -> Iterator[Wanted]:
    name = str(document["name"])
    labels = {types.LABEL_CLUSTER: cluster, types.LABEL_MACHINE: name}
    disk = (document.get("install") or {}).get("disk")
    if disk:
        patch = {"name": "install-disk", "inline": {"machine": {"install": {"disk": disk}}}}
        system = labels | {types.LABEL_SYSTEM_PATCH: ""}
        yield from _patches(pb, {"patches": [patch]}, INSTALL_WEIGHT, f"cm-{name}", system)
    yield from _patches(pb, document, MACHINE_WEIGHT, f"cm-{name}", labels)


def _patches(
    pb: Any, document: Mapping[str, Any], weight: int, prefix: str, labels: Mapping[str, str]
) -> Iterator[Wanted]:
    for number, patch in enumerate(document.get("patches") or []):
        name = str(patch.get("name") or patch.get("file") or "")
        inline = patch.get("inline")
        if inline is None:
            raise TemplateError([f"{prefix}: patch {name} has no inline content (files are unsupported)"])
        data = inline if isinstance(inline, str) else _dump(inline)
        id = str(patch.get("idOverride") or f"{weight + number:03d}-{prefix}-{name}")
        yield Wanted(types.CONFIG_PATCH, id, pb.ConfigPatchSpec(data=data), labels, {"name": name})


def _dump(inline: Any) -> str:
    """Write data as omnictl does (Go's YAML: keys in order, four spaces), so that it finds no difference."""
    return yaml_text.dump_all(inline if isinstance(inline, list) else [inline], like_go=True)
