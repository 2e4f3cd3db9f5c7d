"""Service availability from the failure rates and repair times of components.

Start at `availability` in `exact/services.py`. `trees` defines fault trees, `diagrams` compiles them to binary
decision diagrams (BDDs), and `exact` computes probabilities and importance measures from those. `sampling`
provides Monte Carlo estimates, and `crews` models a limited number of repair crews.
"""

from __future__ import annotations

from meshlab.availability.exact.services import ServiceAvailability, availability, availability_notes
from meshlab.availability.exact.structure import structure
from meshlab.availability.exact.tolerance import tolerance

__all__ = ["ServiceAvailability", "availability", "availability_notes", "structure", "tolerance"]
