"""Exact availability: the structure function of every service, its probability, its minimal cut sets, importance."""

from __future__ import annotations

from meshlab.availability.exact.exact import ServiceAvailability, availability, availability_notes
from meshlab.availability.exact.structure import structure
from meshlab.availability.exact.tolerance import tolerance

__all__ = ["ServiceAvailability", "availability", "availability_notes", "structure", "tolerance"]
