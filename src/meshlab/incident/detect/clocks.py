"""Detect clock skew, clock steps and certificates that are rejected as not yet valid."""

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
"""Leases and certificates tolerate skew below this."""
OFF_S = 1.0
"""Smaller skew is ignored: etcd warns from 1 s, and certificate validity has a resolution of 1 s."""
YEAR_S = 365 * DAY_S


def too_new(evidence: Evidence) -> Iterator[Finding]:
    """Detect certificates that are rejected because the verifier's clock is behind the issuer's.

    Go logs ``has expired or is not yet valid`` in both cases, and only the timestamps that follow distinguish
    them (crypto/x509). The error clears when the slow clock reaches the start of the validity period.
    """
    for limit, rows in bursts(rejections(evidence, "before"), lambda row: str(row.keys["limit"])):
        machine = rows[0].component
        machine_rows = distinct(row for row in rows if row.component == machine)
        behind_s = max(to_limit(row) for row in machine_rows)
        not_before = full(limit)
        if not_before is None or behind_s <= 0:
            continue
        local_time = full(str(machine_rows[0].keys["now"]))
        start = moment(machine_rows[0])
        text = (
            f"the clock of {machine} is at least {duration(behind_s)} behind that of a certificate's issuer: "
        )
        if behind_s > YEAR_S:
            text = f"the clock of {machine} was not set: "
        text += (
            f"it rejected the certificate {times(len(machine_rows))} "
            f"as not valid before {clock(not_before.seconds)}"
        )
        text += (
            f", when its own clock read {clock(local_time.seconds)}"
            if local_time and behind_s < DAY_S
            else ""
        )
        text += "; the error clears at that time"
        end = (
            (start[0] + behind_s, start[1] + behind_s) if behind_s < DAY_S and machine_rows[0].dated else None
        )
        yield finding("not-yet-valid", machine, text, rows, *machine_rows, end=end)


def off(evidence: Evidence) -> Iterator[Finding]:
    """Detect clocks that differ from a peer or a time server by at least `MIN_SKEW_S`."""

    def get_compared_clocks(row: Row) -> tuple[str, str]:
        peer = row.keys.get("peer")
        server = row.keys.get("server") or "the time server's"
        return row.component, f"that of {evidence.name(peer)}" if peer else str(server)

    skewed = (row for row in evidence.of("clock") if abs(ahead(row)) >= OFF_S)
    for (machine, reference), rows in bursts(skewed, get_compared_clocks):
        worst = max(rows, key=lambda row: abs(ahead(row)))
        direction = "ahead of" if ahead(worst) > 0 else "behind"
        text = f"the clock of {machine} is {duration(abs(ahead(worst)))} {direction} {reference}"
        fault = "clock-skew" if abs(ahead(worst)) >= HARMS_S else "small-skew"
        yield finding(fault, machine, text, rows, worst, end=rows.open_end)


def was_set(evidence: Evidence) -> Iterator[Finding]:
    """Detect clock steps of at least `MIN_SKEW_S`. Timestamps before and after a step are not comparable."""
    for row in distinct(evidence.of("clock-step")):
        step_s = seconds(row.keys.get("step")) or seconds(row.keys.get("offset")) or 0.0
        if abs(step_s) >= OFF_S:
            text = (
                f"the clock of {row.component} was set "
                f"{'forward' if step_s > 0 else 'back'} by {duration(abs(step_s))}"
            )
            yield Finding("clock-step", row.component, text, moment(row), moment(row), None, places([row]))
        elif direction := str(row.keys.get("way") or ""):
            text = f"the clock of {row.component} jumped {direction.lower()} by an unknown amount"
            yield Finding("clock-step", row.component, text, moment(row), moment(row), None, places([row]))


def rejections(evidence: Evidence, way: str) -> list[Row]:
    """Return the rejections of a certificate because the time is ``before`` or ``after`` its validity."""
    return [row for row in evidence.rows if row.keys.get("way") == way and row.keys.get("limit")]


def to_limit(row: Row) -> float:
    """Return the violated validity limit of a certificate minus the verifier's time, or 0 if either is unknown."""
    now = full(str(row.keys.get("now")))
    limit = full(str(row.keys.get("limit")))
    return limit.seconds - now.seconds if now and limit else 0.0


def ahead(row: Row) -> float:
    """Return how far a clock is ahead of its reference. The result is negative if it is behind."""
    for name in ("difference", "off", "clock-drift"):
        if (skew_s := seconds(row.keys.get(name))) is not None:
            return skew_s
    offset_s = seconds(row.keys.get("offset")) or 0.0
    return offset_s if row.keys.get("way") == "fast" else -offset_s
