"""What a fault of the embedded world is: a function from what was asked to what was done, and how that is undone."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any

from meshlab.emulate.cluster import World
from meshlab.model import MeshlabError

Asked = Mapping[str, Any]


@dataclass(frozen=True)
class Struck:
    """A fault that was made: on what, and in words. One without an `undo` is over at once, or cannot be healed."""

    components: tuple[str, ...]
    text: str
    undo: Callable[[], Awaitable[object]] | None = None


Strike = Callable[[World, Asked], Awaitable[Struck]]
"""Makes a fault; raises `MeshlabError` where there is no such component, or it cannot fail in this way."""


def named(asked: Asked, key: str) -> str:
    """Gives a name that a fault needs."""
    found = asked.get(key)
    if not isinstance(found, str):
        raise MeshlabError(f"fault {asked.get('fault')} requires a name in '{key}'")
    return found


def powered(world: World, name: str) -> Any:
    """Gives a machine that has power."""
    world.topology.machine(name)
    machine = world.site.machines.get(name)
    if machine is None or not machine.powered:
        raise MeshlabError(f"{name} has no power; restore it with `meshlab emulate heal {name}`")
    return machine


def refuse(objection: tuple[str, str] | None) -> None:
    """Raises what a kind of the simulator's faults has against a component, if anything."""
    if objection:
        raise MeshlabError("; ".join(filter(None, objection)))
