"""Convert the lists that `kubectl cluster-info dump` wrote before 1.12 to the layout of the API.

Those versions printed their internal Go types: field names are capitalized, and the metadata is inline.
"""

import re
from typing import Any

_LEADING_CAPITALS = re.compile(r"[A-Z]+(?![a-z])|[A-Z]")
_USER_MAPS = frozenset(("Selector", "NodeSelector", "Capacity", "Allocatable", "Requests", "Limits"))
"""Fields whose keys are not field names."""


def convert_list(document: dict[str, Any]) -> dict[str, Any]:
    """Return a list in the layout of the API."""
    items = document["Items"]
    if isinstance(items, list):
        items = [_convert_object(item) if isinstance(item, dict) else item for item in items]
    return {"metadata": {"selfLink": document.get("selfLink")}, "items": items}


def _convert_object(item: dict[str, Any]) -> dict[str, Any]:
    metadata = {key: value for key, value in item.items() if not key[:1].isupper()}
    fields = {key: value for key, value in item.items() if key not in metadata}
    return {"metadata": metadata, **_convert_value(fields)}


def _convert_value(value: Any, field: str = "") -> Any:
    if isinstance(value, list):
        return [_convert_value(item) for item in value]
    if not isinstance(value, dict) or field in _USER_MAPS:
        return value
    if field == "Template":
        return _convert_object(value)
    return {
        _convert_name(key): _convert_value(child, key)
        for key, child in value.items()
        if child not in (None, "")
    }


def _convert_name(name: str) -> str:
    """Return the JSON name of a Go field: ``PodIP`` is ``podIP``, and ``APIVersion`` is ``apiVersion``."""
    capitals = _LEADING_CAPITALS.match(name)
    return capitals[0].lower() + name[capitals.end() :] if capitals else name
