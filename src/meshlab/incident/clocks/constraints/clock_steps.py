"""NTP daemons and Talos say when they set a clock, and by how much.

ntpd (``clock_step -28821.440207 s``) says it before it does it; chronyd (``System clock was stepped by …``), ntpdate
and Talos (``adjusting time (jump) by …``) say it after.
"""

from __future__ import annotations

from meshlab.incident.clocks.constraints.interface import Witness
from meshlab.incident.clocks.constraints.measured import seconds
from meshlab.incident.clocks.observations import Ledger, Moment
from meshlab.incident.parse.parsers.interface import LogRecord


class Settings(Witness):
    """A clock that was set: right before it was off by as much, right after it was not."""

    kinds = ("clock-step",)

    def look(self, said: LogRecord, at: Moment, ledger: Ledger) -> None:
        for name in ("by_s", "step", "offset"):
            by = seconds(said.fields.get(name))
            if by:
                ledger.stepped(at, by)
                return
