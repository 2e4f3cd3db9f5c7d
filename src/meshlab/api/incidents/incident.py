"""`Incident`: the Python API for diagnosing a cluster failure.

The evidence is either saved logs or a "recording", which also has the results of health probes made during the
failure. A "finding" is one detected symptom or change, and an "episode" is a period of related findings.
`AnalysedIncident` holds `_summary` (the diagnosis) and `_simulation` (the replay).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Literal

import pandas as pd

from meshlab.api.arguments import check_integer, require_widgets
from meshlab.api.incidents import frames
from meshlab.api.incidents.base import AnalysedIncident
from meshlab.api.incidents.inputs import PathArgument, TimeArgument, parse_time_range, parse_timestamp
from meshlab.api.incidents.logs import CauseEvidence
from meshlab.api.incidents.notes import describe_caveats, describe_coverage
from meshlab.api.incidents.outputs import check_output_file, link_path, write_output_file
from meshlab.api.incidents.statement import IncidentStatement
from meshlab.api.result import Table, finish_plot
from meshlab.base.folders import write_document
from meshlab.incident.episodes.selection import select
from meshlab.incident.impact.assessment import assess_impact
from meshlab.incident.rank.scenario import NO_DESIGN, FindingScenario, has_topology
from meshlab.incident.record import get_requested_period
from meshlab.incident.report.from_logs.overview import MAX_LINES, build_overview, format_sections
from meshlab.incident.report.from_logs.summary import list_confirmed, numbered, numbers, period
from meshlab.incident.store.events import require_unchanged_sources
from meshlab.model import InputError, MeshlabError, Topology
from meshlab.model.topology import UnknownComponent
from meshlab.simulate.scenario.scenario import Scenario
from meshlab.views.progress_bar import NotebookProgressBar

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from meshlab.api.incidents.designs import Counterfactuals
    from meshlab.api.incidents.replay import IncidentReplay
    from meshlab.views.panels.components.panel import Panel
    from meshlab.views.panels.incident import IncidentPanel

_RESERVED_LINES = 6
"""The lines of the text form that hold the title and the notes."""


class Incident(AnalysedIncident):
    """The logs, findings and ranked causes of one incident. Create it with `load_incident`.

    The evidence is split into episodes. Causes, outages, actions, the plot and the report describe the selected one;
    see `select`. `with_cause` and `without_cause` correct the ranking.
    """

    _displayed_frame_method = "leading_causes"

    @property
    def ongoing(self) -> bool | None:
        """Whether a fault was active when the evidence was captured; None if the evidence cannot tell."""
        return self._summary.ongoing

    @property
    def topology(self) -> Topology | None:
        """The given or derived cluster; None if the nodes are unknown. `meshlab.load` makes it a `Cluster`."""
        return self._stored_incident.topology if has_topology(self._stored_incident) else None

    @property
    def scenario(self) -> Scenario | None:
        """The stated faults, or else the first cause's, for `Cluster.simulate`; None if there are none."""
        from meshlab.incident.report.episode.replay import CauseSimulation

        return self._simulation.setup.scenario if isinstance(self._simulation, CauseSimulation) else None

    @property
    def title(self) -> str:
        """The conclusion in one line, or the title from `with_details`."""
        if self._edits and (title := self.details["title"]):
            return title
        if confirmed := list_confirmed(self._summary.ranking):
            statement = self._summary.selected.statement
            label = "Stated faults" if statement and not statement.has_cause else "Confirmed cause"
            conclusion = f"{label}: {' and '.join(cause.name for cause in confirmed)}"
            return ". ".join(filter(None, (self._measured_summary.users_saw, conclusion)))
        if not self._summary.files:
            return "No evidence and no cause: state the incident with with_period() and with_faults()"
        if not self._anything_parsed:
            return "No diagnosis: no line is in a recognised log format"
        return self._measured_summary.headline

    @property
    def notes(self) -> Sequence[str]:
        """The coverage of the evidence, and the limits of the conclusion."""
        summary = self._summary
        return (
            describe_coverage(summary),
            *describe_caveats(self._stored_incident, summary, parsed=self._anything_parsed),
            *summary.history_notes,
        )

    def state(self) -> pd.DataFrame:
        """Return the state of each node, service, pod, controller, Raft member and tunnel at capture, failures first.

        The columns are ``kind``, ``name``, ``node``, ``healthy``, ``status``, ``evidence``, ``since`` and
        ``namespace``.
        """
        return frames.tabulate_state(self._summary)

    def failing(self) -> pd.DataFrame:
        """Return the objects that were failing at capture.

        The columns are ``object``, its own ``explanation``, ``caused_by`` (the name of its root cause;
        missing if it is one) and ``evidence``.
        """
        return frames.tabulate_failing(self._summary)

    def replicas(self) -> pd.DataFrame:
        """Return the states of each chain replica over time, derived from its block heights.

        The columns are ``workload``, ``replica``, ``state``, ``start``, ``end``, ``duration_s``, ``machine``,
        ``height`` and ``evidence``. The states are following, catching up, falling behind, stalled, down and
        unknown. For a log without dates, ``start`` and ``end`` are missing.
        """
        return frames.tabulate_replicas(self._summary)

    def episodes(self) -> pd.DataFrame:
        """Return the episodes in time order, numbered from 1.

        The columns are ``start``, ``end``, ``duration_s``, ``resolved`` (missing if unknown), ``title``,
        ``components`` and ``selected``.
        """
        return frames.tabulate_episodes(self._summary)

    def select(self, episode: int | None = None, *, at: TimeArgument = None) -> Incident:
        """Return a copy with another episode selected, without parsing the logs again.

        Parameters
        ----------
        episode, at
            A number in `episodes`, or a time in or near an episode (UTC unless it has a zone). With neither, the
            ongoing or else the most severe episode is selected.

        Raises
        ------
        MeshlabError
            There is no such episode, or both arguments are given.

        Examples
        --------
        >>> from meshlab import load_incident
        >>> load_incident("slow-disk").select(at="2026-03-10 03:15").causes().loc[1, "kind"]
        'slow-disk'
        """
        episode_count = len(self._summary.episodes)
        if episode is not None and (at is not None or not episode_count):
            raise InputError.single(
                "episode", "cannot be combined with at=" if episode_count else "no episode was found"
            )
        index = None if episode is None else check_integer("episode", episode, 1, episode_count) - 1
        summary = select(self._summary, index=index, at=None if at is None else parse_timestamp("at", at))
        return self._copy(summary, self._edits)

    def anomalies(self) -> pd.DataFrame:
        """Return the message templates that are new, surging or specific to one node in the selected episode.

        The columns are ``time``, ``reason``, ``count``, ``component``, ``template``, ``text`` (an original line)
        and ``evidence``.
        """
        return frames.tabulate_anomalies(self._summary)

    def changes(self) -> pd.DataFrame:
        """Return the rollouts, scalings, edits, reboots and upgrades in the evidence, the latest first.

        With a baseline, they are those since then. Other logged changes are listed if they came just before the
        selected episode. The columns are ``time``, ``description``, ``evidence``, ``action``, ``object``, ``undo``
        (a command) and ``trigger``: whether it is the likely trigger of the first cause.
        """
        return frames.tabulate_changes(self._summary)

    def logs(
        self,
        *,
        component: str | Iterable[str] | None = None,
        program: str | Iterable[str] | None = None,
        file: str | Iterable[str] | None = None,
        level: str | None = None,
        contains: str | None = None,
        since: TimeArgument = None,
        until: TimeArgument = None,
        parsed: bool | None = None,
        cause: int | None = None,
    ) -> pd.DataFrame:
        """Return the log records in time order. Unparsed lines and records without a time come last.

        Parameters
        ----------
        component, program, file
            A name or glob pattern, or a list of them.
        level
            The lowest severity to include: debug, info, notice, warning, error or critical. Records that
            state no level are excluded.
        contains
            Text to search for, ignoring case.
        since, until
            A datetime or ISO 8601 text, UTC unless it has a zone.
        parsed
            False selects the lines that no parser recognised, True all others.
        cause
            A rank in `causes`: selects the records cited for that cause and its symptoms, with every repeat of
            its own messages. For a cause with evidence that you chose, it selects exactly those records.

        Returns
        -------
        pandas.DataFrame
            Every row has ``file``, ``line``, ``message``, ``parsed`` and ``text``: the original record with secrets
            masked, up to 64 KiB. ``time`` (UTC, corrected for clock offsets, within ± ``time_error_s``),
            ``component``, ``program``, ``level`` and ``kind`` (the type of event) are missing where unknown.

        Raises
        ------
        MeshlabError
            A name matches nothing, a level, time or rank is invalid, or the stored evidence was modified.

        Examples
        --------
        >>> from meshlab import load_incident
        >>> elections = load_incident("slow-disk").logs(program="etcd", contains="became leader")
        >>> len(elections)
        1
        """
        with NotebookProgressBar("Reading log records") as bar:
            return self._log_table.select(
                {"component": component, "program": program, "file": file},
                level=level,
                time_range=parse_time_range(since, until),
                parsed=parsed,
                contains=contains,
                evidence=None if cause is None else self._get_evidence(cause),
                progress=bar.update,
            )

    def files(self) -> pd.DataFrame:
        """Return ``formats``, ``parsed_lines``, ``unparsed_lines`` and any ``problem`` for each input file."""
        return frames.tabulate_files(self._summary)

    def causes(self) -> pd.DataFrame:
        """Return the candidate causes, most likely first; no rows if nothing could be parsed.

        Returns
        -------
        pandas.DataFrame
            Indexed by rank from 1: ``cause``, ``probability``, ``kind``, ``components``, ``time``, ``evidence``
            (``file:line``) and ``tied_with``. The rows of kind ``unknown`` and ``no-fault`` complete the
            probabilities to 1. These are relative weights, not measured accuracy. The others also have
            ``role``, ``confidence``, ``confidence_evidence``, ``quote`` (the decisive line), ``resolved`` and
            ``object`` (the lowest failing object). The operator's cause has the confidence ``confirmed``.
        """
        causes = frames.tabulate_causes(self._summary)
        return causes if self._anything_parsed else causes.head(0)

    def to_frame(self) -> pd.DataFrame:
        """Return the findings: the symptoms and changes detected in the evidence.

        Returns
        -------
        pandas.DataFrame
            ``start``, ``end`` (missing if none was seen), ``duration_s``, ``component``, ``kind``, ``state``,
            ``description``, ``evidence`` (``file:line``) and ``episode`` (missing for the background).
        """
        return frames.tabulate_findings(self._summary)

    def outages(self) -> Table:
        """Return the impact on each service over the whole period, and its predicted downtime. Times are in seconds.

        ``verdict`` is down, degraded, served (throughout), followed (its chain, by block heights alone) or unknown.
        ``observed_s`` is the time in which it failed, which ``sources`` show to within ``resolution_s`` and contradict
        for ``disagreement_s``. ``error_budget_fraction`` is the share of a month's budget at 99.9 %.
        ``failed_requests`` and ``failed_fraction`` are measured by request metrics or probes. Where those give no
        total, or only logs and alerts show an outage, the number assumes the spec's rate. Heights leave it unknown,
        and so does a degraded state without an outage.

        ``observed_at_least_s``, described in ``logged``, is a proven outage or a period in which clients kept failing.
        ``predicted_p05_s``, ``predicted_p50_s`` and ``predicted_p95_s`` need a cluster, and a cause to simulate.
        """
        from meshlab.api.incidents.outages import tabulate_outages

        impact = assess_impact(self._stored_incident, self._summary)
        topology = self._stored_incident.topology
        is_resolved = bool(self._summary.selected.resolved)
        return tabulate_outages(
            impact, self._simulation.predicted_s, is_resolved, topology, self._simulation.notes
        )

    def statement(self) -> IncidentStatement:
        """Return the stated period, faults and notes. What is not stated yet is proposed from the evidence.

        Its `IncidentStatement.save` writes a small file to correct and keep in git, which `with_statement` reads.

        Raises
        ------
        MeshlabError
            No period was stated, and the evidence has no dates.
        """
        stated = next((edit for edit in self._edits if edit.is_stated), None)
        faults = [] if stated and stated.faults else self._propose_faults()
        if stated and not faults:
            return IncidentStatement(stated, is_proposed=False)
        return IncidentStatement(self._propose(faults), is_proposed=True)

    def replay(self) -> IncidentReplay:
        """Simulate the stated faults, or else the first cause, and compare the result with the evidence.

        The index is ``service``, with ``observed_s``, ``predicted_p50_s`` and ``matches``. The notes say what the
        faults explain, what they do not, and what they predict that did not happen.

        Raises
        ------
        MeshlabError
            Nothing was stated, and the first cause cannot be simulated.
        """
        from meshlab.api.incidents.replay import IncidentReplay
        from meshlab.incident.report.episode.replay import NotSimulated, simulate_setup

        if isinstance(simulation := self._simulation, NotSimulated):
            if not self._is_stated or self.topology is None:
                raise MeshlabError(
                    f"cannot replay this incident: {simulation.why}; state it with with_faults()"
                )
            start, end = period(self._summary)
            setup = FindingScenario(Scenario("no fault", end - start), None, start, is_open_ended=False)
            simulation = simulate_setup(self._stored_incident, self._summary, setup, self._seed)
        return IncidentReplay(self._stored_incident.topology, simulation)

    def counterfactuals(
        self, designs: Mapping[str, Topology | PathArgument] | None = None
    ) -> Counterfactuals:
        """Return the failed requests and the downtime that other designs or an alert would have saved.

        The index is ``change`` and ``service``. A chain has the medians ``failed_requests_without``,
        ``failed_requests_with`` and ``failed_requests_saved``, which need a count in the evidence; ``traffic_saved_s``
        is the saving in seconds of its traffic. ``without_s`` and ``with_s`` are median downtimes, and ``saved_p05_s``,
        ``saved_p50_s`` and ``saved_p95_s`` quantiles of their difference. ``usd_per_month`` is the cost of the changed
        design, and ``extra_usd_per_month`` its difference from today's. The result's ``apply`` makes a change.
        A replay that does not match prices nothing.

        Parameters
        ----------
        designs
            Your own clusters or spec files, by name, in place of the changes that meshlab tries. Each has a row, even
            if it changes nothing, and the column ``effect``. It must keep the machines and sites that failed.
        """
        from meshlab.api.incidents.designs import price_changes

        return price_changes(self._stored_incident, self._summary, self._simulation, designs)

    def actions(self) -> Table:
        """Return the actions to take and to avoid, most urgent first: ``kind``, ``action``, ``reason``,
        ``commands``.
        """
        from meshlab.incident.report.episode.facts import list_actions

        title = "Recommended actions"
        actions = list_actions(self._stored_incident, self._summary, self._simulation)
        if actions and self._summary.ranking.causes:
            top_cause = self._summary.ranking.causes[0]
            condition = (
                "For the confirmed cause" if list_confirmed(self._summary.ranking) else "If this is confirmed"
            )
            title = f"{'If this recurs' if top_cause.resolved else condition}: {top_cause.name}"
        return Table(title if actions else "No action to recommend", frames.tabulate_actions(actions))

    def plot(self, ax: Axes | None = None) -> Figure | Axes:
        """Draw the findings and log activity over time; for a recording, predicted and observed states.

        Parameters
        ----------
        ax
            The axes to draw on and return. By default a new figure is returned.
        """
        from meshlab.incident.report.lines import lines
        from meshlab.views.plots.findings import plot_findings

        if self.recorded:
            return finish_plot(self._build_replay_panel().plot_states(ax), ax)
        findings = numbered(self._summary)
        finding_numbers = numbers(self._summary)
        top_cause = self._summary.first_cause
        top_cause_findings = [finding_numbers[index] for index in top_cause.findings] if top_cause else []
        # Plot the episode with a 300 s margin, clipped to since= and until=.
        since, until = get_requested_period(self._stored_incident)
        start, end = period(self._summary, 300.0)
        time_range = max(since, start), min(until, end)
        figure = plot_findings(
            findings, lines(self._folder), within=time_range, highlight=top_cause_findings, ax=ax
        )
        return finish_plot(figure, ax, f"Timeline of findings and log activity. {self.title}")

    def widget(self, view: Literal["logs", "episodes", "replay"] | None = None) -> Panel:
        """Return an interactive view for a notebook.

        Parameters
        ----------
        view
            ``"logs"`` is a timeline of log records with zoom and search. ``"replay"``, the default for a recording,
            is a time slider over the observed and predicted states. ``"episodes"`` is a picker that changes the
            selected episode of this incident.

        Raises
        ------
        MeshlabError
            The ``lab`` extra is not installed, or the view is not available for this evidence.
        """
        from meshlab.views.panels.episodes import EpisodePanel
        from meshlab.views.panels.lines import LinesPanel

        if view not in (None, "logs", "episodes", "replay"):
            raise UnknownComponent(str(view), ("logs", "episodes", "replay"), "view")
        require_widgets()
        if view == "episodes":
            return EpisodePanel(self._summary, lambda summary: setattr(self, "_summary", summary))
        if view == "replay" or (view is None and self.recorded):
            return self._build_replay_panel()
        require_unchanged_sources(self._folder)
        return LinesPanel(self._folder)

    def report(
        self,
        path: PathArgument,
        designs: Mapping[str, Topology | PathArgument] | None = None,
        *,
        overwrite: bool = False,
    ) -> Path:
        """Write the two pages of the post-mortem and return their path, which a notebook shows with the pages.

        An appendix has everything else. In HTML it follows the pages, and is printed only on request.

        Parameters
        ----------
        path
            Ends in ``.html`` (one self-contained file) or ``.md`` (with its figure and appendix in files beside it).
            Missing folders are created.
        designs
            Designs of your own to replay and price as well; see `counterfactuals`.
        overwrite
            Replace files that you wrote or edited, and keep backups. Otherwise they are refused.

        Raises
        ------
        InputError
            The suffix is not supported, or the file cannot be written.
        """
        from meshlab.views.plots import report_figures

        file = check_output_file(path, ".html", ".md")
        with NotebookProgressBar("Writing the report"):
            report = self._build_report(self.counterfactuals(designs)._list_simulated() if designs else ())
            files: Mapping[Path, str | bytes]
            if file.suffix.lower() == ".html":
                images = report_figures.render_report_figures(report)
                files = {file: report_figures.render_report_page(report, images)}
            else:
                images = report_figures.render_overview(report)
                is_temporary = self._folder.is_relative_to(self._temporary_dir)
                files = report_figures.render_markdown_files(report, file, images, links=not is_temporary)
            write_document(files, overwrite=overwrite)
            return link_path(file, preview=report_figures.render_preview(report, images))

    def export_replay(self, path: PathArgument) -> Path:
        """Write the replay widget as an ``.html`` page that needs no kernel, and return its path.

        Raises
        ------
        MeshlabError
            The logs have no dated episode or no node list, or the file cannot be written.
        """
        from meshlab.views.incident_page import render_incident_page

        file = check_output_file(path, ".html")
        with NotebookProgressBar("Writing the replay"):
            panel = self._build_replay_panel()
            caption = " ".join([f"{self.title.removesuffix('.')}.", *self._simulation.notes])
            return write_output_file(file, render_incident_page(panel, "What happened?", caption))

    def _get_evidence(self, rank: int) -> CauseEvidence:
        causes = frames.sort_causes(self._summary)
        if rank not in range(1, len(causes) + 1):
            raise InputError.single("cause", f"expected a rank from 1 to {len(causes)}, got {rank!r}")
        cause = causes[rank - 1]
        indexes = () if cause.evidence_chosen else cause.findings
        return CauseEvidence(
            [line.location for line in cause.lines],
            [self._stored_incident.findings[index] for index in indexes],
        )

    def _build_replay_panel(self) -> IncidentPanel:
        from meshlab.incident.report.episode.replay import CauseSimulation
        from meshlab.views.panels.incident import IncidentPanel

        if self.topology is None or not (self.recorded or self._summary.selected.start):
            reason = NO_DESIGN if self.topology is None else "the logs have no dated episode"
            raise MeshlabError(f"cannot replay this incident: {reason}")
        simulation, note = self._simulation, self._simulation.check.describe()
        if isinstance(simulation, CauseSimulation):
            comparison = simulation.comparison
            return IncidentPanel(self.topology, comparison.observed, comparison.predicted, note=note)
        observed = assess_impact(self._stored_incident, self._summary).timeline
        return IncidentPanel(self.topology, observed, note=note)

    def __repr__(self) -> str:
        return "\n".join(filter(None, [self._source_note, super().__repr__()]))

    def _repr_html_(self) -> str:
        from meshlab.base.reporting.html import render_message
        from meshlab.views.diagnosis import render_diagnosis

        source = f"<p>{render_message(self._source_note)}</p>" if self._source_note else ""
        if not self._anything_parsed:
            return source + super()._repr_html_()
        return source + render_diagnosis(self._measured_summary) + self._render_notes()

    def _list_paragraphs(self, verbose: bool = False) -> list[str]:
        overview = build_overview(self._measured_summary, MAX_LINES - _RESERVED_LINES)
        return [
            "\n".join(format_sections({label: entries}))
            for label, entries in overview.items()
            if label != "warning"
        ]

    def leading_causes(self) -> pd.DataFrame:
        """Return the displayed rows of `causes`: at most five."""
        return self.causes().head(min(5, len(self._summary.ranking.causes)))

    def _display_frame(self) -> pd.DataFrame:
        return self.leading_causes()[["cause", "role", "confidence", "evidence"]]
