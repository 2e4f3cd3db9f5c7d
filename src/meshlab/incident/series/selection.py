"""Select the shifts that are worth showing: the strongest of each period, unless a logged fault explains them."""

from collections.abc import Iterator, Sequence

from meshlab.incident.catalogue.interface import BURST_GAP_S
from meshlab.incident.detect.bursts import NORMAL_RESTART_S, group_overlapping
from meshlab.incident.detect.interface import IncidentFinding, get_fault_definition
from meshlab.incident.detect.shifts import group_shifts, measure_finding
from meshlab.incident.graph.logs import LogIndex
from meshlab.incident.series.messages import find_log_shifts
from meshlab.incident.store.templates import LogTemplate

MAX_CONCURRENT = 5
_INDIRECT_QUANTITIES = ("progress", "activity")
"""These change as a side effect of most faults."""


def select_shifts(
    findings: Sequence[IncidentFinding],
    templates: Sequence[LogTemplate],
    logs: LogIndex,
    captured_at: float,
    within: tuple[float, float],
) -> Iterator[IncidentFinding]:
    """Yield the findings with the shifts of logs added, and without the shifts that something else explains."""
    named = [finding for finding in findings if not finding.shifts]
    yield from named
    rows = find_log_shifts(templates, logs, captured_at)
    from_logs = group_shifts(row for row in rows if row.time <= within[1] and row.end_time >= within[0])
    faults = [one for one in named if (fault := get_fault_definition(one)) and fault.role != "symptom"]
    shifted = [finding for finding in findings if finding.shifts]
    shifted += [finding for finding in from_logs if not _is_named_in_its_log(finding, faults)]
    shifted = [finding for finding in shifted if not _is_side_effect(finding, faults)]
    for concurrent in group_overlapping(shifted, _get_onset_period):
        lead, *others = sorted(concurrent, key=measure_finding, reverse=True)
        yield from [lead, *(other for other in others if _is_independent(other, lead))][:MAX_CONCURRENT]


def _get_end(finding: IncidentFinding) -> float:
    return (finding.end or finding.last)[1]


def _get_onset_period(finding: IncidentFinding) -> tuple[float, float]:
    return finding.start[0], min(_get_end(finding), finding.start[0] + BURST_GAP_S)


def _coincides(finding: IncidentFinding, fault: IncidentFinding) -> bool:
    return fault.start[0] - BURST_GAP_S <= finding.start[0] <= _get_end(fault) + NORMAL_RESTART_S


def _is_named_in_its_log(finding: IncidentFinding, faults: Sequence[IncidentFinding]) -> bool:
    prefix = finding.proof[0].rpartition(":")[0] + ":"
    return any(
        place.startswith(prefix) for fault in faults if _coincides(finding, fault) for place in fault.proof
    )


def _is_side_effect(finding: IncidentFinding, faults: Sequence[IncidentFinding]) -> bool:
    return finding.shifts[0]["quantity"] in _INDIRECT_QUANTITIES and any(
        abs(finding.start[0] - fault.start[0]) <= BURST_GAP_S and _coincides(finding, fault)
        for fault in faults
    )


def _is_independent(finding: IncidentFinding, lead: IncidentFinding) -> bool:
    """Return whether a weaker finding is more than a side effect of the strongest, or its aftermath."""
    shift, strongest = finding.shifts[0], lead.shifts[0]
    if shift["quantity"] in _INDIRECT_QUANTITIES and shift["quantity"] != strongest["quantity"]:
        return False
    outlasts = shift["ongoing"] and not strongest["ongoing"]
    return not outlasts or _get_end(finding) - _get_end(lead) > NORMAL_RESTART_S
