"""Scenario: what breaks, and when."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import Any, Literal

from meshlab.model.topology import Topology
from meshlab.model.units import duration
from meshlab.simulate.scenario.kinds.interface import KUBELET, Effects
from meshlab.simulate.scenario.kinds.table import KINDS

FOREVER = math.inf


@dataclass(frozen=True)
class Fault:
    """One fault: what kind, on what, from when, for how long (seconds; infinite: it is never repaired).

    ``kind`` is a name in `kinds.table.KINDS`. ``targets`` are the component's name; with ``machine`` only its process
    there is meant, and the machine lives. For a partition ``groups`` are
    the sides that cannot talk (every pair of them; ``forward``: only what the first sends to the second is lost);
    for a degraded path ``groups`` are its two ends, ``latency`` seconds are added each way and ``loss`` is a share
    of packets. ``back`` is by how many seconds of its chain a node that is rewound goes back.

    Examples
    --------
    >>> Fault.fail("master-1", at=300, lasts=600).until
    900
    """

    kind: str
    at: float
    targets: tuple[str, ...] = ()
    lasts: float = FOREVER
    groups: tuple[tuple[str, ...], ...] = ()
    direction: Literal["both", "forward"] = "both"
    latency: float = 0.0
    loss: float = 0.0
    machine: str = ""
    back: float = 0.0

    @classmethod
    def fail(cls, component: str, at: float, lasts: float = FOREVER, machine: str = "") -> Fault:
        return cls("fail", at, (component,), lasts, machine=machine)

    @classmethod
    def partition(
        cls,
        *groups: tuple[str, ...],
        at: float,
        lasts: float = FOREVER,
        direction: Literal["both", "forward"] = "both",
    ) -> Fault:
        return cls("partition", at, (), lasts, tuple(tuple(g) for g in groups), direction)

    @classmethod
    def degrade(
        cls, a: str, b: str, at: float, latency: float = 0.0, loss: float = 0.0, lasts: float = FOREVER
    ) -> Fault:
        return cls("degrade", at, (), lasts, ((a,), (b,)), "both", latency, loss)

    @classmethod
    def restart(cls, component: str = "", at: float | None = None, machine: str = "") -> Fault:
        """A machine is restarted in order; or the process of a component on one ends, and is started anew."""
        return cls._on_process("restart", component, at, 0.0, machine)

    @classmethod
    def lose_disk(cls, machine: str, at: float, lasts: float = FOREVER) -> Fault:
        """A data disk breaks; `lasts` is how long its replacement takes (infinite: drawn from the parameters)."""
        return cls("lose-disk", at, (machine,), lasts)

    @classmethod
    def stall_disk(cls, machine: str, at: float, lasts: float = FOREVER) -> Fault:
        """What is written on a machine waits, and everything else there goes on."""
        return cls("stall-disk", at, (machine,), lasts)

    @classmethod
    def fill(cls, group: str, at: float, lasts: float = FOREVER) -> Fault:
        """A group of etcd is over its quota until it was compacted, defragmented and disarmed: writes are refused."""
        return cls("fill", at, (group,), lasts)

    @classmethod
    def pause(
        cls, component: str = "", at: float | None = None, lasts: float = FOREVER, machine: str = ""
    ) -> Fault:
        """A machine hangs; or only the process of a component on one."""
        return cls._on_process("pause", component, at, lasts, machine)

    @classmethod
    def _on_process(cls, kind: str, component: str, at: float | None, lasts: float, machine: str) -> Fault:
        """Return a fault of a component on a machine, or of the whole machine if only `machine` is given."""
        if at is None or not (component or machine):
            raise TypeError(f"Fault.{kind}() requires `at` and a component or machine")
        return cls(kind, at, (component or machine,), lasts, machine=machine if component else "")

    @classmethod
    def halt(cls, chain: str, at: float, lasts: float = FOREVER) -> Fault:
        """The whole network of a chain stops making blocks; our nodes of it are well."""
        return cls("halt", at, (chain,), lasts)

    @property
    def until(self) -> float:
        return self.at + self.lasts

    @property
    def names(self) -> tuple[str, ...]:
        """Every component that the fault names."""
        if self.machine:
            return tuple(name for name in (*self.targets, self.machine) if name != KUBELET)
        return (*self.targets, *(name for group in self.groups for name in group))

    def __str__(self) -> str:
        lasting = "" if self.lasts in (FOREVER, 0.0) else f" for {duration(self.lasts)}"
        return f"{KINDS[self.kind].says(self)} at {duration(self.at)}{lasting}"


@dataclass(frozen=True)
class Scenario:
    """A history of faults over `horizon` seconds; `initial` names leaders known at the start.

    Raft groups that `initial` does not name draw their leader.
    """

    name: str
    horizon: float
    faults: tuple[Fault, ...] = ()
    initial: Mapping[str, str] = field(default_factory=dict)

    def __post_init__(self) -> None:
        object.__setattr__(self, "faults", tuple(self.faults))
        object.__setattr__(self, "initial", MappingProxyType(dict(self.initial)))

    def __hash__(self) -> int:
        return hash((self.name, self.horizon, self.faults, tuple(sorted(self.initial.items()))))

    def __getstate__(self) -> dict[str, Any]:
        return {**self.__dict__, "initial": dict(self.initial)}

    def __setstate__(self, state: dict[str, Any]) -> None:
        for name, value in {**state, "initial": MappingProxyType(state["initial"])}.items():
            object.__setattr__(self, name, value)


def effects(faults: Iterable[Fault], topology: Topology) -> Effects:
    """Gives what faults do to the parts of a cluster, entered in their order."""
    found = Effects()
    for fault in faults:
        KINDS[fault.kind].strike(fault, topology, found)
    return found
