"""Detect clock skew, clock steps and rejected certificates, whose validity depends on the clocks."""

from collections.abc import Iterator

from meshlab.base.units import humanize_duration
from meshlab.incident.clocks.constraints.measured_offsets import parse_seconds
from meshlab.incident.detect.bursts import build_finding, get_subject, group_bursts
from meshlab.incident.detect.formatting import format_date, format_occurrences, format_time_of_day
from meshlab.incident.detect.interface import (
    Evidence,
    IncidentFinding,
    cite_rows,
    deduplicate_rows,
    get_time_bounds,
)
from meshlab.incident.detect.subjects import get_failing_program
from meshlab.incident.parse.timestamps import DAY_S, parse_iso_timestamp
from meshlab.incident.store.rows import EvidenceRow

HARMFUL_SKEW_S = 30.0
"""Leases and certificates tolerate skew below this."""
MIN_SKEW_S = 1.0
"""Smaller skew is ignored: etcd warns from 1 s, and certificate validity has a resolution of 1 s."""
YEAR_S = 365 * DAY_S


def detect_not_yet_valid_certificates(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect certificates that are rejected because the verifier's clock is behind the issuer's.

    Go logs ``has expired or is not yet valid`` in both cases, and only the timestamps that follow distinguish
    them (crypto/x509). The error clears when the slow clock reaches the start of the validity period.
    """
    for limit, rows in group_bursts(
        _find_certificate_rejections(evidence, "before"), lambda row: str(row.keys["limit"])
    ):
        machine = rows[0].component
        machine_rows = deduplicate_rows(row for row in rows if row.component == machine)
        behind_s = max(_get_seconds_to_validity_limit(row) for row in machine_rows)
        not_before = parse_iso_timestamp(limit)
        if not_before is None or behind_s <= 0:
            continue
        local_time = parse_iso_timestamp(str(machine_rows[0].keys["now"]))
        start = get_time_bounds(machine_rows[0])
        behind = f"is at least {humanize_duration(behind_s)} behind that of a certificate's issuer"
        text = f"the clock of {machine} {'was not set' if behind_s > YEAR_S else behind}"
        text += f": it rejected the certificate {format_occurrences(len(machine_rows))}"
        text += f" as not valid before {format_time_of_day(not_before.seconds)}"
        if local_time and behind_s < DAY_S:
            text += f", when its own clock read {format_time_of_day(local_time.seconds)}"
        text += "; the error clears at that time"
        end = (
            (start[0] + behind_s, start[1] + behind_s) if behind_s < DAY_S and machine_rows[0].dated else None
        )
        yield build_finding("not-yet-valid", machine, text, rows, *machine_rows, end=end)


def detect_clock_skew(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect clocks that differ from a peer or a time server by at least `MIN_SKEW_S`."""

    def get_compared_clocks(row: EvidenceRow) -> tuple[str, str]:
        peer = row.keys.get("peer")
        server = row.keys.get("server") or "the time server's"
        return row.component, f"that of {evidence.resolve_name(peer)}" if peer else str(server)

    skewed = (row for row in evidence.select("clock") if abs(_get_clock_skew_s(row)) >= MIN_SKEW_S)
    for (machine, reference), rows in group_bursts(skewed, get_compared_clocks):
        worst = max(rows, key=lambda row: abs(_get_clock_skew_s(row)))
        direction = "ahead of" if _get_clock_skew_s(worst) > 0 else "behind"
        text = f"the clock of {machine} is {humanize_duration(abs(_get_clock_skew_s(worst)))} {direction} {reference}"
        fault = "clock-skew" if abs(_get_clock_skew_s(worst)) >= HARMFUL_SKEW_S else "small-skew"
        yield build_finding(fault, machine, text, rows, worst, end=rows.open_end)


def detect_clock_steps(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect clock steps of at least `MIN_SKEW_S`. Timestamps before and after a step are not comparable."""
    for row in deduplicate_rows(evidence.select("clock-step")):
        step_s = parse_seconds(row.keys.get("step")) or parse_seconds(row.keys.get("offset")) or 0.0
        if abs(step_s) >= MIN_SKEW_S:
            direction = "forward" if step_s > 0 else "back"
            text = f"the clock of {row.component} was set {direction} by {humanize_duration(abs(step_s))}"
        elif direction := str(row.keys.get("way") or ""):
            text = f"the clock of {row.component} jumped {direction.lower()} by an unknown amount"
        else:
            continue
        time = get_time_bounds(row)
        yield IncidentFinding("clock-step", row.component, text, time, time, None, cite_rows([row]))


def _find_certificate_rejections(evidence: Evidence, direction: str) -> list[EvidenceRow]:
    """Return the rejections of a certificate because the time is ``before`` or ``after`` its validity."""
    return [row for row in evidence.rows if row.keys.get("way") == direction and row.keys.get("limit")]


def _get_seconds_to_validity_limit(row: EvidenceRow) -> float:
    """Return the violated validity limit of a certificate minus the verifier's time, or 0 if either is unknown."""
    now = parse_iso_timestamp(str(row.keys.get("now")))
    limit = parse_iso_timestamp(str(row.keys.get("limit")))
    return limit.seconds - now.seconds if now and limit else 0.0


def _get_clock_skew_s(row: EvidenceRow) -> float:
    """Return how far a clock is ahead of its reference. The result is negative if it is behind."""
    for name in ("difference", "off", "clock-drift"):
        if (skew_s := parse_seconds(row.keys.get(name))) is not None:
            return skew_s
    offset_s = parse_seconds(row.keys.get("offset")) or 0.0
    # An NTP offset is positive for a clock that is behind, unless the line calls the clock "fast".
    return offset_s if row.keys.get("way") == "fast" else -offset_s


def detect_expired_certificates(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Certificates rejected as expired, checked against the clock of the node that rejects them."""
    # "remote" marks a TLS alert from the peer, and "limit" is the certificate's expiry time.
    rejections = (
        row for row in _find_certificate_rejections(evidence, "after") if not row.keys.get("remote")
    )
    skew_by_machine = {
        row.component: skew_s
        for row in evidence.select("clock")
        if (skew_s := _get_clock_skew_s(row)) and skew_s >= MIN_SKEW_S
    }
    for (machine, limit), rows in group_bursts(
        rejections, lambda row: (get_subject(row), str(row.keys["limit"]))
    ):
        overdue_s = -max(map(_get_seconds_to_validity_limit, rows))
        expiry = parse_iso_timestamp(limit)
        expiry_text = (
            f"{format_date(expiry.seconds)}, {format_time_of_day(expiry.seconds)}" if expiry else limit
        )
        text = f"a certificate expired on {expiry_text}"
        text += f": {machine or 'a program'} rejected it {humanize_duration(overdue_s)} later"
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
    for machine, rows in group_bursts(evidence.select("certificate", having="remote"), get_subject):
        if all(row.keys.get("remote") for row in evidence.select_around(rows, "certificate")):
            text = f"peers rejected the certificate of {machine} ({format_occurrences(len(rows))})"
            yield build_finding("certificate-shown", machine, f"{text}; their logs give the reason", rows)
