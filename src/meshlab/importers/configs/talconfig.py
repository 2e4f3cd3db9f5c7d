"""Import talhelper's `talconfig.yaml`.

The keys follow budimanjojo/talhelper 39b6979 (2026-08-21, for Talos v1.13.9), `pkg/config/config.go`. Node
settings override those of the group (`controlPlane`, `worker`). Patches apply in the order global, group, node.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path

from meshlab.importers.configs.document import Document, parse_documents
from meshlab.importers.configs.normalize import (
    normalize_address,
    normalize_cidr,
    normalize_version,
    sanitize_url,
)
from meshlab.importers.configs.talos.documents import (
    TalosSettings,
    firewall_rules,
    read_cni,
    read_interface,
    read_node_labels,
    read_node_taints,
    read_volume,
)
from meshlab.importers.configs.talos.nodes import ConfiguredNode, build_partial_spec
from meshlab.importers.configs.talos.patches import TalosPatchLoader
from meshlab.importers.partial_spec import PartialSpec
from meshlab.model.errors import InputError
from meshlab.model.parsing import YAML_LIMITS, read_text

_REQUIRED_KEY_PATTERNS = tuple(
    re.compile(rf"^{key}:", re.MULTILINE) for key in ("clusterName", "nodes", r"\s*(?:-\s+)?\{?hostname")
)
_LEGACY_PATCH_KEYS = ("configPatches", "inlinePatch")
"""Where older versions of talhelper had patches: a list of RFC 6902 operations, and a map."""
_IGNORED_PATHS = (
    r"domain|imageFactory(\..*)?|additionalMachineCertSans|inlineManifests(\..*)?",
    r"((nodes|controlPlane|worker)\.)?(nodeAnnotations|nameservers|disableSearchDomain|certSANs|talosImageURL"
    r"|noSchematicValidate|filenameTmpl|machineSpec|ignoreHostname|override\w+|machineFiles|imageSchematic)(\..*)?",
    r"((nodes|controlPlane|worker)\.)?networkInterfaces\.(vlans\.)?"
    r"(interface|deviceSelector|vlanId|routes|dhcp\w*|mtu|bond|bridge)(\..*)?",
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
        patches = TalosPatchLoader(file)
        cluster_settings = _apply_patches(_read_shared_config(document), document, patches)
        nodes = [_read_node(cluster_settings, document, patches, i) for i in range(document.count("nodes"))]
        if not nodes:
            raise InputError.single(
                file, "no machines found in `nodes`", "each node needs a `hostname`", document.line("nodes")
            )
        if patches.missing:
            for node in nodes:
                node.config.whole = False
        cluster_settings.left_out += document.describe_unread(_IGNORED_PATHS)
        return build_partial_spec(cluster_settings, nodes)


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


def _read_shared_config(document: Document) -> TalosSettings:
    config = TalosSettings(name=document.text("clusterName"))
    for key, field_name in (("talosVersion", "talos"), ("kubernetesVersion", "kubernetes")):
        if version := normalize_version(document.text(key)):
            config.versions[field_name] = version
            config.record_location(document, key, **{field_name: version})
    if endpoint := sanitize_url(document.text("endpoint")):
        config.networks["endpoint"] = endpoint
        config.record_location(document, "endpoint", endpoint=endpoint)
    for key, field_name in (("clusterPodNets", "pods"), ("clusterSvcNets", "services")):
        ranges = [text for text in map(normalize_cidr, document.texts(key)) if text]
        if ranges:
            config.networks[field_name] = ranges[0]
            config.record_location(document, key, **{field_name: ranges})
            config.left_out += [
                f"{document.locate(key)}: {field_name}: the second range, {text}" for text in ranges[1:]
            ]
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
    is_control_plane = bool(document.flag(*keys, "controlPlane"))
    group = "controlPlane" if is_control_plane else "worker"
    config = cluster_settings.copy()
    config.left_out = []
    config.role = "control-plane" if is_control_plane else "worker"
    config.whole = True
    for address in document.text(*keys, "ipAddress").split(","):
        if ip_address := normalize_address(address.strip()):
            config.addresses[ip_address] = document.locate(*keys, "ipAddress")
    _apply_node_settings(config, document, keys, group)
    if disk := document.text(*keys, "installDisk"):
        config.disk = disk, document.locate(*keys, "installDisk")
    elif document.has(*keys, "installDiskSelector"):
        document.subdocument(*keys, "installDiskSelector")  # Mark it as read.
        config.disk = "a disk matched by a selector", document.locate(*keys, "installDiskSelector")
    if not document.flag(*keys, "overridePatches"):
        config = _apply_patches(config, document, patches, group)
    config = _apply_patches(config, document, patches, *keys)
    reason = "the file does not set a hostname"
    return ConfiguredNode(
        config, document.locate(*keys), document.text(*keys, "hostname"), f"node-{node_index + 1}", reason
    )


def _apply_node_settings(
    config: TalosSettings, document: Document, node: tuple[str | int, ...], group: str
) -> None:
    """Apply node and group settings. A node's value replaces the group's without merging."""

    def resolve_path(key: str) -> tuple[str | int, ...]:
        return (*node, key) if document.has(*node, key) else (group, key)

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
