"""The witnesses of time."""

from __future__ import annotations

from meshlab.incident.clocks.witnesses.applied import Applied
from meshlab.incident.clocks.witnesses.certificates import Certificates
from meshlab.incident.clocks.witnesses.clock_steps import Settings
from meshlab.incident.clocks.witnesses.deletions import Deletions
from meshlab.incident.clocks.witnesses.elections import Elections
from meshlab.incident.clocks.witnesses.heartbeats import Heartbeats
from meshlab.incident.clocks.witnesses.interface import Witness
from meshlab.incident.clocks.witnesses.measured import Measured
from meshlab.incident.clocks.witnesses.observer import Observer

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
