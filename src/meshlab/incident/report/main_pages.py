"""The two pages of a post-mortem, and the parts of their sections that go to the appendix instead.

The pages have what was measured or stated. Their only prediction is one recommended change, among the actions.
"""

import re
import textwrap
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from meshlab.base.reporting.blocks import (
    Block,
    Code,
    Figure,
    Section,
    Sentence,
    Statement,
    Table,
    to_plain_text,
)
from meshlab.incident.detect.formatting import format_count, join_names, shorten_text, summarize_names
from meshlab.incident.impact.service import format_requests
from meshlab.incident.report.actions import Action
from meshlab.incident.report.blocks import COUNTERFACTUALS, build_table
from meshlab.incident.report.facts import STATED, WRITTEN, Milestone, ReportFacts
from meshlab.incident.report.formatting import to_sentence
from meshlab.incident.report.from_logs import content
from meshlab.incident.report.from_logs.summary import ASSUMED_FAULT, list_confirmed
from meshlab.incident.report.log_lines import format_log_line
from meshlab.incident.report.page_limit import count_fitting, estimate_lines
from meshlab.incident.report.response import tabulate_response
from meshlab.incident.report.savings import MISMATCH_NOTE
from meshlab.incident.report.timeline import MAX_RELAPSES, IncidentTimeline, format_time_range
from meshlab.incident.summary.causes import Cause

OVERVIEW = "overview"
"""The name of the one figure."""
MAX_SUGGESTIONS = 4
MAX_QUOTES = 2
MAX_QUOTE_LENGTH = 300
MAX_EVENT_LENGTH = 200
MAX_PARAGRAPH_LENGTH = 600
"""A longer text is split, so that its end can move to the appendix."""
UNASSIGNED = "unassigned"
_TITLES = {"summary": "Summary", "impact": "Impact", "cause": "Cause", "lessons": "Lessons"}
_EVENT_WIDTH, _ACTION_WIDTH, _OWNER_WIDTH, _EVIDENCE_WIDTH = 66, 70, 14, 24
"""The widths of table columns, in characters."""
_COMMON_START_PATTERN = re.compile(
    r"(?:the|an?|all|no|do|if|in|there|it|this|without|some|requests|large|slow|partition) "
)
_ACTION_LABELS = {
    "now": "Now",
    "if it recurs": "If it recurs",
    "tell apart": "Check",
    "prevent": "Prevent",
    "detect": "Monitor",
}

Paragraph = Sentence | Statement | Code


class MainPages(NamedTuple):
    """The `sections` of the two pages, and the `continuations` that open the appendix. Nothing is in both."""

    sections: tuple[Section, ...]
    continuations: tuple[Section, ...]


def build_main_pages(facts: ReportFacts, timeline: IncidentTimeline, heading_lines: float) -> MainPages:
    """Return as much of each section as fits below a title of this height, and the rest."""
    prose: dict[str, list[Paragraph]] = {
        "summary": list(_summarize(facts)),
        "impact": [*facts.impact, *_quote_detail(facts.written.impact)],
        "cause": list(_explain_cause(facts)),
        "lessons": [*map(Statement, facts.written.lessons)] or [Sentence("Not written yet.")],
    }
    actions = _choose_actions(facts)
    heights = {anchor: list(map(_measure_paragraph, paragraphs)) for anchor, paragraphs in prose.items()}
    heights["timeline"] = [_measure_event(entry) for entry in timeline.chosen]
    heights["actions"] = [_measure_action(action, facts) for action in actions]
    counts = count_fitting(heights, heading_lines)

    shown: dict[str, Section] = {}
    rest: dict[str, Section] = {}
    for anchor, paragraphs in prose.items():
        kept, moved = paragraphs[: counts[anchor]], paragraphs[counts[anchor] :]
        pointer = [Sentence("Continued in the appendix.")] if moved else []
        shown[anchor] = Section(_TITLES[anchor], (*kept, *pointer), anchor=anchor)
        rest[anchor] = Section(f"{_TITLES[anchor]}, continued", tuple(moved), anchor=f"more-{anchor}")
    shown["timeline"], rest["timeline"] = _split_timeline(
        facts, timeline, timeline.chosen[: counts["timeline"]]
    )
    shown["actions"], rest["actions"] = _split_actions(facts, actions[: counts["actions"]])
    figure = Figure(
        OVERVIEW, "The impact over time, with the times at which the team detected it and responded"
    )
    shown["summary"] = replace(shown["summary"], blocks=(*shown["summary"].blocks, figure))
    response = tabulate_response(timeline.response, facts)
    shown["response"] = Section("Detection, response and recovery", (response,), anchor="response")
    order = ("summary", "cause", "impact", "response", "timeline", "lessons", "actions")
    return MainPages(
        tuple(shown[anchor] for anchor in order), tuple(rest[anchor] for anchor in order if anchor in rest)
    )


def _capitalize(text: str) -> str:
    """Begin a generated sentence with a capital, unless it may begin with a name such as etcd."""
    return text[0].upper() + text[1:] if _COMMON_START_PATTERN.match(text) else text


def _reword_states(text: str) -> str:
    return re.sub(r"\bis no-(leader|quorum)\b", r"has no \1", text)


def _split_paragraphs(text: str) -> list[Sentence]:
    paragraphs = [""]
    for sentence in re.split(r"(?<=[.!?]) ", text):
        for part in textwrap.wrap(sentence, MAX_PARAGRAPH_LENGTH):
            if paragraphs[-1] and len(paragraphs[-1]) + len(part) > MAX_PARAGRAPH_LENGTH:
                paragraphs.append("")
            paragraphs[-1] = f"{paragraphs[-1]} {part}".lstrip()
    return list(map(Sentence, paragraphs))


def _quote_detail(text: str, label: str = "") -> list[Sentence]:
    return _split_paragraphs(label + text) if text else []


def _measure_paragraph(block: Paragraph) -> float:
    if isinstance(block, Sentence):
        return estimate_lines(to_plain_text(block.line)) * (1.3 if block.lead else 1.0)
    return estimate_lines(block.text, block.evidence) + block.text.count("\n")


def _summarize(facts: ReportFacts) -> Iterator[Paragraph]:
    """Yield the headline unless it is the title, then when the impact was, and what the team wrote."""
    headline = f"{facts.headline}." if facts.written.title else ""
    if lead := f"{headline} {_describe_extent(facts)}".strip():
        yield Sentence(lead, lead=True)
    yield from _quote_detail(facts.written.trigger, "Trigger: ")
    yield from _quote_detail(facts.written.resolution, "Resolution: ")
    trigger = [facts.trigger] if facts.trigger and not facts.written.trigger else []
    yield from (*trigger, *facts.status)


def _describe_extent(facts: ReportFacts) -> str:
    """Return when the impact began and ended, and the failed requests that were counted."""
    clock, began, ended = facts.clock, facts.impact_start, facts.impact_end
    if began is None:
        return ""
    start = f"The impact began on {clock.format_date(began.time)} at {clock.format_time(began.time)}"
    end = (
        f" and ended at {clock.format_time(ended.time)}" if ended else "; the evidence does not show its end"
    )
    affected = [one for one in facts.assessment.services if one.failures or one.client_failures]
    if any(began.time in one.requests.unseen_starts for one in affected if one.requests):
        start += " or earlier"
    end += _describe_pauses(facts)
    counted = [one for one in affected if one.requests and not one.requests.is_estimated]
    count = sum(one.failed_requests or 0.0 for one in counted)
    if not count:
        return f"{start}{end}."
    amount = "About" if all(one.is_fully_measured for one in counted) else "At least"
    services = join_names(one.service for one in counted if one.failed_requests)
    return f"{start}{end}. {amount} {format_requests(count)} requests to {services} failed."


def _describe_pauses(facts: ReportFacts) -> str:
    """Return the clause on the times between two outages in which no service failed."""
    pauses = facts.assessment.pauses
    if len(pauses) > MAX_RELAPSES:
        return f", with {len(pauses)} pauses"
    ranges = join_names(" to ".join(map(facts.clock.format_time, pause)) for pause in pauses)
    return f", with a pause from {ranges}" if pauses else ""


def _format_event(entry: Milestone) -> str:
    """The operator's words are never changed."""
    if entry.label == WRITTEN:
        return entry.text
    return _capitalize(
        entry.text if entry.label == STATED else shorten_text(_reword_states(entry.text), MAX_EVENT_LENGTH)
    )


def _measure_event(entry: Milestone) -> float:
    evidence_lines = estimate_lines("", entry.evidence[:1], _EVIDENCE_WIDTH)
    return max(evidence_lines, estimate_lines(_format_event(entry), width=_EVENT_WIDTH))


def _split_timeline(
    facts: ReportFacts, timeline: IncidentTimeline, chosen: Sequence[Milestone]
) -> tuple[Section, Section]:
    def tabulate(entries: Sequence[Milestone], remarks: str = "") -> tuple[Table, ...]:
        rows = (
            (format_time_range(one, facts.clock), _format_event(one), one.evidence[:1]) for one in entries
        )
        day = facts.clock.format_date(facts.clock.start)
        return build_table(f"{day}. Times are in {facts.clock.zone_name}.{remarks}", ("time", "event"), rows)

    # The appendix lists the findings in a section of their own.
    rest = [entry for entry in timeline.entries if entry not in chosen and entry.label != "Finding"]
    remarks = f" The appendix has {format_count(len(rest), 'more event')}." if rest else ""
    if timeline.unmatched:
        remarks += f" Chosen, but not found: {shorten_text(join_names(timeline.unmatched), 80)}."
    table = tabulate([entry for entry in timeline.entries if entry in chosen], remarks)
    return (
        Section("Timeline", table or (Sentence("No event with a known time was found."),), anchor="timeline"),
        Section("Other events", tabulate(rest), anchor="more-timeline"),
    )


def _explain_cause(facts: ReportFacts) -> Iterator[Paragraph]:
    """Yield the cause, and then what supports it."""
    ranking = facts.ranking
    confirmed = list_confirmed(ranking) if facts.has_confirmed_cause else []
    for cause in confirmed:
        yield from _split_paragraphs(f"Confirmed by the team: {cause.name.removesuffix('.')}.")
        assumptions = (reason for reason in cause.confidence_evidence if reason.startswith(ASSUMED_FAULT))
        yield from (Statement(to_sentence(reason)) for reason in assumptions)
    if not confirmed:
        yield Sentence(facts.conclusion)
    yield from facts.cause_notes
    if rejected := facts.rejected:
        yield Statement(f"Ruled out by the team: {'; '.join(cause.name for cause in rejected)}.")
    for cause in confirmed or ranking.causes[:1]:
        yield from _show_evidence(cause)
    yield from _quote(facts.unexplained)


def _show_evidence(cause: Cause) -> Iterator[Paragraph]:
    """Yield the failing object that a cause concerns, and its lines."""
    if cause.objects:
        yield Statement(f"Lowest failing object: {summarize_names(cause.objects, 3)}.")
    is_saved = cause.evidence_chosen or not cause.findings
    if is_saved and (missing := sum(line.line is None for line in cause.supporting)):
        yield Statement(f"No longer in the logs, and quoted as saved: {format_count(missing, 'line')}.")
    if cause.evidence_chosen:
        yield from (Code(format_log_line(line.raw), (line.location,)) for line in cause.supporting)
    else:
        yield from _quote(content.quotes(cause))


def _quote(quotes: Sequence[content.Quote]) -> list[Code]:
    return [Code(shorten_text(quote.text, MAX_QUOTE_LENGTH), (quote.place,)) for quote in quotes[:MAX_QUOTES]]


def _choose_actions(facts: ReportFacts) -> list[Action]:
    """Return the best design change, the team's actions, and without those a few suggestions; the last may not fit."""
    first = [action for action in facts.actions if action.text in facts.written.first_actions]
    follow_ups = [action for action in facts.actions if action.kind == "follow-up"]
    replayed = [action for action in facts.actions if COUNTERFACTUALS in action.evidence]
    # The advice for a ranked cause need not fit the incident that the team stated.
    is_wanted = not follow_ups and (facts.has_confirmed_cause or not facts.is_stated)
    advice = [action for action in facts.actions if is_wanted and action not in replayed]
    count = MAX_SUGGESTIONS
    if advice[count:] and advice[count].kind == "never":  # A warning stays with the advice before it.
        count += 1
    return list(dict.fromkeys([*replayed[:1], *first, *follow_ups, *advice[:count]]))


def _format_action(action: Action) -> str:
    if action.kind == "follow-up":
        return action.text
    text = f"{_ACTION_LABELS[action.kind]}: {action.text}" if action.kind in _ACTION_LABELS else action.text
    text = _capitalize(text.rstrip("."))
    if not action.why:
        return f"{text}."
    if _COMMON_START_PATTERN.match(action.why):
        return f"{text}. {_capitalize(action.why)}."
    return f"{text} ({action.why})."


def _get_owner(action: Action, facts: ReportFacts) -> str:
    return str(facts.written.owners.get(action.text, UNASSIGNED))


def _measure_action(action: Action, facts: ReportFacts) -> float:
    owner_lines = estimate_lines(_get_owner(action, facts), width=_OWNER_WIDTH)
    return max(owner_lines, estimate_lines(_format_action(action), action.evidence[:1], _ACTION_WIDTH))


def _explain_no_action(facts: ReportFacts) -> str:
    if facts.comparison is None or facts.written.removed_actions:
        return "Not written yet."
    if facts.comparison.check.reproduces is False:
        return f"Not written yet. {MISMATCH_NOTE}."
    return "Not written yet. No simulated change is sure to help enough to be recommended."


def _split_actions(facts: ReportFacts, fitting: Sequence[Action]) -> tuple[Section, Section]:
    chosen = [action for action in facts.actions if action in fitting]
    rest = [action for action in facts.actions if action not in chosen]
    numbers = {action: number for number, action in enumerate((*chosen, *rest), 1)}

    def tabulate(actions: Sequence[Action], caption: str = "") -> tuple[Table, ...]:
        rows = (
            (str(numbers[one]), _format_action(one), _get_owner(one, facts), one.evidence[:1])
            for one in actions
        )
        return build_table(caption, ("no.", "action", "owner"), rows)

    commands: list[Block] = []
    for action in (action for action in numbers if action.commands):
        commands += [Statement(f"Commands for action {numbers[action]}:"), *map(Code, action.commands)]
    extras = [format_count(len(rest), "more action")] if rest else []
    extras += ["the commands"] if commands else []
    table = tabulate(chosen, f"The appendix has {join_names(extras)}." if extras else "")
    return (
        Section("Actions", table or (Sentence(_explain_no_action(facts)),), anchor="actions"),
        Section("Other actions and commands", (*tabulate(rest), *commands), anchor="more-actions"),
    )
