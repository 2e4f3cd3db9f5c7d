"""Convert log timestamps from many machines to intervals of true time.

Start with `clocks.ClockAligner`, which reads the records, and `solve.ClockSolver`, which corrects them.

Terms used in this package:

- stream: the timestamps of one format from one source and machine.
- stretch: part of a stream without a backward jump or date rollover.
- offset: true time minus the clock's reading.
- step: a sudden adjustment of a clock. A cut is the window that contains a step.
- era: the period between two steps of a clock.
- position: a reading encoded so that it sorts correctly across backward steps (see `readings`).
"""

from meshlab.incident.clocks.clocks import ClockAligner
from meshlab.incident.clocks.corrected_time import ClockCorrections

__all__ = ["ClockAligner", "ClockCorrections"]
