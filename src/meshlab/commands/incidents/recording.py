"""What the incident commands tell: the watch and the search in one line, and the answer before everything else."""

from __future__ import annotations

import sys
import time
from math import isinf
from typing import TYPE_CHECKING, Self

from meshlab.commands.output import one_line, say, table

if TYPE_CHECKING:
    from meshlab.incident.post_mortem import PostMortem

SHOWN = 5
SAY_EVERY_S = 20.0


class _Line:
    """A line on stderr that is written over; a file gets one now and then instead."""

    def __init__(self) -> None:
        self._said = time.monotonic()

    def show(self, text: str) -> None:
        if sys.stderr.isatty():
            one_line(text)
        elif time.monotonic() - self._said >= SAY_EVERY_S:
            self._said = time.monotonic()
            say(text)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        one_line("")


class Watching(_Line):
    """How long it has watched, and what is silent."""

    def __call__(self, now: float, end: float, silent: str) -> None:
        far = f"{now:.0f} s, until Ctrl-C" if isinf(end) else f"{now:.0f} of {end:.0f} s"
        self.show(far + (f"  no response: {silent}" if silent else ""))


class Counting(_Line):
    """How many candidates were simulated."""

    def __init__(self, what: str) -> None:
        super().__init__()
        self._what = what

    def __call__(self, done: int, of: int, what: str) -> None:
        self.show(f"{self._what} {done} of {of}: {what}")


def found(result: PostMortem, every: bool) -> str:
    """Gives the answer: cause, outages, what to do now, the likeliest causes."""
    from meshlab.incident.collect.observe.observed import about_the_observer
    from meshlab.incident.report import formatting

    causes = result.explanation.causes
    notable = [cause for cause in causes[:SHOWN] if cause.probability >= formatting.NOTABLE]
    shown = causes if every else notable or causes[:1]
    ranked = [
        (c.probability, [c.name, formatting.percent(c.probability), f"{c.score:.1f}", ", ".join(c.alike)])
        for c in shown
    ]
    named = [one for one in result.explanation.named if every or one.probability >= formatting.NOTABLE]
    ranked += [
        (one.probability, [one.name, formatting.percent(one.probability), "not simulated", ""])
        for one in named
    ]
    rows = [row for _, row in sorted(ranked, key=lambda one: -one[0])]
    if none := formatting.unknown_share(result.explanation):
        rows.append([formatting.UNKNOWN_CAUSE, none, "", ""])
    lines = [
        formatting.answer_line(result.explanation),
        *(
            one.text
            for one in formatting.outage_lines(result.replay.outages, foreseen=result.explanation.known)
        ),
        *(
            f"{action.kind}: {action.text} ({action.why})"
            for action in formatting.urgent(result.report.actions)
        ),
        "",
        table(
            "causes, most likely first",
            ["cause", "probability", "log likelihood ratio", "indistinguishable from"],
            rows,
        ),
    ]
    discarded = result.explanation.discarded
    if every and discarded:
        lines += ["", table("ruled out", ["candidate", "reason"], [list(one) for one in discarded])]
    elif len(shown) < len(causes) or discarded:
        lines.append(
            f"{len(causes) - len(shown)} less likely causes, {len(discarded)} ruled out: --all shows them"
        )
    return "\n".join([*lines, *about_the_observer(result.report.observed)])
