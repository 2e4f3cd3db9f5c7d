"""The overview of a diagnosis, as commands and notebooks show it: state, cause, decisive line, impact and next step."""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from textwrap import wrap

from meshlab.base.messages.sanitize import sanitize_text
from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.formatting import format_count, summarize_names
from meshlab.incident.impact.client_failures import describe_failures, select_client_failures
from meshlab.incident.report.actions import list_advice_actions
from meshlab.incident.report.from_logs import content
from meshlab.incident.report.from_logs.changes import (
    describe_recent_changes,
    describe_trigger,
    list_capture_warnings,
)
from meshlab.incident.report.from_logs.content import Entry, Quote, excerpt, limited
from meshlab.incident.report.from_logs.replicas import list_outages
from meshlab.incident.report.from_logs.services import describe_log, describe_replicas, describe_services
from meshlab.incident.report.from_logs.summary import cause_line, covered, list_zone_warnings, missing
from meshlab.incident.summary.records import Summary

MAX_LINES, MAX_WIDTH = 25, 120
LABEL_WIDTH = 9
DECISIVE_LENGTH, QUOTE_LENGTH, TEXT_LENGTH = 460, 300, 210
LOG_LENGTH = 190
MAX_COMMANDS = 3
MAX_UNEXPLAINED = 4
MAX_REPLICAS = 6
_LABELS = (
    "warning",
    "state",
    "replicas",
    "cause",
    "earlier",
    "log",
    "trigger",
    "changed",
    "impact",
    "next",
    "also",
)
_REQUIRED = 0
Sections = dict[str, list[Entry]]
"""The entries under each label."""


@dataclass(frozen=True)
class _Item:
    """An entry under a label. Items with a higher `rank` are left out first when the screen is full."""

    label: str
    entry: Entry
    rank: int = _REQUIRED


def build_overview(summary: Summary, free_lines: float = MAX_LINES) -> Sections:
    """Return the entries that fit in some lines of a terminal."""
    items = [*_list_warnings(summary), *_list_state(summary), *_list_cause(summary), *_list_changes(summary)]
    items += (*_list_next_steps(summary), *_list_impact(summary), *_list_others(summary))
    items += (_Item("replicas", one) for one in limited(describe_replicas(summary), MAX_REPLICAS))
    items = _add_logs(summary, items)
    shown = set()
    for item in sorted(items, key=lambda item: item.rank):
        lines = format_sections({item.label: [item.entry]})
        height = sum(math.ceil(len(line) / MAX_WIDTH) for line in lines)
        if height <= free_lines:
            shown.add(id(item))
            free_lines -= height
    by_label = group_by((item for item in items if id(item) in shown), lambda item: item.label)
    return {label: [item.entry for item in by_label[label]] for label in _LABELS if label in by_label}


def format_sections(
    sections: Mapping[str, Iterable[Entry]], width: int = MAX_WIDTH, *, wraps_quotes: bool = True
) -> list[str]:
    """Return lines with each label in the margin. Commands are not wrapped, so that they can be pasted."""

    def fill(text: str, first_indent: str, indent: str) -> list[str]:
        text = sanitize_text(text, single_line=True)
        text_width = max(width - LABEL_WIDTH, 2 * LABEL_WIDTH)
        return wrap(
            text, text_width, initial_indent=first_indent, subsequent_indent=indent, break_on_hyphens=False
        )

    lines = []
    for label, entries in sections.items():
        own = []
        for entry in entries:
            own += fill(entry.text + "".join(f" [{place}]" for place in entry.evidence[:1]), "", "  ")
            for quote in entry.quotes:
                text = sanitize_text(f"{quote.text}  [{excerpt(quote.place, 100)}]", single_line=True)
                own += fill(text, "  | ", "    ") if wraps_quotes else [f"  | {text}"]
            own += [f"    {sanitize_text(command, single_line=True)}" for command in entry.commands]
        lines += [f"{'' if number else label:{LABEL_WIDTH - 1}} {line}" for number, line in enumerate(own)]
    return lines


def _shorten(entry: Entry, quote_length: int = QUOTE_LENGTH) -> Entry:
    quotes = tuple(Quote(quote.place, excerpt(quote.text, quote_length)) for quote in entry.quotes[:1])
    return replace(entry, text=excerpt(entry.text, TEXT_LENGTH), evidence=(), quotes=quotes)


def _build_item(label: str, text: str, rank: int = _REQUIRED) -> _Item:
    return _Item(label, _shorten(Entry(text)), rank)


def _list_state(summary: Summary) -> Iterator[_Item]:
    yield _Item("state", content.state(summary)[0])
    if summary.cut:
        yield _Item("state", Entry(f"logs: {covered(summary)}"))
    scope = summary.capture.coverage
    for position, gap in enumerate(scope.gaps[:2]):
        yield _build_item("state", f"unknown: {gap}", 4 * position)
    if scope.covered and scope.not_covered:
        yield _build_item("state", f"not checked: {', '.join(scope.not_covered)}", 2)


def _list_warnings(summary: Summary) -> Iterator[_Item]:
    """Yield the limits of the evidence. A notebook has them in the incident's notes."""
    warnings = (*list_zone_warnings(summary), *summary.observer_notes)
    yield from (_Item("warning", Entry(warning)) for warning in warnings)
    for description in summary.unapplied_edits[:1]:
        yield _build_item("warning", f"saved edits match no episode of these logs ({description})", 1)
    unread = [text for text in missing(summary) if not text.endswith(("unparsed", "is empty"))]
    unread = [text for text in unread if " is identical to " not in text]
    if unread:
        rest = f" (and {len(unread) - 1} more)" if len(unread) > 1 else ""
        yield _build_item("warning", f"skipped or incomplete: {unread[0]}{rest}", 3)
    if names := summary.fruitless_files:
        yield _build_item("warning", f"nothing was understood in {summarize_names(names, 3)}", 1)


def _is_minor(summary: Summary) -> bool:
    """Return whether the selected episode is over and was only noise."""
    episode = summary.selected
    return bool(episode.resolved) and not episode.notable


def _list_cause(summary: Summary) -> Iterator[_Item]:
    causes = summary.ranking.causes
    label = "earlier" if summary.selected.resolved else "cause"
    unexplained = content.quote_unexplained(summary.selected)[:MAX_UNEXPLAINED]
    if causes:
        cause = causes[0]
        quotes = content.quotes(cause)
        yield _Item(
            label, _shorten(Entry(cause_line(cause, first=True), quotes=tuple(quotes)), DECISIVE_LENGTH)
        )
    else:
        yield _Item(label, _shorten(content.current_episode(summary)[0]))
    for position, quote in enumerate(unexplained):
        rank = _REQUIRED if position < 2 and not _is_minor(summary) else 1 + position
        yield _Item(label, _shorten(Entry("", quotes=(quote,)), DECISIVE_LENGTH), rank)
    if not causes or _is_minor(summary):
        return
    for position, quote in enumerate(quotes[1:3]):
        yield _Item(label, _shorten(Entry("", quotes=(quote,))), 1 + 5 * position)
    if cause.confidence in ("medium", "low") and cause.confidence_evidence:
        yield _build_item(label, f"({cause.confidence_evidence[-1]})", 3)


def _add_logs(summary: Summary, items: Sequence[_Item]) -> list[_Item]:
    """Add the repeated and last lines of failing programs, starting with the first cause. No line is quoted twice."""
    cause = summary.first_cause
    digests = summary.failing_logs
    own = [digest for digest in digests if cause and digest.name in cause.name] or digests[:1]
    quoted = {
        _get_words(item.entry) for item in items if item.label in ("cause", "earlier") and item.rank <= 1
    }
    added = []
    for digest in sorted(digests, key=lambda digest: digest not in own):
        rank = 5
        if digest in own:
            rank = _REQUIRED if digest.is_replica else 3
        for entry in (_shorten(entry, LOG_LENGTH) for entry in describe_log(digest)):
            if _get_words(entry) not in quoted:
                added.append(_Item("log", entry, rank))
                quoted.add(_get_words(entry))
    repeated = {_get_words(item.entry) for item in added if item.rank == _REQUIRED}
    return [*(item for item in items if item.rank <= 1 or _get_words(item.entry) not in repeated), *added]


def _get_words(entry: Entry) -> str:
    """Return the last letters of an entry's quote. They identify its message, even if it is shortened."""
    return "".join(filter(str.isalpha, "".join(quote.text[-LOG_LENGTH // 2 :] for quote in entry.quotes)))


def _list_changes(summary: Summary) -> Iterator[_Item]:
    yield from (_Item("state", _shorten(entry)) for entry in list_capture_warnings(summary)[:1])
    if trigger := [] if _is_minor(summary) else describe_trigger(summary):
        yield _Item("trigger", trigger[0])
    else:
        yield from (_Item("changed", entry, 3) for entry in describe_recent_changes(summary)[:2])


def _list_impact(summary: Summary) -> Iterator[_Item]:
    cause = summary.first_cause
    texts = [entry.text for entry in describe_client_failures(summary)[:2]]
    if cause and cause.clients:
        texts.insert(0, f"connections from {summarize_names(cause.clients, 3)} fail")
    if cause and cause.consequences:
        texts.insert(0, f"failing as a result: {_count_objects(cause.consequences)}")
    if cause and not cause.object:
        texts += [outage.describe(summary) for outage in list_outages(summary)[:2]]
    verdicts = list(describe_services(summary)) if cause or summary.failing_requests else []
    for position, verdict in enumerate(verdicts):
        yield _Item("impact", verdict, position)
    if not (texts or verdicts) and cause and cause.object:
        texts.append("nothing else is seen to fail as a result")
    elif not (texts or verdicts) and cause and not _is_minor(summary):
        chains = {name for one in summary.replicas for name in (one.workload, one.replica)}
        if names := [name for name in summary.selected.components if name not in chains]:
            texts.append(f"errors on {summarize_names(names)}")
    for position, text in enumerate(texts):
        yield _build_item("impact", text, 2 * position)


def _count_objects(labels: Sequence[str]) -> str:
    """List a few objects by name, and many by kind."""
    by_kind: dict[str, list[str]] = {}
    for label in labels:
        kind, _, name = label.partition(" ")
        by_kind.setdefault(kind, []).append(name)
    if len(labels) <= 3:
        return ", ".join(labels)
    return ", ".join(
        f"{kind} {names[0]}"
        if len(names) == 1
        else f"{format_count(len(names), kind)} ({summarize_names(names, 1)})"
        for kind, names in by_kind.items()
    )


def _list_next_steps(summary: Summary) -> Iterator[_Item]:
    for step in list_advice_actions(summary.ranking, is_resolved=bool(summary.selected.resolved)):
        if step.kind == "tell apart" and _is_minor(summary):
            continue
        text = excerpt(step.instruction, QUOTE_LENGTH)
        rank = 1 if step.kind == "tell apart" else _REQUIRED
        yield _Item("next", Entry(text, commands=step.commands[:MAX_COMMANDS]), rank)


def _list_others(summary: Summary) -> Iterator[_Item]:
    """Yield further causes, other episodes, unexplained errors and broken references."""
    causes = summary.ranking.causes
    shown = [Entry("", quotes=tuple(content.quotes(cause)[:3])) for cause in causes[:3]]
    shown.append(Entry("", quotes=tuple(content.quote_unexplained(summary.selected)[:MAX_UNEXPLAINED])))
    for position, cause in enumerate(causes[1:3]):
        is_alternative = cause.role != "symptom" and cause.resolved == causes[0].resolved
        if cause.object or (is_alternative and not _is_minor(summary)):
            entry = Entry(cause_line(cause), quotes=tuple(content.quotes(cause)))
            yield _Item("also", _shorten(entry), 2 + 3 * position)
    if remaining := sum(bool(cause.object) for cause in causes[3:]):
        yield _Item("also", Entry(f"{format_count(remaining, 'more cause')} of other failing objects"), 1)
    if not causes or not causes[0].object or causes[0].role == "symptom":
        errors = [] if _is_minor(summary) else content.messages(summary, shown=shown)
        errors += content.recent(summary, shown)
        errors = errors or ([] if causes else content.messages(summary, background=True))
        for position, entry in enumerate(errors[:3]):
            yield _Item("also", _shorten(entry), 4 + 2 * position)
    episodes = content.other_episodes(summary)
    notable = [
        index for index, one in enumerate(summary.episodes) if one.notable and index != summary.episode
    ]
    notable.sort(key=lambda index: (summary.episodes[index].resolved is not False, -index))
    for position, index in enumerate(notable[:2]):
        yield _build_item("also", content.episode_line(summary, index), 2 + 3 * position)
    if episodes:
        yield _Item("also", Entry(format_count(len(episodes), "other episode")), 1)
    if references := summary.broken_references:
        rest = f" (and {len(references) - 1} more)" if len(references) > 1 else ""
        yield _build_item("also", f"no client is seen to use it, but {references[0].title}{rest}", 3)


def describe_client_failures(summary: Summary) -> list[Entry]:
    """Return an entry for each service whose clients kept failing in the selected episode."""
    by_service = group_by(select_client_failures(summary), lambda failure: failure.service)
    return [
        Entry(f"{service}: {describe_failures(failures)}", tuple(failures[0].proof))
        for service, failures in by_service.items()
    ]
