"""Certificate failures that take more than one line to diagnose."""

from collections.abc import Iterator

from meshlab.base.units import humanize_duration
from meshlab.incident.detect.bursts import build_finding, get_subject, group_bursts
from meshlab.incident.detect.clocks import (
    MIN_SKEW_S,
    find_certificate_rejections,
    get_clock_skew_s,
    get_seconds_to_validity_limit,
)
from meshlab.incident.detect.formatting import format_date, format_occurrences, format_time_of_day
from meshlab.incident.detect.interface import Evidence, IncidentFinding
from meshlab.incident.detect.subjects import get_failing_program
from meshlab.incident.parse.timestamps import parse_iso_timestamp


def detect_expired_certificates(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Certificates rejected as expired, checked against the clock of the node that rejects them."""
    # "remote" marks a TLS alert from the peer, and "limit" is the certificate's expiry time.
    rejections = (row for row in find_certificate_rejections(evidence, "after") if not row.keys.get("remote"))
    skew_by_machine = {
        row.component: skew_s
        for row in evidence.select("clock")
        if (skew_s := get_clock_skew_s(row)) and skew_s >= MIN_SKEW_S
    }
    for (machine, limit), rows in group_bursts(
        rejections, lambda row: (get_subject(row), str(row.keys["limit"]))
    ):
        overdue_s = -max(map(get_seconds_to_validity_limit, rows))
        expiry = parse_iso_timestamp(limit)
        expiry_text = (
            f"{format_date(expiry.seconds)}, {format_time_of_day(expiry.seconds)}" if expiry else limit
        )
        text = (
            f"a certificate expired on {expiry_text}: "
            f"{machine or 'a program'} rejected it {humanize_duration(overdue_s)} later"
        )
        if skew_by_machine.get(machine, overdue_s) > overdue_s:
            text += f"; but its clock is {humanize_duration(skew_by_machine[machine])} ahead, so it may still be valid"
        program = get_failing_program(rows[0])
        yield build_finding(
            "certificate", machine, text, rows, details={"program": program} if program else {}
        )


def detect_rejected_certificates(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect a rejected certificate from the log of the node that presents it. Only its peers log the reason.

    ``remote error: tls: bad certificate`` is the alert that the other end sent (crypto/tls, alert.go).
    """
    for machine, rows in group_bursts(
        (row for row in evidence.select("certificate") if row.keys.get("remote")), get_subject
    ):
        if all(row.keys.get("remote") for row in evidence.select_around(rows, "certificate")):
            text = f"peers rejected the certificate of {machine} ({format_occurrences(len(rows))})"
            yield build_finding("certificate-shown", machine, f"{text}; their logs give the reason", rows)
