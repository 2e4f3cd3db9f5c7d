"""Import the `topf.yaml` and patch folders of topf, a tool that manages Talos clusters from configuration files.

The keys and patch order follow postfinance/topf 2a60138 (2026-08-05), `pkg/config`: all nodes, role, node, with
each folder sorted by name. Fields in templates (`.yaml.tpl`) are substituted. Conditions and loops are skipped
and reported; `topf render` expands them.
"""

import re
from collections.abc import Mapping
from pathlib import Path

from meshlab.base.errors import InputError
from meshlab.base.parsing import YAML_LIMITS, read_text
from meshlab.importers.configs.document import Document, parse_documents
from meshlab.importers.configs.normalize import normalize_address
from meshlab.importers.configs.talos.documents import TalosSettings, read_cluster_settings
from meshlab.importers.configs.talos.nodes import ConfiguredNode, build_partial_spec
from meshlab.importers.configs.talos.patches import TalosPatchLoader
from meshlab.importers.partial_spec import PartialSpec

_REQUIRED_KEY_PATTERNS = tuple(
    re.compile(rf"^{key}:", re.MULTILINE) for key in ("clusterEndpoint", "nodes", r"\s*(?:-\s+)?\{?host")
)
_PATCH_FILE_PATTERN = re.compile(r".+\.ya?ml(?:\.tpl)?")
_TEMPLATE_FIELD_PATTERN = re.compile(r"\{\{-?\s*\.(\w+(?:\.\w+)*)\s*-?\}\}")
_COMMENT_OR_ASSIGNMENT = re.compile(r"\{\{-?\s*(?:/\*.{0,4000}?\*/|\$\w+\s*:?=[^{}]*)\s*-?\}\}", re.DOTALL)
_TEMPLATE_BLOCK_PATTERN = re.compile(
    r"\{\{-?\s*(?:if|range|with)\b(?:(?!\{\{-?\s*(?:if|range|with)\b).)*?\{\{-?\s*end\s*-?\}\}", re.DOTALL
)
"""An innermost condition or loop."""
_ROLES = ("control-plane", "worker")
_SAFE_HOSTNAME_PATTERN = re.compile(r"[a-z0-9][a-z0-9.-]*", re.IGNORECASE)
"""Host names that are safe to use as folder names, which prevents path traversal."""
_IGNORED_PATHS = (
    r"schematicId|factory|platform|secureboot|secretsPath|secretsProvider|data(\..*)?",
    r"nodes\.(data|schematicId|factory|platform|secureboot|talosVersion)(\..*)?",
)


class Topf:
    """The importer for topf configurations."""

    name = "topf's topf.yaml"

    def recognises(self, file: str, text: str) -> bool:
        """Return whether the text has the keys ``clusterEndpoint``, ``nodes`` and ``host``."""
        return all(key.search(text) for key in _REQUIRED_KEY_PATTERNS)

    def read(self, text: str, file: str, element_kinds: Mapping[str, str]) -> PartialSpec:
        """Return the machines and cluster settings, with patches applied.

        Raises
        ------
        InputError
            It has no node.
        """
        document = parse_documents(text, file)[0]
        patches = TalosPatchLoader(file)
        cluster_settings = read_cluster_settings(document, "clusterEndpoint")
        folder = Path(file).parent / (document.text("patchesDir") or ".")
        nodes = [
            _read_node(cluster_settings, document, patches, folder, node_index)
            for node_index in range(document.count("nodes"))
        ]
        if not nodes:
            raise InputError.single(
                file, "no machines found in `nodes`", "each node needs a `host`", document.line("nodes")
            )
        if document.text("nodesProvider"):
            cluster_settings.left_out.append(
                f"{document.locate('nodesProvider')}: nodes listed by an external program"
            )
        cluster_settings.left_out += document.describe_unread(_IGNORED_PATHS)
        for node in nodes:
            node.config.whole = not patches.missing
        return build_partial_spec(cluster_settings, nodes)


def _read_node(
    cluster_settings: TalosSettings,
    document: Document,
    patches: TalosPatchLoader,
    folder: Path,
    node_index: int,
) -> ConfiguredNode:
    keys = ("nodes", node_index)
    host = document.text(*keys, "host")
    role = document.text(*keys, "role")
    config = cluster_settings.copy_for_role("worker" if role == "worker" else "control-plane")
    config.platform = document.text(*keys, "platform") or document.text("platform") or "metal"
    if address := normalize_address(document.text(*keys, "ip")):
        config.addresses[address] = document.locate(*keys, "ip")
    subfolders = ["all"]
    if role in _ROLES:
        subfolders.append(role)
    if _SAFE_HOSTNAME_PATTERN.fullmatch(host):
        subfolders.append(f"node/{host}")
    for subfolder in subfolders:
        for path in patches.find_files(folder / subfolder, _PATCH_FILE_PATTERN):
            name = str(path.relative_to(folder))
            try:
                text = read_text(path, YAML_LIMITS)
            except InputError:
                config = patches.record_unreadable(config, name, "a patch that cannot be read")
                continue
            if path.suffix == ".tpl":
                text, complete = _render_template(text, document, node_index)
                if not complete:
                    reason = "template conditions and loops; expand them with `topf render`"
                    config = patches.record_unreadable(config, name, reason)
            config = patches.apply_text(config, text, name, 0)
    reason = "the file does not set `host`"
    return ConfiguredNode(config, document.locate(*keys), host, f"node-{node_index + 1}", reason)


def _render_template(text: str, document: Document, node: int) -> tuple[str, bool]:
    """Substitute fields, preserving line numbers. Also return whether the template was rendered completely."""

    def substitute_field(field: re.Match[str]) -> str:
        root_key, *nested_keys = field[1].split(".")
        keys = (
            ("nodes", node, nested_keys[0].lower(), *nested_keys[1:])
            if root_key == "Node" and nested_keys
            else (root_key[0].lower() + root_key[1:], *nested_keys)
        )
        return document.text(*keys) or field[0]

    def blank_out(match: re.Match[str]) -> str:
        return "\n" * match[0].count("\n")

    text = _COMMENT_OR_ASSIGNMENT.sub(blank_out, text)
    complete = True
    for _ in range(YAML_LIMITS.depth):
        text, blocks = _TEMPLATE_BLOCK_PATTERN.subn(blank_out, text)
        if not blocks:
            break
        complete = False
    return _TEMPLATE_FIELD_PATTERN.sub(substitute_field, text), complete
