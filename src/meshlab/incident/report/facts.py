"""The input of the report builder, in the same form for imported logs and for a recording."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from meshlab.base.reporting.blocks import Section, Statement
from meshlab.incident.parse.shifts import Shift
from meshlab.incident.report.actions import Action
from meshlab.incident.report.from_logs.content import Quote
from meshlab.incident.summary.causes import Ranking, RejectedCause
from meshlab.incident.summary.evidence import Replica
from meshlab.incident.summary.written import Written
from meshlab.model import State

if TYPE_CHECKING:
    from meshlab.incident.impact.assessment import IncidentImpact
    from meshlab.incident.record import Incident
    from meshlab.incident.report.comparison import Comparison
    from meshlab.incident.report.from_logs.timeline_rows import TimelineRow
    from meshlab.incident.report.team_clock import TeamClock


STATED = "Stated"
"""The label of the start and the end of a stated fault."""
WRITTEN = "Team"
"""The label of the operator's entries."""
IMPACT, RECOVERY = "Impact", "Recovery"
"""The labels of the start and the end of a service's failures."""
GAP = "Gap"
"""The label of the last evidence of failures whose end is unknown."""
REPLICA = "Replica"
"""The label of a change in the state of a chain replica, which its users need not notice."""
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
    headline
        What users saw, for how long, and why.
    has_confirmed_cause, conclusion
        Whether a person confirmed the cause, and otherwise the stated faults or the analysis's own answer.
    status
        Whether the incident is over, and the caveats that a reader must not miss.
    assessment, impact
        The effect on each service, the most serious first, as data and in words.
    impact_start, impact_end
        When users were first affected, and when the incident was over; None if the evidence does not show it.
    onset
        The time of the first symptom, on the axis of `milestones`.
    earliest
        The start of a recording or of the stated period. Nothing links an earlier event to the incident.
    milestones
        The symptoms and recoveries. The builder adds changes, alerts and the operator's evidence.
    clock
        The team's time, for the two pages.
    cause_notes
        What followed from the first cause, and what it does not explain.
    unexplained
        The decisive lines if the cause is unknown.
    details
        The sections about the counterfactuals, the replay and the evidence.
    simulations
        The description of each simulation, by its citation.
    trigger
        The change that most likely set off the first cause.
    comparison, timeline_rows, worst_states, shifts, replicas
        The data of the figures.
    """

    incident: Incident
    name: str
    subtitle: str
    ranking: Ranking
    rejected: tuple[RejectedCause, ...]
    written: Written
    headline: str
    is_stated: bool
    has_confirmed_cause: bool
    conclusion: str
    status: tuple[Statement, ...]
    assessment: IncidentImpact
    impact: tuple[Statement, ...]
    impact_start: Milestone | None
    impact_end: Milestone | None
    onset: float | None
    earliest: float
    milestones: tuple[Milestone, ...]
    clock: TeamClock
    cause_notes: tuple[Statement, ...]
    unexplained: tuple[Quote, ...]
    actions: tuple[Action, ...]
    details: tuple[Section, ...]
    simulations: Mapping[str, str]
    comparison: Comparison | None = None
    timeline_rows: tuple[TimelineRow, ...] = ()
    worst_states: Mapping[str, State] = field(default_factory=dict)
    trigger: Statement | None = None
    shifts: tuple[Shift, ...] = ()
    replicas: tuple[Replica, ...] = ()
