"""Derive clock offsets from x509 "not yet valid" errors, which show that the issuer's clock was ahead.

Go's crypto/x509 reports ``current time 2026-03-11T09:00:48Z is before 2026-03-11T09:10:21Z``. A certificate's
validity starts when it is issued, or a few minutes earlier.
"""

import re

from meshlab.incident.clocks.constraints.interface import ConstraintExtractor
from meshlab.incident.clocks.observations import ClockObservations, ClockReading
from meshlab.incident.clocks.records import Interval
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.timestamps import parse_iso_timestamp

MAX_CERTIFICATE_AGE_S = 900.0
"""A certificate rejected as not yet valid was usually issued within this time."""
ISSUER = "the certificate issuer"
_VALIDITY_ERROR_PATTERN = re.compile(
    r"current time (\d{4}-\d\d-\d\dT\S+) is (before|after) (\d{4}-\d\d-\d\dT[\d:]+(?:Z|[+-]\d\d:\d\d))"
)


class CertificateTimeExtractor(ConstraintExtractor):
    """Record the verifier's time and a lower bound on the issuer's time."""

    kinds = ("certificate", "clock", "refused")

    def extract(self, record: LogRecord, reading: ClockReading, observations: ClockObservations) -> None:
        match = _VALIDITY_ERROR_PATTERN.search(record.text)
        if match is None:
            return
        now = parse_iso_timestamp(match[1])
        validity_bound = parse_iso_timestamp(match[3])
        if now is None or validity_bound is None:
            return
        quoted = observations.add_quoted_time(
            observations.get_writer_clock(reading), now.seconds, reading.line
        )
        observations.add_simultaneous(quoted._replace(resolution=1.0), reading)
        if match[2] == "before":
            ahead = validity_bound.seconds - now.seconds - now.resolution
            reason = "it refused a certificate as not valid yet"
            issuer_ahead = Interval(ahead, ahead + MAX_CERTIFICATE_AGE_S)
            observations.add_difference(reading, ISSUER, issuer_ahead, reason, lag=True)
