"""Convert log timestamps from many machines to intervals of true time.

During an outage, clocks cannot be trusted: NTP may be down, and many logs omit their zone or year. But the logs
constrain each other. If one etcd member logs a vote at 10:00:07 and the candidate logs its request at 10:00:10, their
clocks differ by at least 3 s. The method has five stages:

1. `streams` splits the timestamps of each log wherever they jump backward or the date rolls over.
2. `constraints` finds events that two logs share, and measurements such as those of NTP. `observations` stores them.
3. `dates` infers the missing years, dates and time zones.
4. `solver` finds the offsets and the fewest clock steps that explain the observations. It takes the largest group of
   agreeing clocks to be correct.
5. `boundary_steps` and `uncertainty` allow for steps that only a clock's own logs show.

`clocks.ClockAligner` runs the first two stages as records are read, and `solve.ClockSolver` runs the others.

Terms used in this package:

- stream: the timestamps of one format in one log. A section is a part of it without a backward jump or rollover.
- reading: one timestamp as a clock wrote it.
- offset: true time minus the reading. It is positive if the clock is behind.
- step: a sudden adjustment of a clock, as in NTP. A segment is the period between two steps.
- position: a reading encoded so that it sorts correctly across backward steps (see `readings`).
- agreement: a period in which one difference between two offsets explains all observations of the two clocks.
- profile: a clock's steps, and its offset in each segment.
"""

from meshlab.incident.clocks.clocks import ClockAligner
from meshlab.incident.clocks.corrected_time import ClockCorrections

__all__ = ["ClockAligner", "ClockCorrections"]
