"""Capacity planning: latency, headroom and cost, each with an interval and its sources.

Start with `capacity`, `cost` or `latency`. They read their inputs from `model.tables` and `usage`. `whatif` and
`explore` compare designs, `advise` gives advice during an outage, and `report` writes the capacity plan.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from meshlab.planning.capacity import Fit, Recovery, Resource, fits, forecast, recoveries
    from meshlab.planning.cost import CostItem, monthly_cost
    from meshlab.planning.latency import CommitLatency, commit_latency

__all__ = [
    "CommitLatency",
    "CostItem",
    "Fit",
    "Recovery",
    "Resource",
    "commit_latency",
    "fits",
    "forecast",
    "monthly_cost",
    "recoveries",
]
_PACKAGES = ("capacity", "cost", "latency")


def __getattr__(name: str) -> Any:
    """Import the engines on first use: provisioning reads only the price table and must not load NumPy for it."""
    if name in _PACKAGES:
        return import_module(f"{__name__}.{name}")
    if name in __all__:
        packages = (import_module(f"{__name__}.{package}") for package in _PACKAGES)
        return next(getattr(package, name) for package in packages if hasattr(package, name))
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
