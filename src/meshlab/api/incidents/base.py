"""The state behind an `Incident`: its evidence, its edits, and the simulations that are run on first use.

The evidence is saved logs, or a "recording" that also has health probes. Rules rank its causes. A "statement" is the
operator's own account of the period and the faults, and replaces that ranking.
Each method that states, corrects or finishes it returns an edited copy and changes no file, except `save`.
"""

from __future__ import annotations

import re
import shutil
import weakref
from abc import abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import asdict, replace
from datetime import UTC, datetime
from functools import cached_property
from pathlib import Path
from tempfile import mkdtemp
from typing import TYPE_CHECKING, Any, Self

import pandas as pd

from meshlab.api.arguments import check_integer
from meshlab.api.incidents import frames
from meshlab.api.incidents.inputs import PathArgument
from meshlab.api.incidents.logs import LogTable
from meshlab.api.incidents.statement import propose_replica_faults, propose_statement, propose_uplink_faults
from meshlab.api.result import Result, Table
from meshlab.incident import record
from meshlab.incident.clocks.zones import get_tzinfo
from meshlab.incident.detect.formatting import format_time_of_day, shorten_text
from meshlab.incident.edits.applying import apply_edits
from meshlab.incident.edits.editing import EpisodeEditor
from meshlab.incident.edits.model import MAX_TEXT_LENGTH, Edits, EpisodeEdits, clean_text
from meshlab.incident.edits.statement import (
    get_midpoint,
    merge_statement,
    parse_clock_time,
    parse_fault,
    parse_period,
    read_statement,
)
from meshlab.incident.edits.storage import EditsRead
from meshlab.incident.episodes.scope import seconds
from meshlab.incident.impact.assessment import assess_impact
from meshlab.incident.loading import open_incident, save_incident
from meshlab.incident.rank.scenario import NoScenarioError
from meshlab.incident.rank.stated import state_fault
from meshlab.incident.record import get_applied_zones
from meshlab.incident.report.facts import WRITTEN, Milestone
from meshlab.incident.report.from_logs.user_impact import apply_stated_impact
from meshlab.incident.report.timeline import IncidentTimeline, build_timeline
from meshlab.incident.store.chats import select_notes
from meshlab.incident.summary.records import Summary
from meshlab.incident.summary.written import ChosenEvent, TimelineEvent
from meshlab.model import InputError
from meshlab.views.progress_bar import NotebookProgressBar

if TYPE_CHECKING:
    from meshlab.incident.report.counterfactuals import Counterfactual
    from meshlab.incident.report.document import Report
    from meshlab.incident.report.episode.replay import CauseSimulation, NotSimulated

EvidenceArgument = str | Iterable[str] | pd.DataFrame
_TIME_PATTERN = re.compile(
    r"(?P<date>\d{4}-\d\d-\d\d[T ])?(?P<hour>\d\d?)(?P<rest>:\d\d(?P<seconds>:\d\d(?:\.\d+)?)?(?:Z|[+-][\d:]{2,5})?)"
)


class AnalysedIncident(Result):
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

    @abstractmethod
    def actions(self) -> Table:
        """Return the actions of the report."""

    @property
    def details(self) -> dict[str, str]:
        """The texts of `with_details`, by name. Those that are not written yet are empty."""
        return asdict(self._editor.current.details)

    def timeline(self) -> pd.DataFrame:
        """Return ``time``, ``label``, ``description`` and ``evidence`` of the report's timeline, numbered from 1.

        The entries that are ``chosen`` are on the two pages; see `with_timeline`. Times are in UTC.
        """
        timeline = self._build_timeline()
        is_chosen = [entry in timeline.chosen for entry in timeline.entries]
        return frames.tabulate_timeline(timeline.entries).assign(chosen=is_chosen)

    @property
    def rejected_causes(self) -> tuple[str, ...]:
        """The causes of the selected episode that the operator rejected."""
        return tuple(cause.title for cause in self._editor.current.rejected)

    @property
    def written_actions(self) -> tuple[str, ...]:
        """The operator's own actions for the selected episode."""
        return self._editor.current.actions

    def with_period(self, start: str | datetime, end: str | datetime, *, timezone: str = "") -> Self:
        """Return a copy whose impact, replay and report cover this period, whichever episodes it spans.

        Times without a zone are in `timezone`, such as ``"Europe/Berlin"``, or else in UTC. The times of faults and
        notes that you add afterwards are in the zone of `start`.

        Raises
        ------
        InputError
            A time is invalid, or the period is empty or longer than 31 days.
        """
        editor = self._editor
        dated = replace(
            editor.current, start=editor.current.start and _format_time(seconds(editor.current.start))
        )
        first, last = parse_period(start, end, get_midpoint(dated), timezone)
        zone = timezone or _keep_zone(editor.current.timezone, first)
        return self._with_edits(editor.state(start=first, end=last, timezone=zone))

    def with_faults(
        self, faults: Iterable[Mapping[str, Any]], *, leaders: Mapping[str, str] | None = None
    ) -> Self:
        """Return a copy in which these faults are the cause. `replay` checks them against the evidence.

        Parameters
        ----------
        faults
            Entries of a scenario, with a clock time as ``at``: ``{"at": "09:02", "fail": "us-east-1a", "for": "2h"}``.
            ``until`` can replace ``for``; without either, a fault lasts to the end of the period. A target can also be
            a pod, such as ``vault-2``. They replace the faults stated earlier.
        leaders
            The machine or pod that led each Raft group. By default it is the logged one, or else one that fails.

        Raises
        ------
        InputError
            A fault is invalid for this cluster, or begins after the period.

        Examples
        --------
        >>> from meshlab import load_incident
        >>> incident = load_incident([], "hardened").with_period("2026-12-14 09:00", "2026-12-14 11:30")
        >>> incident.with_faults([{"at": "09:02", "fail": "geth", "for": "2h"}]).scenario.faults[0].targets
        ('geth',)
        """
        editor = self._editor
        stated = next((edit for edit in self._edits if edit.is_stated), editor.current)
        listed = [faults] if isinstance(faults, Mapping | str) else faults
        entries = [parse_fault(fault, get_midpoint(stated), stated.timezone) for fault in listed]
        period = self._propose(entries)
        changes = {"faults": tuple(entries), "fault_lines": (), "leaders": dict(leaders or {})}
        return self._with_edits(editor.state(start=period.start, end=period.end, **changes))

    def with_notes(self, path: PathArgument) -> Self:
        """Return a copy whose timeline has the entries of a Markdown or text file, such as a list or a copied chat.

        Unless the file names a zone, its times are in that of the stated period, or else in UTC. Notes are never
        evidence of a fault. Of a chat export, which can be a folder or an archive, only the messages within an hour
        of the period are added.

        Raises
        ------
        InputError
            The file cannot be read, has no entry with a time, or is a chat export without a message in the period.
        """
        editor = self._editor
        near = get_midpoint(editor.current)
        utc_offset = near.isoformat()[-len("+00:00") :] if near else ""
        zone = editor.current.timezone or utc_offset
        start, end = editor.current.start, editor.current.end
        period = (seconds(start), seconds(end or start)) if near else None
        notes = select_notes(
            Path(path).expanduser(), period, near=near.timestamp() if near else None, zone=zone
        )
        return self._with_edits(editor.add_events((_format_time(note.time), note.text) for note in notes))

    def with_statement(self, path: PathArgument) -> Self:
        """Return a copy with the period, faults, notes, details and actions of a statement file; see `statement`.

        If it changes the time zone of a file, the evidence is read again.

        Raises
        ------
        InputError
            The file is invalid. The error names the line.
        """
        self._edits_read.add_files(Path(path).expanduser())
        statement = read_statement(Path(path).expanduser())
        incident = self._with_file_zones(statement.file_zones)
        return incident._with_edits(merge_statement(self._edits, statement))

    def with_cause(
        self, cause: int | str, *, evidence: EvidenceArgument | None = None, fault: int | str | None = None
    ) -> Self:
        """Return a copy in which the operator has confirmed the cause of the selected episode.

        The summary, impact, actions, replay and report follow it. It replaces a cause confirmed earlier.

        Parameters
        ----------
        cause
            A rank in `causes`; a fault of the catalog, such as ``"slow-disk=cp-1"``; ``"nothing"`` for a false
            alarm; or the cause in your own words.
        evidence
            The lines to cite, most important first: ``"file:line"`` or ``"file:first-last"``, a list of them, or
            rows of `logs`. The end of a path suffices if it is unique. By default a ranked cause keeps its lines.
        fault
            The rank or catalog fault that your own words describe.
            It supplies the onset, advice and replay. The default is the ranked cause that cites your evidence, or
            else the first one, unless you rejected a cause or cite other files. ``"unknown"`` selects none.

        Raises
        ------
        InputError
            The rank, fault, component or a line does not exist.

        Examples
        --------
        >>> from meshlab import load_incident
        >>> incident = load_incident("slow-disk")
        >>> line = "cp-1/service-logs/etcd.log:49"
        >>> edited = incident.with_cause("A backup saturated the disk of cp-1", fault=1, evidence=[line])
        >>> edited.causes().loc[1, "confidence"]
        'confirmed'
        """
        editor = self._editor
        stated = editor.state_cause(
            _check_reference("cause", cause),
            fault=None if fault is None else _check_reference("fault", fault),
            evidence=None if evidence is None else _list_references(evidence),
        )
        return self._with_edits(editor.confirm(stated))

    def without_cause(self, *ranks: int) -> Self:
        """Return a copy in which the operator has rejected the causes with these ranks in `causes`.

        Raises
        ------
        InputError
            A rank does not exist.
        """
        if not ranks:
            raise InputError.single(
                "rank", "is missing", "pass a rank in .causes(), such as without_cause(1)"
            )
        return self._with_edits(self._editor.reject(*(check_integer("rank", rank, 1) for rank in ranks)))

    def with_actions(self, *actions: str | Mapping[str, str]) -> Self:
        """Return a copy with these follow-up actions of your own, in place of any earlier ones.

        An action is a text, or ``{"text": "Alert on errors", "owner": "Platform team"}``.
        """
        return self._with_edits(self._editor.set_actions(actions))

    def with_lessons(self, *lessons: str) -> Self:
        """Return a copy whose report has these lessons, in place of any earlier ones."""
        cleaned = tuple(clean_text(lesson, "lessons") for lesson in lessons)
        return self._with_edits(self._editor.set_write_up("lessons", lessons=cleaned))

    def with_response(
        self, *, detected: str | datetime | None = None, responded: str | datetime | None = None
    ) -> Self:
        """Return a copy with the times at which the team learned of the incident, and began to work on it.

        Write them as for `with_event`. An omitted one is taken from the evidence, if that shows it.
        """
        editor = self._editor
        times = {
            name: time and _format_time(parse_event_time(time, editor.current))
            for name, time in {"detected": detected, "responded": responded}.items()
        }
        return self._with_edits(editor.set_write_up("time", **times))

    def with_timeline(self, *events: int | str | datetime) -> Self:
        """Return a copy whose two pages show only these entries of `timeline`. The others go to the appendix.

        Name each as for `without_event`. Without any, meshlab chooses again.

        Raises
        ------
        InputError
            No entry matches, or several do.
        """
        editor = self._editor
        timeline = self._build_timeline().entries
        entries = (find_event(timeline, _check_event(event), "", editor.current) for event in events)
        chosen = tuple(
            ChosenEvent(_format_time(entry.time), entry.text[:MAX_TEXT_LENGTH]) for entry in entries
        )
        return self._with_edits(editor.set_write_up("event", timeline=chosen))

    def without_action(self, *actions: int | str) -> Self:
        """Return a copy without these actions, each given by its number in `actions` or by words from its text."""
        if not actions:
            raise InputError.single(
                "action", "is missing", "pass a number in .actions(), such as without_action(1)"
            )
        return self._with_edits(self._editor.remove_actions(self._find_actions(actions)))

    def with_action_order(self, *actions: int | str) -> Self:
        """Return a copy that lists these actions first. Name them as for `without_action`."""
        return self._with_edits(self._editor.order_actions(self._find_actions(actions)))

    def _find_actions(self, references: Iterable[int | str]) -> list[str]:
        texts = list(self.actions().to_frame()["action"])
        found = []
        for reference in references:
            if isinstance(reference, str):
                matches = [text for text in texts if reference.lower() in text.lower()]
            else:
                number = check_integer("action", reference, 1)
                matches = texts[number - 1 : number]
            if len(matches) != 1:
                hint = f"use a number from 1 to {len(texts)}" if texts else "this incident has no actions"
                raise InputError.single("action", f"{reference!r} matches {len(matches)} actions", hint)
            found += matches
        return list(dict.fromkeys(found))

    def with_details(
        self,
        *,
        title: str | None = None,
        owner: str | None = None,
        trigger: str | None = None,
        resolution: str | None = None,
        impact: str | None = None,
    ) -> Self:
        """Return a copy whose report has these texts. Omitted ones are kept, and an empty one is removed.

        `trigger` replaces the change that the analysis proposed. `impact` is the effect on customers.
        """
        details = {
            "title": title,
            "owner": owner,
            "trigger": trigger,
            "resolution": resolution,
            "impact": impact,
        }
        return self._with_edits(self._editor.set_details(details))

    def with_event(self, time: str | datetime, text: str) -> Self:
        """Return a copy with an entry added to the timeline.

        `time` is UTC, or in the zone of the stated period. ``"03:15"`` is on the day of the incident.
        """
        editor = self._editor
        return self._with_edits(
            editor.add_events([(_format_time(parse_event_time(time, editor.current)), text)])
        )

    def without_event(self, event: int | str | datetime, text: str = "") -> Self:
        """Return a copy without one entry of the timeline, whether you or the analysis added it.

        Parameters
        ----------
        event
            Its number in `timeline`, its time, or words from its text.
        text
            Words that tell it from other entries at that time.

        Raises
        ------
        InputError
            No entry matches, or several do.
        """
        editor = self._editor
        entry = find_event(self._build_timeline().entries, _check_event(event), str(text), editor.current)
        return self._with_edits(editor.remove_event(TimelineEvent(_format_time(entry.time), entry.key)))

    def without_edits(self) -> Self:
        """Return a copy with the automatic diagnosis of every episode."""
        return self._with_edits(())

    def save(self, folder: PathArgument, *, overwrite: bool = False) -> Path:
        """Save the masked evidence and the edits as an incident folder, and return its path.

        `load_incident` and the command line then apply the edits, even after the logs are imported again. If the
        folder already holds this incident, only ``edits.json`` and ``statement.yaml`` are replaced. If they have
        edits that this incident has not read, that needs `overwrite`, which keeps a backup.

        Raises
        ------
        InputError
            The folder holds other files or unread edits, or cannot be written.
        """
        path = Path(folder).expanduser()
        save_incident(self._folder, path, self._edits, self._edits_read, overwrite=overwrite)
        return path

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
        current = next((edit for edit in self._edits if edit.is_stated), self._editor.current)
        return propose_statement(
            current, assess_impact(self._stored_incident, self._summary).period, list(faults)
        )

    def _propose_faults(self) -> list[dict[str, Any]]:
        """Return the loss of a site that was cut off, else the first cause's faults, else each lost chain replica."""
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

        unsimulated = NotSimulated("the timeline does not need it")
        facts = collect_facts(self._stored_incident, self._summary, unsimulated)
        return build_timeline(facts)


def _format_time(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).isoformat()


def _keep_zone(zone: str, start: str) -> str:
    """Return the zone of an earlier period if a new one starts at its UTC offset, and otherwise nothing."""
    time = datetime.fromisoformat(start)
    return zone if time.astimezone(get_tzinfo(zone)).utcoffset() == time.utcoffset() else ""


def _check_event(event: int | str | datetime) -> int | str | datetime:
    return event if isinstance(event, str | datetime) else check_integer("event", event, 1)


def _check_reference(argument: str, value: int | str) -> int | str:
    return value if isinstance(value, str) else check_integer(argument, value, 1)


def _list_references(evidence: EvidenceArgument) -> list[str]:
    if isinstance(evidence, pd.DataFrame):
        if evidence.empty or not {"file", "line"} <= set(evidence.columns):
            raise InputError.single(
                "evidence", "needs rows with the columns file and line", "pass rows of .logs()"
            )
        return [f"{file}:{line}" for file, line in zip(evidence["file"], evidence["line"], strict=True)]
    is_collection = isinstance(evidence, Iterable) and not isinstance(evidence, str)
    return list(map(str, evidence)) if is_collection else [str(evidence)]


def parse_event_time(time: str | datetime, edits: EpisodeEdits) -> float:
    """Return a Unix time. A time of day gets the date nearest to the stated period, or else to the episode's start."""
    near = get_midpoint(edits if edits.is_stated else replace(edits, end=None))
    return parse_clock_time(time, near, "time", edits.timezone).timestamp()


def find_event(
    timeline: Sequence[Milestone], event: int | str | datetime, text: str, edits: EpisodeEdits
) -> Milestone:
    """Return the one entry with a number, time or text. Of several matches, the operator's own is meant."""
    numbers = []
    for number, entry in enumerate(timeline, 1):
        is_named = number == event if isinstance(event, int) else _matches(entry, event, edits)
        if is_named and text.casefold() in entry.text.casefold():
            numbers.append(number)
    numbers = [number for number in numbers if timeline[number - 1].label == WRITTEN] or numbers
    if len(numbers) == 1:
        return timeline[numbers[0] - 1]
    choices = [
        f"{number} ({format_time_of_day(entry.time)} {shorten_text(entry.text, 60)})"
        for number, entry in enumerate(timeline, 1)
        if not numbers or number in numbers
    ]
    hint = f"give the number of one, such as {', '.join(choices[:4])}" if choices else "the timeline is empty"
    raise InputError.single("event", f"matches {len(numbers) or 'no'} entries of the timeline", hint)


def _matches(entry: Milestone, event: str | datetime, edits: EpisodeEdits) -> bool:
    """Return whether an entry contains a text, or lies within the minute or the second that a time names."""
    match = _TIME_PATTERN.fullmatch(event.strip()) if isinstance(event, str) else None
    if isinstance(event, str) and match is None:
        return bool(event.strip()) and event.casefold() in f"{entry.label}: {entry.text}".casefold()
    precision_s = 60 if match and not match["seconds"] else 1
    return 0 <= entry.time - int(parse_event_time(event, edits)) < precision_s
