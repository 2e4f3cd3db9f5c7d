"""The post-mortem report for the selected episode of imported logs."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace

from meshlab.incident.collect.files.store import SOURCES
from meshlab.incident.detect.changes import CHANGES_COMPONENT
from meshlab.incident.detect.formatting import format_count, join_names, summarize_names
from meshlab.incident.rank.scenario import designed, modelled
from meshlab.incident.record import Incident
from meshlab.incident.report.blocks import MAX_ROWS, Page, blameless, listing
from meshlab.incident.report.from_logs import content, downtime
from meshlab.incident.report.from_logs.content import Entry, limited
from meshlab.incident.report.from_logs.impact import impacts
from meshlab.incident.report.from_logs.lanes import Lane, lanes
from meshlab.incident.report.from_logs.sequence import course
from meshlab.incident.report.from_logs.simulated import NotSimulated, Simulated, episode_of, simulated
from meshlab.incident.report.from_logs.summary import (
    Summary,
    Times,
    clock_lines,
    covered,
    lasted,
    numbered,
    numbers,
    offset,
    period,
    read,
)
from meshlab.incident.report.lines import EVERY_LINE
from meshlab.incident.report.logs import bursts
from meshlab.incident.report.quotes import quoted
from meshlab.incident.store.rows import EvidenceRow
from meshlab.incident.store.topology import collect_assumptions
from meshlab.reporting.blocks import Block, Code, Fact, Figure, Section, Sentence, Statement, Table

MAX_ENTRIES = 15
_TIMELINE = Figure(
    "lanes",
    "Findings over time (UTC)",
    "Numbers refer to the findings below. An arrow means that no end was logged."
    " A thin line spans a component's log records; outside it, the state is unknown.",
)


@dataclass(frozen=True)
class LogReport(Page):
    """The report as data, with the lanes of its timeline."""

    lanes: tuple[Lane, ...]


def log_report(
    incident: Incident, summary: Summary, simulation: Simulated | NotSimulated | None = None
) -> LogReport:
    """Return the report of a stored incident. `simulation` is computed if it is not given."""
    assert incident.folder is not None
    episode = episode_of(incident, summary)
    simulation = simulation or simulated(incident, summary)
    outages = impacts(episode)
    times = Times(summary)
    findings = numbered(summary)
    causes = content.causes(summary)
    drawn = lanes(summary, list(findings.items()))
    overview = [
        replace(entry, text=entry.text if number else f"{label}: {entry.text}")
        for label, entries in (
            ("State", content.state(summary)),
            ("Coverage", content.coverage(summary)),
            ("Episode", content.current_episode(summary)),
        )
        for number, entry in enumerate(limited(entries, 3, "State at capture"))
    ]
    listed = {
        "Causes": causes,
        "Unusual messages": content.messages(summary, shown=causes),
        "Changes just before the episode": content.changes(summary),
        "Recent messages outside this episode": content.recent(summary, causes),
        "Other episodes": content.other_episodes(summary),
    }
    background = content.messages(summary, background=True)
    coverage = [replace(entry, text=f"Coverage: {entry.text}") for entry in content.coverage(summary)]
    state = [*content.state(summary)[:MAX_ROWS], *coverage[:MAX_ROWS], *content.members(summary)]
    sections = (
        Section(
            "Summary",
            (
                Sentence(summary["headline"], lead=True),
                *_blocks(overview),
                *downtime.in_short(outages, simulation),
            ),
        ),
        Section("Next steps", _blocks(content.actions(summary)) or (Statement("No action to recommend."),)),
        *(Section(title, _blocks(limited(entries, MAX_ENTRIES))) for title, entries in listed.items()),
        course(incident, summary, outages),
        downtime.impact(episode, outages, simulation),
        *downtime.shorter(simulation),
        Section("Timeline", (_TIMELINE,) * any(one.heard or one.marks for one in drawn) + (EVERY_LINE,)),
        Section("Findings", _facts(findings, times, changes=False)),
        Section(
            "Changes and commands", (*_facts(findings, times, changes=True), *_commands(incident.rows, times))
        ),
        Section("State at capture", _blocks(state)),
        *_cluster(incident),
        Section("Background messages", _blocks(limited(background, MAX_ENTRIES)), folded=True),
        Section("Findings outside this episode", _other_findings(summary, times), folded=True),
        Section("Log events", _events(incident.rows, summary, times), folded=True),
        Section("Clocks", _clocks(summary), folded=True),
        Section("Files", tuple(_files(summary)), folded=True),
    )
    page = LogReport(
        f"Post-mortem of {summary['name']}",
        f"{covered(summary)} · {read(summary)}",
        blameless((one for one in sections if one.blocks), incident.rows),
        drawn,
    )
    cited = set(page.places())
    sources = incident.folder / SOURCES
    texts = dict(
        quote for entries in (background, *listed.values()) for one in entries for quote in one.quotes
    )
    texts |= simulation.described if isinstance(simulation, Simulated) else {}
    quotes = quoted(incident.folder, sources, cited) | {
        place: texts[place] for place in texts if place in cited
    }
    return replace(page, quotes=quotes, evidence=sources)


def _blocks(entries: Iterable[Entry]) -> tuple[Block, ...]:
    blocks: list[Block] = []
    for entry in entries:
        blocks.append(Statement(entry.text, entry.evidence))
        blocks += [Code(evidence=(quote.place,)) for quote in entry.quotes]
        blocks += [Code(command) for command in entry.commands]
    return tuple(blocks)


def _facts(findings: Mapping[int, Summary], times: Times, *, changes: bool) -> tuple[Fact, ...]:
    facts = []
    for number, one in findings.items():
        if (one["component"] == CHANGES_COMPONENT) == changes:
            head = (
                times.since(one) or "time unknown",
                lasted(one),
                "" if changes else one["component"],
                one["state"],
            )
            facts.append(Fact(number, " · ".join(filter(None, head)), one["text"], tuple(one["proof"])))
    return tuple(facts)


def _other_findings(summary: Summary, times: Times) -> tuple[Table, ...]:
    shown = numbered(summary)
    others = {n: summary["findings"][index] for index, n in numbers(summary).items() if n not in shown}
    return listing(
        "Findings of other episodes, of successful boots and of the background.",
        ("finding", "time", "description"),
        [(str(number), times.since(one), one["text"], one["proof"][:1]) for number, one in others.items()],
    )


def _commands(rows: Iterable[EvidenceRow], times: Times) -> tuple[Table, ...]:
    typed = [row for row in rows if row.kind == "command" and not row.keys.get("changes")]
    cells = [(times.of(row), str(row.keys.get("command") or row.text), [row.evidence]) for row in typed]
    return listing("Read-only commands.", ("time", "command"), cells)


def _cluster(incident: Incident) -> Iterator[Section]:
    if not modelled(incident):
        return
    origin = "as given in the spec" if designed(incident) else "derived from the evidence and partly assumed"
    caption = "Shaded components had findings in this episode; the state of the others is not shown."
    yield Section("Cluster", (Figure("topology", f"The cluster, {origin}", caption),))
    rows = [(summarize_names(names), gap) for gap, names in collect_assumptions(incident.topology).items()]
    table = listing("The diagram and the simulations use these values.", ("components", "assumption"), rows)
    yield Section("Assumptions about the cluster", table, folded=True)


def _clocks(summary: Summary) -> tuple[Block, ...]:
    clocks = sorted(summary["clocks"], key=lambda one: (not list(clock_lines([one])), one["clock"]))
    rows = [(one["clock"], offset(one), f"{one['how']}: {one['why']}") for one in clocks]
    return (
        *listing("Times in this report are corrected for these offsets.", ("clock", "offset", "basis"), rows),
        *(Statement(f"{one}.") for one in summary.get("contradictions", ())[:MAX_ROWS]),
    )


def _events(rows: Iterable[EvidenceRow], summary: Summary, times: Times) -> tuple[Table, ...]:
    start, end = period(summary, 60.0)
    found = bursts(
        row
        for row in rows
        if row.dated and start <= row.time <= end and row.kind not in ("command", "sample")
    )
    return listing(
        "Similar lines within a few seconds share a row; `meshlab incident events` lists every line.",
        ("time", "component", "kind", "message"),
        [(times.of(one.first), one.first.component, one.first.kind, one.text, one.evidence) for one in found],
    )


def _files(summary: Summary) -> Iterator[Block]:
    unparsed = {one["path"]: one["not_understood"] for one in summary["files"]}
    if summary["silent"]:
        yield Statement(f"No timestamped log records for {join_names(summary['silent'])}.")
    yield from (Statement(f"Not read: {one['path']} {one['why']}.") for one in summary["unread"])
    for path, lines in summary["not_understood"].items():
        yield Statement(
            f"{path}: {format_count(unparsed[path], 'line')} unparsed", tuple(f"{path}:{n}" for n in lines)
        )
    rows = [
        (
            one["path"],
            ", ".join(one["formats"]),
            f"{one['lines'] - one['blank']:,}",
            f"{one['not_understood']:,}",
        )
        for one in summary["files"]
    ]
    yield from listing("Blank lines are not counted.", ("file", "format", "lines", "unparsed"), rows)
