"""The page of an incident that was read from files: facts with their lines, and plainly what nobody knows."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from meshlab.incident.collect.files.store import SOURCES
from meshlab.incident.detect.changes import LANE
from meshlab.incident.detect.words import counted, joined
from meshlab.incident.detect.words import first as first_few
from meshlab.incident.record import Incident
from meshlab.incident.report.blocks import Page, blameless
from meshlab.incident.report.files import costs
from meshlab.incident.report.files.course import course
from meshlab.incident.report.files.impact import impacts
from meshlab.incident.report.files.known import (
    WORTH,
    Known,
    Times,
    brief,
    clock_lines,
    covered,
    first_sign,
    group_line,
    lasted,
    left_over,
    offset,
    parted,
    read,
    seal_line,
)
from meshlab.incident.report.files.lanes import Lane, lanes
from meshlab.incident.report.files.simulated import NotSimulated, Simulated, simulated
from meshlab.incident.report.lines import EVERY_LINE
from meshlab.incident.report.logs import bursts
from meshlab.incident.report.quotes import quoted
from meshlab.incident.report.words import percent
from meshlab.incident.store.rows import Row
from meshlab.reporting.blocks import Block, Fact, Figure, Section, Statement, Table

MOST_ROWS = 200


@dataclass(frozen=True)
class Facts(Page):
    """The page as data, with the lanes that its picture is made of."""

    lanes: tuple[Lane, ...]


def facts_page(incident: Incident, known: Known, played: Simulated | NotSimulated | None = None) -> Facts:
    """Gives the page of an incident in a folder; `known` is what `gathered_in` gives of it.

    `played` is what `simulated` gives, for who has that already.
    """
    assert incident.folder is not None
    hit, played = impacts(incident), played or simulated(incident, known)
    times = Times(known)
    found, changed = parted(known["findings"])
    numbered = list(enumerate([*found, *changed], 1))
    drawn = lanes(known, numbered)
    page = Facts(
        f"What is known of {known['name']}",
        f"{covered(known)} · {read(known)}",
        (
            Section("In short", (*costs.in_short(hit, played), *_summary(known, times))),
            _causes(known["ranking"]),
            course(incident, known, hit),
            costs.impact(incident, hit, played),
            *costs.shorter(played),
            _picture(drawn),
            _facts("What was found", numbered[: len(found)], times, "No fact that the rules know."),
            _unexplained(known["unexplained"], times),
            _people(numbered[len(found) :], incident.rows, times),
            _standing(known, times),
            _clocks(known),
            _noted(incident.rows, times),
            _files(known),
            _not_understood(known),
        ),
        drawn,
    )
    page, sources = replace(page, sections=blameless(page.sections, incident.rows)), incident.folder / SOURCES
    cited = set(page.places())
    described = played.described if isinstance(played, Simulated) else {}
    quotes = quoted(incident.folder, sources, cited) | {
        name: text for name, text in described.items() if name in cited
    }
    return replace(page, quotes=quotes, evidence=sources)


def _summary(known: Known, times: Times) -> list[Statement]:
    first = first_sign(known)
    found, changed = map(len, parted(known["findings"]))
    blocks = [
        Statement(
            f"The first sign: {times.since(first)} UTC, {brief(first['text'])}.", tuple(first["proof"][:1])
        )
        if first
        else Statement("No rule found a fact. That does not mean that nothing happened.")
    ]
    seen = f"{counted(changed, 'change')} seen" if changed else "no line tells of a change"
    blocks.append(Statement(f"{counted(found, 'fact')} found; {seen}."))
    if left := [one for one in parted(known["findings"])[0] if one["state"] and not one["ended"]]:
        still = first_few(list(dict.fromkeys(f"{one['component']} {one['state']}" for one in left)))
        lines = tuple(dict.fromkeys(place for one in left for place in one["proof"][:1]))[:3]
        blocks.append(Statement(f"No line shows that this is over: {still}.", lines))
    clocks = list(clock_lines(known["clocks"]))
    if clocks:
        blocks.append(
            Statement(
                f"Times on this page are corrected by what is known of the clocks: {first_few(clocks)}."
            )
        )
    if known["silent"]:
        blocks.append(Statement(f"No line that has a time tells of {joined(known['silent'])}."))
    return blocks


def _causes(ranking: Known) -> Section:
    """What most likely came first, what it explains, and what to do about it."""
    causes = [one for one in ranking["causes"] if one["probability"] >= WORTH]
    blocks: list[Block] = []
    for number, cause in enumerate(causes, 1):
        later = joined(sorted({one["kind"] for one in cause["chain"][1:]}))
        text = f"{number}. {percent(cause['probability'])}: {cause['name']}"
        blocks.append(
            Statement(text + (f"; from it followed: {later}." if later else "."), _places(cause["for"]))
        )
    blocks += [Statement(f"{line}.") for line in left_over(ranking)]
    for advice in ranking["advice"]:
        blocks.append(Statement(f"What to do: {advice['do']}. Why: {advice['why']}."))
        blocks += [Statement(f"But {advice['never']}.")] if advice["never"] else []
    blocks += [Statement(f"What tells the first two apart: {one['command']}") for one in ranking["decide_by"]]
    return Section("The likeliest cause", tuple(blocks))


def _places(lines: Iterable[Known]) -> tuple[str, ...]:
    return tuple(f"{one['file']}:{one['line']}" for one in lines if one["line"])


def _picture(drawn: Iterable[Lane]) -> Section:
    found = Figure(
        "lanes",
        "What is known over time, in UTC",
        "Each number is that of a fact below; a bar is as long as the fact, an arrow says that no line shows its end."
        " A thin line goes from the first line that tells of a part to the last."
        " Where nothing is drawn, nothing is known.",
    )
    some = any(lane.heard or lane.marks for lane in drawn)
    return Section("When it was", (found, EVERY_LINE) if some else (EVERY_LINE,))


def _facts(title: str, numbered: Iterable[tuple[int, Known]], times: Times, otherwise: str) -> Section:
    blocks: list[Block] = [_fact(number, one, times) for number, one in numbered]
    return Section(title, tuple(blocks) or (Statement(otherwise),))


def _fact(number: int, one: Known, times: Times) -> Fact:
    length = lasted(one)
    when = times.since(one) or "time not known"
    when += f", {length}" if length == "no end seen" else f" for {length}" if length else ""
    where = "" if one["component"] == LANE else one["component"]
    return Fact(
        number, " · ".join(filter(None, [when, where, one["state"]])), one["text"], tuple(one["proof"])
    )


def _unexplained(left: Sequence[Known], times: Times) -> Section:
    """What programs complain of and no fact rests on: where to look on."""
    table = Table(
        "Warnings and errors on which no fact rests; those that differ in their numbers only are one row.",
        ("first at", "times", "where", "what it says"),
        tuple((times(one["at"]), f"{one['count']:,}", one["component"], one["text"]) for one in left),
        tuple(tuple(one["proof"]) for one in left),
    )
    nothing = Statement("Every warning and error is in one of the facts.")
    return Section("What else the files complain of", (table,) if left else (nothing,), folded=bool(left))


def _people(numbered: Sequence[tuple[int, Known]], rows: Iterable[Row], times: Times) -> Section:
    section = _facts("What changed, and what people did", numbered, times, "No line tells of a change.")
    typed = [row for row in rows if row.kind == "command" and not row.keys.get("changes")]
    if not typed:
        return section
    cells = tuple((times.of(row), str(row.keys.get("command") or row.text)) for row in typed[:MOST_ROWS])
    table = Table(
        "Commands that only look." + _cut(len(typed)),
        ("when", "command"),
        cells,
        tuple((row.evidence,) for row in typed[:MOST_ROWS]),
    )
    return replace(section, blocks=(*section.blocks, table))


def _standing(known: Known, times: Times) -> Section:
    blocks = [Statement(f"{group_line(one)}.", tuple(one["proof"])) for one in known["members"]]
    blocks += [Statement(f"{seal_line(one, times)}.", tuple(one["proof"])) for one in known["seals"]]
    nothing = Statement("No line lists members of etcd or Vault, or says who is sealed.")
    return Section("How the cluster stood when it was last heard of", tuple(blocks) or (nothing,))


def _clocks(known: Known) -> Section:
    rows = sorted(known["clocks"], key=lambda one: (not list(clock_lines([one])), one["clock"]))
    table = Table(
        "What each clock must be corrected by; the times on this page are." + _cut(len(rows)),
        ("clock", "how far off", "how that is known"),
        tuple((one["clock"], offset(one), f"{one['how']}: {one['why']}") for one in rows[:MOST_ROWS]),
    )
    doubts = (Statement(f"{one}.") for one in known.get("contradictions", ())[:MOST_ROWS])
    return Section("Clocks", (table, *doubts) if rows else (Statement("Nothing that was read has a clock."),))


def _cut(count: int) -> str:
    """Says that a table has only the first of so many rows; nothing where it has all."""
    return f" The first {MOST_ROWS} of {count:,}." if count > MOST_ROWS else ""


def _noted(rows: Iterable[Row], times: Times) -> Section:
    """What the lines of note say, a burst of like ones folded into one row."""
    found = bursts(row for row in rows if row.dated and row.kind not in ("command", "sample"))
    shown = found[:MOST_ROWS]
    caption = "Lines that say the same within seconds are one row."
    if len(found) > len(shown):
        caption += f" The first {len(shown)} of {len(found)}: meshlab incident events has all."
    table = Table(
        caption,
        ("when", "component", "kind", "what"),
        tuple((times.of(one.first), one.first.component, one.first.kind, one.text) for one in shown),
        tuple(one.evidence for one in shown),
    )
    return Section(
        "What the lines of note say", (table,) if shown else (Statement("None has a time."),), folded=True
    )


def _files(known: Known) -> Section:
    files = known["files"]
    rows = tuple(
        (
            one["path"],
            ", ".join(one["formats"]),
            f"{one['lines'] - one['blank']:,}",
            f"{one['not_understood']:,}" if one["not_understood"] else "",
        )
        for one in files[:MOST_ROWS]
    )
    caption = "Blank lines are not counted." + (
        f" The first {MOST_ROWS} of {len(files):,} files." if len(files) > MOST_ROWS else ""
    )
    blocks: list[Block] = [Table(caption, ("file", "read as", "lines", "not understood"), rows)]
    blocks += [Statement(f"Not read: {one['path']} {one['why']}.") for one in known["unread"]]
    return Section("What was read", tuple(blocks))


def _not_understood(known: Known) -> Section:
    counts = {one["path"]: one["not_understood"] for one in known["files"]}
    blocks = []
    for path, lines in known["not_understood"].items():
        more = f", the first {len(lines)} of them here" if counts[path] > len(lines) else ""
        text = f"{path}: {counted(counts[path], 'line')}{more}"
        blocks.append(Statement(text, tuple(f"{path}:{line}" for line in lines)))
    every = Statement("Every line was understood.")
    return Section("What was not understood", tuple(blocks) or (every,), folded=bool(blocks))
