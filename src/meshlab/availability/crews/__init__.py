"""Availability with a limited number of repair crews.

The model is a Markov chain. It is solved exactly if it is small enough, and sampled otherwise. Start at
`analysis.availability_with_crews`.
"""

from __future__ import annotations

from meshlab.availability.crews.proven import solved
from meshlab.availability.crews.repaired import InMission, Repaired, repaired
from meshlab.availability.sampling.crews import Crews, Order

__all__ = ["Crews", "InMission", "Order", "Repaired", "repaired", "solved"]
