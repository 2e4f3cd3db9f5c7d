"""Keep renamed class members and parameters working under their old names.

`meshlab.aliases` calls these functions when it loads a module, so the module's own source has only the new names.
"""

from __future__ import annotations

import warnings
from collections.abc import Callable, Collection, Mapping
from functools import wraps
from types import FunctionType
from typing import Any


def warn_deprecated(old: str, new: str, stacklevel: int = 3) -> None:
    """Emit the standard warning. By default it is attributed to the caller's caller."""
    warnings.warn(f"{old} is deprecated; use {new} instead", DeprecationWarning, stacklevel=stacklevel)


def alias_members(base: type[Any], new_names: Mapping[str, str]) -> None:
    """Let callers use, and subclasses override, the old names of a class's members."""
    if renamed_fields := {old: new for old, new in new_names.items() if new in getattr(base, "_fields", ())}:
        for method in ("__new__", "_replace"):  # a named tuple takes its fields as keywords
            getattr(base, method).__module__ = base.__module__  # for the warning
            setattr(base, method, alias_parameters(vars(base)[method], renamed_fields))
    pending = [base]
    while pending:
        existing = pending.pop()
        _link_names(existing, new_names)
        pending.extend(existing.__subclasses__())

    original_hook = vars(base).get("__init_subclass__")

    def init_subclass(subclass: type[Any], /, **options: Any) -> None:
        if original_hook is None:
            super(base, subclass).__init_subclass__(**options)
        else:
            original_hook.__func__(subclass, **options)
        _link_names(subclass, new_names)

    type.__setattr__(base, "__init_subclass__", classmethod(init_subclass))
    _hide_from_completion(base, new_names.keys())


def _hide_from_completion(base: type[Any], old_names: Collection[str]) -> None:
    own_dir = vars(base).get("__dir__")

    def list_members(instance: Any) -> list[str]:
        names = own_dir(instance) if own_dir else super(base, instance).__dir__()
        return [name for name in names if name not in old_names]

    type.__setattr__(base, "__dir__", list_members)


def alias_parameters(function: Any, new_names: Mapping[str, str]) -> Any:
    """Return a wrapper that also accepts the old keywords. Its signature lists them last."""
    from inspect import Parameter, signature

    if isinstance(function, (classmethod, staticmethod)):
        return type(function)(alias_parameters(function.__func__, new_names))

    old_names = frozenset(new_names)

    @wraps(function)
    def wrapper(*args: Any, **keywords: Any) -> Any:
        if old_names.isdisjoint(keywords):
            return function(*args, **keywords)
        for old, new in new_names.items():
            if old not in keywords:
                continue
            # `dataclasses.replace` passes every field, so in a constructor the old keyword overrides the new one.
            if new in keywords and function.__name__ != "__init__":
                raise TypeError(f"{function.__qualname__}() got both {new!r} and its old name {old!r}")
            warn_deprecated(f"{function.__module__}.{function.__qualname__}({old}=)", f"{new}=")
            keywords[new] = keywords.pop(old)
        return function(*args, **keywords)

    current = signature(function)
    parameters = list(current.parameters.values())
    for old in new_names:
        parameters.append(Parameter(old, Parameter.KEYWORD_ONLY, default=..., annotation="deprecated"))
    parameters.sort(key=lambda parameter: parameter.kind)
    vars(wrapper).update(__signature__=current.replace(parameters=parameters), renamed_parameters=new_names)
    return wrapper


def _link_names(cls: type, new_names: Mapping[str, str]) -> None:
    """Give a class whichever name of each pair its nearest definition lacks."""
    for old, new in new_names.items():
        definer = next((base for base in cls.__mro__ if old in vars(base) or new in vars(base)), cls)
        members = vars(definer)
        label = f"meshlab member {cls.__name__}.{old}"
        is_field = new in members.get("__dataclass_fields__", ())
        if old not in members and is_field and callable(members.get(new)):
            setattr(cls, old, _CallbackFieldAlias(label, new, members[new]))
        elif old not in members:
            setattr(cls, old, _build_forwarder(members.get(new), label, new))
        elif new not in members and not isinstance(members[old], _AttributeAlias):
            warn_deprecated(label, new, stacklevel=4)
            setattr(cls, new, members[old])


def _build_forwarder(member: Any, label: str, new: str) -> Any:
    """Return the class attribute for an old name.

    It calls this class's own implementation. Looking up the new name on the instance would recurse forever when an
    override calls ``super().old_name()``.
    """
    if isinstance(member, (classmethod, staticmethod)):
        return type(member)(_warn_on_call(member.__func__, label, new))
    if isinstance(member, property) and member.fget is not None:
        return property(_warn_on_call(member.fget, label, new), member.fset)
    if isinstance(member, FunctionType):
        return _warn_on_call(member, label, new)
    return _AttributeAlias(label, new)


def _warn_on_call(function: Callable[..., Any], label: str, new: str) -> Callable[..., Any]:
    @wraps(function)
    def wrapper(*args: Any, **keywords: Any) -> Any:
        warn_deprecated(label, new)
        return function(*args, **keywords)

    vars(wrapper).pop("__isabstractmethod__", None)
    return wrapper


class _AttributeAlias:
    """The old name of a field, a class variable or a cached property."""

    def __init__(self, label: str, new: str) -> None:
        self._label = label
        self._new = new

    def __get__(self, instance: object, owner: type) -> Any:
        value = getattr(owner if instance is None else instance, self._new)
        warn_deprecated(self._label, self._new)
        return value

    def __set__(self, instance: object, value: object) -> None:
        warn_deprecated(self._label, self._new)
        setattr(instance, self._new, value)


class _CallbackFieldAlias(_AttributeAlias):
    """The old name of a dataclass field whose default is a function. Static inspection sees that function."""

    def __init__(self, label: str, new: str, default: Callable[..., Any]) -> None:
        super().__init__(label, new)
        self.__wrapped__ = default

    def __call__(self, *args: Any, **keywords: Any) -> Any:
        return self.__wrapped__(*args, **keywords)
