"""What changed: deploys, configuration, upgrades, members and instances, all in one lane beside what went wrong."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import pairwise

from meshlab.incident.detect.etcd import members
from meshlab.incident.detect.interface import Evidence, Finding, gap, places, span
from meshlab.incident.detect.machines import instances
from meshlab.incident.detect.words import times
from meshlab.incident.store.rows import Row

LANE = "changes"
"""The component that all changes stand with: whoever asks what changed looks at one place."""
SAME_S = 600.0
"""The same change told again so soon is the same one, or one of a series of them."""
LONGEST = 240


def lane(evidence: Evidence) -> Iterator[Finding]:
    """Everything that somebody or something changed, once each.

    Most incidents begin with a change, often hours before. This says which there were, and blames none of them.
    """
    for read in (_said, _instances, _members, _upgrades):
        yield from read(evidence)


def _said(evidence: Evidence) -> Iterator[Finding]:
    """Gives what one line tells: changes in logs and audits, objects that were deleted, commands that change something.

    What a group of instances decided is told with what it did.
    """
    of: dict[tuple[str, str, object], list[list[Row]]] = defaultdict(list)
    for row in evidence.of("change", "deleted", "command", "step"):
        looked = row.kind == "command" and not row.keys.get("changes")
        planned = row.kind == "step" and row.keys.get("became") != "done"
        if looked or planned or row.actor == "autoscaling":
            continue
        series = of[row.component, row.actor, row.keys.get("event") or row.text]
        if series and (not row.dated or gap(series[-1][-1], row)[0] <= SAME_S):
            series[-1].append(row)
        else:
            series.append([row])
    for rows in (one for series in of.values() for one in series):
        where, text = rows[0].component, rows[0].text
        text = text if where in ("", rows[0].actor) or where in text else f"{where}: {text}"
        text = text if len(text) <= LONGEST else f"{text[:LONGEST]}…"
        count = len({(row.t_lo, row.text) if row.dated else (row.source, row.line) for row in rows})
        yield _finding(text + (f" ({times(count)})" if count > 1 else ""), rows)


def _instances(evidence: Evidence) -> Iterator[Finding]:
    for end in instances.ends(evidence):
        _, text = instances.who(evidence, end)
        yield _finding(_briefly(text), end.rows)
    launched: dict[str, list[Row]] = defaultdict(list)
    for row in evidence.of("instance"):
        if row.keys.get("became") == "launched":
            launched[row.component].append(row)
    for name, rows in launched.items():
        actor = next((str(row.keys["actor"]) for row in rows if row.keys.get("actor")), "")
        group = next((f" for the group {row.keys['group']}" for row in rows if row.keys.get("group")), "")
        yield _finding(f"{actor} launched {name}{group}" if actor else f"{name} was launched", rows)


def _members(evidence: Evidence) -> Iterator[Finding]:
    for rule in (members.changed, members.removed_alive):
        for one in rule(evidence):
            yield Finding("change", LANE, _briefly(one.text), one.start, one.start, None, one.proof)


def _upgrades(evidence: Evidence) -> Iterator[Finding]:
    """Gives programs that say another version than before: it changed between the two lines.

    Where versions come and go, several programs say theirs under one name.
    """
    told: dict[tuple[str, str], list[tuple[str, Row]]] = defaultdict(list)
    for row in evidence.of("started", "booted", "state"):
        if row.dated and row.keys.get("version"):
            told[row.component, row.actor].append((str(row.keys["version"]), row))
    for (where, actor), versions in told.items():
        changed = [pair for pair in pairwise(versions) if pair[0][0] != pair[1][0]]
        if len(changed) == len({version for version, _ in versions}) - 1:
            for (old, before), (new, after) in changed:
                what = {"kernel": "the kernel"}.get(actor, actor) or "it"
                what += "" if where in ("", actor) else f" on {where}"
                text = f"{what} went from version {old} to {new}"
                between = (before.t_lo, after.t_hi)
                yield Finding("change", LANE, text, between, between, None, places([after, before]))


def _briefly(text: str) -> str:
    """Gives what a finding says first; the rest is told with that finding."""
    return re.split("[;:] ", text, maxsplit=1)[0]


def _finding(text: str, rows: Sequence[Row]) -> Finding:
    start, end = span(rows)
    return Finding("change", LANE, text, start, end, None, places(rows))
