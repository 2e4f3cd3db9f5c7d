"""Many logs on one clock: what time it was whenever something was written, as an interval."""

from __future__ import annotations

from meshlab.incident.clocks.clocks import Clocks
from meshlab.incident.clocks.corrected_time import Settled

__all__ = ["Clocks", "Settled"]
