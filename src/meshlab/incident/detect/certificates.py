"""Certificates that are refused: they expired, are another's, or are signed by somebody who is not known."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence

from meshlab.incident.detect.clocks import OFF_S, ahead, to_limit
from meshlab.incident.detect.interface import Evidence, Finding, places, span
from meshlab.incident.detect.words import clock, day, times
from meshlab.incident.parse.timestamps import full
from meshlab.incident.store.rows import Row
from meshlab.model.states import State
from meshlab.model.units import duration

_WHY = ("misnamed", "misnamed_", "untrusted", "limit", "reason")
"""Fields that say what is wrong with a certificate, the most exact first."""


def refused(evidence: Evidence) -> Iterator[Finding]:
    """A certificate that somebody refuses, and why: what helps differs (crypto/x509, verify.go).

    One that expired is made anew; one without the name that was asked for is good, and stands at the wrong place or
    lacks a name; one of an unknown authority may be good for everybody who knows it.
    """
    of: dict[tuple[str, str], list[Row]] = defaultdict(list)
    for row in evidence.rows:
        told = row.kind == "certificate" or row.keys.get("failure") == "certificate"
        if told and row.keys.get("way") != "before" and not row.keys.get("remote"):
            key = next((key for key in _WHY if row.keys.get(key)), "")
            apart = str(row.keys[key]) if key in ("limit", "reason") else key.rstrip("_")
            of[row.component or row.actor, apart].append(row)
    off = {row.component: by for row in evidence.of("clock") if (by := ahead(row)) and by >= OFF_S}
    for (machine, _), rows in sorted(of.items()):
        why = next((str(rows[0].keys[key]) for key in _WHY if rows[0].keys.get(key)), "")
        who, fault = machine or "a program", ""
        if rows[0].keys.get("way") == "after":
            text = _expired(who, why, rows, off.get(machine, 0.0))
        elif rows[0].keys.get("misnamed") or rows[0].keys.get("misnamed_"):
            text, fault = (
                f"{who} refuses a certificate that is not made for this name: {why}",
                "certificate-name",
            )
        elif rows[0].keys.get("untrusted"):
            text, fault = f"{who} does not know who signed a certificate: {why}", "certificate-authority"
        elif why:
            text = f"{who} refuses a certificate: {why}"
        else:
            text = f"{who} refuses a certificate as expired or not valid yet: the lines do not say which"
        yield Finding("certificate", machine, text, span(rows)[0], None, State.DEGRADED, places(rows), fault)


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
    for machine, rows in sorted(of.items()):
        text = f"others refuse the certificate that {machine} shows ({times(len(rows))}): their logs say why"
        start, _ = span(rows)
        yield Finding(
            "certificate", machine, text, start, None, State.DEGRADED, places(rows), "certificate-shown"
        )


def _expired(who: str, limit: str, rows: Sequence[Row], ahead_s: float) -> str:
    """Says since when a certificate is too old, by the clock of who refuses it."""
    late, end = -max(to_limit(row) for row in rows), full(limit)
    when = f"{day(end.seconds)}, {clock(end.seconds)}" if end else limit
    text = f"a certificate expired on {when}: {who} refused it {duration(late)} later"
    if ahead_s > late:
        text += f"; but its clock is {duration(ahead_s)} ahead, so it may still be valid"
    return text
