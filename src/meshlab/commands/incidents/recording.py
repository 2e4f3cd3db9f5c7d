"""Progress lines for recording and analysing an incident, and the text of its diagnosis."""

from __future__ import annotations

import sys
import time
from math import isinf
from typing import TYPE_CHECKING, Self

from meshlab.base.units import humanize_duration
from meshlab.commands.output import print_notice, table, update_status_line
from meshlab.commands.screen import format_screen
from meshlab.views.terminal import SCREEN_LINES

if TYPE_CHECKING:
    from meshlab.incident.post_mortem import PostMortem

MAX_CAUSES_SHOWN = 5
MAX_LEADING_OUTAGES = 4
LOG_INTERVAL_S = 20.0


class _ProgressLine:
    """A line on stderr that is overwritten in place. If stderr is not a terminal, it is logged periodically."""

    def __init__(self) -> None:
        self._last_logged = time.monotonic()

    def show(self, text: str) -> None:
        if sys.stderr.isatty():
            update_status_line(text)
        elif time.monotonic() - self._last_logged >= LOG_INTERVAL_S:
            self._last_logged = time.monotonic()
            print_notice(text)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        update_status_line("")


class RecordingProgress(_ProgressLine):
    """Displays the time recorded so far and the unresponsive components."""

    def __call__(self, now: float, end: float, unresponsive: str) -> None:
        """Show `now` of `end` seconds. `end` is infinite for a recording that runs until Ctrl-C."""
        elapsed = humanize_duration(round(now))
        elapsed += ", until Ctrl-C" if isinf(end) else f" of {humanize_duration(round(end))}"
        self.show(elapsed + (f"  no response: {unresponsive}" if unresponsive else ""))


class CandidateProgress(_ProgressLine):
    """Displays the number of candidate causes simulated so far."""

    def __init__(self, label: str) -> None:
        super().__init__()
        self._label = label

    def __call__(self, done: int, total: int, candidate: str) -> None:
        self.show(f"{self._label} {done} of {total}: {candidate}")


def format_diagnosis(result: PostMortem, show_all: bool) -> str:
    """Format the top cause, the outages, the urgent actions and the table of likely causes."""
    from meshlab.incident.collect.observe.timeline_builder import get_overload_notes
    from meshlab.incident.report import formatting
    from meshlab.incident.report.episode.facts import list_actions
    from meshlab.incident.report.episode.replay import NotSimulated
    from meshlab.incident.report.from_logs.summary import cause_line, list_confirmed

    causes = result.explanation.causes
    notable_causes = [cause for cause in causes[:MAX_CAUSES_SHOWN] if cause.probability >= formatting.NOTABLE]
    listed_causes = causes if show_all else notable_causes or causes[:1]
    weighted_rows = [
        (
            cause.probability,
            [cause.name, formatting.percent(cause.probability), f"{cause.score:.1f}", ", ".join(cause.alike)],
        )
        for cause in listed_causes
    ]
    unsimulated_causes = [
        entry
        for entry in result.explanation.logged_causes
        if show_all or entry.probability >= formatting.NOTABLE
    ]
    weighted_rows += [
        (entry.probability, [entry.name, formatting.percent(entry.probability), "not simulated", ""])
        for entry in unsimulated_causes
    ]
    rows = [row for _, row in sorted(weighted_rows, key=lambda entry: -entry[0])]
    if unknown_share := formatting.unknown_share(result.explanation):
        rows.append([formatting.UNKNOWN_CAUSE, unknown_share, "", ""])
    confirmed = [f"cause: {cause_line(cause)}" for cause in list_confirmed(result.ranking)]
    check = result.simulation.check
    unsimulated = NotSimulated("urgent actions need no counterfactuals")
    actions = list_actions(result.incident, result.summary, unsimulated, result.explanation)
    outages = list(formatting.describe_outages(result.replay.outages, is_predicted=result.explanation.known))
    lines = [
        *(confirmed or [formatting.answer_line(result.explanation)]),
        *([check.describe()] if check.reproduces is False else []),
        *(entry.text for entry in outages[:MAX_LEADING_OUTAGES]),
        *(
            f"{action.kind}: {action.text}" + f" ({action.why})" * bool(action.why)
            for action in formatting.select_urgent(actions)
        ),
    ]
    closing = list(get_overload_notes(result.incident.timeline))
    exclusions = result.explanation.discarded
    if show_all and exclusions:
        closing.append(table("ruled out", ["candidate", "reason"], [list(entry) for entry in exclusions]))
    elif len(listed_causes) < len(causes) or exclusions:
        closing.append(
            f"{len(causes) - len(listed_causes)} less likely causes, {len(exclusions)} ruled out: --all shows them"
        )
    return format_screen(
        lines,
        ["cause", "probability", "log likelihood ratio", "indistinguishable from"],
        rows,
        [entry.text for entry in outages[MAX_LEADING_OUTAGES:]],
        verbose=show_all,
        max_notes=SCREEN_LINES,
        closing=closing,
    )
