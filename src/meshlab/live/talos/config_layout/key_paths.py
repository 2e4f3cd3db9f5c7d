"""Read, write and remove values at dotted paths in a config document."""

from collections.abc import Mapping
from typing import Any


def read_path(document: Any, path: str) -> Any:
    """Return the value at a dotted path, or None."""
    for key in path.split("."):
        document = document.get(key) if isinstance(document, Mapping) else None
    return document


def write_path(document: dict[str, Any], path: str, value: Any) -> None:
    """Set the value at a dotted path and create its parents. Do nothing if the value is None."""
    if value is None:
        return
    *parents, last = path.split(".")
    for key in parents:
        if not isinstance(document.get(key), dict):
            document[key] = {}
        document = document[key]
    document[last] = value


def pop_path(document: Any, path: str) -> Any:
    """Remove and return the value at a dotted path, or None. Parents that become empty are removed too."""
    key, _, rest = path.partition(".")
    if not isinstance(document, dict) or key not in document:
        return None
    if not rest:
        return document.pop(key)
    value = pop_path(document[key], rest)
    if value is not None and not document[key]:
        del document[key]
    return value
