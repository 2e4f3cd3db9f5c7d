"""Typed access to untrusted JSON values. A value of the wrong type is treated as absent."""

import re
from typing import Any


def as_mapping(value: Any) -> dict[str, Any]:
    """Return the value if it is a dict, otherwise an empty dict."""
    return value if isinstance(value, dict) else {}


def as_list(value: Any) -> list[Any]:
    """Return the value if it is a list, otherwise an empty list."""
    return value if isinstance(value, list) else []


def as_mappings(value: Any) -> list[dict[str, Any]]:
    """Return the dicts in a list, ignoring other items."""
    return [item for item in value if isinstance(item, dict)] if isinstance(value, list) else []


def as_strings(value: Any) -> list[str]:
    """Return the strings in a list, ignoring other items."""
    return [item for item in value if isinstance(item, str)] if isinstance(value, list) else []


def as_string(value: Any) -> str:
    """Return the value if it is a string, otherwise an empty string."""
    return value if isinstance(value, str) else ""


def as_number(value: Any) -> float:
    """Convert a number or a string of digits to float. Return 0 for anything else."""
    if isinstance(value, str) and re.fullmatch(r"\d{1,15}", value):
        return float(value)
    finite = isinstance(value, (int, float)) and not isinstance(value, bool) and abs(value) < 1e30
    return float(value) if finite else 0.0


def dig(value: Any, *keys: str) -> Any:
    """Return a value in nested mappings, or None."""
    for key in keys:
        if not isinstance(value, dict):
            return None
        value = value.get(key)
    return value


def fold_keys(value: Any) -> dict[str, Any]:
    """Return a dict with its keys in lower case and without underscores, so that all spellings of a field match."""
    return {key.lower().replace("_", ""): item for key, item in as_mapping(value).items()}
