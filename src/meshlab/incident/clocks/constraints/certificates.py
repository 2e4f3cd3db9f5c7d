"""x509: who refuses a certificate that is not valid yet says its own time, and that another clock was further on.

Go's crypto/x509: ``current time 2026-03-11T09:00:48Z is before 2026-03-11T09:10:21Z``. A certificate is valid from when
it was issued, or from some minutes before.
"""

from __future__ import annotations

import re

from meshlab.incident.clocks.constraints.interface import Witness
from meshlab.incident.clocks.observations import Ledger, Moment
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.timestamps import full

USED_S = 900.0
"""Certificates that are refused as too new were made in the last quarter of an hour, as a rule."""
ISSUER = "the certificate issuer"
_BEFORE = re.compile(
    r"current time (\d{4}-\d\d-\d\dT\S+) is (before|after) (\d{4}-\d\d-\d\dT[\d:]+(?:Z|[+-]\d\d:\d\d))"
)


class Certificates(Witness):
    """The time of who checks a certificate, and the least that the issuer's clock showed."""

    kinds = ("certificate", "clock", "refused")

    def look(self, said: LogRecord, at: Moment, ledger: Ledger) -> None:
        found = _BEFORE.search(said.text)
        if found is None:
            return
        now = full(found[1])
        from_ = full(found[3])
        if now is None or from_ is None:
            return
        ledger.same(ledger.showed(ledger.own(at), now.seconds, at.line)._replace(resolution=1.0), at)
        if found[2] == "before":
            ahead = from_.seconds - now.seconds - now.resolution
            why = "it refused a certificate as not valid yet"
            ledger.differs(at, ledger.clock(ISSUER), ahead, ahead + USED_S, why, lag=True)
