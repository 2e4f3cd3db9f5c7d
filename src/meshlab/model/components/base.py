"""What all components share: a name, a reliability, and a record of the values that an import assumed."""

from collections.abc import Callable
from dataclasses import dataclass
from dataclasses import field as dataclass_field
from functools import lru_cache
from typing import Any, ClassVar

from meshlab.base.distribution import Distribution
from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.units import UNITS, humanize_bandwidth, humanize_duration, humanize_size

_MAX_NAMES = 4

AssumedValue = str | bool | int | float


def _format_names(names: Any) -> str:
    return f"[{join_truncated(list(names), _MAX_NAMES)}]"


def _format_sizes(items: Any) -> str:
    return _format_names(f"{item.name} {humanize_size(item.size)}" for item in items)


_FORMATS: dict[str, Callable[[Any], str]] = {
    **dict.fromkeys(("role", "engine", "technology", "hosted", "mode", "chain_network", "place"), str),
    **dict.fromkeys(("region", "network", "subnet", "address", "instance_type", "replicas"), str),
    **dict.fromkeys(("machines", "voters", "members", "targets", "needs"), _format_names),
    "cores": "{:g}".format,
    "memory": humanize_size,
    "storage": humanize_size,
    "disks": _format_sizes,
    "extra_volumes": _format_sizes,
    "latency": lambda latency: f"{1000 * latency.quantile(0.5):.3g} ms",
    "bandwidth": humanize_bandwidth,
    "loss": lambda loss: f"{100 * loss:.3g} %",
    "election": humanize_duration,
    "requests_per_second": "{:g}".format,
    "rules": lambda rules: str(len(rules)),
    "monthly_cost": "{:g} USD".format,
}


def format_component(component: Any) -> str:
    """Return a component's class, name and main values, with units.

    It leaves out whatever may hold a secret, such as patches and URLs.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> reference()["us-east-1--dc-1"]
    Link('us-east-1--dc-1', latency=4 ms, bandwidth=1 Gbps, loss=0.05 %, fails=3/y)
    """
    parts = [repr(component.name)]
    for name, format_value in _FORMATS.items():
        if value := getattr(component, name, None):
            try:
                parts.append(f"{name}={format_value(value)}")
            except TypeError, ValueError, AttributeError:  # `dataclasses.replace` accepts any value
                parts.append(f"{name}={value!r}")
    if component.reliability:
        parts.append(f"fails={component.reliability.rate / UNITS['frequency']['/y']:.3g}/y")
    return f"{type(component).__name__}({', '.join(parts)})"


@dataclass(frozen=True)
class Reliability:
    """How often a component fails and how long it takes to recover.

    `rate` is in failures per second, with the 90 % interval `low` to `high`. `repair` is in seconds.
    """

    rate: float
    repair: Distribution
    low: float = 0.0
    high: float = 0.0
    source: str = ""

    @property
    def unavailability(self) -> float:
        """Steady-state share of time down: rate x mean repair / (1 + rate x mean repair)."""
        downtime_ratio = self.rate * self.repair.mean
        return downtime_ratio / (1 + downtime_ratio)


@dataclass(frozen=True, kw_only=True)
class Component:
    """Base class for the named parts of a cluster.

    Each entry of `gaps` marks one field whose value an import had to assume, as "field: reason". `assumed` has
    those values by field (see `meshlab.model.assumptions.gaps`). `source` says where the component's numbers come from.
    """

    kind: ClassVar[str] = "component"
    name: str
    reliability: Reliability | None = None
    source: str = ""
    gaps: tuple[str, ...] = ()
    assumed: tuple[tuple[str, AssumedValue], ...] = dataclass_field(default=(), compare=False, repr=False)

    def __init_subclass__(cls) -> None:
        # `dataclass` replaces an inherited `__repr__`, but keeps a class's own.
        cls.__repr__ = format_component  # type: ignore[method-assign]


def is_specified(component: Component, field: str) -> bool:
    """Return whether a field was stated in the design, rather than assumed by an import."""
    return field not in _get_gap_fields(tuple(component.gaps))


@lru_cache(maxsize=4096)
def _get_gap_fields(gaps: tuple[str, ...]) -> frozenset[str]:
    return frozenset(gap.partition(":")[0] for gap in gaps)
