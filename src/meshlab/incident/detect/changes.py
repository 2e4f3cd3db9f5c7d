"""What changed: deploys, configuration, upgrades, members and instances, all in one lane beside what went wrong."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise

from meshlab.incident.detect.bursts import bursts, finding, grouped, subject
from meshlab.incident.detect.etcd import members
from meshlab.incident.detect.formatting import first_clause, short, times
from meshlab.incident.detect.interface import Evidence, Finding, places
from meshlab.incident.detect.machines import instances

LANE = "changes"
"""The component that all changes stand with: whoever asks what changed looks at one place."""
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
    changed = (
        row
        for row in evidence.of("change", "deleted", "command", "step")
        if row.kind != "command" or row.keys.get("changes")
        if (row.kind != "step" or row.keys.get("became") == "done") and row.actor != "autoscaling"
    )
    for _, rows in bursts(changed, lambda row: (row.component, row.actor, row.keys.get("event") or row.text)):
        where = rows[0].component
        text = rows[0].text
        text = text if where in ("", rows[0].actor) or where in text else f"{where}: {text}"
        count = len({(row.t_lo, row.text) if row.dated else (row.source, row.line) for row in rows})
        yield finding(
            "change", LANE, short(text, LONGEST) + (f" ({times(count)})" if count > 1 else ""), rows
        )


def _instances(evidence: Evidence) -> Iterator[Finding]:
    for end in instances.ends(evidence):
        _, text = instances.who(evidence, end)
        yield finding("change", LANE, first_clause(text), end.rows)
    for name, rows in bursts(instances.launches(evidence), subject):
        actor = next((str(row.keys["actor"]) for row in rows if row.keys.get("actor")), "")
        group = next((f" for the group {row.keys['group']}" for row in rows if row.keys.get("group")), "")
        text = f"{actor} launched {name}{group}" if actor else f"{name} was launched"
        yield finding("change", LANE, text, rows)


def _members(evidence: Evidence) -> Iterator[Finding]:
    for rule in (members.changed, members.removed_alive):
        for one in rule(evidence):
            yield Finding("change", LANE, first_clause(one.text), one.start, one.start, None, one.proof)


def _upgrades(evidence: Evidence) -> Iterator[Finding]:
    """Gives programs that say another version than before: it changed between the two lines.

    Where versions come and go, several programs say theirs under one name.
    """
    stated = (
        row for row in evidence.of("started", "booted", "state") if row.dated and row.keys.get("version")
    )
    for (where, actor), rows in grouped(stated, lambda row: (row.component, row.actor)).items():
        versions = [(str(row.keys["version"]), row) for row in rows]
        changed = [pair for pair in pairwise(versions) if pair[0][0] != pair[1][0]]
        if len(changed) == len({version for version, _ in versions}) - 1:
            for (old, before), (new, after) in changed:
                what = {"kernel": "the kernel"}.get(actor, actor) or "it"
                what += "" if where in ("", actor) else f" on {where}"
                text = f"{what} went from version {old} to {new}"
                between = (before.t_lo, after.t_hi)
                yield Finding("change", LANE, text, between, between, None, places([after, before]))
