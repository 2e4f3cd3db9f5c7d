"""Load logs or a recording, and query the incident in them."""

from __future__ import annotations

import shutil
import weakref
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from tempfile import mkdtemp
from typing import TYPE_CHECKING, Any, Literal

from meshlab.api.arguments import integer, require_widgets
from meshlab.api.incidents import frames
from meshlab.api.incidents.inputs import PathArgument, TimeArgument, source_paths, time_range
from meshlab.api.incidents.logs import LogTable
from meshlab.api.result import Result, Table, listed, plotted
from meshlab.incident import record
from meshlab.incident.detect.words import counted
from meshlab.incident.loading import open_incident
from meshlab.incident.pipeline import asked_within
from meshlab.incident.rank.scenario import designed
from meshlab.incident.report.files.known import WORTH, clock_lines, covered
from meshlab.incident.report.words import ALL_SILENT, percent, unasked_line
from meshlab.incident.store.events import insist_unchanged
from meshlab.model import InputError, MeshlabError, Topology
from meshlab.model.spec import load
from meshlab.model.topology import UnknownComponent
from meshlab.views.bar import Bar
from meshlab.views.links import link_html

if TYPE_CHECKING:
    from pathlib import Path as _ConcretePath

    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from meshlab.incident.post_mortem import PostMortem
    from meshlab.incident.report.files.simulated import NotSimulated, Simulated
    from meshlab.views.panels.incident import IncidentPanel
    from meshlab.views.panels.parts.panel import Panel
else:
    _ConcretePath = type(Path())  # Path itself cannot be subclassed before Python 3.12.

_ARGUMENTS = {"--since, --until": "since, until", "--zone": "timezone", "--year": "year", "--map": "aliases"}
"""The argument of `load_incident` for each command-line option that an error can name."""


def load_incident(
    source: PathArgument | Iterable[PathArgument],
    cluster: Topology | PathArgument | None = None,
    *,
    since: TimeArgument = None,
    until: TimeArgument = None,
    timezone: str | None = None,
    year: int | None = None,
    aliases: Mapping[str, str] | None = None,
    store: PathArgument | None = None,
    seed: int = 0,
) -> Incident:
    """Parse saved logs, or open a recorded incident. The input is never modified.

    Parameters
    ----------
    source
        A log file, folder, archive (such as a ``talosctl support`` bundle) or glob pattern, or a list of them;
        a folder written by ``meshlab observe``, ``meshlab incident ingest`` or `store`; or ``"slow-disk"``, a
        bundled synthetic example. If only the subfolders tell which machine wrote a file, pass their parent folder.
    cluster
        The cluster that wrote the logs, or the path of its spec. It resolves addresses to machine names and
        allows the cause to be simulated. An incident folder remembers its cluster.
    since, until
        Diagnose only the log records in this period: a datetime or ISO 8601 text, UTC unless it has a zone.
        `Incident.logs` still returns all records.
    timezone, year
        For timestamps that have none, such as ``"Europe/Berlin"`` or ``"+02:00"``, and ``2026``.
    aliases
        Machine names that the logs do not reveal: ``{"i-0a1b2c3d4e5f60718": "master-2"}``.
    store
        A folder in which to keep the masked, parsed evidence; an incident already stored there is replaced.
        The default is a temporary folder that is deleted with the result.
    seed
        Random seed of the simulations.

    Raises
    ------
    InputError
        A path does not exist, no file is readable, an argument is invalid, or `store` holds other files.

    Examples
    --------
    >>> incident = load_incident("slow-disk")
    >>> incident.causes().loc[1, "components"]
    'cp-1'
    >>> warnings = incident.logs(program="etcd", level="warning")
    """
    paths, seed = source_paths(source), integer("seed", seed, 0)
    if cluster is not None and not isinstance(cluster, Topology):
        cluster = load(Path(cluster).expanduser())
    options: dict[str, Any] = {
        "topology": cluster,
        "within": None if since is None and until is None else time_range(since, until),
        "zone": timezone,
        "year": None if year is None else integer("year", year, 1970, 9998),
        "given": aliases,
    }
    with ExitStack() as cleanup, Bar("Reading logs") as bar:
        scratch = Path(mkdtemp(prefix="meshlab-"))
        cleanup.callback(shutil.rmtree, scratch, ignore_errors=True)
        try:
            stored, summary = open_incident(
                paths,
                scratch if store is None else Path(store).expanduser().absolute(),
                reuse=store is None,
                progress=lambda name: bar.at(0, 0, name),
                **{name: value for name, value in options.items() if value is not None},
            )
        except InputError as error:
            raise InputError(
                replace(p, file=_ARGUMENTS.get(p.file, p.file)) for p in error.problems
            ) from None
        incident = Incident(stored, summary, scratch, seed)
        weakref.finalize(incident, cleanup.pop_all().close)
    return incident


class Incident(Result):
    """The logs, findings and ranked causes of one incident. Create it with `load_incident`.

    Causes in saved logs are ranked by rules. A recording also holds health probe results, so its causes are ranked by
    simulating every candidate fault, once, when they are first needed.
    """

    def __init__(self, stored: record.Incident, summary: Mapping[str, Any], scratch: Path, seed: int) -> None:
        assert stored.folder is not None
        self._stored, self._summary, self._folder, self._seed = stored, summary, stored.folder, seed
        self._temporary = stored.folder.is_relative_to(scratch)

    @property
    def recorded(self) -> bool:
        """Whether the cluster was probed during the incident, by ``meshlab observe`` or a drill."""
        return bool(self._stored.samples)

    @property
    def title(self) -> str:
        """The conclusion in one line."""
        if not self._anything_parsed:
            return "No diagnosis: no line is in a recognised log format"
        if self._ranking["quiet"]:
            return (
                "No fault observed in the recording"
                if self.recorded
                else "No known fault found in these logs"
            )
        best = self.causes().iloc[0]
        lead = {frames.UNKNOWN: "Cause not identified", frames.NO_FAULT: "Most likely nothing failed"}
        conclusion = lead.get(best["kind"], f"Most likely cause: {best['cause']}")
        tied = f"; tied with: {best['tied_with']}" if best["tied_with"] else ""
        return f"{conclusion} ({percent(best['probability'])} of the ranking){tied}"

    @property
    def notes(self) -> Sequence[str]:
        """What was read, what is missing, and the limits of the conclusion."""
        return (self._coverage(), *self._caveats())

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
            A rank in `causes`: selects the records cited as evidence for that cause.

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
        >>> elections = load_incident("slow-disk").logs(program="etcd", contains="became leader")
        >>> len(elections)
        1
        """
        with Bar("Reading log records") as bar:
            return self._log_table.select(
                {"component": component, "program": program, "file": file},
                level=level,
                within=time_range(since, until),
                parsed=parsed,
                contains=contains,
                cited=None if cause is None else self._cited(cause),
                progress=bar.at,
            )

    def files(self) -> pd.DataFrame:
        """Return ``formats``, ``parsed_lines``, ``unparsed_lines`` and any ``problem`` for each input file."""
        return frames.files(self._summary)

    def causes(self) -> pd.DataFrame:
        """Return the candidate causes, most likely first; no rows if nothing could be parsed.

        Returns
        -------
        pandas.DataFrame
            Indexed by rank from 1: ``cause``, ``probability``, ``kind``, ``components``, ``time``, ``evidence``
            (``file:line``) and ``tied_with``. The rows of kind ``unknown`` and ``no-fault`` complete the
            probabilities to 1. These are relative weights, not measured accuracy.
        """
        causes = frames.causes(self._ranking)
        return causes if self._anything_parsed else causes.head(0)

    def to_frame(self) -> pd.DataFrame:
        """Return the findings: the symptoms and changes detected in the evidence.

        Returns
        -------
        pandas.DataFrame
            ``start``, ``end`` (missing if none was seen), ``duration_s``, ``component``, ``kind``, ``state``,
            ``description`` and ``evidence`` (``file:line``).
        """
        return frames.findings(self._summary)

    def outages(self) -> Table:
        """Return the downtime of each service in seconds, observed and predicted for the most likely cause.

        A recording gives ``observed_s`` (including stalled writes), its range ``observed_min_s`` to
        ``observed_max_s``, and ``as_predicted``: whether that range overlaps the predicted one.
        Logs give only ``observed_at_least_s``.
        ``predicted_p05_s``, ``predicted_p50_s`` and ``predicted_p95_s`` need a cluster and a cause that can be
        simulated.
        """
        from meshlab.incident.report.files.impact import impacts

        if self.recorded:
            result = self._post_mortem
            notes = [f"Predicted for the best simulated candidate: {result.explanation.best.name}."]
            notes.append(
                "Observed time includes stalled writes. 'As predicted' means that the observed and "
                "simulated downtime ranges overlap."
            )
            notes += [f"{one.service}: {one.note}" for one in result.replay.outages if one.note]
            return Table(
                "Observed and predicted downtime", frames.recorded_outages(result.replay.outages), notes
            )
        simulation = self._simulation.to_dict()
        notes = ["Logs give a lower bound on downtime. A missing service or value means unknown, not zero."]
        if not designed(self._stored):
            notes.append("Pass cluster= to load_incident to compare with a simulation.")
        elif simulation["why_not"]:
            notes.append(f"Not simulated: {simulation['why_not']}.")
        return Table(
            "Downtime shown by the logs", frames.logged_outages(impacts(self._stored), simulation), notes
        )

    def actions(self) -> Table:
        """Return what to do and what to avoid, most urgent first: ``kind``, ``action`` and ``reason``."""
        rows: list[tuple[str, str, str]]
        if self.recorded:
            rows = [(one.kind, one.text, one.why) for one in self._post_mortem.report.actions]
            return Table("Recommended actions" if rows else "No action to recommend", frames.actions(rows))
        ranking = self._ranking
        rows = [
            ("tell apart", one["command"], "distinguishes between: " + "; ".join(one["between"]))
            for one in ranking["decide_by"]
        ]
        for advice in ranking["advice"]:
            rows.append(("now", advice["do"], advice["why"]))
            rows += [("never", advice["never"], "")] if advice["never"] else []
        title = (
            f"If the cause is confirmed: {ranking['causes'][0]['name']}" if rows else "No action to recommend"
        )
        return Table(title, frames.actions(rows))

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
            return plotted(self._replay_panel().lanes(ax), ax)
        best = next((cause["text"] for cause in self._ranking["causes"]), "")
        findings, within = frames.numbered(self._summary), asked_within(self._stored)
        figure = plot_findings(findings, lines(self._folder), within=within, highlight=best, ax=ax)
        return plotted(figure, ax, f"Timeline of findings and log activity. {self.title}")

    def widget(self, view: Literal["logs", "replay"] | None = None) -> Panel:
        """Return an interactive view for a notebook.

        Parameters
        ----------
        view
            ``"logs"`` is a timeline of log records with zoom and search. ``"replay"``, the default for a recording,
            is a time slider over the observed and predicted states.

        Raises
        ------
        MeshlabError
            The ``lab`` extra is not installed, or ``"replay"`` was requested without a recording.
        """
        from meshlab.views.panels.lines import LinesPanel

        if view not in (None, "logs", "replay"):
            raise UnknownComponent(str(view), ("logs", "replay"), "view")
        require_widgets()
        if view == "replay" or (view is None and self.recorded):
            return self._replay_panel()
        insist_unchanged(self._folder)
        return LinesPanel(self._folder)

    def report(self, path: PathArgument) -> Path:
        """Write the post-mortem to one file and return its path, which a notebook shows as a link.

        Parameters
        ----------
        path
            Ends in ``.html`` (self-contained, with figures) or ``.md`` (text only). Missing folders are created.

        Raises
        ------
        InputError
            The suffix is not supported, or the file cannot be written.
        """
        file = _output_file(path, ".html", ".md")
        with Bar("Writing the report"):
            return _write(file, self._markdown(file.parent) if file.suffix.lower() == ".md" else self._html())

    def export_replay(self, path: PathArgument) -> Path:
        """Write the replay widget of a recording as an ``.html`` page that needs no kernel, and return its path.

        Raises
        ------
        MeshlabError
            The incident is not a recording, or the file cannot be written.
        """
        from meshlab.views.incident_page import incident_page

        file = _output_file(path, ".html")
        with Bar("Writing the replay"):
            return _write(file, incident_page(self._replay_panel(), "What happened?", self.title))

    @cached_property
    def _log_table(self) -> LogTable:
        return LogTable(self._folder, self._summary)

    @cached_property
    def _post_mortem(self) -> PostMortem:
        from meshlab.incident.post_mortem import post_mortem

        with Bar("Simulating candidate faults") as bar:
            return post_mortem(self._stored, seed=self._seed, progress=bar.at)

    @cached_property
    def _simulation(self) -> Simulated | NotSimulated:
        from meshlab.incident.report.files.simulated import simulated

        with Bar("Simulating the most likely cause"):
            return simulated(self._stored, self._summary, self._seed)

    @cached_property
    def _ranking(self) -> Mapping[str, Any]:
        return self._post_mortem.to_dict() if self.recorded else dict(self._summary["ranking"])

    @property
    def _anything_parsed(self) -> bool:
        return self.recorded or any(file["rows"] for file in self._summary["files"])

    def _cited(self, rank: int) -> list[Mapping[str, Any]]:
        causes = frames.ranked(self._ranking)
        if rank not in range(1, len(causes) + 1):
            raise InputError.single("cause", f"expected a rank from 1 to {len(causes)}, got {rank!r}")
        return list(causes[rank - 1]["for"])

    def _replay_panel(self) -> IncidentPanel:
        from meshlab.views.panels.incident import IncidentPanel

        if not self.recorded:
            raise MeshlabError(
                "a replay needs a recording from `meshlab observe` or a drill; "
                "for saved logs use plot(), widget() or report()"
            )
        result = self._post_mortem
        return IncidentPanel(self._stored.topology, result.report.observed, result.replay.predicted)

    def _html(self) -> str:
        from meshlab.views.plots.facts_page import facts_written
        from meshlab.views.plots.report_figures import report_figures, report_page

        if self.recorded:
            return report_page(self._post_mortem.report, report_figures(self._post_mortem.report))
        return facts_written(self._folder, self._summary, self._folder, self._simulation)[0]

    def _markdown(self, folder: Path) -> str:
        from meshlab.incident.report.files.facts import facts_page
        from meshlab.incident.report.markdown import markdown

        page = (
            self._post_mortem.report
            if self.recorded
            else facts_page(self._stored, self._summary, self._simulation)
        )
        return markdown(page, at=folder, links=not self._temporary)

    def _display_frame(self) -> pd.DataFrame:
        causes = self.causes()
        shown = causes[causes["probability"] >= WORTH].head(0 if self._ranking["quiet"] else 5)
        first_lines = [evidence.split(", ")[0] for evidence in shown["evidence"]]
        return shown[["cause"]].assign(probability=shown["probability"].map(percent), evidence=first_lines)

    def _coverage(self) -> str:
        summary, files = self._summary, self._summary["files"]
        parsed, unparsed = (sum(file[key] for file in files) for key in ("rows", "not_understood"))
        text = f"Parsed {parsed:,} of {parsed + unparsed:,} lines in {counted(len(files), 'file')}"
        text += f", {covered(summary)}." if summary["from"] else "; none has a usable timestamp."
        return text + (" .logs(parsed=False) lists the rest." if unparsed else "")

    def _caveats(self) -> Iterator[str]:
        from meshlab.incident.collect.observe.observed import about_the_observer

        summary, stored = self._summary, self._stored
        machines = {machine.name for machine in stored.topology.machines}
        seen = len(machines.intersection(summary["components"]))
        if designed(stored) and 2 * seen < len(machines):
            yield (
                f"These logs cover {seen} of the {len(machines)} machines of cluster {stored.topology.name!r}. "
                "Check that it is the right cluster, or map the names with aliases=."
            )
        elif summary["silent"]:
            yield f"No timestamped log records for {listed(summary['silent'])}."
        if self.recorded:
            explanation = self._post_mortem.explanation
            yield from filter(
                None, (ALL_SILENT * explanation.all_silent, unasked_line(explanation), stored.notes)
            )
            yield from about_the_observer(self._post_mortem.report.observed)
        elif not self._ranking["quiet"]:
            yield "The ranking comes from rules and can be wrong. Read the evidence, .logs(cause=1), before you act."
        elif self._anything_parsed:
            yield "This does not prove that the cluster was healthy: only known fault patterns are detected."
        if summary["unexplained"]:
            yield 'Some warnings or errors in the logs belong to no finding; see .logs(level="warning").'
        if summary["unread"]:
            names = dict.fromkeys(one["path"] for one in summary["unread"])
            yield f"Skipped or incomplete: {listed(names, 3)}. .files() gives the reasons."
        reported = {f"{one['path']} {one['why']}" for one in summary["unread"]}
        if missing := [text for text in stored.not_collected if text not in reported]:
            yield f"Missing evidence: {listed(missing, 2)}.".replace("--spec", "cluster=")
        if clocks := list(clock_lines(summary["clocks"])):
            yield f"Clocks: {listed(clocks, 3)}.".replace("--zone and --year", "timezone= and year=")


class _LinkedPath(_ConcretePath):
    """A path that a notebook displays as a link."""

    def __repr__(self) -> str:
        return repr(Path(self))

    def _repr_html_(self) -> str:
        return link_html(self)


def _output_file(path: PathArgument, *suffixes: str) -> Path:
    file = Path(path).expanduser()
    if file.suffix.lower() not in suffixes:
        raise InputError.single(
            file, "unsupported file type", f"use a name ending in {' or '.join(suffixes)}"
        )
    return file


def _write(file: Path, text: str) -> Path:
    try:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text, encoding="utf-8")
    except OSError as error:
        raise InputError.single(file, f"cannot be written: {error.strerror}", "choose another path") from None
    return _LinkedPath(file)
