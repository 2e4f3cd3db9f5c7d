"""What a kind of fault offers: how a scenario file says it, what it fits, what it does to the parts."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, ClassVar, Literal, Protocol

from meshlab.model.components import Component
from meshlab.model.topology import Topology
from meshlab.model.units import duration

Window = tuple[float, float, str]
"""From when, until when (seconds; infinite: never repaired), and why."""
Objection = tuple[str, str]
"""What does not fit, and what to do instead."""
Process = tuple[str, str]
"""A component and the machine on which one process of it runs."""
KUBELET = "kubelet"
"""The one process that every machine runs and no design names."""


class Given(Protocol):
    """A fault as its kind sees it (`scenario.Fault`)."""

    @property
    def at(self) -> float: ...
    @property
    def lasts(self) -> float: ...
    @property
    def until(self) -> float: ...
    @property
    def targets(self) -> tuple[str, ...]: ...
    @property
    def machine(self) -> str: ...
    @property
    def groups(self) -> tuple[tuple[str, ...], ...]: ...
    @property
    def direction(self) -> Literal["both", "forward"]: ...
    @property
    def latency(self) -> float: ...
    @property
    def loss(self) -> float: ...
    @property
    def back(self) -> float: ...


class Item(Protocol):
    """One fault of a scenario file while it is read; a problem is noted with its line, and reading goes on."""

    values: dict[str, Any]

    def duration(self, key: str) -> float: ...
    def share(self, key: str) -> float: ...
    def problem(self, key: str, message: str, hint: str = "") -> None: ...


@dataclass(frozen=True)
class Path:
    """What happens to the ways between groups of places, over a window: added latency (s), lost share of packets."""

    groups: tuple[tuple[str, ...], ...]
    forward: bool
    latency: float
    loss: float
    window: Window


@dataclass
class Effects:
    """What faults do to the parts of a cluster, before any time is drawn.

    ``off``: machines without power; ``frozen``: paused ones; ``broken``: other components that fail; ``halted``: chains
    whose whole network makes no blocks; ``full``: groups of etcd that refuse writes; ``disks``: (machine, at, lasts) of
    lost data disks; ``stalled``: machines whose disks let every write wait; ``clean_stops``: when a machine's services
    are stopped in order; ``paths``: what happens to ways of the network. Of single processes of machines that live:
    ``ended`` when they end and cannot run, ``held`` when they are paused. Of members of raft groups: ``removed``
    when they are none, ``sealed`` when Vault was sealed, ``mute`` when it would answer nothing as the leader.
    ``rewound``: (at, by how many seconds) chain nodes go back; ``no_node``: machines without a Node object;
    ``no_pods``: when the API makes none; ``dead_voters``: by group, a window for each voter that never runs;
    ``narrow``: machines that large packets of their control plane do not reach.
    """

    off: dict[str, list[Window]] = field(default_factory=dict)
    broken: dict[str, list[Window]] = field(default_factory=dict)
    frozen: dict[str, list[Window]] = field(default_factory=dict)
    halted: dict[str, list[Window]] = field(default_factory=dict)
    full: dict[str, list[Window]] = field(default_factory=dict)
    disks: list[tuple[str, float, float]] = field(default_factory=list)
    stalled: dict[str, list[Window]] = field(default_factory=dict)
    clean_stops: dict[str, set[float]] = field(default_factory=dict)
    paths: list[Path] = field(default_factory=list)
    ended: dict[Process, list[Window]] = field(default_factory=dict)
    held: dict[Process, list[Window]] = field(default_factory=dict)
    removed: dict[Process, list[Window]] = field(default_factory=dict)
    sealed: dict[Process, list[Window]] = field(default_factory=dict)
    mute: dict[Process, list[Window]] = field(default_factory=dict)
    rewound: dict[str, list[tuple[float, float]]] = field(default_factory=dict)
    no_node: dict[str, list[Window]] = field(default_factory=dict)
    dead_voters: dict[str, list[Window]] = field(default_factory=dict)
    narrow: dict[str, list[Window]] = field(default_factory=dict)
    no_pods: list[Window] = field(default_factory=list)


class FaultKind(ABC):
    """One kind of fault.

    ``name`` is the key that names its target in a scenario file; ``keys`` are the further ones it knows. With
    ``machine`` among them one process of a component can have it. A kind that ``stops`` its target cannot overlap
    another such kind on the same one.
    """

    name: ClassVar[str]
    keys: ClassVar[tuple[str, ...]] = ("for",)
    stops: ClassVar[bool] = False

    def read(self, item: Item) -> dict[str, Any] | None:
        """Gives what a file says of the fault beside its time, as fields of `scenario.Fault`; None where it cannot."""
        value = item.values[self.name]
        if isinstance(value, (list, dict)):
            item.problem(
                self.name, f"{self.name} takes exactly one component", "write one fault for each component"
            )
            return None
        if "machine" not in item.values:
            return {"targets": (str(value),)}
        machine = item.values["machine"]
        if not isinstance(machine, str) or not machine:
            item.problem("machine", "'machine' must be a single machine name", "write one fault per machine")
            return None
        return {"targets": (str(value),), "machine": machine}

    @abstractmethod
    def objection(self, component: Component, topology: Topology) -> Objection | None:
        """Says why a component cannot have this fault."""

    def clashes(self, fault: Given, topology: Topology) -> Iterator[Objection]:
        """Says where a fault contradicts itself."""
        yield from ()

    @abstractmethod
    def strike(self, fault: Given, topology: Topology, effects: Effects) -> None:
        """Enters what the fault does to the parts."""

    @abstractmethod
    def says(self, fault: Given) -> str:
        """Gives what happens, in words, without its time."""

    def window(self, fault: Given, happened: str) -> Window:
        """Gives the fault's window; `happened` is what happened to its target ("failed")."""
        return (fault.at, fault.until, f"{called(fault)} {happened} at {duration(fault.at)}")


def process_name(component: str, machine: str) -> str:
    """Gives what the process of a component on a machine is called, in timelines too."""
    return f"{component} on {machine}"


def called(fault: Given) -> str:
    """Gives what a fault of one component, or of one process of it, is on."""
    return process_name(fault.targets[0], fault.machine) if fault.machine else fault.targets[0]
