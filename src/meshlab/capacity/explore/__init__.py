"""Design exploration: generate variants of a cluster, measure and compare them, and recommend one.

Start with `exploration.explore`. `dimensions` lists the choices that can be varied.
"""

from __future__ import annotations

from meshlab.capacity.explore.dimensions import DIMENSIONS
from meshlab.capacity.explore.exploration import EvaluatedDesign, Exploration, explore
from meshlab.capacity.explore.limits import Limits, parse_limits

__all__ = [
    "DIMENSIONS",
    "EvaluatedDesign",
    "Exploration",
    "Limits",
    "explore",
    "parse_limits",
]
