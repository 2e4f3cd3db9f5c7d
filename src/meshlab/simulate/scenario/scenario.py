"""The `Scenario` and `Fault` types, which describe the failures and the maintenance to simulate."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import Any, Literal

from meshlab.model.topology import Topology
from meshlab.model.units import humanize_duration
from meshlab.simulate.scenario.kinds.interface import KUBELET, Effects
from meshlab.simulate.scenario.kinds.table import KINDS

FOREVER = math.inf


@dataclass(frozen=True)
class Fault:
    """One fault in a `Scenario`. Usually built with a class method such as `Fault.fail`.

    Parameters
    ----------
    kind
        The fault kind, as written in scenario files: ``"fail"``, ``"partition"`` and so on.
    at, lasts
        Start time and duration, in seconds. By default the fault is never repaired.
    targets
        The name of the affected component, as a tuple.
    groups
        The sides of a partition, or the two endpoints of a degraded path.
    direction
        ``"forward"`` drops only packets from the first group to the second.
    latency, loss
        Delay added in each direction, in seconds, and the fraction of packets lost.
    machine
        Affect only the target's process on this machine; the machine stays up.
    rewind_s
        For ``"rewind"``: how many seconds of blocks the blockchain node loses.
    timeout
        For a drain or a rolling operation: the seconds after which a drain gives up. By default it never does.
    on_timeout
        What a rolling operation does then: ``"stop"``, or ``"reboot"`` the node regardless and go on.
    parallel, delay
        For a rolling operation: the number of workers at once, and the seconds to wait after each node.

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
    rewind_s: float = 0.0
    timeout: float = FOREVER
    on_timeout: Literal["stop", "reboot"] = "stop"
    parallel: int = 1
    delay: float = 0.0

    @classmethod
    def fail(cls, component: str, at: float, lasts: float = FOREVER, machine: str = "") -> Fault:
        """Take a component down, or with `machine` only its process on that machine."""
        return cls("fail", at, (component,), lasts, machine=machine)

    @classmethod
    def partition(
        cls,
        *groups: tuple[str, ...],
        at: float,
        lasts: float = FOREVER,
        direction: Literal["both", "forward"] = "both",
    ) -> Fault:
        """Block traffic between every pair of groups. A group is a tuple of site, zone or machine names."""
        return cls("partition", at, (), lasts, tuple(tuple(g) for g in groups), direction)

    @classmethod
    def degrade(
        cls, a: str, b: str, at: float, latency: float = 0.0, loss: float = 0.0, lasts: float = FOREVER
    ) -> Fault:
        """Add `latency` (seconds, each direction) and packet `loss` (0 to 1) between `a` and `b`."""
        return cls("degrade", at, (), lasts, ((a,), (b,)), "both", latency, loss)

    @classmethod
    def restart(cls, component: str = "", at: float | None = None, machine: str = "") -> Fault:
        """Reboot a machine gracefully, or restart a component's process on `machine`."""
        return cls._on_process("restart", component, at, 0.0, machine)

    @classmethod
    def lose_disk(cls, machine: str, at: float, lasts: float = FOREVER) -> Fault:
        """Fail a data disk. `lasts` is the replacement time; by default it is sampled from the parameters."""
        return cls("lose-disk", at, (machine,), lasts)

    @classmethod
    def stall_disk(cls, machine: str, at: float, lasts: float = FOREVER) -> Fault:
        """Block disk writes on a machine that otherwise keeps running."""
        return cls("stall-disk", at, (machine,), lasts)

    @classmethod
    def fill(cls, group: str, at: float, lasts: float = FOREVER) -> Fault:
        """Make etcd exceed its quota and reject writes. `lasts` is the time to compact, defragment and disarm."""
        return cls("fill", at, (group,), lasts)

    @classmethod
    def pause(
        cls, component: str = "", at: float | None = None, lasts: float = FOREVER, machine: str = ""
    ) -> Fault:
        """Freeze a machine, or only a component's process on `machine`."""
        return cls._on_process("pause", component, at, lasts, machine)

    @classmethod
    def _on_process(cls, kind: str, component: str, at: float | None, lasts: float, machine: str) -> Fault:
        """Return a fault of a component on a machine, or of the whole machine if only `machine` is given."""
        if at is None or not (component or machine):
            raise TypeError(f"Fault.{kind}() requires `at` and a component or machine")
        return cls(kind, at, (component or machine,), lasts, machine=machine if component else "")

    @classmethod
    def halt(cls, chain: str, at: float, lasts: float = FOREVER) -> Fault:
        """Stop block production across a blockchain. The cluster's own nodes stay healthy."""
        return cls("halt", at, (chain,), lasts)

    @classmethod
    def drain(cls, machine: str, at: float, lasts: float = FOREVER, timeout: float = FOREVER) -> Fault:
        """Cordon a node and evict its pods within their disruption budgets. It is uncordoned after `lasts`."""
        return cls("drain", at, (machine,), lasts, timeout=timeout)

    @classmethod
    def rolling_reboot(
        cls,
        *targets: str,
        at: float,
        parallel: int = 1,
        timeout: float = FOREVER,
        on_timeout: Literal["stop", "reboot"] = "stop",
        delay: float = 0.0,
    ) -> Fault:
        """Drain, reboot and uncordon machines in turn. A target is a machine, group, host, zone or site."""
        return cls(
            "rolling-reboot",
            at,
            targets,
            0.0,
            timeout=timeout,
            on_timeout=on_timeout,
            parallel=parallel,
            delay=delay,
        )

    @classmethod
    def rolling_upgrade(
        cls,
        *targets: str,
        at: float,
        parallel: int = 1,
        timeout: float = FOREVER,
        on_timeout: Literal["stop", "reboot"] = "stop",
        delay: float = 0.0,
    ) -> Fault:
        """Like `rolling_reboot`, but each machine first installs a Talos image."""
        return cls(
            "rolling-upgrade",
            at,
            targets,
            0.0,
            timeout=timeout,
            on_timeout=on_timeout,
            parallel=parallel,
            delay=delay,
        )

    @property
    def until(self) -> float:
        """The time at which the fault ends, in seconds."""
        return self.at + self.lasts

    @property
    def names(self) -> tuple[str, ...]:
        """Every component that the fault names."""
        if self.machine:
            return tuple(name for name in (*self.targets, self.machine) if name != KUBELET)
        return (*self.targets, *(name for group in self.groups for name in group))

    def __str__(self) -> str:
        duration_text = "" if self.lasts in (FOREVER, 0.0) else f" for {humanize_duration(self.lasts)}"
        return f"{KINDS[self.kind].describe(self)} at {humanize_duration(self.at)}{duration_text}"


@dataclass(frozen=True)
class Scenario:
    """A sequence of faults, simulated for `horizon` seconds.

    `initial` maps Raft groups to their first leader, as in ``{"etcd": "master-1"}``. Other groups get a random one.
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


def collect_effects(faults: Iterable[Fault], topology: Topology) -> Effects:
    """Return the combined effects of the faults, applied in the given order."""
    combined = Effects()
    for fault in faults:
        KINDS[fault.kind].inject(fault, topology, combined)
    return combined
