"""What all components share: a name, a reliability, and a record of the values that an import assumed."""

from dataclasses import dataclass
from dataclasses import field as dataclass_field
from functools import lru_cache
from typing import ClassVar

from meshlab.base.distribution import Distribution
from meshlab.model.components.brief import format_component

AssumedValue = str | bool | int | float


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
