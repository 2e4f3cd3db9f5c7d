"""Capacity analysis: whether workloads fit, when resources run out, and how long nodes take to recover.

Start with `fits` for today's capacity and `forecast` for the future.
"""

from __future__ import annotations

from meshlab.planning.capacity.fits import Fit, fits
from meshlab.planning.capacity.forecast import Resource, forecast
from meshlab.planning.capacity.recovery import Recovery, recoveries
from meshlab.planning.capacity.summary import CapacitySummary, summarise_capacity
from meshlab.planning.capacity.workload_sizes import WorkloadSize, list_workload_sizes

__all__ = [
    "CapacitySummary",
    "Fit",
    "Recovery",
    "Resource",
    "WorkloadSize",
    "fits",
    "forecast",
    "list_workload_sizes",
    "recoveries",
    "summarise_capacity",
]
