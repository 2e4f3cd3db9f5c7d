"""Extract clock steps logged by NTP daemons and Talos.

ntpd logs before stepping (``clock_step -28821.440207 s``). chronyd (``System clock was stepped by …``), ntpdate
and Talos (``adjusting time (jump) by …``) log afterwards.
"""

from meshlab.incident.clocks.constraints.interface import ConstraintExtractor
from meshlab.incident.clocks.constraints.measured_offsets import parse_seconds
from meshlab.incident.clocks.observations import ClockObservations, ClockReading
from meshlab.incident.parse.parsers.interface import LogRecord


class ClockStepExtractor(ConstraintExtractor):
    """Record steps. The clock was off by the step's size before it and correct afterwards."""

    kinds = ("clock-step",)

    def extract(self, record: LogRecord, reading: ClockReading, observations: ClockObservations) -> None:
        for name in ("by_s", "step", "offset"):
            step_s = parse_seconds(record.fields.get(name))
            if step_s:
                observations.add_step(reading, step_s)
                return
