"""Imports a machine's Talos configuration, and patches of one: `controlplane.yaml`, `worker.yaml`, `mesh.yaml`."""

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
    """A machine's configuration, as `talosctl gen config` and `talhelper genconfig` write it, or a patch.

    Also what `talosctl get machineconfig -o yaml` prints of one machine or several.

    A patch without a hostname, address or role says something of the whole cluster only.
    """

    name = "a Talos machine configuration or patch (YAML)"

    def recognises(self, file: str, text: str) -> bool:
        """By ``version: v1alpha1``, a section ``machine`` or ``cluster`` at the left edge, or talosctl's name of it."""
        return bool(_ROOT.search(text) or _SECTIONS.search(text) or _LIVE.search(text))

    def read(self, text: str, file: str, said_as: Mapping[str, str]) -> Stated:
        """Gives the machine, and what its configuration says of the cluster; keys and tokens are not read."""
        found = documents(text, file)
        live = {one.text("node"): one for one in reversed(found) if one.has("spec") and one.has("metadata")}
        if live and _LIVE.search(text):
            return stated(
                Config(), [_node(_printed(one, file), one.at("spec")) for one in reversed(live.values())]
            )
        config = Config().with_documents(found)
        if not (config.role or config.hostname or config.addresses):
            return stated(config, ())
        return stated(Config(), [_node(found, found[0].at("machine"))])


def _printed(document: Document, file: str) -> list[Document]:
    """The configuration within what `talosctl get machineconfig -o yaml` prints of a machine: a text, or a map."""
    spec = document.value("spec")
    if isinstance(spec, str):
        return documents(spec, file, document.line("spec"))
    return [document.part("spec")]


def _node(found: list[Document], where: str) -> Node:
    config = Config().with_documents(found)
    if config.whole:
        config = config.settled()
    several = () if config.hostname else ("machines: several nodes may share this file; assuming one",)
    makeshift = f"{config.role or 'machine'}-1"
    return Node(config, where, makeshift=makeshift, unnamed="the file sets no hostname", doubts=several)
