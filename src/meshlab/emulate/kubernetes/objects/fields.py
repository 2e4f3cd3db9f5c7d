"""Field sets, the ``managedFields`` encoding, and the merge algorithm of server-side apply.

A field set is a set of paths. A path is a tuple of these elements:

- ``("f", name)``: a field or map key.
- ``("k", key_values)``: an element of a keyed list.
- ``("v", value)``: an element of a set.

Ownership follows structured-merge-diff. Managers own leaves, and an atomic map or list counts as one leaf. An
element of a keyed list is owned in addition to its leaves.

References
----------
Kubernetes documentation, "Server-Side Apply": merge strategy, conflicts, ``managedFields``.
"""

import copy
import json
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from meshlab.emulate.kubernetes.objects import schemas
from meshlab.emulate.kubernetes.objects.status import Object

PathElement = tuple[str, Any]
FieldPath = tuple[PathElement, ...]
FieldSet = frozenset[FieldPath]

_ABSENT = object()
_UNOWNABLE_METADATA_FIELDS = {
    "name",
    "namespace",
    "uid",
    "creationTimestamp",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
    "resourceVersion",
    "generation",
    "managedFields",
    "selfLink",
}


@dataclass(frozen=True)
class ManagedFieldsEntry:
    """One manager's entry of ``managedFields``."""

    manager: str
    operation: str
    subresource: str
    api_version: str
    time: str
    fields: FieldSet


def _get_list_map_keys(schema: Object) -> list[str] | None:
    if schema.get("x-kubernetes-list-type") == "map":
        return list(schema["x-kubernetes-list-map-keys"])
    return None


def _build_element_key(value: Object, keys: list[str], element_schema: Object) -> PathElement:
    key_values = []
    for key in keys:
        child = value.get(key, _ABSENT)
        if child is _ABSENT:
            child = (schemas.get_field_schema(element_schema, key) or {}).get("default", _ABSENT)
        if child is not _ABSENT:
            key_values.append((key, child))
    return ("k", tuple(sorted(key_values)))


def _is_atomic(value: Any, schema: Object) -> bool:
    if isinstance(value, dict):
        return bool(schema.get("x-kubernetes-map-type") == "atomic") or schemas.is_free_form(schema)
    if isinstance(value, list):
        return bool(schema.get("x-kubernetes-list-type", "atomic") == "atomic")
    return True


def collect_paths(value: Any, schema: Object, prefix: FieldPath = ()) -> FieldSet:
    """Return the paths of all fields set in a value."""
    paths: set[FieldPath] = set()
    _collect(value, schema, prefix, paths)
    return frozenset(paths)


def _collect(value: Any, schema: Object, prefix: FieldPath, paths: set[FieldPath]) -> None:
    if _is_atomic(value, schema) and prefix:
        paths.add(prefix)
    elif isinstance(value, dict):
        if not value and prefix:
            paths.add(prefix)
        for name, child in value.items():
            _collect(child, schemas.get_field_schema(schema, name) or {}, (*prefix, ("f", name)), paths)
    elif isinstance(value, list):
        keys = _get_list_map_keys(schema)
        element_schema = schemas.get_item_schema(schema)
        if not value:
            paths.add(prefix)
        for child in value:
            if keys is None:
                paths.add((*prefix, ("v", json.dumps(child, sort_keys=True))))
            else:
                child_path = (*prefix, _build_element_key(child, keys, element_schema))
                paths.add(child_path)
                _collect(child, element_schema, child_path, paths)


def collect_ownable_paths(item: Object, schema: Object, subresource: str = "") -> FieldSet:
    """Return the paths in an object that a manager can own, excluding identity and server-set fields."""
    all_paths = collect_paths(item, schema)
    return frozenset(path for path in all_paths if _can_own(path, subresource))


def _can_own(path: FieldPath, subresource: str) -> bool:
    top_level_field = path[0][1]
    if top_level_field in ("apiVersion", "kind") or (len(path) == 1 and top_level_field == "metadata"):
        return False
    if top_level_field == "metadata":
        return path[1][1] not in _UNOWNABLE_METADATA_FIELDS and subresource != "status"
    return bool((top_level_field == "status") == (subresource == "status"))


def add_named_parents(paths: FieldSet, schema: Object) -> FieldSet:
    """Return the paths, and each of their parents that is a field of a struct rather than a key or an element."""
    result = set(paths)
    for path in paths:
        parent_schema = schema
        for length, (kind, name) in enumerate(path[:-1], 1):
            if kind != "f":
                parent_schema = schemas.get_item_schema(parent_schema)
                continue
            if name in parent_schema.get("properties", ()):
                result.add(path[:length])
            parent_schema = schemas.get_field_schema(parent_schema, name) or {}
    return frozenset(result)


def exclude_subtrees(paths: FieldSet, roots: FieldSet) -> FieldSet:
    """Return the paths that are neither one of the roots nor below one."""
    for root in roots:
        paths = frozenset(path for path in paths if path[: len(root)] != root)
    return paths


def lookup(value: Any, schema: Object, path: FieldPath) -> Any:
    """Return the value at a path, or a sentinel if the path is absent."""
    for position, (kind, name) in enumerate(path):
        if kind == "f":
            if not isinstance(value, dict) or name not in value:
                return _ABSENT
            value = value[name]
            schema = schemas.get_field_schema(schema, name) or {}
        elif kind == "v":
            member = json.loads(name)
            return member if isinstance(value, list) and member in value else _ABSENT
        else:
            keys = _get_list_map_keys(schema) or []
            element_schema = schemas.get_item_schema(schema)
            match = [v for v in value or [] if _build_element_key(v, keys, element_schema) == (kind, name)]
            if not match:
                return _ABSENT
            value = match[0]
            schema = element_schema
            # For a keyed element only its presence counts. Its fields have their own paths.
            if position == len(path) - 1:
                return True
    return value


def merge(live: Any, applied: Any, schema: Object) -> Any:
    """Merge the applied value into the live value, matching list elements by key."""
    if _is_atomic(applied, schema) and not (isinstance(applied, dict) and schema.get("properties")):
        return copy.deepcopy(applied)
    if isinstance(applied, dict):
        if schema.get("x-kubernetes-map-type") == "atomic":
            return copy.deepcopy(applied)
        merged = dict(live) if isinstance(live, dict) else {}
        for name, value in applied.items():
            merged[name] = merge(merged.get(name), value, schemas.get_field_schema(schema, name) or {})
        return merged
    keys = _get_list_map_keys(schema)
    element_schema = schemas.get_item_schema(schema)
    result = list(live) if isinstance(live, list) else []
    if keys is None:
        return result + [v for v in applied if v not in result]
    existing = {_build_element_key(value, keys, element_schema): value for value in result}
    order = list(dict.fromkeys(_build_element_key(value, keys, element_schema) for value in applied))
    # The applied order wins. Any other element stays behind its predecessor.
    position = 0
    for key in existing:
        if key not in order:
            order.insert(position, key)
        position = order.index(key) + 1
    for value in applied:
        key = _build_element_key(value, keys, element_schema)
        existing[key] = merge(existing.get(key), value, element_schema)
    return [existing[key] for key in order]


def remove(value: Any, schema: Object, path: FieldPath) -> Any:
    """Return the value with the given path removed."""
    (kind, name), rest = path[0], path[1:]
    if kind == "f":
        if not isinstance(value, dict) or name not in value:
            return value
        remaining = dict(value)
        if not rest:
            remaining.pop(name)
        else:
            remaining[name] = remove(remaining[name], schemas.get_field_schema(schema, name) or {}, rest)
            if remaining[name] in ({}, []) and value[name] not in ({}, []):
                remaining.pop(name)
        return remaining
    if not isinstance(value, list):
        return value
    if kind == "v":
        return [v for v in value if v != json.loads(name)]
    keys = _get_list_map_keys(schema) or []
    element_schema = schemas.get_item_schema(schema)
    result = []
    for child in value:
        if _build_element_key(child, keys, element_schema) != (kind, name):
            result.append(child)
        elif rest:
            result.append(remove(child, element_schema, rest))
    return result


def encode(fields: Iterable[FieldPath]) -> Object:
    """Encode a field set as FieldsV1."""
    tree: Object = {}
    all_paths = set(fields)
    for path in sorted(all_paths, key=repr):
        node = tree
        for element in path:
            node = node.setdefault(_encode_element(element), {})
    _mark_owned_parents(tree, (), all_paths)
    return tree


def _mark_owned_parents(tree: Object, prefix: FieldPath, all_paths: set[FieldPath]) -> None:
    for name, subtree in tree.items():
        child_path = (*prefix, _decode_element(name))
        if subtree:
            _mark_owned_parents(subtree, child_path, all_paths)
            if child_path in all_paths:
                subtree["."] = {}


def _encode_element(element: PathElement) -> str:
    kind, value = element
    if kind == "k":
        return "k:" + json.dumps(dict(value), separators=(",", ":"))
    return f"{kind}:{value}"


def _decode_element(text: str) -> PathElement:
    kind, _, value = text.partition(":")
    if kind == "k":
        return ("k", tuple(sorted(json.loads(value).items())))
    return (kind, value)


def decode(tree: Object, prefix: FieldPath = ()) -> FieldSet:
    """Decode FieldsV1 into a field set."""
    paths: set[FieldPath] = set()
    for name, subtree in tree.items():
        if name == ".":
            paths.add(prefix)
            continue
        child_path = (*prefix, _decode_element(name))
        if subtree:
            paths |= decode(subtree, child_path)
        else:
            paths.add(child_path)
    return frozenset(paths)


def parse_managed_fields(item: Object) -> list[ManagedFieldsEntry]:
    """Parse an object's ``managedFields``."""
    return [
        ManagedFieldsEntry(
            entry.get("manager", ""),
            entry.get("operation", ""),
            entry.get("subresource", ""),
            entry.get("apiVersion", ""),
            entry.get("time", ""),
            decode(entry.get("fieldsV1") or {}),
        )
        for entry in item.get("metadata", {}).get("managedFields") or ()
    ]


def to_managed_fields(manager_entries: Iterable[ManagedFieldsEntry]) -> list[Object]:
    """Encode entries as ``managedFields``, omitting those that own no fields."""
    result = []
    for entry in sorted(manager_entries, key=lambda entry: (entry.operation, entry.time, entry.manager)):
        if not entry.fields:
            continue
        encoded: Object = {
            "manager": entry.manager,
            "operation": entry.operation,
            "apiVersion": entry.api_version,
            "time": entry.time,
            "fieldsType": "FieldsV1",
            "fieldsV1": encode(entry.fields),
        }
        if entry.subresource:
            encoded["subresource"] = entry.subresource
        result.append(encoded)
    return result


def format_path(path: FieldPath) -> str:
    """Format a path for a conflict message, such as ``.spec.containers[name="x"].image``."""
    text = ""
    for kind, value in path:
        if kind == "f":
            text += f".{value}"
        elif kind == "k":
            text += "[" + ",".join(f"{k}={json.dumps(v)}" for k, v in value) + "]"
        else:
            text += f"[={value}]"
    return text
