"""Detect changes to the cluster: deployments, configuration, upgrades, etcd membership and instances."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise

from meshlab.incident.detect.bursts import bursts, finding, grouped, subject
from meshlab.incident.detect.etcd import members
from meshlab.incident.detect.formatting import first_clause, short, times
from meshlab.incident.detect.interface import Evidence, Finding, places
from meshlab.incident.detect.machines import instances

LANE = "changes"
"""The pseudo-component under which all changes are listed."""
LONGEST = 240


def lane(evidence: Evidence) -> Iterator[Finding]:
    """Yield each change once, without treating it as a cause.

    Most incidents begin with a change, often hours earlier.
    """
    for detect in (_said, _instances, _members, _upgrades):
        yield from detect(evidence)


def _said(evidence: Evidence) -> Iterator[Finding]:
    """Yield the changes that a single line reports: log and audit entries, deletions and mutating commands.

    Auto Scaling decisions are reported with the instance that they affect.
    """
    changed = (
        row
        for row in evidence.of("change", "deleted", "command", "step")
        if row.kind != "command" or row.keys.get("changes")
        if (row.kind != "step" or row.keys.get("became") == "done") and row.actor != "autoscaling"
    )
    for _, rows in bursts(changed, lambda row: (row.component, row.actor, row.keys.get("event") or row.text)):
        component = rows[0].component
        text = rows[0].text
        text = text if component in ("", rows[0].actor) or component in text else f"{component}: {text}"
        count = len({(row.t_lo, row.text) if row.dated else (row.source, row.line) for row in rows})
        yield finding(
            "change", LANE, short(text, LONGEST) + (f" ({times(count)})" if count > 1 else ""), rows
        )


def _instances(evidence: Evidence) -> Iterator[Finding]:
    for shutdown in instances.ends(evidence):
        _, text = instances.who(evidence, shutdown)
        yield finding("change", LANE, first_clause(text), shutdown.rows)
    for name, rows in bursts(instances.launches(evidence), subject):
        actor = next((str(row.keys["actor"]) for row in rows if row.keys.get("actor")), "")
        group = next((f" for the group {row.keys['group']}" for row in rows if row.keys.get("group")), "")
        text = f"{actor} launched {name}{group}" if actor else f"{name} was launched"
        yield finding("change", LANE, text, rows)


def _members(evidence: Evidence) -> Iterator[Finding]:
    for rule in (members.changed, members.removed_alive):
        for change in rule(evidence):
            yield Finding(
                "change", LANE, first_clause(change.text), change.start, change.start, None, change.proof
            )


def _upgrades(evidence: Evidence) -> Iterator[Finding]:
    """Yield a change wherever a program logs a different version than before.

    Alternating versions are ignored, because they come from several programs that share a name.
    """
    version_rows = (
        row for row in evidence.of("started", "booted", "state") if row.dated and row.keys.get("version")
    )
    for (component, actor), rows in grouped(version_rows, lambda row: (row.component, row.actor)).items():
        versions = [(str(row.keys["version"]), row) for row in rows]
        changed = [pair for pair in pairwise(versions) if pair[0][0] != pair[1][0]]
        if len(changed) == len({version for version, _ in versions}) - 1:
            for (old, before), (new, after) in changed:
                program = {"kernel": "the kernel"}.get(actor, actor) or "it"
                program += "" if component in ("", actor) else f" on {component}"
                text = f"{program} went from version {old} to {new}"
                bounds = (before.t_lo, after.t_hi)
                yield Finding("change", LANE, text, bounds, bounds, None, places([after, before]))
