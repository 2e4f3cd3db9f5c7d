"""Capacity analysis: whether workloads fit, when resources run out, and how long nodes take to recover.

Start with `fits` for today's capacity and the module `forecast` for the future.
"""

from meshlab.capacity.forecast.fits import Fit, fits
from meshlab.capacity.forecast.forecast import Resource, summarise_capacity
from meshlab.capacity.forecast.recovery import Recovery, recoveries
from meshlab.capacity.forecast.requirements import list_workload_sizes

__all__ = [
    "Fit",
    "Recovery",
    "Resource",
    "fits",
    "list_workload_sizes",
    "recoveries",
    "summarise_capacity",
]
