"""What is known of an incident that was read from files, in words: those of the screen and of the page.

All functions take parts of what `Gathered.to_dict` gives. Times are UTC, and corrected by what is known of the clocks.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from typing import Any

from meshlab.incident.detect.changes import LANE
from meshlab.incident.detect.words import between, counted, joined
from meshlab.incident.report.words import NOT_QUIET, UNKNOWN_CAUSE, percent
from meshlab.incident.store.events import rfc3339
from meshlab.incident.store.rows import Row
from meshlab.model.units import duration

Known = Mapping[str, Any]

WORTH = 0.02
"""A cause with less is not worth a line."""
CLOCK_S = 1.5
"""A clock that is off by no more is not worth a line."""
HALF_HOUR_S = 1800.0
"""Time zones differ by whole half hours, but for a few that hardly anybody sets a server to."""
UNSURE_S = 30.0
"""An instant that is known less well than this is not said to the second, but from when on it can have been."""
CHANGES = "what changed, what people did"


def parted(findings: Sequence[Known]) -> tuple[list[Known], list[Known]]:
    """Gives what was found to be wrong or of note, and what changed: each change stands in one lane, whoever it hit."""
    changed = [one for one in findings if one["component"] == LANE]
    return [one for one in findings if one["component"] != LANE], changed


class Times:
    """Says instants as short as they are clear: with their day only where an incident has more than one."""

    def __init__(self, known: Known) -> None:
        days = {(known[end] or "")[:10] for end in ("from", "to")}
        self.day = days.pop() if len(days) == 1 else ""

    def __call__(self, stamp: str | None) -> str:
        """Gives an instant to the second; nothing where it is not known."""
        said = (stamp or "")[:19].replace("T", " ")
        return said[11:] if self.day and said.startswith(self.day) else said

    def since(self, finding: Known) -> str:
        """Gives when a finding began, as well as that is known; nothing where it is not."""
        if finding["began"] is None:
            return ""
        unsure = 2 * _seconds(finding["from"], finding["began"]) > UNSURE_S
        return f"after {self(finding['from'])}" if unsure else self(finding["began"])

    def of(self, row: Row) -> str:
        """Gives when a row was; nothing where it has no time."""
        return self(rfc3339(row.time)) if row.dated else ""


def lasted(finding: Known) -> str:
    """Gives how long something lasted; nothing for what is an instant, or has no time."""
    if finding["began"] is None:
        return ""
    if finding["ended"] is None:
        return "no end seen"
    seconds = _seconds(finding["began"], finding["ended"])
    return duration(round(seconds, 1)) if seconds >= 0.05 else ""


def covered(known: Known) -> str:
    """Gives from when to when there is evidence."""
    if not known["from"] or not known["to"]:
        return "nothing in them has a time"
    times = Times(known)
    length = duration(_seconds(known["from"], known["to"]))
    length += ", as asked; lines of other times were not judged" * bool(known.get("cut"))
    return f"{known['from'][:10]} {known['from'][11:19]} to {times(known['to'])} UTC ({length})"


def read(known: Known) -> str:
    """Gives how much was read, and of which programs."""
    files = known["files"]
    lines = sum(one["lines"] - one["blank"] for one in files)
    formats = joined(sorted({name for one in files for name in one["formats"]}))
    return f"{counted(len(files), 'file')}, {lines:,} lines" + (f" of {formats}" if formats else "")


def clock_lines(clocks: Sequence[Known]) -> Iterator[str]:
    """Gives a line for each clock that was off or was set, or whose time nobody knows."""
    for one in clocks:
        low, high = one["offset_s"]
        if low is None or high is None:
            yield f"{one['clock']}: nothing tells what time its stamps mean; --zone and --year do"
        elif low > CLOCK_S or high < -CLOCK_S:
            yield f"{one['clock']} is {_off(low, high)}"
        for step in one["steps"]:
            by = sum(step["by_s"]) / 2 if None not in step["by_s"] else 0.0
            way = f" {'forward' if by > 0 else 'back'} by {duration(abs(round(by, 1)))}" if by else ""
            at = f" at {step['at'][:19].replace('T', ' ')}" if step["at"] else ""
            yield f"{one['clock']} was set{way}{at}"


def offset(clock: Known) -> str:
    """Gives how far off a clock is, or within what it is right."""
    low, high = clock["offset_s"]
    if low is None or high is None:
        return "not known"
    if low > 0 or high < 0:
        return _off(low, high)
    return f"right to within {duration(max(-low, high))}"


def _off(low: float, high: float) -> str:
    """Gives how far off a clock is. What is off by whole half hours is a time zone that its stamps do not say."""
    way = "behind" if low > 0 else "ahead of"
    least, most = sorted((abs(low), abs(high)))
    halves = round((least + most) / 2 / HALF_HOUR_S)
    if halves and least - CLOCK_S <= halves * HALF_HOUR_S <= most + CLOCK_S and most - least < 60:
        return f"in local time, {duration(halves * HALF_HOUR_S)} {way} UTC"
    return f"{between(least, most)} {way.split()[0]}"


def first_sign(known: Known) -> Known | None:
    """Gives the earliest thing that was found, changes apart: they may be older than the trouble."""
    found, _ = parted(known["findings"])
    return next((one for one in found if one["began"]), None)


def brief(text: str) -> str:
    """Gives what a finding says first, without what stands in brackets."""
    return re.split("[;:] ", re.sub(r" \([^()]*\)", "", text), maxsplit=1)[0]


def group_line(group: Known) -> str:
    """Gives the members of a raft group, how many of them it needs, and who led last.

    How many may still fail is not said: who is a member need not be there.
    """
    voters = group["voters"]
    said = f"{group['group']}: {counted(len(voters), 'voter')} ({', '.join(voters)})"
    if len(voters) > 1:
        said += f", {len(voters) // 2 + 1} of them are needed"
    if group["learners"]:
        said += f"; without a vote: {', '.join(group['learners'])}"
    return said + (f"; {group['led_last']} led last" if group["led_last"] else "")


def seal_line(seal: Known, times: Times) -> str:
    """Gives whether a server of Vault was sealed when it was last heard of."""
    since = f", first seen so at {times(seal['since'])}" if seal["since"] else ""
    return f"{seal['server']} {'sealed' if seal['sealed'] else 'unsealed'}{since}"


def cause_lines(ranking: Known) -> Iterator[str]:
    """Gives the causes that are worth a line, and what is left for others and for none."""
    for cause in ranking["causes"]:
        if cause["probability"] >= WORTH:
            yield f"{percent(cause['probability'])}  {cause['name']}"
    yield from left_over(ranking)


def left_over(ranking: Known) -> Iterator[str]:
    """Gives what a ranking leaves for a cause that no line names, and for none at all."""
    if ranking["none_of_these"] >= WORTH:
        hint = "" if ranking["causes"] else f"; {NOT_QUIET}"
        yield f"{percent(ranking['none_of_these'])}  {UNKNOWN_CAUSE}{hint}"
    if ranking["nothing_failed"] >= WORTH:
        yield f"{percent(ranking['nothing_failed'])}  nothing failed"


def missing(known: Known) -> Iterator[str]:
    """Gives what could not be read, and what was read and not understood."""
    for one in known["unread"]:
        yield f"{one['path']} {one['why']}"
    for one in sorted(known["files"], key=lambda one: -one["not_understood"]):
        if one["not_understood"]:
            lines = one["lines"] - one["blank"]
            yield f"{one['path']}: {one['not_understood']:,} of {lines:,} lines not understood"


def _seconds(start: str, end: str) -> float:
    return (datetime.fromisoformat(end) - datetime.fromisoformat(start)).total_seconds()
