"""Convert the fields of a talconfig that have no counterpart in the spec to Talos patches.

Source: budimanjojo/talhelper 39b6979, `pkg/talos/nodeconfig.go` and `multidocs.go`. Network interfaces stay in the
v1alpha1 form in which a talconfig has them; talhelper itself converts them to separate documents.
"""

import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from meshlab.base.parsing.coercion import as_list, as_mappings, as_string

Document = dict[str, Any]

CLUSTER_KEYS = ("domain", "additionalMachineCertSans", "inlineManifests", "cniConfig")
_NODE_PATHS = {
    "installDisk": "install.disk",
    "installDiskSelector": "install.diskSelector",
    "networkInterfaces": "network.interfaces",
    "nameservers": "network.nameservers",
    "disableSearchDomain": "network.disableSearchDomain",
    "kernelModules": "kernel.modules",
    "machineDisks": "disks",
    "machineFiles": "files",
    "nodeAnnotations": "nodeAnnotations",
    "certSANs": "certSANs",
}
"""The place of each field in the ``machine`` section."""
_DOCUMENT_KINDS = {
    "volumes": "VolumeConfig",
    "userVolumes": "UserVolumeConfig",
    "extensionServices": "ExtensionServiceConfig",
}
NODE_KEYS = (*_NODE_PATHS, *_DOCUMENT_KINDS, "ingressFirewall")
_VARIABLE_PATTERN = re.compile(r"\$\$|\$\{(\w+)(?::?[-=]([^}]*))?\}|\$([A-Za-z_]\w*)")


def substitute_variables(value: Any, variables: Mapping[str, str]) -> Any:
    """Expand variables as talhelper does. One that `talenv.yaml` lacks becomes ``${env:NAME}``."""

    def expand(match: re.Match[str]) -> str:
        name = match[1] or match[3]
        if name is None:
            return "$"
        return variables.get(name) or (match[2] if match[2] is not None else f"${{env:{name}}}")

    if isinstance(value, dict):
        return {
            substitute_variables(key, variables): substitute_variables(child, variables)
            for key, child in value.items()
        }
    if isinstance(value, list):
        return [substitute_variables(item, variables) for item in value]
    return type(value)(_VARIABLE_PATTERN.sub(expand, value)) if isinstance(value, str) else value


def convert_cluster_fields(config: Mapping[str, Any], folder: Path) -> list[Document]:
    """Return the patch for the top-level fields. `folder` is where the talconfig is."""
    document: Document = {}
    if config.get("domain") != "cluster.local":
        _set(document, "cluster.network.dnsDomain", config.get("domain"))
    for key, field in (("clusterPodNets", "podSubnets"), ("clusterSvcNets", "serviceSubnets")):
        if len(as_list(config.get(key))) > 1:  # The spec has the first range.
            _set(document, f"cluster.network.{field}", config[key])
    cni = config.get("cniConfig")
    if isinstance(cni, dict) and cni.get("urls"):
        _set(document, "cluster.network.cni", cni)
    elif isinstance(cni, dict) and isinstance(cni.get("flannel"), dict):
        _set(document, "cluster.network.cni.flannel.extraArgs", cni["flannel"].get("extraArgs"))
    _set(document, "machine.certSANs", config.get("additionalMachineCertSans"))
    _set(
        document, "cluster.inlineManifests", _resolve_includes(config, "inlineManifests", "contents", folder)
    )
    return [document] if document else []


def convert_node_fields(node: Mapping[str, Any], folder: Path, *, resolver_document: bool) -> list[Document]:
    """Return the patch for a node's fields. Set `resolver_document` if its patches have a ``ResolverConfig``."""
    node = {**node, "machineFiles": _resolve_includes(node, "machineFiles", "content", folder)}
    if isinstance(annotations := node.get("nodeAnnotations"), dict):
        node["nodeAnnotations"] = {key: text for key, text in annotations.items() if "{{" not in str(text)}
    resolver: Document = {}
    if resolver_document:  # Talos rejects a config that has both forms.
        _set(resolver, "nameservers", [{"address": address} for address in as_list(node.get("nameservers"))])
        _set(resolver, "searchDomains.disableDefault", node.get("disableSearchDomain"))
        node |= {"nameservers": None, "disableSearchDomain": None}
    main: Document = {}
    for key, path in _NODE_PATHS.items():
        _set(main, f"machine.{path}", node.get(key))
    return [
        *([main] if main else []),
        *([_build_document("ResolverConfig", resolver)] if resolver else []),
        *_convert_documents(node),
    ]


def _convert_documents(node: Mapping[str, Any]) -> Iterator[Document]:
    for key, kind in _DOCUMENT_KINDS.items():
        yield from (_build_document(kind, item) for item in as_mappings(node.get(key)))
    if isinstance(firewall := node.get("ingressFirewall"), dict):
        yield _build_document(
            "NetworkDefaultActionConfig", {"ingress": firewall.get("defaultAction") or "accept"}
        )
        yield from (_build_document("NetworkRuleConfig", rule) for rule in as_mappings(firewall.get("rules")))


def _resolve_includes(owner: Mapping[str, Any], key: str, content_key: str, folder: Path) -> list[Document]:
    """Return a list of files or manifests whose ``@FILE`` contents no longer depend on the talconfig's folder."""
    items = []
    for original in as_mappings(owner.get(key)):
        item = {name: value for name, value in original.items() if name != "skipEnvsubst"}
        if (content := as_string(item.get(content_key))).startswith("@"):
            item[content_key] = f"@{folder.resolve() / content[1:].strip()}"
        items.append(item)
    return items


def _build_document(kind: str, content: Mapping[str, Any]) -> Document:
    return {"apiVersion": "v1alpha1", "kind": kind, **content}


def _set(document: Document, path: str, value: Any) -> None:
    """Set the value at a dotted path, unless it is empty."""
    if value in (None, "", [], {}):
        return
    *parents, last = path.split(".")
    for key in parents:
        document = document.setdefault(key, {})
    document[last] = value
