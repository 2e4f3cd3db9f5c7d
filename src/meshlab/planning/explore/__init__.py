"""Design exploration: generate variants of a cluster, measure and compare them, and recommend one.

Start with `exploration.explore`. `dimensions` lists the choices that can be varied.
"""

from __future__ import annotations

from meshlab.planning.explore.dimensions import DIMENSIONS, Dimension
from meshlab.planning.explore.exploration import EvaluatedDesign, Exploration, explore
from meshlab.planning.explore.limits import ConstraintViolation, Limits, parse_limits
from meshlab.planning.explore.recommendation import Alternative, DesignComparison, Recommendation

__all__ = [
    "DIMENSIONS",
    "Alternative",
    "ConstraintViolation",
    "DesignComparison",
    "Dimension",
    "EvaluatedDesign",
    "Exploration",
    "Limits",
    "Recommendation",
    "explore",
    "parse_limits",
]
