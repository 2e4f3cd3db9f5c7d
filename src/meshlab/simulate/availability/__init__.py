"""Service availability from the failure rates and repair times of components.

Start at `availability` in `exact/services.py`. `trees` defines fault trees, `diagrams` compiles them to binary
decision diagrams (BDDs), and `exact` computes probabilities and importance measures from those. `chains` adds what an
overload costs, and `long_run` gives a chain's failed requests in a year.
"""

from meshlab.simulate.availability.exact.services import ServiceAvailability, availability, availability_notes
from meshlab.simulate.availability.exact.structure import structure
from meshlab.simulate.availability.exact.tolerance import tolerance

__all__ = ["ServiceAvailability", "availability", "availability_notes", "structure", "tolerance"]
