"""The signature of fault handlers, and validation helpers that they share."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any

from meshlab.emulate.cluster import World
from meshlab.model import MeshlabError

Asked = Mapping[str, Any]


@dataclass(frozen=True)
class Struck:
    """The targets and description of an injected fault. `undo` is None if it is momentary or irreversible."""

    components: tuple[str, ...]
    text: str
    undo: Callable[[], Awaitable[object]] | None = None


Strike = Callable[[World, Asked], Awaitable[Struck]]
"""A function that injects a fault, or raises `MeshlabError` if the component is unknown or unsuitable."""


def named(asked: Asked, key: str) -> str:
    """Return a required string field of the request."""
    name = asked.get(key)
    if not isinstance(name, str):
        raise MeshlabError(f"fault {asked.get('fault')} requires a name in '{key}'")
    return name


def powered(world: World, name: str) -> Any:
    """Return a machine, or raise `MeshlabError` if it is powered off."""
    world.topology.machine(name)
    machine = world.site.machines.get(name)
    if machine is None or not machine.powered:
        raise MeshlabError(f"{name} has no power; restore it with `meshlab emulate heal {name}`")
    return machine


def refuse(objection: tuple[str, str] | None) -> None:
    """Raise the (message, hint) problem that a simulator fault kind reported for a component, if any."""
    if objection:
        raise MeshlabError("; ".join(filter(None, objection)))
