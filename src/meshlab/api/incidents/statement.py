"""The statement of an incident as the Python API shows it, and the proposal for a first one.

A "statement" is the operator's own account of an incident: its period, its faults and notes. `EpisodeEdits` stores it.
A `Summary` is the JSON document of the automatic diagnosis. Times are Unix seconds; `seconds` parses ISO 8601 text.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from html import escape
from pathlib import Path
from typing import Any

from meshlab.api.incidents.inputs import PathArgument
from meshlab.api.incidents.outputs import check_output_file, write_output_file
from meshlab.incident.edits.model import EpisodeEdits
from meshlab.incident.edits.statement import dump_statement
from meshlab.incident.episodes.scope import seconds
from meshlab.incident.rank.stated import locate_pods, state_fault
from meshlab.incident.report.from_logs.replicas import list_outages
from meshlab.incident.summary.records import Summary
from meshlab.model import MeshlabError, Topology
from meshlab.model.chains.states import ReplicaState
from meshlab.simulate.scenario.scenario import Fault

MIN_ROUNDED_PERIOD_S = 900
"""A proposed period of at least this length is extended to whole minutes."""
_PROPOSAL_NOTE = "# Proposed from the evidence, and not confirmed. Correct the period and the faults.\n"


class IncidentStatement:
    """The period, faults and notes of an incident. Returned by `Incident.statement`; it displays as its file.

    `is_proposed` means that meshlab derived the period or the faults from the evidence.
    """

    def __init__(self, edits: EpisodeEdits, *, is_proposed: bool) -> None:
        self._edits = edits
        self.is_proposed = is_proposed

    @property
    def period(self) -> tuple[str, str]:
        """The start and the end, for `Incident.with_period`."""
        return str(self._edits.start), str(self._edits.end)

    @property
    def faults(self) -> list[dict[str, Any]]:
        """The faults, for `Incident.with_faults`."""
        return [dict(fault) for fault in self._edits.faults]

    def save(self, path: PathArgument) -> Path:
        """Write a ``.yaml`` file for `Incident.with_statement` or `load_incident`, and return its path."""
        return write_output_file(check_output_file(path, ".yaml", ".yml"), repr(self))

    def __repr__(self) -> str:
        return (_PROPOSAL_NOTE if self.is_proposed else "") + dump_statement(self._edits)

    def _repr_html_(self) -> str:
        return f'<pre style="white-space: pre-wrap">{escape(repr(self))}</pre>'


def propose_statement(
    current: EpisodeEdits, period: tuple[float, float] | None, faults: Sequence[dict[str, Any]]
) -> EpisodeEdits:
    """Return the edits with proposed faults, and with a period that includes them unless one was stated.

    Raises
    ------
    MeshlabError
        The evidence has no dates.
    """
    if current.is_stated:
        return replace(
            current, faults=tuple(fault for fault in faults if seconds(fault["at"]) < seconds(current.end))
        )
    if period is None:
        raise MeshlabError(
            "no period can be proposed, because the evidence has no dates; state it with with_period()"
        )
    evidence_start, evidence_end = period
    fault_starts = [seconds(fault["at"]) for fault in faults]
    start = math.floor(min([evidence_start, *fault_starts]))
    end = math.ceil(max([evidence_end, *(at + 1 for at in fault_starts)]))
    if end - start >= MIN_ROUNDED_PERIOD_S:
        start, end = 60 * math.floor(start / 60), 60 * math.ceil(end / 60)
    first, last = (datetime.fromtimestamp(time, UTC).isoformat() for time in (start, max(end, start + 1)))
    return replace(current, start=first, end=last, faults=tuple(faults))


def propose_uplink_faults(
    summary: Summary, topology: Topology, period: tuple[float, float]
) -> Iterator[dict[str, Any]]:
    """Yield a failure of a site's uplinks for each time in a period that meshlab's alert reports it cut off."""
    sites = {getattr(component, "site", "") for component in topology if component.kind == "uplink"}
    period_start, period_end = period
    for finding in summary.findings:
        alert = finding.details.get("monitoring")
        if alert == "MeshlabSiteCutOff" and finding.component in sites:
            start, end = seconds(finding.began), seconds(finding.ended) or math.inf
            if start <= period_end and period_start <= end:
                yield state_fault(Fault.fail(f"{finding.component}-uplink", 0.0, end - start), start)


def propose_replica_faults(summary: Summary, topology: Topology) -> Iterator[dict[str, Any]]:
    """Yield a failure of each replica that was out, until it began to catch up."""
    pods = locate_pods(topology, summary)
    for outage in sorted(list_outages(summary), key=lambda outage: outage.states[0].start):
        failed = [interval for interval in outage.states if interval.state is not ReplicaState.CATCHING_UP]
        if not failed:
            continue
        first, last = failed[0], failed[-1]
        if first.is_dated and first.replica in pods and last.end > first.start:
            has_ended = outage.recovery or last is not outage.states[-1]
            duration_s = max(round(last.end - first.start), 1) if has_ended else math.inf
            yield state_fault(Fault.fail(first.replica, 0.0, duration_s), first.start)
