"""The sections of a report in its appendix: replay, findings, other episodes, state, clocks and files."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from meshlab.base.reporting.blocks import Block, Code, Fact, Figure, Section, Statement, Table
from meshlab.base.units import humanize_duration
from meshlab.incident.detect.changes import CHANGES_COMPONENT
from meshlab.incident.detect.formatting import format_count, join_names, summarize_names
from meshlab.incident.detect.interface import IncidentFinding
from meshlab.incident.impact.assessment import list_unread_files
from meshlab.incident.impact.chains import map_services
from meshlab.incident.impact.service import Impact
from meshlab.incident.parse.shifts import format_value
from meshlab.incident.rank.scenario import has_spec, has_topology
from meshlab.incident.record import Incident
from meshlab.incident.report.blocks import MAX_ROWS, REPLAY, build_table
from meshlab.incident.report.comparison import LABELS
from meshlab.incident.report.episode.probes import list_probe_sections
from meshlab.incident.report.episode.replay import CauseSimulation, NotSimulated
from meshlab.incident.report.formatting import to_sentence
from meshlab.incident.report.from_logs import content
from meshlab.incident.report.from_logs.changes import describe_changes, describe_trigger
from meshlab.incident.report.from_logs.content import Entry, limited
from meshlab.incident.report.from_logs.replicas import format_time, list_outages
from meshlab.incident.report.from_logs.summary import (
    Times,
    clock_lines,
    lasted,
    list_confirmed,
    numbered,
    numbers,
    offset,
)
from meshlab.incident.report.from_logs.timeline_rows import TimelineRow
from meshlab.incident.report.lines import EVERY_LINE
from meshlab.incident.report.savings import MISMATCH_NOTE, tabulate_savings
from meshlab.incident.store.events import format_rfc3339
from meshlab.incident.store.rows import EvidenceRow
from meshlab.incident.store.store import ENTRIES_FILE
from meshlab.incident.store.topology import collect_assumptions
from meshlab.incident.summary.evidence import Replica
from meshlab.incident.summary.records import Summary

MAX_ENTRIES = 15
_TIMELINE = Figure(
    "findings",
    "Findings over time (UTC)",
    "Numbers refer to the findings below. An arrow means that no end was logged."
    " A thin line spans a component's log records; outside it, the state is unknown.",
)


def list_detail_sections(
    incident: Incident,
    summary: Summary,
    impacts: Sequence[Impact],
    simulation: CauseSimulation | NotSimulated,
    timeline_rows: Sequence[TimelineRow],
) -> tuple[Section, ...]:
    times = Times(summary)
    findings = numbered(summary)
    causes = content.causes(summary)
    is_cause_open = not list_confirmed(summary.ranking)
    lists = {
        "Other candidate causes": causes[1:] if is_cause_open else [],
        "Unusual messages": content.messages(summary, shown=causes),
        "Changes": [
            *describe_trigger(summary),
            *content.limited(describe_changes(summary), 20),
            *map(content.Entry, summary.history_notes),
        ],
        "Recent messages outside this episode": content.recent(summary, causes),
        "Other episodes": content.other_episodes(summary),
    }
    recording = incident.recorded_timeline
    has_log_store = incident.folder and (incident.folder / ENTRIES_FILE).exists()
    background = content.messages(summary, background=True)
    coverage = [replace(entry, text=f"Coverage: {entry.text}") for entry in content.coverage(summary)]
    state = [*content.state(summary)[:MAX_ROWS], *coverage[:MAX_ROWS], *content.members(summary)]
    changes: tuple[Block, ...] = (
        *_list_findings(findings, times, changes=True),
        *_tabulate_commands(incident.rows, times),
    )
    return (
        Section("Counterfactuals", _describe_counterfactuals(simulation), anchor="counterfactuals"),
        Section("Replay", _describe_replay(simulation), anchor="replay"),
        Section("Chain replicas", _describe_replicas(summary), anchor="replicas"),
        *(list_probe_sections(incident.topology, recording) if recording else ()),
        Section("Series that changed", _describe_shifts(summary)),
        Section("Findings over time", (_TIMELINE,) * any(row.logged or row.marks for row in timeline_rows)),
        Section("Findings", _list_findings(findings, times, changes=False)),
        Section("Changes and commands", changes),
        *(Section(title, convert_entries(limited(entries, MAX_ENTRIES))) for title, entries in lists.items()),
        Section("State at capture", convert_entries(state)),
        *_describe_cluster(incident, has_diagram=isinstance(simulation, CauseSimulation)),
        Section("Limits of the evidence", _list_limits(incident, summary), anchor="limits"),
        Section("Background messages", convert_entries(limited(background, MAX_ENTRIES)), folded=True),
        Section("Findings outside this episode", _tabulate_other_findings(summary, times), folded=True),
        Section("Clocks", _describe_clocks(summary), folded=True),
        Section("Files", tuple(_describe_files(summary, impacts)), folded=True, anchor="files"),
        Section("Log explorer", (EVERY_LINE,) if has_log_store else (), anchor="explorer"),
    )


def select_plotted_replicas(summary: Summary) -> tuple[Replica, ...]:
    """Return the replicas of the chains that had an outage, those that were out first."""
    outages = [outage.states[0] for outage in list_outages(summary)]
    services = map_services(summary)
    chains = {(services[interval.workload], outages[0].is_dated) for interval in outages}
    replicas = (
        replica
        for replica in summary.replicas
        if (services[replica.workload], replica.intervals[0].is_dated) in chains
    )
    return tuple(sorted(replicas, key=lambda replica: all(replica.replica != out.replica for out in outages)))


def _describe_counterfactuals(simulation: CauseSimulation | NotSimulated) -> tuple[Block, ...]:
    if isinstance(simulation, NotSimulated):
        return ()
    if simulation.tried is None:
        return (Statement(f"{MISMATCH_NOTE}.", (REPLAY,)),)
    return tabulate_savings(simulation.tried, simulation.independence)


def _describe_replay(simulation: CauseSimulation | NotSimulated) -> tuple[Block, ...]:
    if isinstance(simulation, NotSimulated):
        return (Statement(simulation.check.verdict),)
    comparison = simulation.comparison
    rows = ((LABELS[symptom.verdict], symptom.text, symptom.evidence) for symptom in comparison.symptoms)
    notes = [*comparison.list_unverified(), *comparison.list_request_assumptions()]
    if simulation.setup.finding:
        notes.append(
            "The fault's times come from the logs, so agreement with them does not confirm the cause."
        )
    return (
        Statement(simulation.check.verdict, (REPLAY,)),
        *(Statement(text.replace("`", "")) for text in comparison.list_corrections()),
        Figure("requests", "The failed requests as measured and as predicted"),
        Figure("replay", "The predicted and the observed states", "A gap in an observed row means unknown."),
        Figure("diagrams", "The cluster as observed and as simulated", "A plain component was not observed."),
        *build_table(f"Replayed: {simulation.faults}. {simulation.leaders}", ("verdict", "symptom"), rows),
        *(Statement(note.replace("`", "")) for note in notes),
    )


def _describe_replicas(summary: Summary) -> tuple[Block, ...]:
    rows = (
        (
            interval.replica,
            interval.state.value,
            format_time(summary, interval, interval.start),
            humanize_duration(round(interval.duration_s)),
            str(interval.height or ""),
            interval.evidence[:1],
        )
        for replica in select_plotted_replicas(summary)
        for interval in replica.intervals
    )
    caption = "Only a replica that follows its chain serves current data."
    table = build_table(caption, ("replica", "state", "from", "duration", "last height"), rows)
    return (Figure("lag", "How far was each replica behind its chain?"), *table) if table else ()


def _describe_shifts(summary: Summary) -> tuple[Block, ...]:
    shifts = content.shifts(summary)
    if not shifts:
        return ()
    rows = (
        (
            shift["series"],
            format_value(shift["before"], shift["unit"]),
            format_value(shift["after"], shift["unit"]),
            Times(summary)(format_rfc3339(shift["start"])),
            (shift["place"],),
        )
        for shift in shifts
    )
    caption = "Each series is compared with its own past."
    return Figure("series", caption), *build_table(caption, ("series", "before", "after", "from (UTC)"), rows)


def convert_entries(entries: Iterable[Entry]) -> tuple[Block, ...]:
    blocks: list[Block] = []
    for entry in entries:
        blocks.append(Statement(entry.text, entry.evidence))
        blocks += [Code(quote.text, (quote.place,)) for quote in entry.quotes]
        blocks += [Code(command) for command in entry.commands]
    return tuple(blocks)


def _list_findings(
    findings: Mapping[int, IncidentFinding], times: Times, *, changes: bool
) -> tuple[Fact, ...]:
    facts = []
    for number, finding in findings.items():
        if (finding.component == CHANGES_COMPONENT) == changes:
            component = "" if changes else finding.component
            head = times.since(finding) or "time unknown", lasted(finding), component, finding.state
            facts.append(Fact(number, " · ".join(filter(None, head)), finding.text, tuple(finding.proof)))
    return tuple(facts)


def _tabulate_other_findings(summary: Summary, times: Times) -> tuple[Table, ...]:
    shown = numbered(summary)
    rows = []
    for index, number in numbers(summary).items():
        if number not in shown:
            finding = summary.findings[index]
            rows.append((str(number), times.since(finding), finding.text, finding.proof[:1]))
    caption = "Findings of other episodes, of successful boots and of the background."
    return build_table(caption, ("finding", "time", "description"), rows)


def _tabulate_commands(rows: Iterable[EvidenceRow], times: Times) -> tuple[Table, ...]:
    typed = [row for row in rows if row.kind == "command" and not row.keys.get("changes")]
    cells = [(times.of(row), str(row.keys.get("command") or row.text), [row.evidence]) for row in typed]
    return build_table("Read-only commands.", ("time", "command"), cells)


def _describe_cluster(incident: Incident, *, has_diagram: bool) -> Iterator[Section]:
    if not has_topology(incident):
        return
    origin = "as given in the spec" if has_spec(incident) else "derived from the evidence and partly assumed"
    caption = "Shaded components had findings in this episode; the state of the others is not shown."
    if not has_diagram:
        yield Section("Cluster", (Figure("topology", f"The cluster, {origin}", caption),))
    rows = [(summarize_names(names), gap) for gap, names in collect_assumptions(incident.topology).items()]
    caption = f"The cluster is {origin}. The diagram and the simulations use these values."
    table = build_table(caption, ("components", "assumption"), rows)
    yield Section("Assumptions about the cluster", table, folded=True)


def _list_limits(incident: Incident, summary: Summary) -> tuple[Statement, ...]:
    """Return the missing evidence that the list of files does not name, and the limits of a recording."""
    unread = {f"{file.path} {file.why}" for file in summary.unread}
    missing = (f"not collected: {source}" for source in incident.not_collected if source not in unread)
    notes = incident.timeline.notes if incident.samples else ()
    return tuple(Statement(to_sentence(note)) for note in (*missing, *notes))


def _describe_clocks(summary: Summary) -> tuple[Block, ...]:
    clocks = sorted(summary.clocks, key=lambda item: (not list(clock_lines([item])), item.clock))
    rows = [(item.clock, offset(item), f"{item.how}: {item.why}") for item in clocks]
    caption = "Times in this report are corrected for these offsets."
    table = build_table(caption, ("clock", "offset", "basis"), rows)
    return *table, *(Statement(f"{item}.") for item in summary.contradictions[:MAX_ROWS])


def _describe_files(summary: Summary, impacts: Sequence[Impact]) -> Iterator[Block]:
    unparsed = {file.path: file.not_understood for file in summary.files}
    if summary.silent:
        yield Statement(f"No timestamped log records for {join_names(summary.silent)}.")
    for file in list_unread_files(summary, impacts):
        yield Statement(f"Skipped or incomplete: {file.path} {file.why}.")
    for path, lines in summary.not_understood.items():
        places = tuple(f"{path}:{line}" for line in lines)
        yield Statement(f"{path}: {format_count(unparsed[path], 'line')} unparsed", places)
    rows = [
        (file.path, ", ".join(file.formats), f"{file.lines - file.blank:,}", f"{file.not_understood:,}")
        for file in summary.files
    ]
    yield from build_table("Blank lines are not counted.", ("file", "format", "lines", "unparsed"), rows)
