"""Capacity analysis: whether workloads fit, when resources run out, and how long nodes take to recover.

Start with `fits` for today's capacity and `forecast` for the future.
"""

from __future__ import annotations

from meshlab.planning.capacity.fits import Fit, fits
from meshlab.planning.capacity.forecast import Resource, forecast
from meshlab.planning.capacity.nodes import Node, nodes
from meshlab.planning.capacity.recovery import Recovery, recoveries
from meshlab.planning.capacity.said import Room, room

__all__ = [
    "Fit",
    "Node",
    "Recovery",
    "Resource",
    "Room",
    "fits",
    "forecast",
    "nodes",
    "recoveries",
    "room",
]
