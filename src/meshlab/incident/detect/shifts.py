"""Report the series that left their baseline, with one finding for each component and period."""

import math
from collections.abc import Iterable, Iterator, Sequence

from meshlab.incident.detect.bursts import build_finding, group_by, group_overlapping
from meshlab.incident.detect.formatting import format_time_suffix
from meshlab.incident.detect.interface import Evidence, IncidentFinding, get_time_span
from meshlab.incident.parse.shifts import Shift
from meshlab.incident.store.rows import EvidenceRow

MAX_SERIES = 3
"""The series that one finding keeps as evidence."""
FAULT_BY_QUANTITY = {
    "cpu-limit": "throttled",
    "resource": "resource-use-grows",
    "quality": "service-degrades",
    "progress": "progress-stops",
    "activity": "activity-changes",
}
_WEIGHTS = {"cpu-limit": 4.0, "resource": 2.0, "progress": 0.3, "activity": 0.1}
"""Resource use is a component's own. Its latency can come from its servers, and its activity from its clients."""


def detect_shifts(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect Prometheus series that left their baseline."""
    rows = (row for row in evidence.select("sample") if "shift" in row.keys)
    return group_shifts(row for row in rows if row.dated)


def group_shifts(rows: Iterable[EvidenceRow]) -> Iterator[IncidentFinding]:
    """Yield a finding for the concurrent shifts of each component. The strongest one names and dates it."""
    for own_rows in group_by(rows, lambda row: (row.component, row.keys.get("namespace"))).values():
        for group in group_overlapping(own_rows, lambda row: (row.time, row.end_time)):
            lead = max(group, key=_measure_row)
            fault = FAULT_BY_QUANTITY.get(lead.keys["shift"]["quantity"], "service-degrades")
            yield _build_shift_finding(fault, lead.component, group)


def _build_shift_finding(fault: str, component: str, rows: Sequence[EvidenceRow]) -> IncidentFinding:
    """Return a finding whose text gives the strongest series, its values before and after, and the time."""
    rows = sorted(rows, key=_measure_row, reverse=True)[:MAX_SERIES]
    lead = rows[0]
    text = f"{lead.text}{format_time_suffix(lead, 'starting at')}"
    if replacement := lead.keys.get("replacement"):
        text += f"; it now logs: {replacement}"
    start, end = get_time_span([lead])
    shifts = tuple({**row.keys["shift"], "place": row.evidence} for row in rows)
    details = {key: lead.keys[key] for key in ("pod", "namespace") if lead.keys.get(key)}
    return build_finding(fault, component, text, rows, start=start, end=end, shifts=shifts, details=details)


def measure_finding(finding: IncidentFinding) -> float:
    """Return the strength of a finding's shifts. They are correlated, so each further one counts less."""
    return sum(_measure_shift(shift) * 0.25**rank for rank, shift in enumerate(finding.shifts))


def _measure_shift(shift: Shift) -> float:
    """Return an ordinal score of how strongly a shift points to its own component."""
    return _WEIGHTS.get(shift["quantity"], 1.0) * math.log(shift["ratio"])


def _measure_row(row: EvidenceRow) -> float:
    return _measure_shift(row.keys["shift"])
