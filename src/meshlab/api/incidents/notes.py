"""The notes shown with an incident: the coverage of its evidence, and the limits of the conclusion."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.api.result import as_warnings, format_name_list
from meshlab.base.messages.warning_note import WarningNote
from meshlab.incident.detect.formatting import format_count
from meshlab.incident.rank.scenario import has_spec, has_topology
from meshlab.incident.record import Incident
from meshlab.incident.report.from_logs.summary import clock_lines, covered, list_confirmed, list_zone_warnings
from meshlab.incident.store.topology import collect_assumptions
from meshlab.incident.summary.records import Summary

_FORMATS_WITHOUT_MACHINES = {"csv", "prometheus", "notes"}


def describe_coverage(summary: Summary) -> str:
    """Describe how much was parsed, and the period that it covers."""
    if not (files := summary.files):
        return "There is no evidence. Only what you state is known."
    parsed_count, unparsed_count = (
        sum(file.rows for file in files),
        sum(file.not_understood for file in files),
    )
    text = f"Parsed {parsed_count:,} of {parsed_count + unparsed_count:,} lines in {format_count(len(files), 'file')}"
    text += f", {covered(summary)}." if summary.start else "; none has a usable timestamp."
    return text + (" .logs(parsed=False) lists the rest." if unparsed_count else "")


def describe_caveats(stored: Incident, summary: Summary, *, parsed: bool) -> Iterator[str]:
    """Yield the limits of a diagnosis. `parsed` is whether any line was recognised."""
    from meshlab.incident.report.episode.probes import list_observer_caveats

    if not summary.files:
        return
    yield from as_warnings(list_zone_warnings(summary, "timezone="))
    machines = {machine.name for machine in stored.topology.machines}
    logged_count = len(machines.intersection(summary.components))
    has_logs = not stored.samples and any(
        not set(file.formats) <= _FORMATS_WITHOUT_MACHINES for file in summary.files
    )
    if has_logs and has_spec(stored) and 2 * logged_count < len(machines):
        note = f"These logs cover {logged_count} of the {len(machines)} machines of cluster {stored.topology.name!r}."
        unknown_names = set(summary.components) - {component.name for component in stored.topology}
        if len(unknown_names) >= logged_count:
            note = WarningNote(f"{note} Check that it is the right cluster, or map the names with aliases=.")
        yield note
    elif has_logs and summary.silent:
        yield f"No timestamped log records for {format_name_list(summary.silent)}."
    if recording := stored.recorded_timeline:
        caveats = (caveat.text for caveat in list_observer_caveats(stored.topology, recording))
        yield from as_warnings(filter(None, (*caveats, stored.notes)))
    if list_confirmed(summary.ranking):
        yield "The operator stated this cause. .without_edits() returns the automatic ranking."
    elif not summary.ranking.quiet:
        yield "The ranking comes from rules and can be wrong. Read the evidence, .logs(cause=1), before you act."
    elif parsed:
        yield WarningNote(
            "This does not prove that the cluster was healthy: only known fault patterns are detected."
        )
    if has_topology(stored) and not has_spec(stored):
        count = sum(map(len, collect_assumptions(stored.topology).values()))
        yield f".topology is derived from the evidence, with {count} assumed values that the report lists."
    for description in summary.unapplied_edits:
        yield WarningNote(f"Saved edits match no episode of these logs and were not applied ({description}).")
    if summary.unexplained:
        yield 'Some warnings or errors in the logs belong to no finding; see .logs(level="warning").'
    if fruitless := summary.fruitless_files:
        yield WarningNote(f"Nothing was understood in {format_name_list(fruitless, 3)}.")
    if summary.unread:
        names = dict.fromkeys(file.path for file in summary.unread)
        yield WarningNote(f"Skipped or incomplete: {format_name_list(names, 3)}. .files() gives the reasons.")
    reported_problems = {f"{file.path} {file.why}" for file in summary.unread}
    if missing_evidence := [text for text in stored.not_collected if text not in reported_problems]:
        yield WarningNote(f"Missing evidence: {format_name_list(missing_evidence, 2)}.")
    if clock_notes := list(clock_lines(summary.clocks, "timezone= and year=")):
        yield f"Clocks: {format_name_list(clock_notes, 3)}."
