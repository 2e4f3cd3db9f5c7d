"""The base class of fault kinds, which parse, validate and apply faults, and its supporting types."""

from abc import ABC, abstractmethod
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, ClassVar, Literal, Protocol

from meshlab.base.units import humanize_duration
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


class FaultArguments(Protocol):
    """The fields of `scenario.Fault` that a fault kind may read.

    `at`, `lasts` and `until` are its start, duration and end in seconds. `groups` are the sides of a network
    fault. `rewind_s` is the seconds of blocks that a blockchain node loses.
    `timeout` to `delay` apply to maintenance, and `times` and `share` to requests.
    """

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
    def rewind_s(self) -> float: ...
    @property
    def timeout(self) -> float: ...
    @property
    def on_timeout(self) -> str: ...
    @property
    def parallel(self) -> int: ...
    @property
    def delay(self) -> float: ...
    @property
    def times(self) -> float: ...
    @property
    def share(self) -> float: ...


class FaultEntry(Protocol):
    """One entry of a scenario file's fault list.

    `duration` and `share` parse a value as seconds or as a fraction. `problem` records an error with its line
    number, and parsing continues.
    """

    values: dict[str, Any]

    def duration(self, key: str) -> float: ...
    def share(self, key: str) -> float: ...
    def problem(self, key: str, message: str, hint: str = "") -> None: ...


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

    @abstractmethod
    def describe(self, fault: FaultArguments) -> str:
        """Describe the fault, without its time."""

    def window(self, fault: FaultArguments, happened: str) -> Window:
        """Return the fault's window. `happened` is a past-tense phrase for its cause, such as "failed"."""
        return (fault.at, fault.until, f"{format_target(fault)} {happened} at {humanize_duration(fault.at)}")


def format_process_name(component: str, machine: str) -> str:
    """Return a process's name in messages and timelines."""
    return f"{component} on {machine}"


def format_target(fault: FaultArguments) -> str:
    """Return the name of the component or process that a fault targets."""
    return format_process_name(fault.targets[0], fault.machine) if fault.machine else fault.targets[0]
