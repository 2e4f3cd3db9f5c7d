"""Carry the patches of a talconfig or an Omni template into the spec, so that a bring-up applies them.

A patch file stays a file unless it must be rewritten. Secrets are not copied into the spec: an environment variable
takes the place of each secret setting, and a patch that may hold other secrets is saved as a private file.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from meshlab.base.errors import InputError
from meshlab.base.masking.vocabulary import SECRET_NAMES
from meshlab.base.parsing import YAML_LIMITS, parse_yaml_documents, read_text, strip_positions
from meshlab.base.parsing.coercion import as_mapping, as_mappings
from meshlab.importers.configs.normalize import normalize_name
from meshlab.importers.configs.talos.nodes import ConfiguredNode
from meshlab.importers.configs.talos.private_patches import expands_secrets, may_contain_secrets
from meshlab.importers.partial_spec import PartialComponent
from meshlab.model.components import MachineGroup
from meshlab.model.spec.inline_patch import PRIVATE_HEADER, InlinePatch
from meshlab.model.spec.patch_reading import VARIABLE_PATTERN
from meshlab.model.spec.plain_yaml import dump_portable_yaml

CLUSTER, MACHINE = "cluster", "machine"
"""The scopes other than a group, whose scope is its name."""

_SECRET_KEY_PATTERN = re.compile(
    rf"(?:.*[-_.]|)(?:auth|key|authorization)|.*(?:{SECRET_NAMES})",
    re.IGNORECASE,
)
_TAINT_LISTS = ("registerWithTaints", "tolerations", "matchExpressions")
"""Lists whose items have a `key` that is no secret."""
_URL_CREDENTIALS_PATTERN = re.compile(r"://\S*(?:@|token=)", re.IGNORECASE)
_GENERATED_KEYS = {
    "machine": ("token", "ca", "acceptedCAs"),
    "cluster": (
        *("id", "secret", "token", "ca", "acceptedCAs", "aggregatorCA", "serviceAccount"),
        *("secretboxEncryptionSecret", "aescbcEncryptionSecret"),
    ),
}
_IDENTITY_KEYS = ("apiVersion", "kind", "name")


@dataclass(frozen=True, eq=False)
class RetainedPatch:
    """An entry for the spec's `patches`, with its documents and the scope that the source gives it."""

    entry: str
    scope: str
    documents: tuple[Any, ...]
    settings: frozenset[tuple[str, ...]] = frozenset()
    """The path of each value that it sets or deletes, starting with the document's kind and name."""

    def commutes_with(self, other: RetainedPatch) -> bool:
        """Return whether the two patches give the same result in either order."""
        return not any(
            path[:length] in second.settings
            for first, second in ((self, other), (other, self))
            for path in first.settings
            for length in range(1, len(path) + 1)
        )


def _keep(value: Any) -> Any:
    return value


@dataclass
class PatchRetainer:
    """Converts the patches of one template. `substitute` expands variables, and `notes` lists what was lost."""

    substitute: Callable[[Any], Any] = _keep
    notes: list[str] = field(default_factory=list)
    _by_source: dict[tuple[str, str], list[RetainedPatch]] = field(default_factory=dict)
    _secrets: dict[str, list[str]] = field(default_factory=dict, repr=False)

    def retain_file(self, path: Path, scope: str) -> list[RetainedPatch]:
        """Return the patch in a file; nothing if it is empty or unreadable."""
        if (str(path), scope) not in self._by_source:
            try:
                documents = _parse(read_text(path, YAML_LIMITS))
            except InputError, OSError:  # The loader of the settings reports it.
                documents = []
            is_usable = (
                all(isinstance(item, dict) for item in documents) and self.substitute(documents) == documents
            )
            if documents and is_usable and not self._has_template(documents):
                retained = [_build_patch(str(path.resolve()), scope, documents)]
            else:
                retained = self.retain_documents(documents, scope, f"{path.name}:1")
            self._by_source[str(path), scope] = retained
        return self._by_source[str(path), scope]

    def retain_inline(self, value: Any, scope: str, where: str) -> list[RetainedPatch]:
        """Return a patch that is YAML text, a mapping, a list of mappings or a list of RFC 6902 operations."""
        key = f"{where} {id(value)}", scope
        if key not in self._by_source:
            try:
                if isinstance(value, str):
                    documents = _parse(str(value))
                else:
                    is_documents = isinstance(value, list) and not any(
                        "op" in item for item in as_mappings(value)
                    )
                    documents = strip_positions(value if is_documents else [value])
            except InputError:  # The loader of the settings reports it.
                documents = []
            self._by_source[key] = self.retain_documents(documents, scope, where)
        return self._by_source[key]

    def retain_documents(self, documents: Sequence[Any], scope: str, where: str) -> list[RetainedPatch]:
        """Return documents as one inline patch; nothing if none is left."""
        if self._has_template(documents):
            self.notes.append(f"{where}: a patch with a Go template; render it and add it to `patches`")
            return []
        converted = [
            self._without_secrets(self._without_generated_keys(document, where), where, ())
            for item in self.substitute(list(documents))
            for document in (
                self._convert_operations(item, where) if isinstance(item, list) else as_mappings([item])
            )
        ]
        converted = [document for document in converted if document]
        text = "---\n".join(map(dump_portable_yaml, converted))
        if names := sorted(set(VARIABLE_PATTERN.findall(text))):
            self.notes.append(
                f"{where}: the value of {', '.join(names)}; set it in the environment before `plan`"
            )
        if may_contain_secrets(converted) or expands_secrets(list(documents), self.substitute):
            text = PRIVATE_HEADER + text
        return [_build_patch(InlinePatch(text), scope, converted)] if converted else []

    def _has_template(self, documents: Sequence[Any]) -> bool:
        return self.substitute is not _keep and "{{" in str(documents)

    def _convert_operations(self, operations: list[Any], where: str) -> Iterator[dict[str, Any]]:
        """Convert RFC 6902 operations, which Talos rejects for a config with several documents."""
        for operation in as_mappings(operations):
            pointer = str(operation.get("path"))
            keys = [key.replace("~1", "/").replace("~0", "~") for key in pointer.split("/") if key]
            value: Any = {"$patch": "delete"} if operation.get("op") == "remove" else operation.get("value")
            # A merge would append to a list that the operation replaces, and cannot address an item by its index.
            replaces_list = operation.get("op") == "replace" and isinstance(value, list)
            is_supported = operation.get("op") in ("add", "replace", "remove")
            has_section = keys[:1] in (["machine"], ["cluster"])
            if not (is_supported and has_section) or replaces_list or any(key.isdecimal() for key in keys):
                self.notes.append(
                    f"{where}: the operation on {pointer}; rewrite it as a strategic merge patch"
                )
                continue
            for key in reversed(keys):
                value = [value] if key == "-" else {key: value}
            yield value

    def _without_generated_keys(self, document: dict[str, Any], where: str) -> dict[str, Any]:
        result = dict(document)
        for section, keys in _GENERATED_KEYS.items():
            if isinstance(values := document.get(section), dict) and not values.keys().isdisjoint(keys):
                self.notes.append(f"{where}: the keys in `{section}`; a bring-up generates its own")
                result[section] = {key: value for key, value in values.items() if key not in keys}
        return {key: value for key, value in result.items() if value != {}}

    def _without_secrets(self, value: Any, where: str, path: tuple[str, ...]) -> Any:
        if isinstance(value, dict):
            return {key: self._without_secrets(child, where, (*path, key)) for key, child in value.items()}
        if isinstance(value, list):
            return [self._without_secrets(item, where, path) for item in value]
        if not isinstance(value, str) or not path:
            return value
        if value in ("", "true", "false") or VARIABLE_PATTERN.search(value):
            return value
        name, separator, _ = value.partition("=") if path[-1] == "environment" else (path[-1], "", "")
        is_secret = _SECRET_KEY_PATTERN.fullmatch(name) and not set(path) & set(_TAINT_LISTS)
        if not (is_secret or ("\n" not in value and _URL_CREDENTIALS_PATTERN.search(value))):
            return value
        return f"{name}={self._name_variable(name, value)}" if separator else self._name_variable(name, value)

    def _name_variable(self, key: str, value: str) -> str:
        """Return the placeholder for a secret. Different secrets under the same key get different variables."""
        stem = re.sub(r"\W", "_", f"TALOS_{key}".upper(), flags=re.ASCII)
        values = self._secrets.setdefault(stem, [])
        if value not in values:
            values.append(value)
        number = values.index(value) + 1
        return f"${{env:{stem}{f'_{number}' if number > 1 else ''}}}"


def _parse(text: str) -> list[Any]:
    documents = parse_yaml_documents(text, "", verbatim=True)
    return [strip_positions(document) for document in documents if document is not None]


def _build_patch(entry: str, scope: str, documents: Sequence[Any]) -> RetainedPatch:
    def list_paths(value: Any, path: tuple[str, ...]) -> Iterator[tuple[str, ...]]:
        if isinstance(value, dict) and value and "$patch" not in value:
            for key, child in value.items():
                yield from list_paths(child, (*path, key))
        else:
            yield path

    settings: set[tuple[str, ...]] = set()
    for document in documents:
        name = f"{document.get('kind', '')} {document.get('name', '')}".strip()
        content = {key: value for key, value in document.items() if key not in _IDENTITY_KEYS}
        settings.update(list_paths(content, (name,)))
    return RetainedPatch(entry, scope, tuple(documents), frozenset(settings))


def attach_patches(
    nodes: Sequence[ConfiguredNode], patches: Sequence[Sequence[RetainedPatch]]
) -> tuple[list[ConfiguredNode], list[PartialComponent], tuple[str, ...]]:
    """Distribute each node's `patches` over a spec. Return the nodes, the groups and the cluster's patches.

    A spec applies the cluster's patches first and a machine's last. A patch is repeated on each machine if applying
    it earlier than its source does could change the result.
    """
    demoted = _find_order_dependent(patches)
    shared: dict[str, dict[RetainedPatch, None]] = {}
    members: dict[str, dict[str, None]] = {}
    updated_nodes = []
    for node, node_patches in zip(nodes, patches, strict=True):
        for patch in node_patches:
            if patch.scope != MACHINE and patch not in demoted:
                shared.setdefault(patch.scope, {})[patch] = None
                members.setdefault(patch.scope, {})[node.spec_name] = None
        entries = tuple(patch.entry for patch in node_patches if patch.scope == MACHINE or patch in demoted)
        updated_nodes.append(
            _with_patches(node, entries, [item for patch in node_patches for item in patch.documents])
        )
    entries_by_scope = {scope: tuple(patch.entry for patch in group) for scope, group in shared.items()}
    groups = [
        PartialComponent(
            MachineGroup, normalize_name(scope), {"machines": tuple(members[scope]), "patches": entries}
        )
        for scope, entries in entries_by_scope.items()
        if scope != CLUSTER
    ]
    return updated_nodes, groups, entries_by_scope.get(CLUSTER, ())


def _find_order_dependent(patches: Sequence[Sequence[RetainedPatch]]) -> set[RetainedPatch]:
    demoted: set[RetainedPatch] = set()

    def rank(patch: RetainedPatch) -> int:
        return 2 if patch.scope == MACHINE or patch in demoted else int(patch.scope != CLUSTER)

    while found := {
        patch
        for own in patches
        for index, patch in enumerate(own)
        if any(rank(earlier) > rank(patch) and not earlier.commutes_with(patch) for earlier in own[:index])
    }:
        demoted |= found
    return demoted


def _with_patches(node: ConfiguredNode, entries: tuple[str, ...], documents: Sequence[Any]) -> ConfiguredNode:
    """Return a node with its own patches, and with the spec fields that must equal what its patches set."""
    config = node.config.copy()
    fields: dict[str, Any] = {"patches": entries} if entries else {}
    for document in documents:
        machine = as_mapping(document.get("machine"))
        for values, key in ((config.labels, "nodeLabels"), (config.sysctls, "sysctls")):
            # Use the text: the settings were read with `1.10` as a number.
            written = as_mapping(machine.get(key))
            values |= {
                name: str(text)
                for name, text in written.items()
                if name in values and isinstance(text, str) and "${" not in text
            }
        installer = as_mapping(machine.get("install")) or as_mapping(document.get("installer"))
        if isinstance(image := installer.get("image"), str) and re.fullmatch(r"[\w./:@-]+", image):
            fields["installer_image"] = str(image)
    return replace(node, config=config, extra_fields={**node.extra_fields, **fields})
