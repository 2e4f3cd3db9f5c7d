"""Convert between an operation's typed fields and the JSON that a plan stores as the settings of a step.

Approvals are bound to the hash of that JSON, so the keys, and the rules for leaving one out, must not change.
A field holds JSON values, tuples, lists, mappings, or further dataclasses.
"""

import sys
from collections.abc import Callable, Mapping
from dataclasses import MISSING, Field, dataclass, field, fields, is_dataclass
from functools import cache
from types import NoneType, SimpleNamespace, UnionType
from typing import Any, get_args, get_origin, get_type_hints

Reader = Callable[[Any], Any]


def setting(
    *,
    key: str = "",
    default: Any = MISSING,
    default_factory: Any = MISSING,
    always: bool = False,
    inline: bool = False,
) -> Any:
    """Declare a field whose stored form needs a rule.

    A plain field is stored under its name, and is left out while it equals its default. A field with ``init=False``
    holds the state of a run, and is not stored.

    Parameters
    ----------
    key
        The stored key, if it is not the field's name.
    always
        Store the default too. The default then serves to read the plans of earlier releases.
    inline
        Store the fields of this record beside the other fields. With the default None, the record is optional.
    """
    rules = {"key": key, "always": always, "inline": inline}
    return field(default=default, default_factory=default_factory, metadata=rules)


def write_settings(record: Any) -> dict[str, Any]:
    """Return the fields of a dataclass as JSON values, in their order."""
    settings: dict[str, Any] = {}
    record_type: type = type(record)
    for stored in _list_stored_fields(record_type):
        value = getattr(record, stored.name)
        if not stored.always and value == _get_default(stored.declared):
            continue
        if stored.inline:
            settings |= write_settings(value)
        else:
            settings[stored.key] = _write_value(value)
    return settings


def read_settings[T](record_type: type[T], settings: Mapping[str, Any]) -> T:
    """Return the dataclass that these stored settings describe. Unknown keys are ignored."""
    # The constructor is bypassed so that a plan of any release opens. If such a plan lacks a key that has no default,
    # only the code that uses the field fails.
    record = object.__new__(record_type)
    for declared in fields(record):  # type: ignore[arg-type]
        default = _get_default(declared)
        if default is not MISSING:
            object.__setattr__(record, declared.name, default)
    for stored in _list_stored_fields(record_type):  # type: ignore[arg-type]
        if stored.inline and stored.is_present(settings):
            object.__setattr__(record, stored.name, stored.read(settings))
        elif not stored.inline and stored.key in settings:
            object.__setattr__(record, stored.name, stored.read(settings[stored.key]))
    return record


@dataclass(frozen=True)
class _StoredField:
    """A field with its rules; see `setting`."""

    declared: Field[Any]
    annotation: Any
    key: str
    always: bool
    inline: bool
    read: Reader

    @property
    def name(self) -> str:
        return self.declared.name

    def is_present(self, settings: Mapping[str, Any]) -> bool:
        """Return whether the settings hold this field. An inline record that is not optional is always present."""
        if not self.inline:
            return self.key in settings
        if self.declared.default is not None:
            return True
        inner_fields = _list_stored_fields(_without_none(self.annotation))
        return any(inner.is_present(settings) for inner in inner_fields)


@cache
def _list_stored_fields(record_type: Any) -> tuple[_StoredField, ...]:
    stored_fields = []
    for declared in fields(record_type):
        if not declared.init:
            continue
        annotation = _resolve_annotation(record_type, declared)
        stored = _StoredField(
            declared=declared,
            annotation=annotation,
            key=declared.metadata.get("key") or declared.name,
            always=declared.metadata.get("always", False),
            inline=declared.metadata.get("inline", False),
            read=_build_reader(annotation),
        )
        stored_fields.append(stored)
    return tuple(stored_fields)


def _resolve_annotation(record_type: type, declared: Field[Any]) -> Any:
    """Evaluate one annotation in the module that wrote it. The others may use names that only mypy imports."""
    owner = next(
        base for base in record_type.__mro__ if declared.name in getattr(base, "__annotations__", ())
    )
    holder = SimpleNamespace(__annotations__={declared.name: declared.type})
    return get_type_hints(holder, vars(sys.modules[owner.__module__]))[declared.name]


def _get_default(declared: Field[Any]) -> Any:
    return declared.default if declared.default_factory is MISSING else declared.default_factory()


def _without_none(annotation: Any) -> Any:
    """Return X for ``X | None``, and any other annotation as it is."""
    if get_origin(annotation) is not UnionType:
        return annotation
    others = [option for option in get_args(annotation) if option is not NoneType]
    return others[0] if len(others) == 1 else annotation


def _build_reader(annotation: Any) -> Reader:
    """Return the function that converts a JSON value to a type. None stays None."""
    required_type = _without_none(annotation)
    origin = get_origin(required_type)

    def read(value: Any) -> Any:
        if value is None:
            return None
        if is_dataclass(required_type):
            return read_settings(required_type, value)  # type: ignore[arg-type]
        if origin in (tuple, list):
            return origin(map(_build_reader(get_args(required_type)[0]), value))
        if origin in (dict, Mapping):
            read_item = _build_reader(get_args(required_type)[1])
            return {key: read_item(item) for key, item in value.items()}
        return value

    return read


def _write_value(value: Any) -> Any:
    if is_dataclass(value):
        return write_settings(value)
    if isinstance(value, tuple | list):
        return [_write_value(item) for item in value]
    if isinstance(value, dict):
        return {key: _write_value(item) for key, item in value.items()}
    return value
