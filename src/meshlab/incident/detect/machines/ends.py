"""Programs that ended by themselves: their last words, where no other rule knows what they mean."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from meshlab.incident.detect.interface import (
    UNNAMED,
    Evidence,
    Finding,
    distinct,
    machine_of,
    places,
    span,
)
from meshlab.incident.detect.values import whole
from meshlab.incident.detect.words import counted, times
from meshlab.incident.store.rows import Row
from meshlab.model.states import State

MANY = 3
MOST_TOLD = 6
MOST_QUOTED = 200
_PODS = ("BackOff", "CrashLoopBackOff")


def again(evidence: Evidence) -> Iterator[Finding]:
    """Services of a machine that systemd starts anew again and again: each ends soon after its start."""
    of: dict[tuple[str, str], list[Row]] = defaultdict(list)
    for row in distinct(evidence.of("state")):
        if row.actor == "systemd" and whole(row, "restarts") >= MANY:
            of[machine_of(row), str(row.keys.get("unit", ""))].append(row)
    for (machine, unit), rows in sorted(of.items()):
        count = max(whole(row, "restarts") for row in rows)
        text = f"{unit.removesuffix('.service')} of {machine} ends again and again: systemd started it {count} times"
        start, end = span(rows)
        yield Finding("crash", machine, text, start, end, State.DEGRADED, places(rows))


def last_words(evidence: Evidence) -> Iterator[Finding]:
    """What programs said at the level of a panic or a fatal error: it is the last thing that they say.

    It may name the cause, or what a cause led to; so it counts as a sign, and is quoted as it stands.
    """
    of: dict[tuple[str, str], list[Row]] = defaultdict(list)
    for row in distinct(evidence.of("crash")):
        if (
            row.severity == "critical" and row.actor != "kernel" and row.keys.get("reason") not in _PODS
        ):  # of kernels `hardware` tells
            of[row.component or row.actor, row.actor].append(row)
    for (component, program), rows in sorted(of.items())[:MOST_TOLD]:
        words = " ".join(rows[-1].text.split())
        words = words if len(words) <= MOST_QUOTED else f"{words[:MOST_QUOTED]} …"
        who = program if program in ("", component) else f"{program} of {component}"
        component = component or UNNAMED
        text = f"{who or 'a program'} ended by itself ({times(len(rows))}); its last words: {words}"
        start, end = span(rows)
        yield Finding("crash", component, text, start, end, State.DEGRADED, places(rows[::-1]), "ended")
    if len(of) > MOST_TOLD:
        text = f"{counted(len(of) - MOST_TOLD, 'more program')} ended by themselves"
        yield Finding("crash", "machines", text, proof=places(rows[0] for rows in of.values()), fault="ended")
