"""The diagnosis of imported logs as entries, shared by the terminal, the report and the notebook."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from meshlab.base.units import humanize_duration
from meshlab.incident.detect.formatting import format_count, shorten_text, summarize_names
from meshlab.incident.episodes.selection import find_failure_sign
from meshlab.incident.parse.shifts import Shift
from meshlab.incident.report.actions import list_advice_actions
from meshlab.incident.report.from_logs.summary import MIN_PROBABILITY, STATUS, Times, cause_line, seconds
from meshlab.incident.report.log_lines import format_log_line
from meshlab.incident.summary.causes import Cause, Line
from meshlab.incident.summary.records import EpisodeSummary, Summary, UnclassifiedError

MAX_QUOTE = 600
MAX_PLOTTED_SERIES = 4
_FURTHER_QUOTES = 4
_CHECKED = {
    "deployment": "Deployments",
    "statefulset": "StatefulSets",
    "daemonset": "DaemonSets",
    "apiserver": "API endpoints",  # one endpoint can hide several servers
    "autopilot": "Vault Raft members",
    "etcd": "etcd members",
    "seal": "Vault servers",
    "machine": "Talos machines",
}
_REASONS = {"node-specific": "not on its peers: ", "background": ""}


class Quote(NamedTuple):
    """An original log line, with secrets masked, and its ``file:line``."""

    place: str
    text: str


@dataclass(frozen=True)
class Entry:
    """A statement with the places it cites, the lines it quotes and commands to paste."""

    text: str
    evidence: tuple[str, ...] = ()
    quotes: tuple[Quote, ...] = ()
    commands: tuple[str, ...] = ()


def state(summary: Summary) -> list[Entry]:
    """Return the state at capture: the totals, then each failing check."""
    capture = summary.capture
    times = Times(summary)
    checks = capture.checks
    if not checks:
        return [Entry("unknown: the files contain no node, service or pod status")]
    totals = []
    for kind in dict.fromkeys(check.kind for check in checks):
        results = [bool(check.healthy) for check in checks if check.kind == kind]
        groups = (group for group in summary.members if group.group == ("vault" if kind == "seal" else kind))
        count = max(len(results), sum(len(group.voters) + len(group.learners) for group in groups))
        unknown = f" ({count - len(results)} without a status)" if count > len(results) else ""
        totals.append(f"{sum(results)}/{count} {_CHECKED.get(kind, kind + 's')}{unknown}")
    at = f" ({times(capture.at)} UTC)" if capture.at else ""
    entries = [Entry(f"{', '.join(totals)} healthy at capture{at}")]
    for check in (check for check in checks if check.healthy is False):
        node = f" on {check.node}" if check.node and check.node not in check.name else ""
        since = f" since {times(check.since)}" if check.since else ""
        text = f"{check.kind} {check.name}{node}{since}: {excerpt(check.status, 200)}"
        entries.append(Entry(text, tuple(check.proof[:1])))
    return entries


def coverage(summary: Summary) -> list[Entry]:
    """Return what the state at capture covers, then each gap."""
    scope = summary.capture.coverage
    entries = [Entry(f"unknown: {excerpt(gap, 300)}") for gap in scope.gaps]
    if scope.covered:
        rest = f". Not checked: {', '.join(scope.not_covered)}" if scope.not_covered else ""
        entries.insert(0, Entry("; ".join(scope.covered) + rest))
    return entries


def members(summary: Summary) -> list[Entry]:
    """Return the last known Raft members and Vault seal states."""
    entries = []
    times = Times(summary)
    for group in summary.members:
        voters = group.voters
        text = f"{group.group}: {format_count(len(voters), 'voter')} ({', '.join(voters)})"
        text += f", quorum {len(voters) // 2 + 1}"
        text += f"; learners: {', '.join(group.learners)}" if group.learners else ""
        text += f"; last leader: {group.led_last}" if group.led_last else ""
        entries.append(Entry(text, tuple(group.proof[:2])))
    for seal in summary.seals:
        since = f", first logged at {times(seal.since)}" if seal.since else ""
        text = f"{seal.server} {'sealed' if seal.sealed else 'unsealed'}{since}"
        entries.append(Entry(text, tuple(seal.proof)))
    return entries


def episode_line(summary: Summary, index: int) -> str:
    """Describe an episode: number, start, duration, outcome and title."""
    episode = summary.episodes[index]
    length = round(seconds(episode.end) - seconds(episode.start)) if episode.start and episode.end else 0
    when = (Times(summary)(episode.start) or "time unknown") + (
        f" for {humanize_duration(length)}" if length else ""
    )
    symptom = ", cause unknown" if any(cause.role == "symptom" for cause in episode.causes[:1]) else ""
    return f"#{index + 1} {when}, {STATUS[episode.resolved]}{symptom}: {excerpt(episode.title, 140)}"


def current_episode(summary: Summary) -> list[Entry]:
    """Return the selected episode, why it has its outcome, and whether its beginning may be lost."""
    episode = summary.selected
    if summary.episode is None:
        if find_failure_sign(summary):
            return [Entry("not identified")]
        return [Entry("none found; a fault that logs no warning or error is not ruled out")]
    resolution = f" ({episode.resolution})" if episode.resolution else ""
    entries = [Entry(episode_line(summary, summary.episode) + resolution)]
    if episode.truncated:
        entries.append(Entry(f"it may have begun earlier: {summarize_names(episode.truncated, 2)} wrapped"))
    return entries


def other_episodes(summary: Summary) -> list[Entry]:
    """Return the other episodes with their decisive lines: ongoing ones first, then by severity."""
    others = [(index, episode) for index, episode in enumerate(summary.episodes) if index != summary.episode]
    others.sort(key=lambda pair: (pair[1].resolved is not False, -pair[1].severity))
    return [
        Entry(
            episode_line(summary, index),
            quotes=tuple(quotes(episode.causes[0]) if episode.causes else quote_unexplained(episode))[:1],
        )
        for index, episode in others
    ]


def quotes(cause: Cause) -> list[Quote]:
    """Return a cause's decisive line, then its other lines."""
    return _quote_lines(cause.lines)


def quote_unexplained(episode: EpisodeSummary) -> list[Quote]:
    """Return the decisive errors and shifts that no rule explains, unless a cause is known."""
    is_unknown = all(cause.role == "symptom" for cause in episode.causes[:1])
    return _quote_lines(episode.unexplained_lines) if is_unknown else []


def _quote_lines(lines: Iterable[Line]) -> list[Quote]:
    """Lines that differ only in digits appear once."""
    distinct: dict[str, Quote] = {}
    for line in lines:
        if text := line.raw or line.text:
            distinct.setdefault(
                "".join(filter(str.isalpha, text)), Quote(line.location, excerpt(format_log_line(text)))
            )
    return list(distinct.values())


def causes(summary: Summary) -> list[Entry]:
    """Return the selected episode's causes, each with its confidence, the reasons for that, and original lines."""
    ranked = summary.ranking.causes
    decisive = {quote for cause in ranked[:3] for quote in quotes(cause)[:1]}
    entries = []
    for rank, cause in enumerate(ranked, 1):
        if rank <= 3 or cause.probability >= MIN_PROBABILITY:
            reasons = "; ".join(cause.confidence_evidence)
            lines = quotes(cause)
            further = [line for line in lines[1 : 1 + _FURTHER_QUOTES] if rank == 1 and line not in decisive]
            text = f"{rank}. {cause_line(cause, first=rank == 1)}" + (f": {reasons}" if reasons else "")
            entries.append(Entry(text, quotes=(*lines[:1], *further)))
    return entries


def shifts(summary: Summary) -> list[Shift]:
    """Return the series to plot for the selected episode, those of its first cause first."""
    of_causes = (index for cause in summary.ranking.causes for index in cause.findings)
    indexes = dict.fromkeys((*of_causes, *summary.selected.findings))
    return [shift for index in indexes for shift in summary.findings[index].shifts][:MAX_PLOTTED_SERIES]


def messages(summary: Summary, *, background: bool = False, shown: Iterable[Entry] = ()) -> list[Entry]:
    """Return the selected episode's unusual message templates, or the `background` ones, except those `shown`."""
    errors: Sequence[UnclassifiedError] = summary.selected.anomalies
    if background:
        errors = [error for error in summary.unexplained if error not in errors]
    return _templates(summary, errors, shown)


def recent(summary: Summary, shown: Iterable[Entry] = ()) -> list[Entry]:
    """Return unusual messages from shortly before the capture that are outside the selected episode."""
    return _templates(summary, summary.recent_errors, shown)


def _templates(summary: Summary, errors: Iterable[UnclassifiedError], shown: Iterable[Entry]) -> list[Entry]:
    times = Times(summary)
    quoted = {quote.place for entry in shown for quote in entry.quotes}
    # The state already reports these objects.
    quoted.update(place for check in summary.capture.checks for place in check.proof)
    tables = {file.path for file in summary.files if "csv" in file.formats}
    entries = []
    for error in errors:
        if (place := error.proof[0]) not in quoted:
            quoted.add(place)
            text = _REASONS.get(error.reason, f"{error.reason}: ") + format_count(error.count, "line")
            text += f" from {error.component}" if error.component else ""
            # One line of JSON can hold many records, each with its own time.
            is_shared_line = error.raw != error.text and f"; {error.text}; " in f"; {error.raw}; "
            text += f", {'at' if is_shared_line else 'first at'} {times(error.at)}" if error.at else ""
            # A row of a table says nothing without its header.
            is_table_row = place.rpartition(":")[0] in tables
            line = error.text if is_table_row or is_shared_line else error.raw or error.text
            entries.append(Entry(text, quotes=(Quote(place, excerpt(format_log_line(line))),)))
    return entries


def actions(summary: Summary) -> list[Entry]:
    """Return the advice for the first cause as entries. Advice for a resolved episode is marked as such."""
    advice = list_advice_actions(summary.ranking, is_resolved=bool(summary.selected.resolved))
    return [
        Entry(one.instruction + (f" ({one.why})" if one.why else ""), commands=one.commands) for one in advice
    ]


def limited(entries: Sequence[Entry], count: int) -> list[Entry]:
    """Return the first entries, and one that counts the others."""
    if len(entries) <= count + 1:
        return list(entries)
    return [*entries[:count], Entry(f"and {len(entries) - count} more")]


def excerpt(text: str, width: int = MAX_QUOTE) -> str:
    """Return text on one line. A long text loses its middle, since wrapped errors end with their reason."""
    return shorten_text(text, width)
