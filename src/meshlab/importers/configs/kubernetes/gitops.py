"""Give the manifests of a GitOps tree the namespaces that Kustomize, Flux and Argo CD would apply them in.

Patches and charts are not rendered. A kustomization that uses them is reported as left out.
"""

import os
from collections import defaultdict
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from meshlab.base.errors import InputError
from meshlab.base.parsing import JSON_LIMITS, parse_yaml
from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string, as_strings
from meshlab.base.parsing.problems import redact_parse_error
from meshlab.importers.configs.normalize import normalize_name
from meshlab.importers.snapshot import Record, kubernetes_record
from meshlab.importers.snapshot.records import Key

KUSTOMIZATION_FILES = ("kustomization.yaml", "kustomization.yml")
_FLUX_API_GROUP = "kustomize.toolkit.fluxcd.io"
_ALTERING_KEYS = (
    "components",
    "generators",
    "helmCharts",
    "patches",
    "patchesJson6902",
    "patchesStrategicMerge",
    "replacements",
    "replicas",
    "transformers",
)
"""The keys of a kustomization that can add pods or change their size."""


class _Inclusion(NamedTuple):
    """One reference to a file or folder. `parent` is the referring Kustomize folder; None for Flux and Argo CD."""

    parent: Path | None
    namespace: str
    overrides: bool = True
    """Whether `namespace` replaces one that a manifest sets, or is only a default."""


def kustomization_record(content: str, file: str, folder: str) -> Record:
    """Return a kustomization file, named after its path in `folder`. The literals of its generators are dropped."""
    try:
        data = as_mapping(parse_yaml(content.replace("\u00a0", " "), file, JSON_LIMITS, unique=False))
    except InputError as error:
        raise redact_parse_error(error, 0) from None
    spec = {key: data[key] for key in ("namespace", "resources", "bases", *_ALTERING_KEYS) if key in data}
    name = os.path.relpath(Path(file).parent, folder)
    return kubernetes_record("Kustomization", {"metadata": {"name": name}, "spec": spec}, file, 1)


def resolve_tree(records: Sequence[Record]) -> dict[Record, Record | None]:
    """Map each manifest to itself in its namespace, or to None if it is a patch or a fully resolved kustomization."""
    tree = _GitOpsTree(records)
    namespaced_records = {
        record: tree.apply_namespace(record) for record in records if not tree.is_consumed(record)
    }
    by_folder = _folder_namespaces(namespaced_records.values())
    for original, record in namespaced_records.items():
        if _lacks_namespace(record) and (namespace := by_folder.get(_absolute_path(record.file).parent)):
            namespaced_records[original] = record.with_namespace(namespace)
    return {record: namespaced_records.get(record) for record in records}


class _GitOpsTree:
    """The references between the files of a repository. No file is opened through them."""

    def __init__(self, records: Sequence[Record]) -> None:
        self._inclusions: dict[Path, list[_Inclusion]] = defaultdict(list)
        self._targets: dict[Record, list[Path]] = {}
        self._patches: set[Path] = set()
        self._folders = {
            folder for file in {record.file for record in records} for folder in _absolute_path(file).parents
        }
        for record in records:
            if Path(record.file).name in KUSTOMIZATION_FILES and not record.api_group:
                self._add_kustomization(record)
            elif record.api_group == _FLUX_API_GROUP:
                inclusion = _Inclusion(None, as_string(record.get("spec", "targetNamespace")))
                if folder := self._add_folder(record, as_string(record.get("spec", "path")), inclusion):
                    self._targets[record] = [folder]
            elif (record.api_group, record.kind) == ("argoproj.io", "Application"):
                inclusion = _Inclusion(
                    None, as_string(record.get("spec", "destination", "namespace")), overrides=False
                )
                sources = as_mappings(record.get("spec", "sources"))
                for source in (as_mapping(record.get("spec", "source")), *sources):
                    self._add_folder(record, as_string(source.get("path")), inclusion)

    def _add_kustomization(self, record: Record) -> None:
        folder = _absolute_path(record.file).parent
        spec = as_mapping(record.get("spec"))
        names = [name for key in ("resources", "bases", "components") for name in as_strings(spec.get(key))]
        self._targets[record] = [_absolute_path(folder / name) for name in names]
        for target in self._targets[record]:
            self._inclusions[target].append(_Inclusion(folder, as_string(spec.get("namespace"))))
        patches = [as_string(patch.get("path")) for patch in as_mappings(spec.get("patches"))]
        self._patches.update(
            _absolute_path(folder / name)
            for name in (*patches, *as_strings(spec.get("patchesStrategicMerge")))
        )

    def _add_folder(self, record: Record, path: str, inclusion: _Inclusion) -> Path | None:
        """Resolve a path from the repository root, which is one of the folders above the record."""
        if not path.strip("./"):
            return None
        for root in _absolute_path(record.file).parents:
            if (folder := _absolute_path(root / path.lstrip("/"))) in self._folders:
                self._inclusions[folder].append(inclusion)
                return folder
        return None

    def is_consumed(self, record: Record) -> bool:
        """Return whether a record is a patch, or a kustomization that only lists files that were read."""
        if record not in self._targets:
            return _absolute_path(record.file) in self._patches
        if any(record.get("spec", key) for key in _ALTERING_KEYS):
            return False
        return all(self._is_read_once(target) for target in self._targets[record])

    def _is_read_once(self, target: Path) -> bool:
        is_file = target.parent in self._folders and os.path.isfile(target)  # noqa: PTH113 - never raises
        return (is_file or target in self._folders) and len(self._inclusions[target]) == 1

    def apply_namespace(self, record: Record) -> Record:
        """Return a record in its namespace. The outermost kustomization that sets one takes precedence."""
        if not record.namespace:
            return record
        namespace = as_string(record.get("metadata", "namespace"))
        path: Path | None = _absolute_path(record.file)
        visited = set()
        while path is not None and path not in visited:
            visited.add(path)
            inclusions = self._included_by(path)
            if len(inclusions) != 1:
                break
            path, target_namespace, overrides = inclusions[0]
            is_valid = target_namespace and target_namespace == normalize_name(target_namespace)
            if is_valid and (overrides or not namespace):
                namespace = target_namespace
        return record.with_namespace(namespace) if namespace else record

    def _included_by(self, path: Path) -> list[_Inclusion]:
        """Flux and Argo CD also apply the files of a folder that has no kustomization."""
        if path in self._inclusions:
            return self._inclusions[path]
        nearest = next(
            (self._inclusions[folder] for folder in path.parents if folder in self._inclusions), []
        )
        return [inclusion for inclusion in nearest if inclusion.parent is None]


def _folder_namespaces(records: Iterable[Record]) -> dict[Path, str]:
    """Name a namespace after each folder whose objects would otherwise collide with those of another."""
    folders: dict[Key, set[Path]] = defaultdict(set)
    for record in filter(_lacks_namespace, records):
        if record.name and record.kind != "Kustomization":
            folders[record.key].add(_absolute_path(record.file).parent)
    colliding = sorted({folder for group in folders.values() if len(group) > 1 for folder in group})
    if not colliding:
        return {}
    root = os.path.commonpath(colliding)
    parts = [folder.relative_to(root).parts for folder in colliding]
    while all(len(segments) > 1 and segments[-1] == parts[0][-1] for segments in parts):
        parts = [segments[:-1] for segments in parts]
    if len({segments[-1:] for segments in parts}) == len(parts):
        parts = [segments[-1:] for segments in parts]
    return {
        folder: normalize_name("-".join(segments).lower()[-63:])
        for folder, segments in zip(colliding, parts, strict=True)
    }


def _lacks_namespace(record: Record) -> bool:
    """Return whether an object of a namespaced kind does not set its namespace."""
    return bool(record.namespace) and not record.get("metadata", "namespace")


def _absolute_path(path: str | Path) -> Path:
    return Path(os.path.abspath(path))  # noqa: PTH100 - removes `..` without reading the disk
