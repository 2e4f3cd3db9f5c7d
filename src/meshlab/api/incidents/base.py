"""The state behind an `Incident`: its evidence, its edits, and the simulations that are run on first use.

The evidence is saved logs, or a "recording" that also has health probes. Rules rank its causes. A "statement" is the
operator's own account of the period and the faults, and replaces that ranking.
`Corrections` provides the methods that return edited copies.
"""

from __future__ import annotations

import shutil
import weakref
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack
from functools import cached_property
from pathlib import Path
from tempfile import mkdtemp
from typing import TYPE_CHECKING, Any, Self

from meshlab.api.incidents import frames
from meshlab.api.incidents.corrections import Corrections
from meshlab.api.incidents.logs import LogTable
from meshlab.api.result import Result
from meshlab.incident import record
from meshlab.incident.edits.applying import apply_edits
from meshlab.incident.edits.editing import EpisodeEditor
from meshlab.incident.edits.model import Edits, EpisodeEdits
from meshlab.incident.edits.storage import EditsRead
from meshlab.incident.loading import open_incident
from meshlab.incident.record import get_applied_zones
from meshlab.incident.report.from_logs.user_impact import apply_stated_impact
from meshlab.incident.summary.causes import Ranking
from meshlab.incident.summary.records import Summary
from meshlab.views.progress_bar import NotebookProgressBar

if TYPE_CHECKING:
    from meshlab.incident.report.counterfactuals import Counterfactual
    from meshlab.incident.report.document import Report
    from meshlab.incident.report.episode.replay import CauseSimulation, NotSimulated
    from meshlab.incident.report.timeline import IncidentTimeline


class AnalysedIncident(Corrections, Result):
    """Ranks and replays the stored evidence once, and shares that work with edited copies; see `Incident`."""

    def __init__(
        self, stored: record.Incident, summary: Summary, scratch: Path, seed: int, edits: Edits = ()
    ) -> None:
        """Wrap the `stored` evidence and its `summary`, the JSON of the log diagnosis with `edits` applied."""
        assert stored.folder is not None
        self._stored_incident = stored
        self._summary = summary
        self._folder = stored.folder
        self._seed = seed
        self._edits = edits
        self._edits_read = EditsRead()  # shared with all copies
        self._temporary_dir = scratch
        self._source_note = ""  # which evidence was read, if the user named none
        self._parent: AnalysedIncident | None = None
        self._simulations: dict[int | None, CauseSimulation | NotSimulated] = {}  # by episode index

    @property
    def recorded(self) -> bool:
        """Whether the cluster was probed during the incident, by ``meshlab observe`` or a drill."""
        return bool(self._stored_incident.samples)

    @property
    def _is_stated(self) -> bool:
        return self._summary.selected.statement is not None

    @property
    def _measured_summary(self) -> Summary:
        """The diagnosis as it is shown, with the impact in the stated period."""
        return apply_stated_impact(self._stored_incident, self._summary)

    @cached_property
    def _log_table(self) -> LogTable:
        return LogTable(self._folder, self._summary)

    @property
    def _editor(self) -> EpisodeEditor:
        return EpisodeEditor(
            self._stored_incident, self._summary, frames.sort_causes(self._summary), self._edits
        )

    def _with_edits(self, edits: Edits) -> Self:
        select_edited = self._summary.episode is None or any(edit.is_stated for edit in edits[-1:])
        summary = apply_edits(
            self._summary, edits, self._stored_incident.topology, select_edited=select_edited
        )
        return self._copy(summary, edits)

    def _with_file_zones(self, zones: Mapping[str, str]) -> Self:
        if (
            self.recorded
            or not self._summary.files
            or zones == get_applied_zones(self._stored_incident.about)
        ):
            return self
        folder = Path(mkdtemp(prefix="meshlab-"))
        with ExitStack() as cleanup:
            cleanup.callback(shutil.rmtree, folder, ignore_errors=True)
            stored, summary = open_incident([self._folder], folder, file_zones=zones)
            incident = type(self)(stored, summary, folder, self._seed, self._edits)
            incident._source_note = self._source_note
            incident._edits_read = self._edits_read
            weakref.finalize(incident, cleanup.pop_all().close)
        return incident

    def _propose(self, faults: Iterable[dict[str, Any]]) -> EpisodeEdits:
        from meshlab.api.incidents.statement import propose_statement
        from meshlab.incident.impact.assessment import assess_impact

        current = next((edit for edit in self._edits if edit.is_stated), self._editor.current)
        return propose_statement(
            current, assess_impact(self._stored_incident, self._summary).period, list(faults)
        )

    def _propose_faults(self) -> list[dict[str, Any]]:
        """Return the loss of a site that was cut off, else the first cause's faults, else each lost chain replica."""
        from meshlab.api.incidents.statement import propose_replica_faults, propose_uplink_faults
        from meshlab.incident.impact.assessment import assess_impact
        from meshlab.incident.rank.scenario import NoScenarioError
        from meshlab.incident.rank.stated import state_fault
        from meshlab.incident.report.episode.replay import build_setup

        topology = self._stored_incident.topology
        period = assess_impact(self._stored_incident, self._summary).period
        if period and (uplinks := list(propose_uplink_faults(self._summary, topology, period))):
            return uplinks
        replicas = list(propose_replica_faults(self._summary, topology))
        try:
            setup = build_setup(self._stored_incident, self._summary)
        except NoScenarioError:
            return replicas
        # The scenario of a finding about replicas has only the first of them, and includes its catch-up.
        chains = {workload.name for workload in topology.workloads if workload.is_blockchain}
        is_partial = replicas and any(
            fault.machine and fault.targets[0] in chains for fault in setup.scenario.faults
        )
        return replicas if is_partial else [state_fault(fault, setup.zero) for fault in setup.scenario.faults]

    def _copy(self, summary: Summary, edits: Edits) -> Self:
        incident = type(self)(self._stored_incident, summary, self._temporary_dir, self._seed, edits)
        incident._source_note = self._source_note
        incident._edits_read = self._edits_read
        incident._parent = self  # The temporary folder is deleted with the first incident.
        return incident

    @property
    def _simulation(self) -> CauseSimulation | NotSimulated:
        from meshlab.incident.report.episode.replay import simulate_cause

        summary = self._summary
        if summary.episode not in self._simulations:
            with NotebookProgressBar("Replaying the incident"):
                self._simulations[summary.episode] = simulate_cause(
                    self._stored_incident, summary, self._seed
                )
        return self._simulations[summary.episode]

    @property
    def _ranking(self) -> Ranking:
        """The ranked causes as JSON. ``"quiet"`` means that no fault was seen; a cause's ``"for"`` is its evidence."""
        return self._summary.ranking

    @property
    def _anything_parsed(self) -> bool:
        return (
            self.recorded
            or not self._summary.files
            or bool(self._summary.episodes)
            or any(file.rows for file in self._summary.files)
        )

    def _build_report(self, designs: Sequence[Counterfactual] = ()) -> Report:
        from meshlab.incident.report.document import build_report
        from meshlab.incident.report.episode.facts import collect_facts
        from meshlab.incident.report.episode.replay import CauseSimulation

        simulation = self._simulation
        if designs and isinstance(simulation, CauseSimulation):
            simulation = simulation.with_counterfactuals(designs)
        return build_report(collect_facts(self._stored_incident, self._summary, simulation))

    def _build_timeline(self) -> IncidentTimeline:
        from meshlab.incident.report.episode.facts import collect_facts
        from meshlab.incident.report.episode.replay import NotSimulated
        from meshlab.incident.report.timeline import build_timeline

        unsimulated = NotSimulated("the timeline does not need it")
        facts = collect_facts(self._stored_incident, self._summary, unsimulated)
        return build_timeline(facts)
