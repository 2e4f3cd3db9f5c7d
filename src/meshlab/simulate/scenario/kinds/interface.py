"""The base class of fault kinds, which parse, validate and apply faults, and its supporting types."""

import math
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any, ClassVar, Literal

from meshlab.base.units import UnitError, humanize_duration, parse_with_unit
from meshlab.model.components import Component
from meshlab.model.topology import Topology

Window = tuple[float, float, str]
"""(start, end, cause), with times in seconds. An infinite end means that the fault is never repaired."""
FaultProblem = tuple[str, str]
"""A validation error as (message, hint)."""
Process = tuple[str, str]
"""A process, identified by (component, machine)."""
KUBELET = "kubelet"
"""The kubelet's component name. It runs on every machine and is not declared in specs."""
INTERNET = "internet"
"""An endpoint of a degraded path, unless a component has this name."""


@dataclass(frozen=True)
class FaultArguments:
    """The fields of `scenario.Fault`, which describes them."""

    kind: str
    at: float
    targets: tuple[str, ...] = ()
    lasts: float = math.inf
    groups: tuple[tuple[str, ...], ...] = ()
    direction: Literal["both", "forward"] = "both"
    latency: float = 0.0
    loss: float = 0.0
    machine: str = ""
    rewind_s: float = 0.0
    timeout: float = math.inf
    on_timeout: Literal["stop", "reboot"] = "stop"
    parallel: int = 1
    delay: float = 0.0
    times: float = 1.0
    share: float = 0.0

    @property
    def until(self) -> float:
        """The time at which the fault ends, in seconds."""
        return self.at + self.lasts


@dataclass(frozen=True)
class FaultEntry:
    """A mapping at `path` in a scenario file, such as one fault. After a problem with a value, parsing continues."""

    values: dict[str, Any]
    path: tuple[str | int, ...]
    add_problem: Callable[[tuple[str | int, ...], str, str], None]

    def duration(self, key: str, default: float = 0.0) -> float:
        """Return a value in seconds; 0 if it is invalid."""
        if key not in self.values:
            return default
        value = self.values[key]
        seconds = self._parse(
            key, value if isinstance(value, int | float) else str(value).lstrip("+ "), "duration"
        )
        if seconds < 0:
            self.problem(
                key, f"{key} is negative: {value!r}", f"write for example {humanize_duration(-seconds)}"
            )
            return 0.0
        return seconds

    def share(self, key: str) -> float:
        """Return a value as a fraction; 0 if it is missing or invalid."""
        value = self.values.get(key, 0.0)
        share = self._parse(key, value if isinstance(value, int | float) else str(value), "share")
        if not 0 <= share <= 1:
            self.problem(key, f"{key} must be between 0 and 1, got {value!r}", "write for example 2%")
            return 0.0
        return share

    def _parse(self, key: str, value: str | float, dimension: Literal["duration", "share"]) -> float:
        try:
            return parse_with_unit(value, dimension)
        except UnitError as error:
            self.problem(key, f"{key}: {error}")
            return 0.0

    def problem(self, key: str, message: str, hint: str = "") -> None:
        """Record an error at the line of a key, or without one, of the mapping."""
        self.add_problem((*self.path, key) if key else self.path, message, hint)


@dataclass(frozen=True)
class PathFault:
    """Added latency (seconds) and packet loss (a fraction) between groups of locations. `forward` makes it one-way."""

    groups: tuple[tuple[str, ...], ...]
    forward: bool
    latency: float
    loss: float
    window: Window


@dataclass(frozen=True)
class InternetFault:
    """Added latency (seconds) and packet loss (a fraction), in each direction, between sites and the internet."""

    sites: tuple[str, ...]
    latency: float
    loss: float
    window: Window


@dataclass(frozen=True)
class RequestFault:
    """A factor on the requests to a chain's Service, or a change in how its replicas on `machines` answer them."""

    service: str
    window: Window
    machines: tuple[str, ...] = ()
    load: float = 1.0
    slowdown: float = 1.0
    error_share: float = 0.0


@dataclass
class Effects:
    """The direct effects of faults, before any random durations are drawn.

    By machine:

    - ``powered_off``, ``frozen``: it is powered off, or paused.
    - ``clean_stops``: the times of graceful shutdowns.
    - ``stalled``: its disk writes block.
    - ``no_node``: its Node object is missing.
    - ``mtu_black_holes``: large packets between it and the control plane are dropped.

    By component:

    - ``failed``: a component other than a machine has failed.
    - ``halted``: a blockchain network produces no blocks.
    - ``rewound``: (time, seconds of blocks lost) for a chain node.
    - ``full``: etcd is over its quota and rejects writes.
    - ``dead_voters``: one window for each voter of a group that never starts.

    By process:

    - ``crashed``, ``paused``: it has crashed and cannot run, or it is paused.
    - ``removed``: it is not a member of its Raft group.
    - ``sealed``, ``audit_blocked``: Vault is sealed, or cannot write its audit log.

    ``disks`` lists data disk losses as (machine, time, duration), ``paths`` the network faults, and ``no_pods``
    the windows in which the API rejects new pods. ``internet`` and ``requests`` list the faults that change a
    chain's traffic.
    """

    powered_off: dict[str, list[Window]] = field(default_factory=dict)
    failed: dict[str, list[Window]] = field(default_factory=dict)
    frozen: dict[str, list[Window]] = field(default_factory=dict)
    halted: dict[str, list[Window]] = field(default_factory=dict)
    full: dict[str, list[Window]] = field(default_factory=dict)
    disks: list[tuple[str, float, float]] = field(default_factory=list)
    stalled: dict[str, list[Window]] = field(default_factory=dict)
    clean_stops: dict[str, set[float]] = field(default_factory=dict)
    paths: list[PathFault] = field(default_factory=list)
    crashed: dict[Process, list[Window]] = field(default_factory=dict)
    paused: dict[Process, list[Window]] = field(default_factory=dict)
    removed: dict[Process, list[Window]] = field(default_factory=dict)
    sealed: dict[Process, list[Window]] = field(default_factory=dict)
    audit_blocked: dict[Process, list[Window]] = field(default_factory=dict)
    rewound: dict[str, list[tuple[float, float]]] = field(default_factory=dict)
    no_node: dict[str, list[Window]] = field(default_factory=dict)
    dead_voters: dict[str, list[Window]] = field(default_factory=dict)
    mtu_black_holes: dict[str, list[Window]] = field(default_factory=dict)
    no_pods: list[Window] = field(default_factory=list)
    internet: list[InternetFault] = field(default_factory=list)
    requests: list[RequestFault] = field(default_factory=list)


class FaultKind(ABC):
    """One kind of fault.

    In a scenario file, ``name`` is the key that holds the target, and ``keys`` are the other accepted keys.
    Including ``machine`` lets the fault target a single process. Kinds that set ``stops`` cannot overlap on the
    same target.
    """

    name: ClassVar[str]
    description: ClassVar[str]
    """The template of `describe`. Its `target` is the `component`, or the process of that on a machine."""
    keys: ClassVar[tuple[str, ...]] = ("for",)
    stops: ClassVar[bool] = False
    """Whether the fault stops its target, as a failure or restart does."""
    takes_all_targets: ClassVar[bool] = False
    """Whether a selector with ``.all`` gives one fault with all its targets, instead of one fault for each."""

    def read(self, item: FaultEntry) -> dict[str, Any] | None:
        """Parse an entry into the kind-specific fields of `scenario.Fault`, or return None if it is invalid."""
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
    def check_target(self, component: Component, topology: Topology) -> FaultProblem | None:
        """Return a problem if this kind of fault does not apply to the component."""

    def check_arguments(self, fault: FaultArguments, topology: Topology) -> Iterator[FaultProblem]:
        """Yield any inconsistencies in the fault's arguments."""
        yield from ()

    def check_options(self, fault: FaultArguments) -> Iterator[tuple[str, FaultProblem]]:
        """Yield the key and the problem of each invalid option."""
        yield from ()

    @abstractmethod
    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        """Add the fault's consequences to `effects`."""

    def describe(self, fault: FaultArguments) -> str:
        """Describe the fault, without its time."""
        return self.description.format(component=fault.targets[0], target=format_target(fault), fault=fault)

    def window(self, fault: FaultArguments, happened: str) -> Window:
        """Return the fault's window. `happened` is a past-tense phrase for its cause, such as "failed"."""
        return (fault.at, fault.until, f"{format_target(fault)} {happened} at {humanize_duration(fault.at)}")


def format_process_name(component: str, machine: str) -> str:
    """Return a process's name in messages and timelines."""
    return f"{component} on {machine}"


def format_target(fault: FaultArguments) -> str:
    """Return the name of the component or process that a fault targets."""
    return format_process_name(fault.targets[0], fault.machine) if fault.machine else fault.targets[0]
