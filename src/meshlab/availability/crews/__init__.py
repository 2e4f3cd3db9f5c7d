"""Availability with a limited number of repair crews.

The model is a Markov chain. It is solved exactly if it is small enough, and sampled otherwise. Start at
`analysis.availability_with_crews`.
"""

from __future__ import annotations

from meshlab.availability.crews.analysis import CrewAvailability, CrewMission, availability_with_crews
from meshlab.availability.crews.solver import solve_crew_chain
from meshlab.availability.sampling.crews import Crews, RepairOrder

__all__ = [
    "CrewAvailability",
    "CrewMission",
    "Crews",
    "RepairOrder",
    "availability_with_crews",
    "solve_crew_chain",
]
