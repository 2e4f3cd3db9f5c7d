"""The signature of fault handlers, and validation helpers that they share."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any

from meshlab.emulate.cluster import EmulatedCluster
from meshlab.model import MeshlabError

FaultRequest = Mapping[str, Any]
"""The JSON request: the name in ``fault``, and arguments such as ``component`` and ``machine``."""


@dataclass(frozen=True)
class InjectedFault:
    """The targets and description of an injected fault. `undo` is None if it is momentary or irreversible."""

    components: tuple[str, ...]
    text: str
    undo: Callable[[], Awaitable[object]] | None = None


FaultHandler = Callable[[EmulatedCluster, FaultRequest], Awaitable[InjectedFault]]
"""A function that injects a fault, or raises `MeshlabError` if the component is unknown or unsuitable."""


def require_name(request: FaultRequest, key: str) -> str:
    """Return a required string field of the request."""
    name = request.get(key)
    if not isinstance(name, str):
        raise MeshlabError(f"fault {request.get('fault')} requires a name in '{key}'")
    return name


def require_powered_machine(cluster: EmulatedCluster, name: str) -> Any:
    """Return a machine, or raise `MeshlabError` if it is powered off."""
    cluster.topology.machine(name)
    machine = cluster.site.machines.get(name)
    if machine is None or not machine.powered:
        raise MeshlabError(f"{name} has no power; restore it with `meshlab emulate heal {name}`")
    return machine


def raise_if_invalid(problem: tuple[str, str] | None) -> None:
    """Raise the (message, hint) problem that a simulator fault kind reported for a component, if any."""
    if problem:
        raise MeshlabError("; ".join(filter(None, problem)))
