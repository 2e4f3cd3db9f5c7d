"""Apply strategic merge patches to a machine config, by the rules of ``talosctl machineconfig patch``.

Source: siderolabs/talos v1.14.1, ``pkg/machinery/config`` (``merge``, ``configpatcher``, ``configloader``). Talos
merges typed structures. The tables below record the fields whose type changes the result.

Scalars keep their text (`PlainScalar`), because Talos decodes each by the type of its field.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from meshlab.base.errors import InputError, MeshlabError
from meshlab.base.parsing import PlainScalar, parse_yaml_documents, strip_positions
from meshlab.base.parsing.problems import redact_parse_error

Document = dict[str, Any]
KeyPath = tuple[str | int, ...]

_REPLACED_FIELDS = frozenset(
    (
        "cluster.network.podSubnets",
        "cluster.network.serviceSubnets",
        "cluster.apiServer.auditPolicy",
        "NetworkRuleConfig.ingress",
        "NetworkRuleConfig.portSelector.ports",
        "ResolverConfig.searchDomains.domains",
        "BGPInstanceConfig.advertise",
        "BGPInstanceConfig.importRoutes",
        "BGPInstanceConfig.neighbors",
        "CRIBaseRuntimeSpecConfig.overrides",
        "KubeAuditPolicyConfig.configuration",
        "KubeAuthenticationConfig.configuration",
        "KubeCredentialProviderConfig.configuration",
        "KubeNetworkConfig.podSubnets",
        "KubeNetworkConfig.serviceSubnets",
        "KubeStaticPodConfig.pod",
    )
)
"""Fields that a patch replaces instead of merging. Outside the v1alpha1 document, a path starts with the kind."""
LIST_KEYS = {
    "machine.network.interfaces": ("interface", "deviceSelector"),
    "machine.network.interfaces.vlans": ("vlanId",),
    "cluster.apiServer.admissionControl": ("name",),
    "ExtensionServiceConfig.configFiles": ("mountPath",),
    "ImageVerificationConfig.rules": ("image",),
}
"""Lists whose items are matched by the first of these keys that the patch's item has. Other lists are appended."""
_LISTS_OF_REPLACED_ITEMS = frozenset({"ImageVerificationConfig.rules"})
STRING_MAPS = frozenset(
    (
        *("sysctls", "sysfs", "env", "extraArgs", "extraManifestHeaders", "params", "variables"),
        *("nodeLabels", "nodeAnnotations", "nodeTaints", "labels", "annotations", "taints"),
    )
)
"""The keys of maps from string to string. In these, ``0`` is text and not an unset number."""
_OPTIONAL_NUMBER_PATTERN = re.compile(
    r"(?:Bond|Ethernet|KubeSpan|Zswap)Config\..*|.*\.(?:uid|gid|routePriority)"
)
"""Numbers that Talos stores behind a pointer, so that ``0`` overrides."""
_ZERO_NUMBER_PATTERN = re.compile(r"0+(?:\.0*)?|0s")
_ALWAYS_COPIED_VOLUME_KEYS = frozenset({"minSize", "diskSelector"})
"""A patch of a volume clears these unless it repeats them (``ByteSize.Merge``, ``cel.Expression.Merge``)."""
_IDENTITY_KEYS = ("apiVersion", "kind", "name")


class PatchError(MeshlabError, ValueError):
    """Talos would reject a patch. `path` locates the cause in the patch's document. No value is quoted."""

    def __init__(self, message: str, path: KeyPath = ()) -> None:
        super().__init__(message)
        self.path = path


def parse_documents(text: str, file: str = "machine config", line_offset: int = 0) -> list[Any]:
    """Return the non-empty documents of a config or patch, with positions and unconverted scalars.

    Raises
    ------
    InputError
        The text is not valid YAML. The message quotes none of it.
    """
    try:
        documents = parse_yaml_documents(text, file, verbatim=True)
    except InputError as error:
        raise redact_parse_error(error, line_offset) from None
    return [document for document in documents if document is not None]


def get_document_name(document: Mapping[str, Any]) -> str:
    """Return what identifies a document in a config: ``v1alpha1``, or its kind and name."""
    if "kind" not in document:
        return "v1alpha1"
    return f"{document['kind']} {document.get('name') or ''}".rstrip()


def is_deletion(value: Any) -> bool:
    """Return whether a value is a mapping with ``$patch: delete``."""
    return isinstance(value, Mapping) and value.get("$patch") == "delete"


def apply_patch_document(documents: Sequence[Document], patch: Any) -> list[Document]:
    """Return the documents of a config with one document of a patch applied: first its deletions, then the rest.

    Raises
    ------
    PatchError
        Talos would reject the patch.
    """
    if not isinstance(patch, Mapping):
        raise PatchError("RFC 6902 patches are not supported for a machine config with several documents")
    result = list(documents)
    names = [(document.get("apiVersion"), get_document_name(document)) for document in documents]
    name = patch.get("apiVersion"), get_document_name(patch)
    index = names.index(name) if name in names else None
    if is_deletion(patch):
        if "kind" not in patch:
            raise PatchError("the v1alpha1 document cannot be deleted", ("$patch",))
        return [document for position, document in enumerate(result) if position != index]
    deletions = list(_find_deletions(patch, ()))
    additions = _without_deletions(patch)
    if index is None:
        has_content = bool(additions.keys() - set(_IDENTITY_KEYS)) or not deletions
        return [*result, additions] if has_content else result
    document = strip_positions(result[index])
    for path, selector in deletions:
        _delete(document, path, selector)
    result[index] = merge_values(document, additions, str(patch.get("kind", "")))
    return result


def _find_deletions(value: Any, path: KeyPath) -> Iterator[tuple[KeyPath, Mapping[str, Any]]]:
    if is_deletion(value):
        if any(isinstance(key, int) for key in path[:-1]):
            raise PatchError(
                "Talos cannot delete a key inside a list item; delete the item and add it again", path
            )
        yield path, value
    elif isinstance(value, Mapping | list):
        children = value.items() if isinstance(value, Mapping) else enumerate(value)
        for key, child in children:
            yield from _find_deletions(child, (*path, key))


def _without_deletions(value: Any) -> Any:
    """Remove the deletions, and the mappings and lists that contain nothing else."""

    def only_deletes(child: Any) -> bool:
        if is_deletion(child):
            return True
        if not isinstance(child, Mapping | list):
            return False
        items = child.values() if isinstance(child, Mapping) else child
        return bool(items) and all(map(only_deletes, items))

    if isinstance(value, Mapping):
        return {key: _without_deletions(child) for key, child in value.items() if not only_deletes(child)}
    if isinstance(value, list):
        return [_without_deletions(item) for item in value if not only_deletes(item)]
    return value


def _delete(document: Document, path: KeyPath, selector: Mapping[str, Any]) -> None:
    parent: Any = document
    for key in path[:-1]:
        parent = parent.get(key) if isinstance(parent, Mapping) else None
    dotted_path = ".".join(key for key in path if isinstance(key, str))
    if isinstance(path[-1], int):
        # A list item is selected by its first key.
        key = next((key for key in selector if key != "$patch"), "")
        items = parent if key and isinstance(parent, list) else []
        for item in items:
            if isinstance(item, Mapping) and str(item.get(key)) == str(selector[key]):
                items.remove(item)
                return
        raise PatchError(f"cannot delete from {dotted_path}: no item has this {key or 'key'}", path)
    is_map_entry = len(path) > 1 and path[-2] in STRING_MAPS
    if not isinstance(parent, dict) or (is_map_entry and path[-1] not in parent):
        raise PatchError(f"cannot delete {dotted_path}: it is not set", path)
    parent.pop(path[-1], None)


def merge_values(base: Any, patch: Any, key: str = "") -> Any:
    """Merge one value of a patch into that of a config. `key` is its dotted path, without list indexes."""
    if base is None:
        return patch
    if _is_unset(patch, key):
        return base
    if key in _REPLACED_FIELDS:
        return patch
    if isinstance(base, Mapping) and isinstance(patch, Mapping):
        return _merge_mappings(base, patch, key)
    if isinstance(base, list) and isinstance(patch, list):
        return _merge_lists(base, patch, key)
    if isinstance(base, Mapping):
        raise PatchError(f"{key} must be a mapping", tuple(key.split(".")))
    if isinstance(base, list):
        raise PatchError(f"{key} must be a list", tuple(key.split(".")))
    if isinstance(patch, Mapping | list):
        raise PatchError(f"{key} must be one value", tuple(key.split(".")))
    return patch


def _merge_mappings(base: Mapping[str, Any], patch: Mapping[str, Any], path: str) -> Document:
    if path.rpartition(".")[2] == "extraArgs":  # A flag's list of values is replaced.
        return {**base, **patch}
    result = dict(base)
    for key, value in patch.items():
        # A dot in a key, as in a label, must not read as a separator.
        child_path = f"{path}.{key.replace('.', '_')}".removeprefix(".")
        result[key] = merge_values(base.get(key), value, child_path)
    if path.endswith("VolumeConfig") and isinstance(provisioning := result.get("provisioning"), Mapping):
        unset_keys = _ALWAYS_COPIED_VOLUME_KEYS - set(patch.get("provisioning") or ())
        result["provisioning"] = {key: value for key, value in provisioning.items() if key not in unset_keys}
    return result


def _merge_lists(base: list[Any], patch: list[Any], path: str) -> list[Any]:
    result = list(base)
    for item in patch:
        index = _find_matching_item(result, item, LIST_KEYS.get(path, ()))
        if index is None:
            result.append(item)
        elif path in _LISTS_OF_REPLACED_ITEMS:
            result[index] = item
        else:
            result[index] = merge_values(result[index], item, path)
    return result


def _find_matching_item(items: list[Any], item: Any, keys: Sequence[str]) -> int | None:
    """Return the index of the item that has the same value for the first of `keys` that `item` sets."""
    if not isinstance(item, Mapping):
        return None
    key = next((key for key in keys if item.get(key)), None)
    if key is None:
        return None
    for index, other in enumerate(items):
        if isinstance(other, Mapping) and other.get(key) == item[key]:
            return index
    return None


def _is_unset(value: Any, path: str) -> bool:
    """Return whether Talos decodes a value as the zero of its type, which overrides nothing. False does override."""
    if value is None or value == "":
        return True
    if not isinstance(value, PlainScalar) or not _ZERO_NUMBER_PATTERN.fullmatch(value):
        return False
    parent_path, _, _ = path.rpartition(".")
    _, _, parent_key = parent_path.rpartition(".")
    return parent_key not in STRING_MAPS and not _OPTIONAL_NUMBER_PATTERN.fullmatch(path)


def get_typed_value(value: Any) -> Any:
    """Return plain data with each unquoted scalar converted, as a YAML 1.2 reader would."""
    if isinstance(value, Mapping):
        return {key: get_typed_value(child) for key, child in value.items()}
    if isinstance(value, list):
        return [get_typed_value(item) for item in value]
    return value.value if isinstance(value, PlainScalar) else value
