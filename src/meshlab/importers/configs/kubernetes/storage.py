"""Find the size of each persistent volume and whether it is local, zonal or on the network."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Literal

from meshlab.importers.configs.kubernetes.objects import (
    Index,
    UnresolvedVariableError,
    parse_quantity,
)
from meshlab.importers.configs.kubernetes.pod_spec import convert_selector
from meshlab.importers.configs.normalize import normalize_name
from meshlab.model.parsing.coercion import as_mapping, as_mappings, as_string, as_strings, dig
from meshlab.model.snapshot import Record

VolumeType = Literal["local", "zonal", "network"]
_REPLICATED_STORAGE_REGEX = r"longhorn|rook|mayastor|linstor|piraeus|cstor|jiva|portworx"
_DRIVERS: tuple[tuple[VolumeType, str], ...] = (
    (
        "network",
        rf"nfs|smb|cifs|iscsi|nvmeof|ceph|rbd|gluster|\befs|\bfsx|azurefile|^file|s3|juicefs|seaweed|{_REPLICATED_STORAGE_REGEX}",
    ),
    ("local", r"local|host-?path|no-provisioner|lvm|zfs\.csi|openebs-zfs|directpv|rawfile"),
    (
        "zonal",
        r"\bebs\b|elasticblock|^gp[23]|\bpd\b|gcepersistent|disk\.csi|azure-?disk|cinder|proxmox|blockvolume",
    ),
    ("network", r"hetzner|hcloud|digitalocean|linode|vsphere|synology|truenas|trident"),
)
"""Patterns for provisioners, CSI drivers and in-tree volume sources; the first match counts."""
_DEFAULT_CLASS = "storageclass.kubernetes.io/is-default-class"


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


class Storage:
    """Follows a pod's claims to their volumes and storage classes."""

    def __init__(self, index: Index) -> None:
        self.index = index
        self._volumes_by_claim = {
            (
                as_string(entry.get("spec", "claimRef", "namespace")),
                as_string(entry.get("spec", "claimRef", "name")),
            ): entry
            for entry in index.get_records("PersistentVolume")
            if entry.get("status", "phase") != "Released"
        }
        defaults = (
            storage_class
            for storage_class in index.get_records("StorageClass")
            if storage_class.get("metadata", "annotations", _DEFAULT_CLASS) in ("true", True)
        )
        self._default_class = next((entry.name for entry in defaults), "")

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
                yield self._resolve_claim(
                    name,
                    claim,
                    record.data if record else template,
                    self._volumes_by_claim.get((namespace, claim)),
                )
            elif ephemeral := dig(volume, "ephemeral", "volumeClaimTemplate"):
                ephemeral_volume = self._resolve_claim(name, "", ephemeral, None)
                # The volume is deleted with its pod, so it never restricts where the replacement runs.
                gap = f"ephemeral-volume: {ephemeral_volume.name} is not counted against any node's disks"
                yield PodVolume(
                    ephemeral_volume.name,
                    "",
                    ephemeral_volume.size,
                    "network",
                    gaps=(gap,) * (ephemeral_volume.type == "local"),
                )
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
        class_name = (
            self._default_class
            if explicit_class is None and data and not volume
            else as_string(explicit_class)
        )
        record = self.index.find("StorageClass", "", class_name)
        storage_class = record.data if record else {}
        driver = as_string(dig(source, "csi", "driver") or storage_class.get("provisioner"))
        kind = _infer_volume_type(source, terms, driver, as_mapping(storage_class.get("parameters")))
        modes = as_strings(dig(data, "spec", "accessModes") or source.get("accessModes"))
        if kind is None and {"ReadWriteMany", "ReadOnlyMany"} & set(modes):
            kind = "network"
        if kind is None:
            kind = _volume_type_by_driver(class_name) or "network"
            subject = f"storage class {normalize_name(class_name)}" if class_name else "the storage class"
            gaps.append(
                f"volume: {subject} was not imported or has an unknown provisioner; assuming {kind} volumes"
            )
        if kind != "local" and (system := re.search(_REPLICATED_STORAGE_REGEX, driver or class_name)):
            gaps.append(f"replication: the disk space and placement of {system[0]} replicas are not modelled")
        return PodVolume(name, claim, size, kind, nodes, tuple(gaps))


def _infer_volume_type(
    source: dict[str, Any], terms: list[dict[str, Any]], driver: str, parameters: dict[str, Any]
) -> VolumeType | None:
    parameters = parameters | as_mapping(dig(source, "csi", "volumeAttributes"))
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
    kind: VolumeType | None = next(
        (volume_type for name in (*source, driver) if (volume_type := _volume_type_by_driver(name))), None
    )
    # At this point, any node affinity does not restrict the volume to a single zone.
    return "network" if kind == "zonal" and terms else kind


def _volume_type_by_driver(name: str) -> VolumeType | None:
    return next((kind for kind, pattern in _DRIVERS if re.search(pattern, name.lower())), None)
