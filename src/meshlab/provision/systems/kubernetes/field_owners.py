"""Read who owns the fields of a Kubernetes object, and take over those that an apply must remove.

The API server records the writer of each field in ``managedFields``, as one tree for each manager. A key is
``f:NAME`` for a field, ``k:JSON`` for an entry of a keyed list, or ``.`` for the node itself. An empty node is a
leaf; a list such as ``args`` is one leaf. The server records this before mutating webhooks run. So what a webhook adds
has no owner, and what it rewrites still belongs to the writer of the request.

References
----------
Kubernetes documentation, "Server-Side Apply".
"""

import copy
import json
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any

from meshlab.provision.systems.kubernetes.added_fields import is_within
from meshlab.provision.systems.kubernetes.list_entries import get_entry_name

Tree = dict[str, Any]
Manager = tuple[str, str]
"""A field manager's name and operation."""

MESHLAB: Manager = ("meshlab", "Apply")
_MANUAL_MANAGERS = ("kubectl", "curl", "OpenAPI-Generator", "meshlab", "before-first-apply")
"""Prefixes of the managers that write once. OpenAPI-Generator is the default of the Python client.

Any other may be a controller, which would restore what is removed.
"""
STRING_MAPS = frozenset(
    {"labels", "annotations", "data", "binaryData", "nodeSelector", "matchLabels", "selector"}
)
"""The fields whose keys are chosen by their writers. Unlike the fields of a struct, such keys are unrelated."""


@dataclass(frozen=True)
class FieldOwners:
    """The managers of one field, each with the part of its tree below that field."""

    trees: Mapping[Manager, Tree]

    @classmethod
    def of_object(cls, live: Mapping[str, Any]) -> FieldOwners | None:
        """Return the owners of a whole object; None if it has no ``managedFields``."""
        entries = (live.get("metadata") or {}).get("managedFields") or ()
        trees = {
            _get_manager(entry): entry["fieldsV1"]
            for entry in entries
            if entry.get("fieldsV1") and entry.get("subresource") != "status"
        }
        return cls(trees) if trees else None

    @classmethod
    def of_manifest(cls) -> FieldOwners:
        """Return the owners of a manifest: meshlab has set all of it, and a new one replaces it as a whole."""
        return cls({MESHLAB: {}})

    @property
    def is_atomic(self) -> bool:
        """Whether the field is a leaf or lies within one. An apply replaces a leaf as a whole, whoever owns it."""
        return bool(self.trees) and not any(self.trees.values())

    @property
    def includes_controller(self) -> bool:
        return not all(name.startswith(_MANUAL_MANAGERS) for name, _ in self.trees)

    @property
    def includes_manual_writer(self) -> bool:
        return any(name.startswith(_MANUAL_MANAGERS) for name, _ in self.trees)

    @property
    def includes_meshlab(self) -> bool:
        """Whether no other writer has changed or removed the field since meshlab applied it."""
        return MESHLAB in self.trees

    def get_child(self, key: str) -> FieldOwners:
        return self._descend({manager: tree.get(f"f:{key}") for manager, tree in self.trees.items()})

    def get_entry(self, entry: Any) -> FieldOwners:
        return self._descend({manager: _find_entry(tree, entry) for manager, tree in self.trees.items()})

    def _descend(self, children: Mapping[Manager, Tree | None]) -> FieldOwners:
        """The owner of a leaf owns everything below it."""
        if self.is_atomic:
            return self
        return FieldOwners({manager: child for manager, child in children.items() if child is not None})

    def would_remove(self, entry: Any, *, is_as_applied: bool) -> bool:
        """Return whether an apply without this list entry removes it.

        `is_as_applied` means that meshlab's last apply had the same list, and only admission has changed it since.
        """
        owners = [name for (name, _), tree in self.trees.items() if _owns_node(_find_entry(tree, entry))]
        if owners:
            return all(name.startswith(_MANUAL_MANAGERS) for name in owners)
        return self.is_atomic and not is_as_applied


def take_over_manual_entries(
    desired: Mapping[str, Any], live: Mapping[str, Any], removals: Collection[str]
) -> list[Tree] | None:
    """Return ``managedFields`` in which only meshlab owns what `desired` must remove; None if that is so already.

    This concerns the list entries that were added by hand, the fields whose paths a plan has as `removals`, and those
    that meshlab has dropped but shares with a manual writer, as in an adopted object. Server-side apply keeps whatever
    another manager owns. With these fields, the next apply removes it in the same write as its other changes, so a pod
    restarts only once.
    """
    entries: list[Tree] = copy.deepcopy(live["metadata"].get("managedFields") or [])
    own = next((entry for entry in entries if _get_manager(entry) == MESHLAB), None)
    others = [entry for entry in entries if entry is not own]
    manager, operation = MESHLAB
    own = own or {
        "manager": manager,
        "operation": operation,
        "apiVersion": desired["apiVersion"],
        "fieldsType": "FieldsV1",
        "fieldsV1": {},
    }
    moved = [
        _move_entries(desired, entry["fieldsV1"], own["fieldsV1"], removals)
        for entry in others
        if entry["manager"].startswith(_MANUAL_MANAGERS)
    ]
    if not any(moved):
        return None
    return [own, *(entry for entry in others if entry["fieldsV1"])]


def _move_entries(
    desired: Any, source: Tree, target: Tree, removals: Collection[str], path: str = ""
) -> bool:
    """Move what `desired` must remove from a manual writer's tree to meshlab's. Return whether there was any.

    `desired`, `source` (the writer's tree) and `target` (meshlab's) are all at the same field, which has this `path`.
    """
    has_moved = False
    name = path.rpartition(".")[2]
    for key, subtree in list(source.items()):
        _, _, child_name = key.partition(":")
        if key.startswith("k:") and isinstance(desired, (list, tuple)):
            child = next((entry for entry in desired if _has_key(entry, key)), None)
            child_path = f"{path}[{get_entry_name(name, child)}]"
            if child is None:
                moves_whole = _owns_node(subtree) or key in target
            else:
                # A variable moves as a whole, because the server rejects a `value` next to a `valueFrom`.
                moves_whole = name == "env"
        elif key.startswith("f:") and isinstance(desired, Mapping):
            child = desired.get(child_name)
            child_path = f"{path}.{child_name}".removeprefix(".")
            if child is None and subtree and child_name in STRING_MAPS:
                child = {}  # A dropped map moves key by key, so that the labels of others stay.
            # A dropped struct moves as a whole, because a part of it may be invalid.
            is_dropped = key in target or any(is_within(removal, child_path) for removal in removals)
            moves_whole = child is None and is_dropped
        else:
            continue
        branch = target.get(key, {})
        if moves_whole:
            _merge(source.pop(key), branch)
        elif child is not None and _move_entries(child, subtree, branch, removals, child_path):
            if not subtree:  # An empty tree would mean that the writer owns the whole field.
                del source[key]
        else:
            continue
        target[key] = branch
        has_moved = True
    return has_moved


def _owns_node(tree: Tree | None) -> bool:
    """Return whether a manager owns the root of a tree, rather than only fields below it."""
    return tree is not None and (not tree or "." in tree)


def _merge(source: Tree, target: Tree) -> None:
    for key, subtree in source.items():
        _merge(subtree, target.setdefault(key, {}))


def _get_manager(entry: Mapping[str, Any]) -> Manager:
    return entry.get("manager", ""), entry.get("operation", "")


def _find_entry(tree: Tree, entry: Any) -> Tree | None:
    return next((child for key, child in tree.items() if key.startswith("k:") and _has_key(entry, key)), None)


def _has_key(entry: Any, key: str) -> bool:
    """Return whether a list entry is the one that a ``k:JSON`` key names. A port's protocol defaults to TCP."""
    values = {"protocol": "TCP", **entry} if isinstance(entry, Mapping) else {}
    return all(values.get(name) == value for name, value in json.loads(key.removeprefix("k:")).items())
