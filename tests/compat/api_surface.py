"""Describe the public API of the meshlab on ``sys.path``.

Record a release from its source tree::

    PYTHONPATH=TREE/src python tests/compat/api_surface.py > tests/compat/data/RELEASE/api.txt

Each line is a name or a command, a tab, and its parameters or flags. ``name=`` marks an optional parameter.
"""

from __future__ import annotations

import inspect
from collections.abc import Container, Iterator
from typing import Any


def resolve(location: str) -> Any:
    """Return the object at ``module:name`` or ``module:name.member``."""
    module, _, path = location.partition(":")
    name, _, member = path.partition(".")
    value = getattr(__import__(module, fromlist=[name]), name)
    if not member:
        return value
    # A property may have become a dataclass field.
    field_name = getattr(value.__init__, "renamed_parameters", {}).get(member, member)
    return getattr(value, "__dataclass_fields__", {}).get(field_name) or getattr(value, member)


def parameters(value: Any, released_names: Container[str] = ()) -> list[str]:
    """Return a callable's parameters; those after ``*`` or ``*args`` are keyword-only.

    A renamed parameter is listed under its old name if that is in `released_names`.
    """
    if inspect.isclass(value) and hasattr(value, "__members__"):
        return []  # an enum's signature depends on the Python version
    try:
        signature = inspect.signature(value)
    except TypeError, ValueError:
        return []
    found: list[str] = []
    function = value
    if inspect.isclass(value):
        function = value.__new__ if issubclass(value, tuple) else value.__init__
    old_names = {new: old for old, new in getattr(function, "renamed_parameters", {}).items()}
    for parameter in signature.parameters.values():
        if parameter.name in old_names.values():
            continue
        if old_names.get(parameter.name) in released_names:
            parameter = parameter.replace(name=old_names[parameter.name])
        if parameter.kind is parameter.KEYWORD_ONLY and not any(name.startswith("*") for name in found):
            found.append("*")
        variadic = {parameter.VAR_POSITIONAL: "*args", parameter.VAR_KEYWORD: "**kwargs"}
        found.append(
            variadic.get(
                parameter.kind, parameter.name + ("" if parameter.default is parameter.empty else "=")
            )
        )
    return found


def commands(label: str = "meshlab", command: Any = None) -> Iterator[tuple[str, list[str]]]:
    """Yield every command with its flags."""
    if command is None:
        from typer.main import get_command

        command = get_command(resolve("meshlab.cli:app"))
    options = (
        option for parameter in command.params for option in (*parameter.opts, *parameter.secondary_opts)
    )
    yield label, sorted(option for option in options if option.startswith("-"))
    if hasattr(command, "list_commands"):
        context = command.context_class(command)
        for name in command.list_commands(context):
            yield from commands(f"{label} {name}", command.get_command(context, name))


def _public_names() -> set[str]:
    """Return the names that the root package and `meshlab.extend` export."""
    modules = ("meshlab", "meshlab.extend")
    return {f"{module}:{name}" for module in modules for name in resolve(f"{module}:__all__")}


def _members(value: Any) -> Iterator[str]:
    if inspect.isclass(value) or inspect.ismodule(value):
        for name, member in inspect.getmembers_static(value):
            home = getattr(getattr(member, "fget", member), "__module__", None) or ""
            is_defined_here = (
                home == value.__name__ if inspect.ismodule(value) else home.startswith("meshlab")
            )
            # The old names of members are recorded with the release that had them.
            if is_defined_here and home != "meshlab.deprecation" and not name.startswith("_"):
                yield name


if __name__ == "__main__":
    surface = dict(commands())
    for public in _public_names():
        for location in (public, *(f"{public}.{member}" for member in _members(resolve(public)))):
            surface[location] = parameters(resolve(location))
    for location, accepted in sorted(surface.items()):
        print(f"{location}\t{' '.join(accepted)}".rstrip())
