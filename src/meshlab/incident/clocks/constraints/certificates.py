"""Derive clock offsets from x509 "not yet valid" errors, which show that the issuer's clock was ahead.

Go's crypto/x509 reports ``current time 2026-03-11T09:00:48Z is before 2026-03-11T09:10:21Z``. A certificate's
validity starts when it is issued, or a few minutes earlier.
"""

from __future__ import annotations

import re

from meshlab.incident.clocks.constraints.interface import Witness
from meshlab.incident.clocks.observations import Ledger, Moment
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.timestamps import full

USED_S = 900.0
"""A certificate rejected as not yet valid was usually issued within this time."""
ISSUER = "the certificate issuer"
_BEFORE = re.compile(
    r"current time (\d{4}-\d\d-\d\dT\S+) is (before|after) (\d{4}-\d\d-\d\dT[\d:]+(?:Z|[+-]\d\d:\d\d))"
)


class Certificates(Witness):
    """Record the verifier's time and a lower bound on the issuer's time."""

    kinds = ("certificate", "clock", "refused")

    def look(self, said: LogRecord, at: Moment, ledger: Ledger) -> None:
        match = _BEFORE.search(said.text)
        if match is None:
            return
        now = full(match[1])
        validity_bound = full(match[3])
        if now is None or validity_bound is None:
            return
        quoted = ledger.showed(ledger.own(at), now.seconds, at.line)
        ledger.same(quoted._replace(resolution=1.0), at)
        if match[2] == "before":
            ahead = validity_bound.seconds - now.seconds - now.resolution
            reason = "it refused a certificate as not valid yet"
            ledger.differs(at, ledger.clock(ISSUER), ahead, ahead + USED_S, reason, lag=True)
