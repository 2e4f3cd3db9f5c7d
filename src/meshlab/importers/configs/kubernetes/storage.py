"""Find the size of each persistent volume, its driver, and where it can be attached."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string, as_strings, dig
from meshlab.importers.configs.kubernetes.objects import (
    Index,
    UnresolvedVariableError,
    get_claim,
    parse_quantity,
)
from meshlab.importers.configs.kubernetes.pod_spec import convert_selector
from meshlab.importers.configs.normalize import normalize_name
from meshlab.importers.snapshot import Record
from meshlab.model.constraints import VolumeType
from meshlab.model.platform.profiles import PlatformProfile, ProfileRegistry, matches_any
from meshlab.model.profiles.deployment import PLACEHOLDER_SIZE

_DEFAULT_CLASS = "storageclass.kubernetes.io/is-default-class"
_DIRECTORY_TYPES = ("", "Directory", "DirectoryOrCreate")
_EBS_TYPES = ("gp2", "gp3", "io1", "io2", "st1", "sc1")
_DEFAULT_EBS_TYPES = {
    "ebs.csi.aws.com": "gp3",
    "ebs.csi.eks.amazonaws.com": "gp3",
    "kubernetes.io/aws-ebs": "gp2",
}


@dataclass(frozen=True)
class PodVolume:
    """A volume of one pod. `claim` is empty if each pod gets its own; `nodes` are the volume's node selectors."""

    name: str
    claim: str
    size: float
    type: VolumeType
    nodes: tuple[str, ...] = ()
    gaps: tuple[str, ...] = ()
    """Notes on assumed values, each in the form ``field: reason``."""
    driver: str = ""
    replicas: int = 0
    medium: str = ""


class Storage:
    """Follows a pod's claims to their volumes and storage classes."""

    def __init__(self, index: Index, registry: ProfileRegistry) -> None:
        self.index = index
        self._registry = registry
        self._volumes_by_claim = {
            get_claim(entry): entry
            for entry in index.get_records("PersistentVolume")
            if entry.get("status", "phase") != "Released"
        }
        defaults = (
            storage_class
            for storage_class in index.get_records("StorageClass")
            if storage_class.get("metadata", "annotations", _DEFAULT_CLASS) in ("true", True)
        )
        self._default_class = next((entry.name for entry in defaults), "")

    def size_templates(self, controller: str, namespace: str, templates: Any) -> list[dict[str, Any]]:
        """Return a StatefulSet's claim templates. A placeholder size becomes that of the first pod's volume."""
        sized = []
        for template in as_mappings(templates):
            claim = f"{dig(template, 'metadata', 'name')}-{controller}-0"
            volume = self._volumes_by_claim.get((namespace, claim))
            if volume and dig(template, "spec", "resources", "requests", "storage") == PLACEHOLDER_SIZE:
                resources = {"requests": volume.get("spec", "capacity")}
                sized.append(template | {"spec": template["spec"] | {"resources": resources}})
            else:
                sized.append(template)
        return sized

    def claims(
        self, spec: Mapping[str, Any], namespace: str, templates: list[dict[str, Any]]
    ) -> Iterator[PodVolume]:
        """Yield the persistent volumes of a pod spec and of its controller's claim templates."""
        unused_templates = {as_string(dig(entry, "metadata", "name")): entry for entry in templates}
        for volume in as_mappings(spec.get("volumes")):
            name = as_string(volume.get("name"))
            if claim := as_string(dig(volume, "persistentVolumeClaim", "claimName")):
                record = self.index.find("PersistentVolumeClaim", namespace, claim)
                template = unused_templates.pop(name, {})
                bound_volume = self._volumes_by_claim.get((namespace, claim))
                yield self._resolve_claim(name, claim, record.data if record else template, bound_volume)
            elif ephemeral := dig(volume, "ephemeral", "volumeClaimTemplate"):
                resolved = self._resolve_claim(name, "", ephemeral, None)
                # The volume is deleted with its pod, so it never restricts where the replacement runs.
                gap = f"ephemeral-volume: {resolved.name} is not counted against any node's disks"
                gaps = (gap,) if resolved.type == "local" else ()
                yield PodVolume(resolved.name, "", resolved.size, "network", gaps=gaps)
        for name, template in unused_templates.items():
            yield self._resolve_claim(name, "", template, None)

    def _resolve_claim(self, name: str, claim: str, data: Any, volume: Record | None) -> PodVolume:
        name = normalize_name(name) or "data"
        volume = self.index.find("PersistentVolume", "", dig(data, "spec", "volumeName")) or volume
        source = as_mapping(volume.get("spec")) if volume else {}
        terms = as_mappings(dig(source, "nodeAffinity", "required", "nodeSelectorTerms"))
        size = 0.0
        nodes = tuple[str, ...]()
        try:
            size = parse_quantity(
                dig(source, "capacity", "storage")
                or dig(data, "status", "capacity", "storage")
                or dig(data, "spec", "resources", "requests", "storage")
            )
            nodes = tuple(map(convert_selector, terms))
            gaps = [] if size else [f"storage: the size of volume {name} is not in the imported objects"]
        except UnresolvedVariableError:
            gaps = [f"storage: volume {name} uses a variable that another tool substitutes"]
        explicit_class = source.get("storageClassName", dig(data, "spec", "storageClassName"))
        uses_default_class = explicit_class is None and data and not volume
        class_name = self._default_class if uses_default_class else as_string(explicit_class)
        record = self.index.find("StorageClass", "", class_name)
        storage_class = record.data if record else {}
        driver = as_string(dig(source, "csi", "driver") or storage_class.get("provisioner"))
        parameters = as_mapping(storage_class.get("parameters")) | as_mapping(
            dig(source, "csi", "volumeAttributes")
        )
        if not driver:  # An in-tree volume names its kind by a key, such as `nfs`.
            sources = (key for key, value in source.items() if isinstance(value, dict))
            driver = next(filter(self._registry.find_driver, sources), "")
        profile = self._registry.find_driver(driver)
        modes = as_strings(dig(data, "spec", "accessModes") or source.get("accessModes"))
        is_shareable = not {"ReadWriteMany", "ReadOnlyMany"}.isdisjoint(modes)
        kind = _infer_volume_type(terms, parameters, profile, is_shareable)
        if profile is None and not driver and (profile := self._registry.find_driver(class_name)):
            driver = profile.name
        if kind is None:
            kind = profile.attachment if profile else "attached"
            subject = f"storage class {normalize_name(class_name)}" if class_name else "the storage class"
            gaps.append(
                f"volume: {subject} was not imported or has an unknown provisioner; assuming {kind} volumes"
            )
        if kind == "local":
            return PodVolume(name, claim, size, kind, nodes, tuple(gaps))
        replicas = as_string(parameters.get(profile.replicas_parameter)) if profile else ""
        replica_count = int(replicas) if re.fullmatch(r"[1-9][0-9]?", replicas) else 0
        if profile and profile.stored_on and not replica_count:
            gaps.append(f"storage-replicas: not in the imported objects; assuming {profile.replicas} copies")
        medium = _find_ebs_type(class_name, storage_class)
        return PodVolume(name, claim, size, kind, nodes, tuple(gaps), driver[:253], replica_count, medium)

    def find_host_paths(self, spec: Mapping[str, Any]) -> Iterator[PodVolume]:
        """Yield the host directories that a pod writes its own data to. On another node it would start without."""
        writable_names = {
            mount.get("name")
            for container in as_mappings(spec.get("containers"))
            for mount in as_mappings(container.get("volumeMounts"))
            if not mount.get("readOnly")
        }
        ignored_paths = self._registry.profiles["host-path"].ignored_paths
        for volume in as_mappings(spec.get("volumes")):
            path = as_string(dig(volume, "hostPath", "path"))
            is_directory = as_string(dig(volume, "hostPath", "type")) in _DIRECTORY_TYPES
            is_own_data = volume.get("name") in writable_names and not matches_any(ignored_paths, path)
            if path and is_directory and is_own_data:
                name = normalize_name(as_string(volume.get("name"))) or "data"
                gap = f"host-path: volume {name} is assumed to hold data, which ties each pod to its node"
                yield PodVolume(name, "", 0.0, "local", gaps=(gap,))


def _find_ebs_type(class_name: str, storage_class: Mapping[str, Any]) -> str:
    """Return the EBS volume type of a StorageClass. If the class was not read, only its name can show the type."""
    medium = class_name
    if storage_class:
        default = _DEFAULT_EBS_TYPES.get(as_string(storage_class.get("provisioner")), "")
        medium = default and (as_string(dig(storage_class, "parameters", "type")).lower() or default)
    return medium if medium in _EBS_TYPES else ""


def _infer_volume_type(
    terms: list[dict[str, Any]],
    parameters: dict[str, Any],
    profile: PlatformProfile | None,
    is_shareable: bool,
) -> VolumeType | None:
    """Return the type that a volume's node affinity, driver and access modes show; None if they show none."""
    if parameters.get("dataLocality") == "strict-local":
        return "local"
    allowed_values: dict[str, set[str]] = {}
    for term in terms:
        for expression in (*as_mappings(term.get("matchExpressions")), *as_mappings(term.get("matchFields"))):
            allowed_values.setdefault(as_string(expression.get("key")), set()).update(
                as_strings(expression.get("values"))
            )
    single_value_keys = [key for key, values in allowed_values.items() if len(values) == 1]
    if any(re.search(r"(?:name|node|nodeid)$", key) for key in single_value_keys):
        return "local"
    if any(key.endswith("zone") for key in single_value_keys):
        return "zonal"
    if profile is None:
        return "network" if is_shareable else None
    # At this point, any node affinity does not restrict the volume to a single zone.
    kind = "attached" if profile.attachment == "zonal" and terms else profile.attachment
    return "network" if kind == "attached" and is_shareable else kind
