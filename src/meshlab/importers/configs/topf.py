"""Import topf's `topf.yaml` and its patch folders.

The keys and patch order follow postfinance/topf 2a60138 (2026-08-05), `pkg/config`: all nodes, role, node, with
each folder sorted by name. Fields in templates (`.yaml.tpl`) are substituted. Conditions and loops are skipped
and reported; `topf render` expands them.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path

from meshlab.importers.configs.document import Document, documents
from meshlab.importers.configs.normalize import address_of, url_of, version_of
from meshlab.importers.configs.talos.documents import Config
from meshlab.importers.configs.talos.nodes import Node, stated
from meshlab.importers.configs.talos.patches import Patches
from meshlab.importers.partial_spec import Stated
from meshlab.model.errors import InputError
from meshlab.model.parsing import YAML, read_text

_KEYS = tuple(
    re.compile(rf"^{key}:", re.MULTILINE) for key in ("clusterEndpoint", "nodes", r"\s*(?:-\s+)?\{?host")
)
_PATCH = re.compile(r".+\.ya?ml(?:\.tpl)?")
_FIELD = re.compile(r"\{\{-?\s*\.(\w+(?:\.\w+)*)\s*-?\}\}")
_ASIDE = re.compile(r"\{\{-?\s*(?:/\*.{0,4000}?\*/|\$\w+\s*:?=[^{}]*)\s*-?\}\}", re.DOTALL)
_BLOCK = re.compile(
    r"\{\{-?\s*(?:if|range|with)\b(?:(?!\{\{-?\s*(?:if|range|with)\b).)*?\{\{-?\s*end\s*-?\}\}", re.DOTALL
)
"""An innermost condition or loop."""
_ROLES = ("control-plane", "worker")
_HOST = re.compile(r"[a-z0-9][a-z0-9.-]*", re.IGNORECASE)
"""Host names that are safe to use as folder names, which prevents path traversal."""
_PASSED_OVER = (
    r"schematicId|factory|platform|secureboot|secretsPath|secretsProvider|data(\..*)?",
    r"nodes\.(data|schematicId|factory|platform|secureboot|talosVersion)(\..*)?",
)


class Topf:
    """The importer for topf configurations."""

    name = "topf's topf.yaml"

    def recognises(self, file: str, text: str) -> bool:
        """Return whether the text has the keys ``clusterEndpoint``, ``nodes`` and ``host``."""
        return all(key.search(text) for key in _KEYS)

    def read(self, text: str, file: str, said_as: Mapping[str, str]) -> Stated:
        """Return the machines and cluster settings, with patches applied.

        Raises
        ------
        InputError
            It has no node.
        """
        document = documents(text, file)[0]
        patches = Patches(file)
        shared = Config(name=document.text("clusterName"))
        for key, field_name in (("talosVersion", "talos"), ("kubernetesVersion", "kubernetes")):
            if version := version_of(document.text(key)):
                shared.versions[field_name] = version
                shared.place(document, key, **{field_name: version})
        if endpoint := url_of(document.text("clusterEndpoint")):
            shared.networks["endpoint"] = endpoint
            shared.place(document, "clusterEndpoint", endpoint=endpoint)
        folder = Path(file).parent / (document.text("patchesDir") or ".")
        nodes = [_node(shared, document, patches, folder, i) for i in range(document.count("nodes"))]
        if not nodes:
            raise InputError.single(
                file, "no machines found in `nodes`", "each node needs a `host`", document.line("nodes")
            )
        if document.text("nodesProvider"):
            shared.left_out.append(f"{document.at('nodesProvider')}: nodes listed by an external program")
        shared.left_out += document.left(_PASSED_OVER)
        for node in nodes:
            node.config.whole = not patches.missing
        return stated(shared, nodes)


def _node(shared: Config, document: Document, patches: Patches, folder: Path, i: int) -> Node:
    config = shared.copy()
    config.left_out = []
    host = document.text("nodes", i, "host")
    role = document.text("nodes", i, "role")
    config.platform = document.text("nodes", i, "platform") or document.text("platform") or "metal"
    config.role = "worker" if role == "worker" else "control-plane"
    if address := address_of(document.text("nodes", i, "ip")):
        config.addresses[address] = document.at("nodes", i, "ip")
    subfolders = ["all"]
    if role in _ROLES:
        subfolders.append(role)
    if _HOST.fullmatch(host):
        subfolders.append(f"node/{host}")
    for subfolder in subfolders:
        for path in patches.below(folder / subfolder, _PATCH):
            name = str(path.relative_to(folder))
            try:
                text = read_text(path, YAML)
            except InputError:
                config = patches.unread(config, name, "a patch that cannot be read")
                continue
            if path.suffix == ".tpl":
                text, complete = _filled(text, document, i)
                if not complete:
                    reason = "template conditions and loops; expand them with `topf render`"
                    config = patches.unread(config, name, reason)
            config = patches.text(config, text, name, 0)
    return Node(config, document.at("nodes", i), host, f"node-{i + 1}", "the file does not set `host`")


def _filled(text: str, document: Document, node: int) -> tuple[str, bool]:
    """Substitute fields, preserving line numbers. Also return whether the template was rendered completely."""

    def value(field: re.Match[str]) -> str:
        first, *rest = field[1].split(".")
        keys = (
            ("nodes", node, rest[0].lower(), *rest[1:])
            if first == "Node" and rest
            else (first[0].lower() + first[1:], *rest)
        )
        return document.text(*keys) or field[0]

    def blank_out(cut: re.Match[str]) -> str:
        return "\n" * cut[0].count("\n")

    text = _ASIDE.sub(blank_out, text)
    complete = True
    for _ in range(YAML.depth):
        text, blocks = _BLOCK.subn(blank_out, text)
        if not blocks:
            break
        complete = False
    return _FIELD.sub(value, text), complete
