"""Maintain field ownership (``managedFields``) during updates and server-side apply."""

import json
from dataclasses import dataclass, replace

from meshlab.emulate.kubernetes.objects import fields, meta
from meshlab.emulate.kubernetes.objects.fields import FieldPath, FieldSet, ManagedFieldsEntry
from meshlab.emulate.kubernetes.objects.status import ApiError, Object

_LAST_APPLIED_ANNOTATION = "kubectl.kubernetes.io/last-applied-configuration"


@dataclass(frozen=True)
class WriteOptions:
    """The options of a write request. ``manager`` is the field manager and ``validation`` the fieldValidation mode."""

    manager: str
    dry_run: bool = False
    validation: str = "Warn"
    subresource: str = ""
    force: bool = False
    """Whether a server-side apply takes over fields that other managers own."""
    apply: bool = False
    """Whether the write is a server-side apply."""
    user: str = ""


def _format_last_applied(applied: Object) -> str:
    """Build the last-applied annotation. The server keeps it current so that users can return to client-side apply."""
    return json.dumps(applied, sort_keys=True, separators=(",", ":")) + "\n"


def update_managed_fields(
    old: Object | None, new: Object, schema: Object, options: WriteOptions
) -> list[Object]:
    """Return the ``managedFields`` after a create, update or non-apply patch.

    The manager takes ownership of the fields it changed. Other managers lose all changed and removed fields.

    Entries submitted in ``new`` replace the stored ones, which is how kubectl migrates from client-side apply.
    A single empty entry clears them all.
    """
    manager, subresource = options.manager, options.subresource
    old_entries = fields.parse_managed_fields(old) if old is not None else []
    submitted_entries = new.get("metadata", {}).get("managedFields")
    if submitted_entries:
        old_entries = [] if submitted_entries == [{}] else fields.parse_managed_fields(new)
    new_paths = fields.collect_ownable_paths(new, schema, subresource)
    if old is None:
        changed_paths = new_paths
        removed_paths: FieldSet = frozenset()
    else:
        old_paths = fields.collect_ownable_paths(old, schema, subresource)
        changed_paths = frozenset(
            path for path in new_paths if fields.lookup(old, schema, path) != fields.lookup(new, schema, path)
        )
        removed_paths = old_paths - new_paths
    if not changed_paths and not removed_paths:
        return fields.to_managed_fields(old_entries)
    result: list[ManagedFieldsEntry] = []
    manager_entry: ManagedFieldsEntry | None = None
    for entry in old_entries:
        if (entry.manager, entry.operation, entry.subresource) == (manager, "Update", subresource):
            manager_entry = entry
        else:
            result.append(replace(entry, fields=entry.fields - changed_paths - removed_paths))
    retained_paths = (manager_entry.fields if manager_entry else frozenset()) - removed_paths
    owned_paths = retained_paths | changed_paths
    result.append(
        ManagedFieldsEntry(manager, "Update", subresource, new["apiVersion"], meta.now(), owned_paths)
    )
    return fields.to_managed_fields(result)


def apply(live: Object | None, applied: Object, schema: Object, options: WriteOptions) -> Object:
    """Return the object after a server-side apply, with updated ``managedFields``.

    Raises
    ------
    ApiError
        409 if the apply changes a field that another manager owns and ``force`` is false.
    """
    manager, subresource = options.manager, options.subresource
    api_version, now = applied["apiVersion"], meta.now()
    old_entries = fields.parse_managed_fields(live) if live is not None else []
    if live is not None and not old_entries:
        paths = fields.collect_ownable_paths(live, schema)
        old_entries = [ManagedFieldsEntry("before-first-apply", "Update", "", api_version, now, paths)]
    applied_paths = fields.collect_ownable_paths(applied, schema, subresource)
    manager_entries = [entry for entry in old_entries if _is_apply_entry_of(entry, manager, subresource)]
    other_entries = [entry for entry in old_entries if not _is_apply_entry_of(entry, manager, subresource)]
    changed_paths = frozenset(
        p for p in applied_paths if fields.lookup(live or {}, schema, p) != fields.lookup(applied, schema, p)
    )
    conflicts = [
        (entry, sorted(entry.fields & changed_paths, key=repr))
        for entry in other_entries
        if entry.fields & changed_paths
    ]
    if conflicts and not options.force:
        raise _build_conflict_error(conflicts)
    merged: Object = fields.merge(live or {}, applied, schema)
    last_paths = frozenset().union(*(entry.fields for entry in manager_entries))
    owned_paths = applied_paths.union(*(entry.fields for entry in other_entries))
    pruned_paths = _find_pruned_paths(last_paths, owned_paths, schema)
    # An element of a keyed list goes before its fields, because it cannot be found without its key.
    for path in sorted(pruned_paths, key=lambda p: (len(p), repr(p))):
        merged = fields.remove(merged, schema, path)
    new_entries = [
        replace(entry, fields=fields.exclude_subtrees(entry.fields - changed_paths, pruned_paths))
        for entry in other_entries
    ]
    owns_same_paths = manager_entries and manager_entries[0].fields == applied_paths
    time = manager_entries[0].time if owns_same_paths and not changed_paths else now
    new_entries.append(ManagedFieldsEntry(manager, "Apply", subresource, api_version, time, applied_paths))
    metadata = dict(merged.get("metadata", {}))
    annotations = metadata.get("annotations") or {}
    if manager == "kubectl" and _LAST_APPLIED_ANNOTATION in annotations and not subresource:
        metadata["annotations"] = {**annotations, _LAST_APPLIED_ANNOTATION: _format_last_applied(applied)}
    metadata["managedFields"] = fields.to_managed_fields(new_entries)
    return {**merged, "metadata": metadata}


def _find_pruned_paths(last_paths: FieldSet, owned_paths: FieldSet, schema: Object) -> FieldSet:
    """Return what an apply removes, given the manager's previous fields and those that anyone owns now.

    Whoever owns a field also holds the structs around it. So a struct goes with its last owned field, and takes its
    defaulted fields along. An element of a keyed list is not held in this way: it goes with its own last owner.

    References
    ----------
    structured-merge-diff 6.3.0, ``prune`` in ``merge/update.go``.
    """
    if last_paths <= owned_paths:
        return frozenset()
    pruned_paths = fields.add_named_parents(last_paths, schema) - fields.add_named_parents(
        owned_paths, schema
    )
    return pruned_paths - {(("f", "metadata"),)}  # It also has the name, which nobody can own.


def _is_apply_entry_of(entry: ManagedFieldsEntry, manager: str, subresource: str) -> bool:
    return (entry.manager, entry.operation, entry.subresource) == (manager, "Apply", subresource)


def _build_conflict_error(conflicts: list[tuple[ManagedFieldsEntry, list[FieldPath]]]) -> ApiError:
    causes = []
    lines = []
    for entry, paths in conflicts:
        owner = f'"{entry.manager}"'
        if entry.subresource:
            owner += f' with subresource "{entry.subresource}"'
        if entry.operation == "Update":
            owner += f" using {entry.api_version}"
        field_names = [fields.format_path(path) for path in paths]
        plural = "s" if len(field_names) > 1 else ""
        listing = (
            f" {field_names[0]}" if len(field_names) == 1 else "".join(f"\n- {name}" for name in field_names)
        )
        lines.append(f"conflict{plural} with {owner}:{listing}")
        causes += [
            {"reason": "FieldManagerConflict", "message": f"conflict with {owner}", "field": name}
            for name in field_names
        ]
    count = len(causes)
    message = f"Apply failed with {count} conflict{'s' if count > 1 else ''}: " + "\n".join(lines)
    return ApiError(409, "Conflict", message, details={"causes": causes})
