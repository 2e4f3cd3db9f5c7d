"""Certificate failures that take more than one line to diagnose."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.incident.detect.bursts import bursts, finding, subject
from meshlab.incident.detect.clocks import OFF_S, ahead, rejections, to_limit
from meshlab.incident.detect.formatting import clock, day, times
from meshlab.incident.detect.interface import Evidence, Finding
from meshlab.incident.detect.subjects import failing_program
from meshlab.incident.parse.timestamps import full
from meshlab.model.units import duration


def expired(evidence: Evidence) -> Iterator[Finding]:
    """Certificates rejected as expired, checked against the clock of the node that rejects them."""
    rejected = (row for row in rejections(evidence, "after") if not row.keys.get("remote"))
    skew_by_machine = {
        row.component: skew_s for row in evidence.of("clock") if (skew_s := ahead(row)) and skew_s >= OFF_S
    }
    for (machine, limit), rows in bursts(rejected, lambda row: (subject(row), str(row.keys["limit"]))):
        overdue_s = -max(map(to_limit, rows))
        expiry = full(limit)
        expiry_text = f"{day(expiry.seconds)}, {clock(expiry.seconds)}" if expiry else limit
        text = (
            f"a certificate expired on {expiry_text}: "
            f"{machine or 'a program'} rejected it {duration(overdue_s)} later"
        )
        if skew_by_machine.get(machine, overdue_s) > overdue_s:
            text += f"; but its clock is {duration(skew_by_machine[machine])} ahead, so it may still be valid"
        program = failing_program(rows[0])
        yield finding("certificate", machine, text, rows, details={"program": program} if program else {})


def shown(evidence: Evidence) -> Iterator[Finding]:
    """Detect a rejected certificate from the log of the node that presents it. Only its peers log the reason.

    ``remote error: tls: bad certificate`` is the alert that the other end sent (crypto/tls, alert.go).
    """
    for machine, rows in bursts(
        (row for row in evidence.of("certificate") if row.keys.get("remote")), subject
    ):
        if all(row.keys.get("remote") for row in evidence.around(rows, "certificate")):
            text = f"peers rejected the certificate of {machine} ({times(len(rows))})"
            yield finding("certificate-shown", machine, f"{text}; their logs give the reason", rows)
