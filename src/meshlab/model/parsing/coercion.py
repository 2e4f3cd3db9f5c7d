"""Values of a JSON document in the shape that is meant; what has another shape counts as not there."""

from __future__ import annotations

import re
from typing import Any


def mapping(value: Any) -> dict[str, Any]:
    """Gives an object; an empty one where the value is none."""
    return value if isinstance(value, dict) else {}


def mappings(value: Any) -> list[dict[str, Any]]:
    """Gives the objects of a list."""
    return [one for one in value if isinstance(one, dict)] if isinstance(value, list) else []


def texts(value: Any) -> list[str]:
    """Gives the words of a list."""
    return [one for one in value if isinstance(one, str)] if isinstance(value, list) else []


def text(value: Any) -> str:
    """Gives a word; nothing where the value is none."""
    return value if isinstance(value, str) else ""


def number(value: Any) -> float:
    """Gives a number, also one that is written as a word; 0 where there is none."""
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
