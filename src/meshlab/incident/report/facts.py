"""The input of the report builder, in the same form for imported logs and for a recording."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple

from meshlab.base.reporting.blocks import Section, Statement
from meshlab.incident.report.replay_check import ReplayCheck

if TYPE_CHECKING:
    from meshlab.incident.impact.assessment import IncidentImpact
    from meshlab.incident.parse.shifts import Shift
    from meshlab.incident.record import Incident
    from meshlab.incident.report.actions import Action
    from meshlab.incident.report.comparison import Comparison
    from meshlab.incident.report.counterfactuals import Counterfactual
    from meshlab.incident.report.from_logs.lanes import Lane
    from meshlab.incident.report.team_clock import TeamClock
    from meshlab.incident.store.rows import EvidenceRow
    from meshlab.model import State, Timeline


STATED = "Stated"
"""The label of the start and the end of a stated fault."""
WRITTEN = "Team"
"""The label of the operator's entries."""
DETECTION, RESPONSE = "Detection", "Response"
"""The labels of an alert, and of its acknowledgement."""


class Milestone(NamedTuple):
    """An entry of the timeline. `time` is in Unix seconds, or from the start of an undated recording.

    It happened between `earlier_s` before and `later_s` after that time. `stored_text` is its wording in saved edits,
    if that differs.
    """

    time: float
    label: str
    text: str
    evidence: tuple[str, ...] = ()
    earlier_s: float = 0.0
    later_s: float = 0.0
    stored_text: str = ""

    @property
    def key(self) -> str:
        """The text by which saved edits refer to it."""
        return self.stored_text or self.text


@dataclass(frozen=True)
class ReportFacts:
    """The content of a report, before it is laid out.

    Attributes
    ----------
    incident
        The evidence, with only the findings that the report covers.
    ranking
        The causes as JSON, with the operator's edits applied.
    conclusion
        The analysis's own answer. A confirmed cause replaces it.
    outcome
        What users saw, as a clause.
    status
        Whether the incident is over, and the caveats that a reader must not miss.
    assessment, impact
        The effect on each service, the most serious first, as data and in words.
    impact_start, impact_end
        When users were first affected, and when the incident was over; None if the evidence does not show it.
    onset
        The time of the first symptom, on the axis of `milestones`.
    milestones
        The symptoms and recoveries. The builder adds changes, alerts and the operator's evidence.
    clock, format_time
        The team's time for the two pages, and UTC for the appendix.
    cause_notes
        What followed from the first cause, and what it does not explain.
    counterfactuals
        None if the cause was not simulated. `counterfactual_notes` describe how they were.
    details
        The sections about the replay and the evidence.
    log_rows
        The classified log records of the period.
    simulations
        The description of each simulation, by its citation.
    trigger
        The change that most likely set off the first cause.
    comparison, lanes, worst_states, shifts, replicas
        The data of the figures.
    """

    incident: Incident
    name: str
    subtitle: str
    ranking: Mapping[str, Any]
    outcome: str
    conclusion: Statement
    status: tuple[Statement, ...]
    assessment: IncidentImpact
    impact: tuple[Statement, ...]
    impact_start: Milestone | None
    impact_end: Milestone | None
    onset: float | None
    milestones: tuple[Milestone, ...]
    clock: TeamClock
    format_time: Callable[[float], str]
    cause_notes: tuple[Statement, ...]
    replay_check: ReplayCheck
    actions: tuple[Action, ...]
    counterfactuals: tuple[Counterfactual, ...] | None
    counterfactual_notes: str
    lessons: tuple[Statement, ...]
    details: tuple[Section, ...]
    log_rows: tuple[EvidenceRow, ...]
    simulations: Mapping[str, str]
    comparison: Comparison | None = None
    lanes: tuple[Lane, ...] = ()
    worst_states: Mapping[str, State] = field(default_factory=dict)
    trigger: Statement | None = None
    shifts: tuple[Shift, ...] = ()
    replicas: tuple[Mapping[str, Any], ...] = ()

    @property
    def compared(self) -> tuple[Timeline, Timeline] | None:
        """The observed and the predicted states; None if the cause was not simulated."""
        return (self.comparison.observed, self.comparison.predicted) if self.comparison else None

    @property
    def written(self) -> Mapping[str, Any]:
        """The operator's details and timeline edits; empty if there are none."""
        return self.ranking.get("written") or {}
