"""Certificate failures that take more than one line to diagnose."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence

from meshlab.incident.detect.clocks import OFF_S, ahead, to_limit
from meshlab.incident.detect.interface import Evidence, Finding, each_burst, places, span
from meshlab.incident.detect.words import clock, day, times
from meshlab.incident.parse.timestamps import full
from meshlab.incident.store.rows import Row
from meshlab.model.states import State
from meshlab.model.units import duration


def expired(evidence: Evidence) -> Iterator[Finding]:
    """Certificates rejected as expired, checked against the clock of the node that rejects them."""
    of: dict[tuple[str, str], list[Row]] = defaultdict(list)
    for row in evidence.rows:
        if row.keys.get("way") == "after" and row.keys.get("limit") and not row.keys.get("remote"):
            of[row.component or row.actor, str(row.keys["limit"])].append(row)
    off = {row.component: by for row in evidence.of("clock") if (by := ahead(row)) and by >= OFF_S}
    for (machine, limit), rows in each_burst(of):
        text = _expired(machine or "a program", limit, rows, off.get(machine, 0.0))
        yield Finding("certificate", machine, text, *span(rows), State.DEGRADED, places(rows))


def shown(evidence: Evidence) -> Iterator[Finding]:
    """A certificate that others refuse, known only from who shows it: why, the log of the others says.

    ``remote error: tls: bad certificate`` is the alert that the other end sent (crypto/tls, alert.go).
    """
    of: dict[str, list[Row]] = defaultdict(list)
    for row in evidence.of("certificate"):
        if row.keys.get("remote"):
            of[row.component or row.actor].append(row)
    if any(row.keys.get("remote") is None for row in evidence.of("certificate")):
        return
    for machine, rows in each_burst(of):
        text = f"peers rejected the certificate of {machine} ({times(len(rows))}); their logs give the reason"
        start, end = span(rows)
        yield Finding(
            "certificate", machine, text, start, end, State.DEGRADED, places(rows), "certificate-shown"
        )


def _expired(who: str, limit: str, rows: Sequence[Row], ahead_s: float) -> str:
    """Says since when a certificate is too old, by the clock of who refuses it."""
    late, end = -max(to_limit(row) for row in rows), full(limit)
    when = f"{day(end.seconds)}, {clock(end.seconds)}" if end else limit
    text = f"a certificate expired on {when}: {who} rejected it {duration(late)} later"
    if ahead_s > late:
        text += f"; but its clock is {duration(ahead_s)} ahead, so it may still be valid"
    return text
