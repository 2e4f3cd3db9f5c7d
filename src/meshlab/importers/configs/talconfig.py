"""Import talhelper's `talconfig.yaml`.

The keys follow budimanjojo/talhelper 39b6979 (2026-08-21, for Talos v1.13.9), `pkg/config/config.go`. Node
settings override those of the group (`controlPlane`, `worker`). Patches apply in the order global, group, node.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path

from meshlab.importers.configs.document import Document, documents
from meshlab.importers.configs.normalize import address_of, range_of, url_of, version_of
from meshlab.importers.configs.talos.documents import (
    Config,
    cni,
    firewall_rules,
    interface,
    node_labels,
    node_taints,
    volume,
)
from meshlab.importers.configs.talos.nodes import Node, stated
from meshlab.importers.configs.talos.patches import Patches
from meshlab.importers.partial_spec import Stated
from meshlab.model.errors import InputError
from meshlab.model.parsing import YAML, read_text

_KEYS = tuple(
    re.compile(rf"^{key}:", re.MULTILINE) for key in ("clusterName", "nodes", r"\s*(?:-\s+)?\{?hostname")
)
_OLD_PATCHES = ("configPatches", "inlinePatch")
"""Where older versions of talhelper had patches: a list of RFC 6902 operations, and a map."""
_PASSED_OVER = (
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
        return all(key.search(text) for key in _KEYS)

    def read(self, text: str, file: str, said_as: Mapping[str, str]) -> Stated:
        """Return the machines and cluster settings, with patches applied.

        Raises
        ------
        InputError
            It has no node.
        """
        document = documents(text, file)[0]
        document.filled = _environment(file)
        patches = Patches(file)
        shared = _patched(_cluster(document), document, patches)
        nodes = [_node(shared, document, patches, i) for i in range(document.count("nodes"))]
        if not nodes:
            raise InputError.single(
                file, "no machines found in `nodes`", "each node needs a `hostname`", document.line("nodes")
            )
        if patches.missing:
            for node in nodes:
                node.config.whole = False
        shared.left_out += document.left(_PASSED_OVER)
        return stated(shared, nodes)


def _environment(file: str) -> dict[str, str]:
    """Read the values of ``${name}`` placeholders from the adjacent `talenv.yaml`."""
    for name in ("talenv.yaml", "talenv.yml"):
        path = Path(file).with_name(name)
        if path.is_file():
            try:
                env_documents = documents(read_text(path, YAML), str(path))
            except InputError:
                return {}  # it may be encrypted
            return {key: document.text(key) for document in env_documents for key in document.data}
    return {}


def _cluster(document: Document) -> Config:
    config = Config(name=document.text("clusterName"))
    for key, field_name in (("talosVersion", "talos"), ("kubernetesVersion", "kubernetes")):
        if version := version_of(document.text(key)):
            config.versions[field_name] = version
            config.place(document, key, **{field_name: version})
    if endpoint := url_of(document.text("endpoint")):
        config.networks["endpoint"] = endpoint
        config.place(document, "endpoint", endpoint=endpoint)
    for key, field_name in (("clusterPodNets", "pods"), ("clusterSvcNets", "services")):
        ranges = [text for text in map(range_of, document.texts(key)) if text]
        if ranges:
            config.networks[field_name] = ranges[0]
            config.place(document, key, **{field_name: ranges})
            config.left_out += [
                f"{document.at(key)}: {field_name}: the second range, {text}" for text in ranges[1:]
            ]
    cni(config, document, "cniConfig")
    for key in ("allowSchedulingOnMasters", "allowSchedulingOnControlPlanes"):
        if document.flag(key):
            config.settings["allow_scheduling"] = True
    if names := document.texts("additionalApiServerCertSans"):
        config.settings["cert_sans"] = names
    return config


def _patched(config: Config, document: Document, patches: Patches, *keys: str | int) -> Config:
    """Apply the patches at a path. Each is inline, or a file reference such as ``@./name.yaml``."""
    for i in range(document.count(*keys, "patches")):
        at = (*keys, "patches", i)
        value = document.value(*at)
        if isinstance(value, str) and value.startswith("@"):
            config = patches.of_file(config, value[1:], document.at(*at))
        else:
            config = patches.written(config, value, document.line(*at))
    for key in _OLD_PATCHES:
        if document.has(*keys, key):
            config = patches.written(config, document.value(*keys, key), document.line(*keys, key))
    return config


def _node(shared: Config, document: Document, patches: Patches, i: int) -> Node:
    keys = ("nodes", i)
    is_control_plane = bool(document.flag(*keys, "controlPlane"))
    group = "controlPlane" if is_control_plane else "worker"
    config = shared.copy()
    config.left_out = []
    config.role = "control-plane" if is_control_plane else "worker"
    config.whole = True
    for address in document.text(*keys, "ipAddress").split(","):
        if known := address_of(address.strip()):
            config.addresses[known] = document.at(*keys, "ipAddress")
    _settings(config, document, keys, group)
    if disk := document.text(*keys, "installDisk"):
        config.disk = disk, document.at(*keys, "installDisk")
    elif document.has(*keys, "installDiskSelector"):
        document.part(*keys, "installDiskSelector")
        config.disk = "a disk matched by a selector", document.at(*keys, "installDiskSelector")
    if not document.flag(*keys, "overridePatches"):
        config = _patched(config, document, patches, group)
    config = _patched(config, document, patches, *keys)
    reason = "the file does not set a hostname"
    return Node(config, document.at(*keys), document.text(*keys, "hostname"), f"node-{i + 1}", reason)


def _settings(config: Config, document: Document, node: tuple[str | int, ...], group: str) -> None:
    """Apply node and group settings. A node's value replaces the group's without merging."""

    def resolve_path(key: str) -> tuple[str | int, ...]:
        return (*node, key) if document.has(*node, key) else (group, key)

    interfaces = resolve_path("networkInterfaces")
    labels = resolve_path("nodeLabels")
    firewall = resolve_path("ingressFirewall")
    for i in range(document.count(*interfaces)):
        interface(config, document, *interfaces, i)
    node_labels(config, document, *labels)
    node_taints(config, document, *resolve_path("nodeTaints"))
    for volumes in (resolve_path("volumes"), resolve_path("userVolumes")):
        for i in range(document.count(*volumes)):
            volume(config, document.part(*volumes, i))
    if document.has(*firewall):
        config.blocks = document.text(*firewall, "defaultAction") != "accept"
        for i in range(document.count(*firewall, "rules")):
            rules = tuple(firewall_rules(document, *firewall, "rules", i))
            config.rules[document.text(*firewall, "rules", i, "name")] = rules
