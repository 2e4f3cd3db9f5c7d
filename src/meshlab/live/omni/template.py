"""Convert a cluster template into the same resources as ``omnictl cluster template``.

Tests compare the result with omnictl when it is installed.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from meshlab.base.errors import MeshlabError
from meshlab.base.units import parse_go_duration
from meshlab.live import yaml_text
from meshlab.live.omni import resources as types
from meshlab.live.talos.resources import ResourceType

SUPPORTED_KEYS = {
    "Cluster": "kind name kubernetes talos features systemExtensions patches",
    "ControlPlane": "kind machines patches",
    "Workers": "kind name machines machineClass updateStrategy deleteStrategy upgradeStrategy patches",
    "Machine": "kind name locked install patches systemExtensions",
}
"""Keys by document kind. Other keys are rejected, even if omnictl supports them."""
# A weight is the numeric prefix of a config patch's ID. Omni applies patches in the order of their IDs.
INSTALL_WEIGHT = 0
CLUSTER_WEIGHT = 200
SET_WEIGHT = 400
MACHINE_WEIGHT = 400
_ROLLING_STRATEGY = 1
"""``Rolling`` in the protobuf enum of machine set strategies; 0 is ``Unset``."""


class TemplateError(MeshlabError, ValueError):
    """A cluster template is not valid; ``problems`` has every reason."""

    def __init__(self, problems: list[str]) -> None:
        super().__init__("cluster template: " + "; ".join(problems))
        self.problems = problems


@dataclass(frozen=True)
class DesiredResource:
    """A resource that a template specifies."""

    kind: ResourceType
    id: str
    spec: Any
    labels: Mapping[str, str] = field(default_factory=dict)
    annotations: Mapping[str, str] = field(default_factory=dict)


def read(text: str) -> list[DesiredResource]:
    """Parse a template into resources in creation order, starting with the cluster.

    Raises
    ------
    TemplateError
        With every problem found.
    """
    try:
        documents = [document for document in yaml_text.load_all(text) if document is not None]
    except ValueError as error:
        raise TemplateError([str(error)]) from None
    problems = list(_validate_documents(documents))
    if problems:
        raise TemplateError(problems)
    return list(_build_resources(documents))


def _validate_documents(documents: list[Any]) -> Iterator[str]:
    if not all(isinstance(document, Mapping) for document in documents):
        yield "every document must be a mapping"
        return
    kinds = [str(document.get("kind")) for document in documents]
    for document, kind in zip(documents, kinds, strict=True):
        if kind not in SUPPORTED_KEYS:
            yield f"unknown kind {kind!r} (supported: {', '.join(SUPPORTED_KEYS)})"
            continue
        for key in sorted(set(document) - set(SUPPORTED_KEYS[kind].split())):
            yield f"{kind}: unknown or unsupported key {key}"
    for kind in ("Cluster", "ControlPlane"):
        if kinds.count(kind) != 1:
            yield f"exactly one {kind} is needed, {kinds.count(kind)} found"
    for document in documents:
        if document.get("kind") == "Cluster":
            yield from _validate_cluster(document)
    yield from _validate_machines(documents)


def _validate_cluster(document: Mapping[str, Any]) -> Iterator[str]:
    name = str(document.get("name") or "")
    if not name or not all(letter.isalnum() or letter in "-_" for letter in name):
        yield f"Cluster: name {name!r} must be letters, digits, - and _"
    if not (document.get("kubernetes") or {}).get("version"):
        yield "Cluster: kubernetes.version is missing"
    if not str((document.get("talos") or {}).get("version") or "").startswith("v"):
        yield "Cluster: talos.version must start with v"


def _validate_machines(documents: list[Any]) -> Iterator[str]:
    owners: dict[str, str] = {}
    for document in documents:
        if document.get("kind") not in ("ControlPlane", "Workers"):
            continue
        owner = str(document.get("name") or document["kind"])
        if "machineClass" in document:
            size = str((document["machineClass"] or {}).get("size"))
            if document.get("machines") or not (size.isdecimal() or size.lower() == "unlimited"):
                yield f"{owner}: machineClass needs a size (a number or unlimited) and cannot be combined with machines"
        for machine in document.get("machines") or []:
            if machine in owners:
                yield f"machine {machine} is in {owners[machine]} and in {owner}"
            owners[machine] = owner
    for document in documents:
        if document.get("kind") == "Machine" and document.get("name") not in owners:
            yield f"Machine {document.get('name')} is not in any machine set"


def _build_resources(documents: list[Any]) -> Iterator[DesiredResource]:
    from meshlab.live._generated import omni_specs_pb2

    specs_pb: Any = omni_specs_pb2
    cluster = next(document for document in documents if document["kind"] == "Cluster")
    name = str(cluster["name"])
    yield DesiredResource(
        types.CLUSTER,
        name,
        _build_cluster_spec(specs_pb, cluster),
        annotations={types.ANNOTATION_MANAGED_BY_TEMPLATE: ""},
    )
    yield from _build_patches(
        specs_pb, cluster, CLUSTER_WEIGHT, f"cluster-{name}", {types.LABEL_CLUSTER: name}
    )
    if "systemExtensions" in cluster:
        yield build_extensions(name, cluster["systemExtensions"] or [])
    locked_machines = {str(d["name"]) for d in documents if d["kind"] == "Machine" and d.get("locked")}
    for document in documents:
        if document["kind"] not in ("ControlPlane", "Workers"):
            continue
        is_control_plane = document["kind"] == "ControlPlane"
        set_id = f"{name}-{'control-planes' if is_control_plane else document.get('name') or 'workers'}"
        role = types.LABEL_CONTROL_PLANE if is_control_plane else types.LABEL_WORKER
        labels = {types.LABEL_CLUSTER: name, role: ""}
        yield DesiredResource(types.MACHINE_SET, set_id, _build_machine_set_spec(specs_pb, document), labels)
        set_labels = {types.LABEL_CLUSTER: name, types.LABEL_MACHINE_SET: set_id}
        yield from _build_patches(specs_pb, document, SET_WEIGHT, set_id, set_labels)
        for machine in map(str, document.get("machines") or []):
            node_annotations = {types.ANNOTATION_LOCKED: ""} if machine in locked_machines else {}
            node_labels = labels | {types.LABEL_MACHINE_SET: set_id}
            yield DesiredResource(
                types.MACHINE_SET_NODE, machine, specs_pb.MachineSetNodeSpec(), node_labels, node_annotations
            )
    for document in documents:
        if document["kind"] == "Machine":
            yield from _build_machine_patches(specs_pb, document, name)
            if "systemExtensions" in document:
                yield build_extensions(name, document["systemExtensions"] or [], str(document["name"]))


def build_extensions(cluster: str, extensions: Sequence[str], machine: str = "") -> DesiredResource:
    """Return the system extensions of a cluster, or those of the machine with this UUID."""
    labels = {types.LABEL_CLUSTER: cluster} | ({types.LABEL_MACHINE: machine} if machine else {})
    spec = types.EXTENSIONS.spec_class(extensions=extensions)
    return DesiredResource(types.EXTENSIONS, f"schematic-{machine or cluster}", spec, labels)


def _build_cluster_spec(specs_pb: Any, document: Mapping[str, Any]) -> Any:
    settings = document.get("features") or {}
    features = specs_pb.ClusterSpec.Features(
        enable_workload_proxy=bool(settings.get("enableWorkloadProxy")),
        disk_encryption=bool(settings.get("diskEncryption")),
        use_embedded_discovery_service=bool(settings.get("useEmbeddedDiscoveryService")),
        disable_public_discovery_service=bool(settings.get("disablePublicDiscoveryService")),
        enable_node_audit_skip=bool(settings.get("enableNodeAuditSkip")),
    )
    spec = specs_pb.ClusterSpec(
        kubernetes_version=str(document["kubernetes"]["version"]).removeprefix("v"),
        talos_version=str(document["talos"]["version"]).removeprefix("v"),
        features=features,
    )
    interval = _parse_backup_interval_s((settings.get("backupConfiguration") or {}).get("interval"))
    if interval:
        spec.backup_configuration.enabled = True
        spec.backup_configuration.interval.seconds = interval
    return spec


def _parse_backup_interval_s(duration: object) -> int:
    """Parse a Go duration such as ``1h30m``. Return 0 if it is unset."""
    seconds = parse_go_duration(str(duration or "0"))
    if seconds is None or (seconds and seconds < 1):
        raise TemplateError(
            [f"Cluster: backup interval {str(duration)[:40]!r} is not a duration such as 1h or 90m"]
        )
    return round(seconds)


def _build_machine_set_spec(specs_pb: Any, document: Mapping[str, Any]) -> Any:
    spec = specs_pb.MachineSetSpec(update_strategy=_ROLLING_STRATEGY)
    if machine_class := document.get("machineClass"):
        size = str(machine_class["size"])
        allocation = {"machine_count": int(size)} if size.isdecimal() else {"allocation_type": "Unlimited"}
        spec = specs_pb.MachineSetSpec(
            update_strategy=_ROLLING_STRATEGY,
            machine_allocation={"name": machine_class.get("name"), **allocation},
        )
    for action in ("update", "delete", "upgrade"):
        settings = document.get(f"{action}Strategy") or {}
        if "type" in settings:
            setattr(spec, f"{action}_strategy", _ROLLING_STRATEGY if settings["type"] == "Rolling" else 0)
        if "rolling" in settings:
            max_parallelism = int((settings["rolling"] or {}).get("maxParallelism") or 0)
            getattr(spec, f"{action}_strategy_config").rolling.max_parallelism = max_parallelism
    return spec


def _build_machine_patches(
    specs_pb: Any, document: Mapping[str, Any], cluster: str
) -> Iterator[DesiredResource]:
    name = str(document["name"])
    labels = {types.LABEL_CLUSTER: cluster, types.LABEL_MACHINE: name}
    disk = (document.get("install") or {}).get("disk")
    if disk:
        patch = {"name": "install-disk", "inline": {"machine": {"install": {"disk": disk}}}}
        system_labels = labels | {types.LABEL_SYSTEM_PATCH: ""}
        yield from _build_patches(specs_pb, {"patches": [patch]}, INSTALL_WEIGHT, f"cm-{name}", system_labels)
    yield from _build_patches(specs_pb, document, MACHINE_WEIGHT, f"cm-{name}", labels)


def _build_patches(
    specs_pb: Any, document: Mapping[str, Any], weight: int, prefix: str, labels: Mapping[str, str]
) -> Iterator[DesiredResource]:
    for number, patch in enumerate(document.get("patches") or []):
        name = str(patch.get("name") or patch.get("file") or "")
        inline = patch.get("inline")
        if inline is None:
            raise TemplateError([f"{prefix}: patch {name} has no inline content (files are unsupported)"])
        data = inline if isinstance(inline, str) else _dump(inline)
        id = str(patch.get("idOverride") or f"{weight + number:03d}-{prefix}-{name}")
        yield DesiredResource(
            types.CONFIG_PATCH, id, specs_pb.ConfigPatchSpec(data=data), labels, {"name": name}
        )


def _dump(inline: Any) -> str:
    """Serialize with sorted keys and four-space indentation, so that omnictl reports no diff."""
    return yaml_text.dump_all(inline if isinstance(inline, list) else [inline], like_go=True)
