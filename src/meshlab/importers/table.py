"""The registry of importers and exporters, and `import_design`, which detects each file's format.

A gap is a "field: reason" note about a value that an import assumed or could not read.
"""

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from meshlab.base.errors import InputError
from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.parsing import JSON_LIMITS, Limits, make_limit_error, read_bytes, read_text
from meshlab.base.parsing.table import decode_table
from meshlab.importers.configs.cluster_api import ClusterApi
from meshlab.importers.configs.inventory import SUFFIXES, Inventory
from meshlab.importers.configs.kubectl import (
    Kubectl,
    describe_unrendered,
    find_unrendered,
    import_snapshot,
    parse_intact_export,
    unrendered_error,
)
from meshlab.importers.configs.kubernetes.gitops import (
    KUSTOMIZATION_FILES,
    kustomization_record,
    resolve_tree,
)
from meshlab.importers.configs.omni_classes import OmniClasses
from meshlab.importers.configs.omni_template import OmniTemplate
from meshlab.importers.configs.talconfig import Talconfig
from meshlab.importers.configs.talos_config import TalosConfig
from meshlab.importers.configs.terraform import Terraform
from meshlab.importers.configs.terraform_source import VAR_FILE_SUFFIXES, TerraformSource, find_module_folder
from meshlab.importers.configs.topf import Topf
from meshlab.importers.diagrams.importer import DiagramImporter
from meshlab.importers.extend import extend_topology
from meshlab.importers.format_hints import (
    CLUSTER_HINT,
    guess_format,
    is_documentation,
    is_drawing,
    is_helm_values,
    is_spec,
)
from meshlab.importers.interface import Exporter, Imported, Importer
from meshlab.importers.node_link import to_graphml, to_node_link
from meshlab.importers.partial_spec import PartialSpec, check_machine_limit, merge
from meshlab.importers.plugins import find_plugin_importer
from meshlab.importers.snapshot import Record
from meshlab.importers.snapshot.files import is_snapshot_source, read_snapshot, snapshot_from_exports
from meshlab.importers.snapshot.files.documents import HELM_HINT
from meshlab.importers.snapshot.files.export import Export
from meshlab.importers.to_mermaid import to_mermaid
from meshlab.importers.valid_topology import build_valid_topology
from meshlab.model.assumptions.scope import WORKLOADS
from meshlab.model.components import Application, Machine, Workload
from meshlab.model.spec.load import parse
from meshlab.model.spec.writing.write import dump
from meshlab.model.topology import Topology

IMPORTERS: tuple[Importer, ...] = (
    OmniTemplate(),
    OmniClasses(),
    Talconfig(),
    Topf(),
    ClusterApi(),
    TalosConfig(),
    Terraform(),
    TerraformSource(),
    Kubectl(),
    Inventory(),
    DiagramImporter(),
)
"""Tried in order; the first importer that recognises a file reads it."""
EXPORTERS: dict[str, Exporter] = {
    "node-link": to_node_link,
    "mermaid": to_mermaid,
    "graphml": to_graphml,
    "yaml": dump,
}

DIAGRAM_LIMITS = Limits(size=2.0**18)
"""Diagrams are written by hand, so a larger file is unlikely to be one."""
MAX_FILES = 20_000
_SUFFIXES = (".yaml", ".yml", ".json")


def import_design(
    *files: str | Path,
    element_kinds: Mapping[str, str] | None = None,
    extra_specs: Sequence[PartialSpec] = (),
    base: Topology | None = None,
) -> Imported:
    """Build one topology from design documents in any supported formats.

    Parameters
    ----------
    files
        The documents. On a conflict the earlier one wins, and a gap records it.
    element_kinds
        The kinds of ambiguous elements, by their names in the documents: ``{"lb": "load-balancer"}``.
    extra_specs
        Partial specs from other sources, such as a running cluster. They take precedence over the files.
    base
        A topology to add workloads to; see `extend_topology`. A spec among the files has the same effect.

    Raises
    ------
    InputError
        A file is unreadable, has an unknown format, or describes no valid cluster.
    """
    reader = _SourceReader(element_kinds or {}, base)
    specs_by_file = reader.read(files)
    _require_single_cluster(specs_by_file)
    for file, partial in specs_by_file.items():
        check_machine_limit([len(partial.find_all(Machine))], file)
    partial_spec = merge(
        [*extra_specs, *(partial for partial in specs_by_file.values() if partial != PartialSpec())]
    )
    if reader.base is not None:
        existing_gaps = Imported.from_topology(reader.base).gaps
        imported = Imported.from_topology(extend_topology(reader.base, partial_spec))
        return Imported(imported.topology, tuple(sorted(set(imported.gaps) - set(existing_gaps), key=str)))
    if not partial_spec.find_all(Machine):
        skipped = "; ".join(partial_spec.left_out[:3])
        if reader.releases:
            skipped = describe_unrendered(reader.releases)
        raise InputError.single(
            str(next(iter(files), "--live")),
            f"no machines found in the imported files{f' ({skipped})' * bool(skipped)}",
            "add a file that lists them, such as your spec, a cluster template or `kubectl get nodes -o json`, "
            f"or {CLUSTER_HINT}",
        )
    origin = ", ".join(str(file) for file in files)
    check_machine_limit([len(partial_spec.find_all(Machine))], origin or "--live")
    topology = build_valid_topology(
        partial_spec, partial_spec.name or _derive_cluster_name(Path(next(iter(files), "")).stem), origin
    )
    return Imported.from_topology(topology, partial_spec.questions)


def _require_single_cluster(specs_by_file: Mapping[str, PartialSpec]) -> None:
    """Reject files that define control planes under different cluster names."""
    file_by_cluster = {
        partial.name: file
        for file, partial in specs_by_file.items()
        if partial.name
        and any(machine.get("role") == "control-plane" for machine in partial.find_all(Machine))
    }
    if len(file_by_cluster) > 1:
        root = os.path.commonpath([Path(file).absolute().parent for file in file_by_cluster.values()])
        clusters = ", ".join(
            f"{name} ({os.path.relpath(file, root)})" for name, file in file_by_cluster.items()
        )
        raise InputError.single(
            next(iter(specs_by_file)),
            f"the files describe {len(file_by_cluster)} clusters: {clusters}",
            "import each separately",
        )


def detect_format(file: str | Path) -> str:
    """Return the display name of a file's format, or an empty string if it is unknown."""
    if is_snapshot_source(file):
        return "an archive, such as a snapshot or a support bundle"
    text = read_text(file, JSON_LIMITS)
    importer = _select_importer(str(file), text)
    is_unknown = isinstance(importer, DiagramImporter) and not is_drawing(text)
    return "" if is_unknown or is_spec(text) else importer.name


def _select_importer(file: str, text: str) -> Importer:
    """Return the first importer that recognises a file. Plug-ins precede the generic table and diagram importers."""
    if re.match(r'\s*\{\s*"(?:apiVersion|kind)"', text) and Kubectl().recognises(file, text):
        return Kubectl()  # spares a large dump the searches of the other importers
    documentation = is_documentation(file, text)
    built_in = next(
        importer
        for importer in IMPORTERS
        if (isinstance(importer, DiagramImporter) or not documentation) and importer.recognises(file, text)
    )
    if isinstance(built_in, Inventory | DiagramImporter):
        return find_plugin_importer(file, text) or built_in
    return built_in


class _SourceReader:
    """Reads the inputs of one import. The files of a Terraform module belong together, as do all Kubernetes objects."""

    def __init__(self, element_kinds: Mapping[str, str], base: Topology | None) -> None:
        self.element_kinds = element_kinds
        self.base = base
        self.specs_by_file: dict[str, PartialSpec] = {}
        self.releases: list[Record] = []
        """The Helm releases and overlays that were not rendered."""
        self._exports: list[Export] = []
        self._folder_exports: list[Export] = []
        self._definitions: dict[str, dict[str, str]] = {}
        """For each folder, the text of the talconfig, topf and Omni template files in it."""

    def read(self, files: Sequence[str | Path]) -> dict[str, PartialSpec]:
        terraform_source = TerraformSource(
            tuple(str(file) for file in files if str(file).endswith(VAR_FILE_SUFFIXES))
        )
        snapshot_paths = [file for file in map(str, files) if is_snapshot_source(file)]
        name = ""
        for file in map(str, files):
            if file in snapshot_paths:
                if file == snapshot_paths[0]:
                    name = self._read_snapshots(snapshot_paths)
            elif folder := find_module_folder(file):
                if str(folder) not in self.specs_by_file:
                    self.specs_by_file[str(folder)] = terraform_source.read_folder(folder)
            elif os.path.isdir(file):  # noqa: PTH112 - never raises
                self._read_folder(file)
            elif file.lower().endswith(SUFFIXES):
                text = decode_table(read_bytes(file), file)
                importer = find_plugin_importer(file, text) or Inventory()
                self.specs_by_file[file] = importer.read(text, file, {})
            elif file not in terraform_source.values:
                self._read_file(file, _read_normalized_text(file), is_only_input=len(files) == 1)
        if self._exports:
            self._read_kubernetes_objects(name)
        self._read_cluster_definitions()
        return self.specs_by_file

    def _add(self, export: Export) -> None:
        self._exports.append(export)
        self.specs_by_file[export.file] = PartialSpec()  # keeps the file's place in the order of precedence

    def _read_snapshots(self, paths: list[str]) -> str:
        """Read snapshots, bundles and dumps together, and return the name of their cluster."""
        snapshot = read_snapshot(*paths)
        records = [*snapshot, *snapshot.superseded]
        self._add(Export(paths[0], records, reads=list(snapshot.reads), notes=list(snapshot.source_notes)))
        return snapshot.name

    def _read_kubernetes_objects(self, name: str) -> None:
        manifests = [
            record for export in self._folder_exports for record in export.records if not record.live
        ]
        resolved = resolve_tree(manifests)
        for export in self._folder_exports:
            export.records = list(filter(None, (resolved.get(record, record) for record in export.records)))
        snapshot = snapshot_from_exports(self._exports, name)
        self.releases = find_unrendered(snapshot)
        partial_spec = import_snapshot(snapshot)
        # A repository is still worth importing for its machines. A release that was named on its own is not.
        has_workloads = partial_spec.find_all(Application) or partial_spec.find_all(Workload)
        if self.releases and not self._folder_exports and not has_workloads:
            raise unrendered_error(self.releases)
        self.specs_by_file[self._exports[0].file] = partial_spec

    def _read_cluster_definitions(self) -> None:
        """Read the cluster definitions that were found in folders, unless another input lists the machines."""
        needs_machines = self.base is None and not any(
            partial.find_all(Machine) for partial in self.specs_by_file.values()
        )
        for folder, texts in self._definitions.items():
            if needs_machines:
                self.specs_by_file |= _read_single_cluster(folder, texts)
                continue
            for file in texts:
                path = os.path.relpath(file, folder)
                note = f"{path}: another input lists the machines; name the file to import it"
                self.specs_by_file.setdefault(file, PartialSpec(left_out=(note,)))

    def _read_file(self, file: str, text: str, *, is_only_input: bool = False) -> None:
        if is_spec(text) and not is_only_input and self.base is None and not is_documentation(file, text):
            self.base = parse(text, file)
        elif not is_only_input and (not text.strip() or re.fullmatch(r"No resources found.*\s*", text)):
            self.specs_by_file[file] = PartialSpec(left_out=(f"{Path(file).name}: the file is empty",))
        elif isinstance(_select_importer(file, text), Kubectl):
            self._add(parse_intact_export(text, file))
        else:
            self.specs_by_file[file] = import_text(text, file, self.element_kinds)

    def _read_folder(self, folder: str) -> None:
        skipped_by_reason: dict[str, list[str]] = {}
        unreadable = []
        initial_count = len(self.specs_by_file)
        for file in list(manifest_files(folder)):
            try:
                reason = self._read_folder_file(file, folder)
            except InputError as error:
                reason = "; ".join(filter(None, (error.problems[0].message, error.problems[0].hint)))
                unreadable.append(os.path.relpath(file, folder))
            if reason:
                skipped_by_reason.setdefault(reason, []).append(os.path.relpath(file, folder))
        notes = tuple(
            f"{names[0]}{f' and {len(names) - 1} more' * (len(names) > 1)}: {reason_text}"
            for reason_text, names in skipped_by_reason.items()
        )
        if len(self.specs_by_file) == initial_count and folder not in self._definitions:
            message = "the folder has no Terraform configuration, cluster definition or Kubernetes objects"
            raise InputError.single(folder, message, "; ".join(notes[:3]) or "name the files to import")
        gap = f"{WORKLOADS}: files that may define pods could not be read ({join_truncated(unreadable, 3)})"
        self.specs_by_file[folder] = PartialSpec(left_out=notes, gaps=(gap,) if unreadable else ())

    def _read_folder_file(self, file: str, folder: str) -> str:
        """Read one file of a folder, and return the reason if it is skipped."""
        text = _read_normalized_text(file)
        importer = _select_importer(file, text)
        if Path(file).name in KUSTOMIZATION_FILES and "kustomize.toolkit.fluxcd.io/" not in text:
            export = Export(file, [kustomization_record(text, file, folder)])
        elif isinstance(importer, Kubectl):
            export = parse_intact_export(text, file)
        elif is_helm_values(file, text):
            return f"the file looks like Helm values; {HELM_HINT}"
        elif isinstance(importer, OmniClasses):
            self._read_file(file, text)
            return ""
        elif isinstance(importer, Talconfig | Topf | OmniTemplate):
            self._definitions.setdefault(folder, {})[file] = text
            return ""
        elif isinstance(importer, DiagramImporter):
            return "not a manifest"
        else:
            return f"{importer.name}; name the file to import it"
        self._add(export)
        self._folder_exports.append(export)
        return ""


def _read_single_cluster(folder: str, texts: Mapping[str, str]) -> dict[str, PartialSpec]:
    """Read the cluster definitions of a repository. Files of one name in one directory describe the same cluster."""
    specs_by_file: dict[str, PartialSpec] = {}
    errors = []
    for file, text in texts.items():
        try:
            specs_by_file[file] = import_text(text, file)
        except InputError as error:
            errors.append(error)
            specs_by_file[file] = PartialSpec(
                left_out=(f"{os.path.relpath(file, folder)}: {error.problems[0].message}",)
            )
    clusters = {
        (partial.name, Path(file).parent): file
        for file, partial in specs_by_file.items()
        if partial.find_all(Machine)
    }
    if errors and not clusters:
        raise errors[0]
    if len(clusters) > 1:
        names = (
            f"{name or 'unnamed'} ({os.path.relpath(file, folder)})" for (name, _), file in clusters.items()
        )
        example = f"meshlab import {next(iter(clusters.values()))} FOLDER"
        hint = f"name one of these files and the folder with its manifests: `{example}`"
        raise InputError.single(folder, f"defines {len(clusters)} clusters: {join_truncated(names)}", hint)
    return specs_by_file


def _read_normalized_text(file: str) -> str:
    return read_text(file, JSON_LIMITS).removeprefix("\ufeff").replace("\r\n", "\n")


def import_text(text: str, file: str, element_kinds: Mapping[str, str] | None = None) -> PartialSpec:
    """Import a text in any supported format, or raise `InputError`. `file` is the name used in messages."""
    if is_helm_values(file, text):
        raise InputError.single(
            file, "the file looks like Helm values, which cannot be imported", HELM_HINT, 1
        )
    importer = _select_importer(file, text)
    if isinstance(importer, OmniTemplate) and OmniClasses().recognises(file, text):
        return merge(reader.read(text, file, {}) for reader in (importer, OmniClasses()))
    if isinstance(importer, DiagramImporter):
        description, hint = ("", "") if is_documentation(file, text) else guess_format(text)
        if description:
            known_formats = f"known: {', '.join(importer.name for importer in IMPORTERS)}"
            if hint != CLUSTER_HINT:
                hint = "; ".join(filter(None, (hint, known_formats)))
            message = f"the file looks like {description}, which cannot be imported"
            raise InputError.single(file, message, hint, 1)
        if len(text) > DIAGRAM_LIMITS.with_env_overrides().size:
            raise make_limit_error(file, "is too large to import as a diagram", "size")
    return importer.read(text, file, element_kinds or {})


def _derive_cluster_name(stem: str) -> str:
    """Name the cluster after its file, unless the file name is a number or a digest."""
    words = re.sub(r"[^A-Za-z0-9]+", "-", stem).strip("-").lower()
    return words[:63] if re.fullmatch(r"[a-z][a-z-]*\d*", words) else "imported"


def manifest_files(folder: str) -> Iterator[str]:
    """Yield the YAML and JSON files below a folder, sorted. Hidden folders and folder links are skipped.

    Raises
    ------
    InputError
        The folder has more than `MAX_FILES` entries.
    """
    entry_count = 0
    for parent, folders, names in os.walk(folder):
        folders[:] = sorted(name for name in folders if not name.startswith("."))
        entry_count += len(names) + len(folders)
        if entry_count > MAX_FILES:
            raise InputError.single(folder, f"has more than {MAX_FILES:,} files", "name a subfolder")
        paths = (Path(parent, name) for name in sorted(names) if name.lower().endswith(_SUFFIXES))
        yield from (str(path) for path in paths if path.is_file() and not path.name.startswith("."))
