"""Recognise the entries of a spec document that an edit has renamed."""

from collections.abc import Iterator, Mapping
from typing import Any

Entry = dict[str, Any]

_IDENTIFYING_KEYS = ("address", "network", "subnet", "machines")


def find_renames(old: Entry, new: Entry, known: Mapping[str, str]) -> dict[str, str]:
    """Return the new name of each renamed entry: those that are `known`, and those that other values reveal."""
    before = {entry["name"]: (section, entry) for section, entry in iter_named_entries(old)}
    after = {entry["name"]: (section, entry) for section, entry in iter_named_entries(new)}
    renames = {name: new_name for name, new_name in known.items() if name in before and new_name in after}
    taken = before.keys() | renames.values()
    added = {name: item for name, item in after.items() if name not in taken}
    for name, (section, entry) in before.items():
        if name in after or name in renames:
            continue
        for new_name, (new_section, new_entry) in added.items():
            if new_section == section and _is_same(entry, new_entry):
                renames[name] = new_name
                del added[new_name]
                break
    if old["name"] != new["name"]:
        renames[old["name"]] = new["name"]
    return renames


def _is_same(old: Entry, new: Entry) -> bool:
    if old.get("role") != new.get("role"):
        return False
    shares_identity = any(old.get(key) and old[key] == new.get(key) for key in _IDENTIFYING_KEYS)
    differs_only_in_name = {**old, "name": new["name"]} == new
    return shares_identity or differs_only_in_name


def iter_named_entries(parent: Entry) -> Iterator[tuple[str, Entry]]:
    """Yield the components of a document, each with the key of its section."""
    for key, value in parent.items():
        for entry in value if isinstance(value, list) else [value]:
            if isinstance(entry, dict) and "name" in entry:
                yield key, entry
                if key == "sites":
                    yield from iter_named_entries(entry)
