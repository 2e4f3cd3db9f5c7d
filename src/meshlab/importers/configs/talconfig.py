"""Import talhelper's `talconfig.yaml`.

The keys follow budimanjojo/talhelper 39b6979 (2026-08-21, for Talos v1.13.9), `pkg/config/config.go`. Node
settings override those of the group (`controlPlane`, `worker`). Patches apply in the order group, node, global
(`pkg/generate/config.go`).
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from meshlab.base.errors import InputError
from meshlab.base.parsing import YAML_LIMITS, PlainScalar, parse_yaml_documents, read_text
from meshlab.base.parsing.coercion import as_list, as_mapping
from meshlab.importers.configs.document import Document, Keys, parse_documents
from meshlab.importers.configs.normalize import normalize_address
from meshlab.importers.configs.talos.documents import (
    TalosSettings,
    firewall_rules,
    read_cidr,
    read_cluster_settings,
    read_cni,
    read_disk_selector,
    read_install_disk,
    read_interface,
    read_node_labels,
    read_node_taints,
    read_volume,
)
from meshlab.importers.configs.talos.nodes import ConfiguredNode, build_partial_spec
from meshlab.importers.configs.talos.patches import TalosPatchLoader
from meshlab.importers.configs.talos.retained_patches import (
    CLUSTER,
    MACHINE,
    PatchRetainer,
    RetainedPatch,
    attach_patches,
)
from meshlab.importers.configs.talos.talhelper_fields import (
    CLUSTER_KEYS,
    NODE_KEYS,
    convert_cluster_fields,
    convert_node_fields,
    substitute_variables,
)
from meshlab.importers.partial_spec import PartialSpec

_REQUIRED_KEY_PATTERNS = tuple(
    re.compile(rf"^{key}:", re.MULTILINE) for key in ("clusterName", "nodes", r"\s*(?:-\s+)?\{?hostname")
)
_LEGACY_PATCH_KEYS = ("configPatches", "inlinePatch")
"""Where older versions of talhelper had patches: a list of RFC 6902 operations, and a map."""
_GROUP_NAMES = {"controlPlane": "control-plane-nodes", "worker": "worker-nodes"}
_IGNORED_PATHS = (
    r"imageFactory(\..*)?",
    r"((nodes|controlPlane|worker)\.)?(noSchematicValidate|filenameTmpl|machineSpec|ignoreHostname|override\w+"
    r"|imageSchematic)(\..*)?",
)


class Talconfig:
    """The importer for talhelper configurations."""

    name = "talhelper's talconfig.yaml"

    def recognises(self, file: str, text: str) -> bool:
        """Return whether the text has the keys ``clusterName``, ``nodes`` and ``hostname``."""
        return all(key.search(text) for key in _REQUIRED_KEY_PATTERNS)

    def read(self, text: str, file: str, element_kinds: Mapping[str, str]) -> PartialSpec:
        """Return the machines and cluster settings, with patches applied.

        Raises
        ------
        InputError
            It has no node.
        """
        document = parse_documents(text, file)[0]
        document.variables = _read_environment(file)
        patches = TalosPatchLoader(file, retained=True)
        shared_config = _read_shared_config(document)
        cluster_settings = _apply_patches(shared_config, document, patches)
        nodes = [_read_node(shared_config, document, patches, i) for i in range(document.count("nodes"))]
        if not nodes:
            raise InputError.single(
                file, "no machines found in `nodes`", "each node needs a `hostname`", document.line("nodes")
            )
        if patches.missing:
            for node in nodes:
                node.config.whole = False
        collector = _PatchCollector(text, document, patches)
        for index, node in enumerate(nodes):
            node.config.labels |= collector.respell_labels(index, node.config.labels)
        nodes, groups, cluster_patches = attach_patches(
            nodes, [collector.collect(i) for i in range(len(nodes))]
        )
        cluster_settings.left_out += [*collector.retainer.notes, *document.describe_unread(_IGNORED_PATHS)]
        return replace(build_partial_spec(cluster_settings, nodes, groups), patches=cluster_patches)


class _PatchCollector:
    """Lists the patches that reproduce each node's config, including those for fields that the spec lacks."""

    def __init__(self, text: str, document: Document, loader: TalosPatchLoader) -> None:
        self.document = document
        self.loader = loader
        self.retainer = PatchRetainer(partial(substitute_variables, variables=document.variables))
        self.config = next(filter(None, parse_yaml_documents(text, document.file, verbatim=True)))
        for key in CLUSTER_KEYS:
            document.value(key)  # Mark it as read.
        fields = convert_cluster_fields(self.config, loader.folder)
        self.cluster_fields = self.retainer.retain_documents(fields, CLUSTER, document.locate("clusterName"))

    def collect(self, index: int) -> list[RetainedPatch]:
        """Return a node's patches in talhelper's order."""
        document, keys = self.document, ("nodes", index)
        node = as_mapping(self.config["nodes"][index])
        group_key = _get_group(document, index)
        group = as_mapping(self.config.get(group_key))
        overrides = document.flag(*keys, "overridePatches")
        patches = [
            *(() if overrides else self._collect_listed(group, _GROUP_NAMES[group_key], group_key)),
            *self._collect_listed(node, MACHINE, *keys),
            *self._collect_listed(self.config, CLUSTER),
        ]
        fields = {key: node.get(key) or group.get(key) for key in NODE_KEYS}
        if not document.flag(*keys, "overrideMachineCertSANs"):
            fields["certSANs"] = [*as_list(node.get("certSANs")), *as_list(group.get("certSANs"))]
        for key in NODE_KEYS:
            document.value(*keys, key)  # Mark it as read.
            document.value(group_key, key)
        has_resolver = any(
            item.get("kind") == "ResolverConfig" for patch in patches for item in patch.documents
        )
        converted = convert_node_fields(fields, self.loader.folder, resolver_document=has_resolver)
        own_fields = self.retainer.retain_documents(converted, MACHINE, document.locate(*keys))
        return [*self.cluster_fields, *own_fields, *patches]

    def respell_labels(self, index: int, labels: Mapping[str, str]) -> dict[str, str]:
        """Return the text of those `nodeLabels` that were read as numbers, such as ``1.10``."""
        owners = (self.config["nodes"][index], self.config.get(_get_group(self.document, index)))
        written = next(filter(None, (as_mapping(owner).get("nodeLabels") for owner in owners)), None)
        return {
            key: str(text)
            for key, text in as_mapping(written).items()
            if isinstance(text, PlainScalar) and labels.get(key) == str(text.value)
        }

    def _collect_listed(
        self, owner: Mapping[str, Any], scope: str, *keys: str | int
    ) -> Iterator[RetainedPatch]:
        for i, value in enumerate(as_list(owner.get("patches"))):
            if isinstance(value, str) and value.startswith("@"):
                yield from self.retainer.retain_file(self.loader.resolve_path(value[1:]), scope)
            else:
                yield from self.retainer.retain_inline(
                    value, scope, self.document.locate(*keys, "patches", i)
                )
        for key in _LEGACY_PATCH_KEYS:
            if key in owner:
                yield from self.retainer.retain_inline(owner[key], scope, self.document.locate(*keys, key))


def _read_environment(file: str) -> dict[str, str]:
    """Read the values of ``${name}`` placeholders from the adjacent `talenv.yaml`."""
    for name in ("talenv.yaml", "talenv.yml"):
        path = Path(file).with_name(name)
        if path.is_file():
            try:
                env_documents = parse_documents(read_text(path, YAML_LIMITS), str(path))
            except InputError:
                return {}  # it may be encrypted
            return {key: document.text(key) for document in env_documents for key in document.data}
    return {}


def _get_group(document: Document, node_index: int) -> str:
    return "controlPlane" if document.flag("nodes", node_index, "controlPlane") else "worker"


def _resolve_path(document: Document, node: Keys, group: str, key: str) -> Keys:
    """Return the path of a setting. A node's value replaces the group's without merging."""
    return (*node, key) if document.has(*node, key) else (group, key)


def _read_shared_config(document: Document) -> TalosSettings:
    config = read_cluster_settings(document, "endpoint")
    read_cidr(config, document, "pods", "clusterPodNets")
    read_cidr(config, document, "services", "clusterSvcNets")
    read_cni(config, document, "cniConfig")
    for key in ("allowSchedulingOnMasters", "allowSchedulingOnControlPlanes"):
        if document.flag(key):
            config.settings["allow_scheduling"] = True
    if names := document.texts("additionalApiServerCertSans"):
        config.settings["cert_sans"] = names
    return config


def _apply_patches(
    config: TalosSettings, document: Document, patches: TalosPatchLoader, *keys: str | int
) -> TalosSettings:
    """Apply the patches at a path. Each is inline, or a file reference such as ``@./name.yaml``."""
    for i in range(document.count(*keys, "patches")):
        patch_path = (*keys, "patches", i)
        value = document.value(*patch_path)
        if isinstance(value, str) and value.startswith("@"):
            config = patches.apply_file(config, value[1:], document.locate(*patch_path))
        else:
            config = patches.apply_inline(config, value, document.line(*patch_path))
    for key in _LEGACY_PATCH_KEYS:
        if document.has(*keys, key):
            config = patches.apply_inline(config, document.value(*keys, key), document.line(*keys, key))
    return config


def _read_node(
    cluster_settings: TalosSettings, document: Document, patches: TalosPatchLoader, node_index: int
) -> ConfiguredNode:
    keys = ("nodes", node_index)
    group = _get_group(document, node_index)
    config = cluster_settings.copy_for_role("worker" if group == "worker" else "control-plane")
    config.whole = True
    for address in document.text(*keys, "ipAddress").split(","):
        if ip_address := normalize_address(address.strip()):
            config.addresses[ip_address] = document.locate(*keys, "ipAddress")
    _apply_node_settings(config, document, keys, group)
    if not read_install_disk(config, document, (*keys, "installDisk")):
        read_disk_selector(config, document, (*keys, "installDiskSelector"))
    if not document.flag(*keys, "overridePatches"):
        config = _apply_patches(config, document, patches, group)
    config = _apply_patches(config, document, patches, *keys)
    notes = list(config.left_out)
    config = _apply_patches(config, document, patches)
    config.left_out = notes  # The cluster's settings have those of the global patches.
    reason = "the file does not set a hostname"
    return ConfiguredNode(
        config,
        document.locate(*keys),
        document.text(*keys, "hostname"),
        f"node-{node_index + 1}",
        reason,
        extra_fields=_read_image(document, keys, group, config.left_out),
    )


def _read_image(document: Document, node: Keys, group: str, notes: list[str]) -> dict[str, Any]:
    """Return the installer image or, without one, the extensions. The rest of a schematic is reported as skipped."""
    resolve_path = partial(_resolve_path, document, node, group)
    image_path, schematic = resolve_path("talosImageURL"), resolve_path("schematic")
    if re.fullmatch(r"[A-Za-z0-9][\w./:-]*", image := document.text(*image_path)):
        document.value(*schematic)  # talhelper ignores it.
        return {"installer_image": image}
    spec = resolve_path("machineSpec")
    if document.flag(*spec, "secureboot"):
        notes.append(
            f"{document.locate(*spec)}: machineSpec.secureboot; set `installer-image` to a Secure Boot installer"
        )
    names = document.texts(*schematic, "customization", "systemExtensions", "officialExtensions")
    return {"extensions": tuple(dict.fromkeys(names))} if names else {}


def _apply_node_settings(config: TalosSettings, document: Document, node: Keys, group: str) -> None:
    """Apply node and group settings."""
    resolve_path = partial(_resolve_path, document, node, group)

    interfaces = resolve_path("networkInterfaces")
    labels = resolve_path("nodeLabels")
    firewall = resolve_path("ingressFirewall")
    for i in range(document.count(*interfaces)):
        read_interface(config, document, *interfaces, i)
    read_node_labels(config, document, *labels)
    read_node_taints(config, document, *resolve_path("nodeTaints"))
    for volumes in (resolve_path("volumes"), resolve_path("userVolumes")):
        for i in range(document.count(*volumes)):
            read_volume(config, document.subdocument(*volumes, i))
    if document.has(*firewall):
        config.blocks = document.text(*firewall, "defaultAction") != "accept"
        for i in range(document.count(*firewall, "rules")):
            rules = tuple(firewall_rules(document, *firewall, "rules", i))
            config.rules[document.text(*firewall, "rules", i, "name")] = rules
