"""The registry of clock constraint extractors."""

from __future__ import annotations

from meshlab.incident.clocks.constraints.applied import Applied
from meshlab.incident.clocks.constraints.certificates import Certificates
from meshlab.incident.clocks.constraints.clock_steps import Settings
from meshlab.incident.clocks.constraints.deletions import Deletions
from meshlab.incident.clocks.constraints.elections import Elections
from meshlab.incident.clocks.constraints.heartbeats import Heartbeats
from meshlab.incident.clocks.constraints.interface import Witness
from meshlab.incident.clocks.constraints.measured import Measured
from meshlab.incident.clocks.constraints.observer import Observer

WITNESSES: tuple[type[Witness], ...] = (
    Elections,
    Applied,
    Deletions,
    Heartbeats,
    Observer,
    Measured,
    Certificates,
    Settings,
)
