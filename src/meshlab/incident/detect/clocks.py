"""Clocks that differ, were set, or make a good certificate look too new."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.incident.clocks.constraints.measured import seconds
from meshlab.incident.detect.bursts import bursts, finding
from meshlab.incident.detect.formatting import clock, times
from meshlab.incident.detect.interface import Evidence, Finding, distinct, moment, places
from meshlab.incident.parse.timestamps import DAY_S, full
from meshlab.incident.store.rows import Row
from meshlab.model.units import duration

HARMS_S = 30.0
"""Leases and certificates bear less than this."""
OFF_S = 1.0
"""A clock that is off by less troubles nothing: etcd warns from a second on, certificates go by the second."""
YEAR_S = 365 * DAY_S


def too_new(evidence: Evidence) -> Iterator[Finding]:
    """A certificate that is refused as not valid yet: the clock of who refuses it is behind that of who made it.

    Go says ``has expired or is not yet valid`` of both, and which it is only in the times behind it (crypto/x509). It
    passes by itself when the clock that is behind has reached the first second of the certificate.
    """
    for limit, rows in bursts(rejections(evidence, "before"), lambda row: str(row.keys["limit"])):
        machine = rows[0].component
        mine = distinct(row for row in rows if row.component == machine)
        behind = max(to_limit(row) for row in mine)
        valid = full(limit)
        if valid is None or behind <= 0:
            continue
        own = full(str(mine[0].keys["now"]))
        start = moment(mine[0])
        text = (
            f"the clock of {machine} is at least {duration(behind)} behind that of a certificate's issuer: "
        )
        if behind > YEAR_S:
            text = f"the clock of {machine} was not set: "
        text += f"it rejected the certificate {times(len(mine))} as not valid before {clock(valid.seconds)}"
        text += f", when its own clock read {clock(own.seconds)}" if own and behind < DAY_S else ""
        text += "; the error clears at that time"
        end = (start[0] + behind, start[1] + behind) if behind < DAY_S and mine[0].dated else None
        yield finding("not-yet-valid", machine, text, rows, *mine, end=end)


def off(evidence: Evidence) -> Iterator[Finding]:
    """Clocks that were held against another one and are off by a second or more."""

    def clocks(row: Row) -> tuple[str, str]:
        peer = row.keys.get("peer")
        server = row.keys.get("server") or "the time server's"
        return row.component, f"that of {evidence.name(peer)}" if peer else str(server)

    skewed = (row for row in evidence.of("clock") if abs(ahead(row)) >= OFF_S)
    for (machine, than), rows in bursts(skewed, clocks):
        worst = max(rows, key=lambda row: abs(ahead(row)))
        way = "ahead of" if ahead(worst) > 0 else "behind"
        text = f"the clock of {machine} is {duration(abs(ahead(worst)))} {way} {than}"
        fault = "clock-skew" if abs(ahead(worst)) >= HARMS_S else "small-skew"
        yield finding(fault, machine, text, rows, worst, end=rows.open_end)


def was_set(evidence: Evidence) -> Iterator[Finding]:
    """Clocks that were set by a second or more: what was stamped before and after does not fit together."""
    for row in distinct(evidence.of("clock-step")):
        by = next((by for name in ("step", "offset") if (by := seconds(row.keys.get(name)))), 0.0)
        if abs(by) >= OFF_S:
            text = f"the clock of {row.component} was set {'forward' if by > 0 else 'back'} by {duration(abs(by))}"
            yield Finding("clock-step", row.component, text, moment(row), moment(row), None, places([row]))
        elif way := str(row.keys.get("way") or ""):
            text = f"the clock of {row.component} jumped {way.lower()} by an unknown amount"
            yield Finding("clock-step", row.component, text, moment(row), moment(row), None, places([row]))


def rejections(evidence: Evidence, way: str) -> list[Row]:
    """Return the rejections of a certificate because the time is ``before`` or ``after`` its validity."""
    return [row for row in evidence.rows if row.keys.get("way") == way and row.keys.get("limit")]


def to_limit(row: Row) -> float:
    """Gives the seconds from the clock of who refused a certificate to the end of its time that it met."""
    now = full(str(row.keys.get("now")))
    limit = full(str(row.keys.get("limit")))
    return limit.seconds - now.seconds if now and limit else 0.0


def ahead(row: Row) -> float:
    """Gives by how much a clock was ahead of the one that it was held against."""
    for name in ("difference", "off", "clock-drift"):
        if (by := seconds(row.keys.get(name))) is not None:
            return by
    missing = seconds(row.keys.get("offset")) or 0.0
    return missing if row.keys.get("way") == "fast" else -missing
