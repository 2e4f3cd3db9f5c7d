"""Import an Omni cluster template, the input of `omnictl cluster template sync`.

A template has one Cluster, one ControlPlane and any number of Workers and Machines; see siderolabs/omni b1ea5df
(2026-08-18, after v1.10.4), `client/pkg/template/internal/models`. Patches apply in the order cluster, machine
set, machine. Templates omit class membership, which `meshlab export` writes to an adjacent file.
"""

import re
from collections.abc import Mapping
from dataclasses import replace
from itertools import product

from meshlab.base.errors import InputError
from meshlab.base.parsing import YAML_LIMITS, parse_yaml_documents, read_text
from meshlab.base.units import parse_go_duration
from meshlab.importers.configs.document import Document, parse_documents
from meshlab.importers.configs.normalize import normalize_name, normalize_version, without_empty
from meshlab.importers.configs.talos.documents import SELECTED_DISK, TalosSettings, read_install_disk
from meshlab.importers.configs.talos.nodes import ConfiguredNode, build_partial_spec
from meshlab.importers.configs.talos.patches import TalosPatchLoader
from meshlab.importers.configs.talos.retained_patches import (
    CLUSTER,
    MACHINE,
    PatchRetainer,
    RetainedPatch,
    attach_patches,
)
from meshlab.importers.partial_spec import PartialComponent, PartialSpec
from meshlab.model.components import Discovery, MachineGroup, Orchestrator

_TEMPLATE_KIND_PATTERN = re.compile(
    r"^kind:\s*[\"']?(Cluster|ControlPlane|Workers|Machine)[\"']?\s*(?:#.*)?$", re.MULTILINE
)
_API_VERSION_PATTERN = re.compile(r"^apiVersion:", re.MULTILINE)

_IGNORED_PATHS = (r"\w+\.(kind|labels|annotations|name)",)
CLASSES_FILE = "omni-classes.yaml"
_INSTALL_DISK_PATH = ("", "machine", "install", "disk")
_MAX_CLASS_SIZE = 10_000


class OmniTemplate:
    """The importer for Omni templates, which list machines by UUID or by class and count."""

    name = "an Omni cluster template (YAML)"

    def recognises(self, file: str, text: str) -> bool:
        """Return whether a document has a template kind and no ``apiVersion``."""
        return any(
            _TEMPLATE_KIND_PATTERN.search(entry) and not _API_VERSION_PATTERN.search(entry)
            for entry in text.split("\n---")
        )

    def read(self, text: str, file: str, element_kinds: Mapping[str, str]) -> PartialSpec:
        """Return the cluster and its machines, with patches applied.

        Raises
        ------
        InputError
            It has no set of machines.
        """
        return _OmniTemplateReader(text, file).build_spec()


def _get_set_name(machine_set: Document) -> str:
    default_name = "control-plane" if machine_set.kind == "ControlPlane" else "workers"
    return normalize_name(machine_set.text("name")) or default_name


class _OmniTemplateReader:
    def __init__(self, text: str, file: str) -> None:
        entries = parse_documents(text, file)
        verbatim = (item for item in parse_yaml_documents(text, file, verbatim=True) if item is not None)
        self.verbatim = dict(zip(entries, verbatim, strict=True))
        self.retainer = PatchRetainer()
        self.file = file
        self.entries = entries
        self.patches = TalosPatchLoader(file, retained=True)
        self.machines = {entry.text("name").lower(): entry for entry in entries if entry.kind == "Machine"}
        self.components: list[PartialComponent] = []

    def build_spec(self) -> PartialSpec:
        cluster_settings = TalosSettings(whole=True)
        for entry in self.entries:
            if entry.kind == "Cluster":
                cluster_settings = self._read_cluster(cluster_settings, entry)
        machine_sets = [entry for entry in self.entries if entry.kind in ("ControlPlane", "Workers")]
        members = [
            (entry, node)
            for entry in machine_sets
            for node in self._read_machine_set(cluster_settings, entry)
        ]
        nodes = [self._with_extensions(node, entry) for entry, node in members]
        if not nodes:
            hint = "add `machines` or `machineClass` to the `kind: ControlPlane` document"
            raise InputError.single(self.file, "no machines found in the template", hint, 1)
        for entry in self.entries:
            if entry.kind or not entry.has("spec"):  # machine classes have their own importer
                cluster_settings.left_out += entry.describe_unread(_IGNORED_PATHS)
        if self.patches.missing:
            for config in (cluster_settings, *(node.config for node in nodes)):
                config.whole = False
        nodes, groups, patches = attach_patches(nodes, [self._collect_patches(*member) for member in members])
        cluster_settings.left_out += self.retainer.notes
        return replace(
            build_partial_spec(cluster_settings, nodes, [*self.components, *groups]), patches=patches
        )

    def _find_overrides(self, node: ConfiguredNode) -> Document | None:
        return self.machines.get(node.ids.get("uuid", "").lower()) if node.ids else None

    def _with_extensions(self, node: ConfiguredNode, machine_set: Document) -> ConfiguredNode:
        """Add the extensions of a machine or its set. A spec adds them to the cluster's, unlike Omni."""
        overrides = self._find_overrides(node)
        names = machine_set.texts("systemExtensions")
        names = (overrides.texts("systemExtensions") if overrides else ()) or names
        return replace(node, extra_fields={"extensions": tuple(dict.fromkeys(names))}) if names else node

    def _collect_patches(self, machine_set: Document, node: ConfiguredNode) -> list[RetainedPatch]:
        """Return a machine's patches in Omni's order."""
        scopes = [(entry, CLUSTER) for entry in self.entries if entry.kind == "Cluster"]
        scopes.append((machine_set, f"{_get_set_name(machine_set)}-nodes"))
        if overrides := self._find_overrides(node):
            scopes.append((overrides, MACHINE))
        patches = []
        for document, scope in scopes:
            for i in range(document.count("patches")):
                if file := document.text("patches", i, "file"):
                    patches += self.retainer.retain_file(self.patches.resolve_path(file), scope)
                # `meshlab export` generates this patch from the fields of a spec.
                elif (
                    document.has("patches", i, "inline") and document.text("patches", i, "name") != "meshlab"
                ):
                    value = self.verbatim[document]["patches"][i]["inline"]
                    patches += self.retainer.retain_inline(
                        value, scope, document.locate("patches", i, "inline")
                    )
        disk, where = node.config.disk
        if disk.startswith("/dev/") and not any(_INSTALL_DISK_PATH in patch.settings for patch in patches):
            patches += self.retainer.retain_documents(
                [{"machine": {"install": {"disk": disk}}}], MACHINE, where
            )
        return patches

    def _read_cluster(self, config: TalosSettings, document: Document) -> TalosSettings:
        config.name = document.text("name")
        for key in ("kubernetes", "talos"):
            if version := normalize_version(document.text(key, "version")):
                config.versions[key] = version
                config.places[key] = document.locate(key)
        encrypted = bool(document.flag("features", "diskEncryption"))
        where = document.locate("features") if document.has("features") else document.locate("name")
        interval = parse_go_duration(document.text("features", "backupConfiguration", "interval"))
        options = {
            "backup_every": max(interval or 0.0, 0.0),
            "extensions": document.texts("systemExtensions"),
            "workers_at_once": self._workers_at_once(),
        }
        fields = {"disk_encryption": encrypted} | without_empty(options)
        self.components.append(PartialComponent(Orchestrator, "omni", fields, where))
        if document.flag("features", "useEmbeddedDiscoveryService"):
            self.components.append(PartialComponent(Discovery, "discovery", {"within": "omni"}, where))
        return self._apply_patches(config, document)

    def _workers_at_once(self) -> int:
        """Return the rollout parallelism if all worker sets agree on it, otherwise 0."""
        machine_sets = [entry for entry in self.entries if entry.kind == "Workers"]
        key_paths = [(f"{word}Strategy", "rolling", "maxParallelism") for word in ("update", "upgrade")]
        if not all(entry.has(*key_path) for entry in machine_sets for key_path in key_paths):
            return 0
        numbers = [{entry.text(*key_path) for key_path in key_paths} for entry in machine_sets]
        for entry, key_path in product(machine_sets, key_paths):
            entry.text(key_path[0], "type")  # Mark the key as read, so that it is not reported as skipped.
        common_values = numbers[0] if numbers and all(entry == numbers[0] for entry in numbers) else set()
        return min((int(number) for number in common_values if number.isdecimal()), default=0)

    def _apply_patches(self, config: TalosSettings, document: Document) -> TalosSettings:
        for i in range(document.count("patches")):
            keys = ("patches", i)
            if file := document.text(*keys, "file"):
                config = self.patches.apply_file(config, file, document.locate(*keys, "file"))
            elif document.has(*keys, "inline"):
                line = document.line(*keys, "inline")
                config = self.patches.apply_inline(config, document.value(*keys, "inline"), line)
            document.subdocument(*keys)  # Mark the patch's other keys as read.
        return config

    def _read_machine_set(self, cluster_settings: TalosSettings, document: Document) -> list[ConfiguredNode]:
        """Return the machines of a set, whether listed or requested from a class."""
        role = "control-plane" if document.kind == "ControlPlane" else "worker"
        name = _get_set_name(document)
        config = self._apply_patches(cluster_settings.copy(), document)
        config.role = role
        nodes = [
            self._read_machine(
                config, document.text("machines", i), f"{name}-{i + 1}", document.locate("machines", i)
            )
            for i in range(document.count("machines"))
        ]
        if document.has("machineClass"):
            nodes += self._read_machine_class(config, document, name)
        return nodes

    def _read_machine(
        self, config: TalosSettings, uuid: str, fallback_name: str, where: str
    ) -> ConfiguredNode:
        overrides = self.machines.get(uuid.lower())
        if overrides:
            config = self._apply_patches(config.copy(), overrides)
            has_disk = read_install_disk(config, overrides, ("install", "disk"))
            if not has_disk and overrides.text("install", "diskSelector"):
                config.disk = SELECTED_DISK, overrides.locate("install", "diskSelector")
        reason = f"the template identifies this machine only as {uuid}"
        return ConfiguredNode(
            config, where, fallback_name=fallback_name, unnamed_reason=reason, ids={"uuid": uuid}
        )

    def _read_labelled_machines(self, config: TalosSettings, group: str) -> list[ConfiguredNode]:
        """Return the machines that the adjacent classes file assigns to a class, with patches applied."""
        path = self.patches.folder / CLASSES_FILE
        entries = parse_documents(read_text(path, YAML_LIMITS), CLASSES_FILE) if path.is_file() else []
        patches: dict[str, list[Document]] = {}
        for entry in entries:
            patches.setdefault(entry.text("metadata", "labels", "omni.sidero.dev/machine"), []).append(entry)
        disks = {entry.text("metadata", "id"): entry for entry in entries if entry.text("spec", "disk")}
        nodes = []
        for entry in entries:
            uuid = entry.text("metadata", "id")
            name = normalize_name(entry.text("metadata", "labels", "meshlab/machine"))
            if uuid and name and entry.text("metadata", "labels", "meshlab/class") == group:
                node_config = config.copy()
                for patch in patches.get(uuid, ()):
                    node_config = self.patches.apply_text(
                        node_config, patch.text("spec", "data"), CLASSES_FILE, patch.line("spec", "data")
                    )
                if uuid in disks:  # a MachineInstallDiskConfig, from Omni 1.11
                    read_install_disk(node_config, disks[uuid], ("spec", "disk"))
                where = entry.locate("metadata", "id")
                nodes.append(ConfiguredNode(node_config, where, fallback_name=name, ids={"uuid": uuid}))
        return nodes

    def _read_machine_class(
        self, config: TalosSettings, document: Document, name: str
    ) -> list[ConfiguredNode]:
        group = document.text("machineClass", "name")
        size = document.text("machineClass", "size")
        where = document.locate("machineClass")
        gaps: tuple[str, ...] = ()
        if nodes := self._read_labelled_machines(config, group):
            group_name = normalize_name(group.removeprefix(f"{config.name}-"))
        else:
            count = int(size) if size.isdecimal() else 1
            if not size.isdecimal():
                gaps = (f"machines: the template uses all machines of class {group}; assuming one",)
            if count > _MAX_CLASS_SIZE:
                message = f"more than {_MAX_CLASS_SIZE} machines of one class cannot be imported"
                raise InputError.single(self.file, message, line=document.line("machineClass"))
            reason = f"the template requests {size or 'machines'} of class {group} without naming them"
            names = (f"{name}-{i + 1}" for i in range(count))
            nodes = [ConfiguredNode(config, where, fallback_name=one, unnamed_reason=reason) for one in names]
            group_name = normalize_name(group) or f"{name}-class"
        if nodes:
            fields = {"technology": "machine-class", "machines": tuple(node.fallback_name for node in nodes)}
            self.components.append(PartialComponent(MachineGroup, group_name, fields, where, gaps))
        return nodes
