"""The `Scenario` and `Fault` types, which describe the failures and the maintenance to simulate."""

import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import timedelta
from numbers import Real
from types import MappingProxyType
from typing import Any, Literal

from meshlab.base.errors import CallError, InputError
from meshlab.base.units import Dimension, UnitError, humanize_duration, parse_with_unit
from meshlab.model.components import Component
from meshlab.model.topology import Topology
from meshlab.simulate.scenario.kinds.interface import INTERNET, KUBELET, Effects, FaultArguments
from meshlab.simulate.scenario.kinds.table import KINDS

FOREVER = math.inf
Time = float | str | timedelta
"""Seconds, a duration with its unit such as ``"5m"``, or a `datetime.timedelta`."""
Name = str | Component
_TIME_FIELDS = ("at", "lasts", "latency", "rewind_s", "timeout", "delay")


def _to_number(argument: str, value: Any, dimension: Dimension) -> Any:
    if isinstance(value, int | float) and not isinstance(value, bool):
        return value
    if isinstance(value, timedelta) and dimension == "duration":
        return value.total_seconds()
    if isinstance(value, Real) and value is not True and value is not False:
        return float(value)
    try:
        return parse_with_unit(str(value), dimension)
    except UnitError as error:
        raise InputError.single(argument, str(error)) from None


def _to_factor(value: object) -> float:
    if isinstance(value, bool) or not isinstance(value, Real):
        raise InputError.single("times", f"must be a number such as 3, got {value!r}")
    try:
        return float(value)
    except OverflowError:  # The scenario's checks refuse it.
        return math.inf


def _to_name(value: object) -> str:
    if value is None:
        return ""
    return value.name if isinstance(value, Component) else str(value)


def _to_names(value: object) -> tuple[str, ...]:
    """Return one name, or flatten a collection of them."""
    if isinstance(value, str) or not isinstance(value, Iterable):
        return (_to_name(value),)
    return tuple(name for item in value for name in _to_names(item))


@dataclass(frozen=True)
class Fault(FaultArguments):
    """One fault in a `Scenario`. Usually built with a class method such as `Fault.fail`.

    Parameters
    ----------
    kind
        The fault kind, as written in scenario files: ``"fail"``, ``"partition"`` and so on.
    at, lasts
        Start time and duration, in seconds. By default the fault is never repaired. Every time may also be given
        with its unit (``"5m"``) or as a `datetime.timedelta`, and every name as a component.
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
    times, share
        For ``"load"`` and ``"slow"``, the factor. For ``"errors"``, the fraction of the requests that fails.

    Examples
    --------
    >>> Fault.fail("master-1", at=300, lasts=600).until
    900
    >>> Fault.fail("master-1", at="5m", lasts="10m").until
    900.0
    """

    def __post_init__(self) -> None:
        """Convert values with units to numbers, and components to their names."""
        values: dict[str, Any] = {
            name: _to_number(name, getattr(self, name), "duration") for name in _TIME_FIELDS
        }
        values |= {
            "loss": _to_number("loss", self.loss, "share"),
            "times": _to_factor(self.times),
            "share": _to_number("share", self.share, "share"),
            "targets": _to_names(self.targets),
            "groups": tuple(map(_to_names, self.groups)),
            "machine": _to_name(self.machine),
        }
        for name, value in values.items():
            object.__setattr__(self, name, value)

    @classmethod
    def _create(cls, *args: Any, **kwargs: Any) -> Fault:
        """Call the constructor with the wider types that `__post_init__` converts."""
        return cls(*args, **kwargs)

    @classmethod
    def fail(cls, component: Name, at: Time, lasts: Time = FOREVER, machine: Name = "") -> Fault:
        """Take a component down, or with `machine` only its process on that machine."""
        return cls._create("fail", at, (component,), lasts, machine=machine)

    @classmethod
    def partition(
        cls,
        *groups: Name | Iterable[Name],
        at: Time,
        lasts: Time = FOREVER,
        direction: Literal["both", "forward"] = "both",
    ) -> Fault:
        """Block traffic between every pair of groups. A group is a tuple of site, zone or machine names."""
        return cls._create("partition", at, (), lasts, groups=groups, direction=direction)

    @classmethod
    def degrade(
        cls, a: Name, b: Name, at: Time, latency: Time = 0.0, loss: float | str = 0.0, lasts: Time = FOREVER
    ) -> Fault:
        """Add `latency` (seconds, each direction) and packet `loss` (0 to 1) between `a` and `b`.

        If `a` is a site, `b` can be ``"internet"``.
        """
        return cls._create("degrade", at, (), lasts, groups=((a,), (b,)), latency=latency, loss=loss)

    @classmethod
    def restart(cls, component: Name = "", at: Time | None = None, machine: Name = "") -> Fault:
        """Reboot a machine gracefully, or restart a component's process on `machine`."""
        return cls._on_process("restart", component, at, 0.0, machine)

    @classmethod
    def lose_disk(cls, machine: Name, at: Time, lasts: Time = FOREVER) -> Fault:
        """Fail a data disk. `lasts` is the replacement time; by default it is sampled from the parameters."""
        return cls._create("lose-disk", at, (machine,), lasts)

    @classmethod
    def stall_disk(cls, machine: Name, at: Time, lasts: Time = FOREVER) -> Fault:
        """Block disk writes on a machine that otherwise keeps running."""
        return cls._create("stall-disk", at, (machine,), lasts)

    @classmethod
    def fill(cls, group: Name, at: Time, lasts: Time = FOREVER) -> Fault:
        """Make etcd exceed its quota and reject writes. `lasts` is the time to compact, defragment and disarm."""
        return cls._create("fill", at, (group,), lasts)

    @classmethod
    def pause(
        cls, component: Name = "", at: Time | None = None, lasts: Time = FOREVER, machine: Name = ""
    ) -> Fault:
        """Freeze a machine, or only a component's process on `machine`."""
        return cls._on_process("pause", component, at, lasts, machine)

    @classmethod
    def _on_process(cls, kind: str, component: Name, at: Time | None, lasts: Time, machine: Name) -> Fault:
        """Return a fault of a component on a machine, or of the whole machine if only `machine` is given."""
        if at is None or not (component or machine):
            raise CallError.single(f"Fault.{kind}()", "requires `at` and a component or machine")
        return cls._create(kind, at, (component or machine,), lasts, machine=machine if component else "")

    @classmethod
    def halt(cls, chain: Name, at: Time, lasts: Time = FOREVER) -> Fault:
        """Stop block production across a blockchain. The cluster's own nodes stay healthy."""
        return cls._create("halt", at, (chain,), lasts)

    @classmethod
    def load(cls, chain: Name, at: Time, times: float, lasts: Time = FOREVER) -> Fault:
        """Multiply the requests to a chain's Service."""
        return cls._create("load", at, (chain,), lasts, times=times)

    @classmethod
    def slow(cls, chain: Name, at: Time, times: float, lasts: Time = FOREVER, machine: Name = "") -> Fault:
        """Multiply the time for a request on a workload's replicas, or only on the one on `machine`."""
        return cls._create("slow", at, (chain,), lasts, machine=machine, times=times)

    @classmethod
    def errors(
        cls, chain: Name, at: Time, share: float | str, lasts: Time = FOREVER, machine: Name = ""
    ) -> Fault:
        """Fail a share of the requests to a workload's replicas, or to the one on `machine`. They stay Ready."""
        return cls._create("errors", at, (chain,), lasts, machine=machine, share=share)

    @classmethod
    def drain(cls, machine: Name, at: Time, lasts: Time = FOREVER, timeout: Time = FOREVER) -> Fault:
        """Cordon a node and evict its pods within their disruption budgets. It is uncordoned after `lasts`."""
        return cls._create("drain", at, (machine,), lasts, timeout=timeout)

    @classmethod
    def rolling_reboot(
        cls,
        *targets: Name,
        at: Time,
        parallel: int = 1,
        timeout: Time = FOREVER,
        on_timeout: Literal["stop", "reboot"] = "stop",
        delay: Time = 0.0,
    ) -> Fault:
        """Drain, reboot and uncordon machines in turn. A target is a machine, group, host, zone or site."""
        return cls._create(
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
        *targets: Name,
        at: Time,
        parallel: int = 1,
        timeout: Time = FOREVER,
        on_timeout: Literal["stop", "reboot"] = "stop",
        delay: Time = 0.0,
    ) -> Fault:
        """Like `rolling_reboot`, but each machine first installs a Talos image."""
        reboot = cls.rolling_reboot(
            *targets, at=at, parallel=parallel, timeout=timeout, on_timeout=on_timeout, delay=delay
        )
        return replace(reboot, kind="rolling-upgrade")

    @property
    def names(self) -> tuple[str, ...]:
        """Every component that the fault names."""
        if self.machine:
            return tuple(name for name in (*self.targets, self.machine) if name != KUBELET)
        names = (*self.targets, *(name for group in self.groups for name in group))
        return tuple(name for name in names if (self.kind, name) != ("degrade", INTERNET))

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
        given: Any = self.faults
        faults = tuple(given) if isinstance(given, Iterable) else (given,)
        if not all(isinstance(fault, Fault) for fault in faults):
            hint = "use Fault.fail(...) and the like, or load_scenario() for dicts"
            raise InputError.single("faults", "must be a list of Fault objects", hint)
        try:
            initial = {_to_name(group): _to_name(leader) for group, leader in dict(self.initial).items()}
        except TypeError, ValueError:
            raise InputError.single("initial", "must be a dict such as {'etcd': machine}") from None
        object.__setattr__(self, "horizon", _to_number("horizon", self.horizon, "duration"))
        object.__setattr__(self, "faults", faults)
        object.__setattr__(self, "initial", MappingProxyType(initial))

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
