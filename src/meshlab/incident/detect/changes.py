"""Detect changes to the cluster: deployments, configuration, upgrades, etcd membership and instances."""

from collections.abc import Iterator
from itertools import pairwise

from meshlab.incident.detect.bursts import build_finding, get_subject, group_bursts, group_by
from meshlab.incident.detect.etcd import members
from meshlab.incident.detect.formatting import (
    format_occurrences,
    get_first_clause,
    shorten_text,
    summarize_names,
)
from meshlab.incident.detect.interface import Evidence, IncidentFinding, TimeBounds, cite_rows
from meshlab.incident.detect.machines import instances

CHANGES_COMPONENT = "changes"
"""The pseudo-component under which all changes are listed."""
MAX_TEXT_LENGTH = 240


def detect_changes(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Yield each change once, without treating it as a cause.

    Most incidents begin with a change, often hours earlier.
    """
    yield from _detect_logged_changes(evidence)
    yield from _detect_plan_runs(evidence)
    yield from _detect_instance_changes(evidence)
    yield from _detect_member_changes(evidence)
    yield from detect_upgrades(evidence)


def _detect_logged_changes(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Yield the changes that a single line reports: log and audit entries, deletions and mutating commands.

    Auto Scaling decisions are reported with the instance that they affect.
    """
    change_rows = (
        row
        for row in evidence.select("change", "deleted", "command")
        if row.kind != "command" or row.keys.get("changes")
        if row.actor != "autoscaling"
    )
    for _, rows in group_bursts(
        change_rows, lambda row: (row.component, row.actor, row.keys.get("event") or row.text)
    ):
        component = rows[0].component
        text = rows[0].text
        text = text if component in ("", rows[0].actor) or component in text else f"{component}: {text}"
        count = len({(row.t_lo, row.text) if row.dated else (row.source, row.line) for row in rows})
        text = shorten_text(text, MAX_TEXT_LENGTH) + (f" ({format_occurrences(count)})" if count > 1 else "")
        yield build_finding("change", CHANGES_COMPONENT, text, rows)


def _detect_plan_runs(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Yield one change for each burst of steps in meshlab's journal.

    A step counts from its intent record, because one that failed or hung may also have had an effect. A step that
    was already satisfied has no such record.
    """
    step_rows = (
        row
        for row in evidence.select("step")
        if row.keys.get("became") in ("intent", "result")
        and not str(row.keys.get("step")).startswith("verify/")
    )
    for run, rows in group_bursts(step_rows, lambda row: str(row.keys.get("run") or "")):
        steps = list(dict.fromkeys(str(row.keys.get("step")) for row in rows))
        text = f"meshlab ran {summarize_names(steps)}" + (f" in run {run}" if run else "")
        yield build_finding("change", CHANGES_COMPONENT, shorten_text(text, MAX_TEXT_LENGTH), rows)


def _detect_instance_changes(evidence: Evidence) -> Iterator[IncidentFinding]:
    for shutdown in instances.find_shutdowns(evidence):
        _, text = instances.attribute_shutdown(evidence, shutdown)
        yield build_finding("change", CHANGES_COMPONENT, get_first_clause(text), shutdown.rows)
    for name, rows in group_bursts(instances.find_launches(evidence), get_subject):
        actor = next((str(row.keys["actor"]) for row in rows if row.keys.get("actor")), "")
        group = next((f" for the group {row.keys['group']}" for row in rows if row.keys.get("group")), "")
        text = f"{actor} launched {name}{group}" if actor else f"{name} was launched"
        yield build_finding("change", CHANGES_COMPONENT, text, rows)


def _detect_member_changes(evidence: Evidence) -> Iterator[IncidentFinding]:
    for rule in (members.detect_membership_changes, members.detect_removed_running_members):
        for change in rule(evidence):
            yield _build_change(get_first_clause(change.text), change.start, change.proof)


def _build_change(text: str, at: TimeBounds, proof: tuple[str, ...], **details: str) -> IncidentFinding:
    return IncidentFinding("change", CHANGES_COMPONENT, text, at, at, proof=proof, details=details)


def detect_upgrades(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Yield a change wherever a program logs a different version than before.

    Alternating versions are ignored, because they come from several programs that share a name.
    """
    version_rows = (
        row for row in evidence.select("started", "booted", "state", having="version") if row.dated
    )
    for (component, actor), rows in group_by(version_rows, lambda row: (row.component, row.actor)).items():
        versions = [(str(row.keys["version"]), row) for row in rows]
        version_changes = [pair for pair in pairwise(versions) if pair[0][0] != pair[1][0]]
        # With n versions, exactly n - 1 changes means that no version returned.
        if len(version_changes) == len({version for version, _ in versions}) - 1:
            for (old_version, old_row), (new_version, new_row) in version_changes:
                program = {"kernel": "the kernel"}.get(actor, actor) or "it"
                program += "" if component in ("", actor) else f" on {component}"
                text = f"{program} went from version {old_version} to {new_version}"
                # A version takes effect when it starts. A status shows only that it started since the last one.
                bounds = ((old_row if new_row.kind == "state" else new_row).t_lo, new_row.t_hi)
                yield _build_change(text, bounds, cite_rows([new_row, old_row]), machine=component)
