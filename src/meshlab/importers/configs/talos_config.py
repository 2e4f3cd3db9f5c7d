"""Import Talos machine configs and patches, such as `controlplane.yaml` and `worker.yaml`."""

from __future__ import annotations

import re
from collections.abc import Mapping

from meshlab.importers.configs.document import Document, documents
from meshlab.importers.configs.talos.documents import Config
from meshlab.importers.configs.talos.nodes import Node, stated
from meshlab.importers.partial_spec import Stated

_ROOT = re.compile(r"^(?:version|apiVersion):\s*[\"']?v1alpha1\b", re.MULTILINE)
_LIVE = re.compile(r"^\s+type:\s*MachineConfigs\.config\.talos\.dev\b", re.MULTILINE)
_SECTIONS = re.compile(r"^(?:machine|cluster):(?:\s*#.*|\s*\{.*)?$", re.MULTILINE)


class TalosConfig:
    """The importer for patches and the output of `talosctl gen config` or `talhelper genconfig`.

    It also reads `talosctl get machineconfig -o yaml` for one or more machines. A patch without a hostname,
    address or role contributes only cluster-wide settings.
    """

    name = "a Talos machine configuration or patch (YAML)"

    def recognises(self, file: str, text: str) -> bool:
        """Look for ``version: v1alpha1``, a top-level ``machine`` or ``cluster`` key, or the resource type."""
        return bool(_ROOT.search(text) or _SECTIONS.search(text) or _LIVE.search(text))

    def read(self, text: str, file: str, said_as: Mapping[str, str]) -> Stated:
        """Return the machines and cluster settings. Keys and tokens are not read."""
        parsed = documents(text, file)
        live = {
            document.text("node"): document
            for document in reversed(parsed)
            if document.has("spec") and document.has("metadata")
        }
        if live and _LIVE.search(text):
            return stated(
                Config(),
                [
                    _node(_printed(document, file), document.at("spec"))
                    for document in reversed(live.values())
                ],
            )
        config = Config().with_documents(parsed)
        if not (config.role or config.hostname or config.addresses):
            return stated(config, ())
        return stated(Config(), [_node(parsed, parsed[0].at("machine"))])


def _printed(document: Document, file: str) -> list[Document]:
    """Extract the config from a MachineConfig resource, whose spec is a string or a mapping."""
    spec = document.value("spec")
    if isinstance(spec, str):
        return documents(spec, file, document.line("spec"))
    return [document.part("spec")]


def _node(found: list[Document], where: str) -> Node:
    config = Config().with_documents(found)
    if config.whole:
        config = config.settled()
    gaps = () if config.hostname else ("machines: several nodes may share this file; assuming one",)
    fallback_name = f"{config.role or 'machine'}-1"
    return Node(config, where, makeshift=fallback_name, unnamed="the file sets no hostname", doubts=gaps)
