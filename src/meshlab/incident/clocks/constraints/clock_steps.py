"""Extract clock steps logged by NTP daemons and Talos.

ntpd logs before stepping (``clock_step -28821.440207 s``). chronyd (``System clock was stepped by …``), ntpdate
and Talos (``adjusting time (jump) by …``) log afterwards.
"""

from __future__ import annotations

from meshlab.incident.clocks.constraints.interface import Witness
from meshlab.incident.clocks.constraints.measured import seconds
from meshlab.incident.clocks.observations import Ledger, Moment
from meshlab.incident.parse.parsers.interface import LogRecord


class Settings(Witness):
    """Record steps. The clock was off by the step's size before it and correct afterwards."""

    kinds = ("clock-step",)

    def look(self, said: LogRecord, at: Moment, ledger: Ledger) -> None:
        for name in ("by_s", "step", "offset"):
            step_s = seconds(said.fields.get(name))
            if step_s:
                ledger.stepped(at, step_s)
                return
