"""Import Talos machine configs and patches, such as `controlplane.yaml` and `worker.yaml`."""

import re
from collections.abc import Mapping

from meshlab.importers.configs.document import Document, parse_documents
from meshlab.importers.configs.talos.documents import TalosSettings
from meshlab.importers.configs.talos.nodes import ConfiguredNode, build_partial_spec
from meshlab.importers.partial_spec import PartialSpec

_CONFIG_VERSION_PATTERN = re.compile(r"^(?:version|apiVersion):\s*[\"']?v1alpha1\b", re.MULTILINE)
_MACHINE_CONFIG_RESOURCE_PATTERN = re.compile(
    r"^\s+type:\s*MachineConfigs\.config\.talos\.dev\b", re.MULTILINE
)
_TOP_LEVEL_SECTION_PATTERN = re.compile(r"^(?:machine|cluster):(?:\s*#.*|\s*\{.*)?$", re.MULTILINE)


class TalosConfig:
    """The importer for patches and the output of `talosctl gen config` or `talhelper genconfig`.

    It also reads `talosctl get machineconfig -o yaml` for one or more machines. A patch without a hostname,
    address or role contributes only cluster-wide settings.
    """

    name = "a Talos machine configuration or patch (YAML)"

    def recognises(self, file: str, text: str) -> bool:
        """Look for ``version: v1alpha1``, a top-level ``machine`` or ``cluster`` key, or the resource type."""
        patterns = (_CONFIG_VERSION_PATTERN, _TOP_LEVEL_SECTION_PATTERN, _MACHINE_CONFIG_RESOURCE_PATTERN)
        return any(pattern.search(text) for pattern in patterns)

    def read(self, text: str, file: str, element_kinds: Mapping[str, str]) -> PartialSpec:
        """Return the machines and cluster settings. Keys and tokens are not read."""
        documents = parse_documents(text, file)
        resources_by_node = {
            document.text("node"): document
            for document in reversed(documents)
            if document.has("spec") and document.has("metadata")
        }
        if resources_by_node and _MACHINE_CONFIG_RESOURCE_PATTERN.search(text):
            resources = reversed(resources_by_node.values())
            nodes = [_build_node(_unwrap_resource(one, file), one.locate("spec")) for one in resources]
            return build_partial_spec(TalosSettings(), nodes)
        config = TalosSettings().with_documents(documents)
        if not (config.role or config.hostname or config.addresses):
            return build_partial_spec(config, ())
        return build_partial_spec(TalosSettings(), [_build_node(documents, documents[0].locate("machine"))])


def _unwrap_resource(document: Document, file: str) -> list[Document]:
    """Extract the config from a MachineConfig resource, whose spec is a string or a mapping."""
    spec = document.value("spec")
    if isinstance(spec, str):
        return parse_documents(spec, file, document.line("spec"))
    return [document.subdocument("spec")]


def _build_node(documents: list[Document], where: str) -> ConfiguredNode:
    config = TalosSettings().with_documents(documents)
    if config.whole:
        config = config.with_implied_defaults()
    gaps = () if config.hostname else ("machines: several nodes may share this file; assuming one",)
    fallback_name = f"{config.role or 'machine'}-1"
    return ConfiguredNode(
        config, where, fallback_name=fallback_name, unnamed_reason="the file sets no hostname", gaps=gaps
    )
