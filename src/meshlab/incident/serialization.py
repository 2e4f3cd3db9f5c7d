"""Convert the records of a summary from and to JSON.

A key that a record does not know is ignored, and one that an earlier release did not write has its default.
"""

from collections.abc import Mapping
from dataclasses import MISSING, Field, fields, is_dataclass
from functools import cache
from types import NoneType
from typing import Any, Union, cast, get_args, get_origin, get_type_hints

OPTIONAL = {"optional": True}
"""The metadata of a field whose key is left out while it has its default."""
_KEYS = {"start": "from", "end": "to", "supporting": "for"}
"""The keys that are reserved words in Python, by field name."""


def from_json[T](kind: type[T], document: object) -> T:
    """Return a record. Raise `ValueError` if the document lacks a required key or has another structure."""
    return cast("T", _decode(kind, document, "the document"))


def to_json(value: object) -> Any:
    """Return a record, or a collection of records, as dictionaries and lists."""
    if isinstance(value, list | tuple):
        return [to_json(item) for item in value]
    if isinstance(value, Mapping):
        return {key: to_json(item) for key, item in value.items()}
    if hasattr(value, "to_dict"):
        return value.to_dict()
    if not is_dataclass(value):
        return value
    return {
        _get_key(field): to_json(getattr(value, field.name))
        for field in fields(value)
        if not (field.metadata.get("optional") and getattr(value, field.name) is field.default)
    }


def _get_key(field: Field[Any]) -> str:
    return str(field.metadata.get("key") or _KEYS.get(field.name, field.name))


@cache
def _list_fields(kind: Any) -> list[tuple[Field[Any], Any]]:
    types = get_type_hints(kind)
    return [(field, types[field.name]) for field in fields(kind)]


def _decode(kind: Any, value: Any, key: str) -> Any:
    origin, arguments = get_origin(kind), get_args(kind)
    if origin is Union:
        return None if value is None and NoneType in arguments else _decode(arguments[0], value, key)
    if origin is tuple:
        if not isinstance(value, list | tuple):
            raise ValueError(f"{key} must be a list")
        return tuple(_decode(arguments[0], item, key) for item in value)
    if origin is not Mapping and not is_dataclass(kind):
        return value
    if not isinstance(value, Mapping):
        raise ValueError(f"{key} must be a mapping")
    if origin is Mapping:
        return {name: _decode(arguments[1], item, key) for name, item in value.items()}
    return kind.from_dict(value) if hasattr(kind, "from_dict") else _decode_record(kind, value)


def _decode_record(kind: Any, document: Mapping[str, Any]) -> Any:
    values = {}
    for field, field_type in _list_fields(kind):
        key = _get_key(field)
        if key in document:
            values[field.name] = _decode(field_type, document[key], key)
        elif field.default is MISSING and field.default_factory is MISSING:
            raise ValueError(f"{key} is missing")
    return kind(**values)
