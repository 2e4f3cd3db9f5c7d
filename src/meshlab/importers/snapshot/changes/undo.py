"""Choose the revision that undoes a rollout, and say what the undo leaves as it is.

A revision is a ReplicaSet or ControllerRevision. `Outcomes` tells from pods and Events whether one serves or failed.
The undo returns to the latest revision that is known to work, or else to the previous one unless that is suspect.
"""

import math
import re
from collections.abc import Sequence
from itertools import pairwise
from typing import NamedTuple

from meshlab.base.messages.sanitize import join_truncated
from meshlab.importers.snapshot.changes.fields import RESTARTED_AT, Difference, flatten_template
from meshlab.importers.snapshot.changes.interface import build_kubectl
from meshlab.importers.snapshot.changes.outcomes import Outcomes, get_creation
from meshlab.importers.snapshot.records import Key, Record

SHORT_LIFE_S = 1800.0
"""A revision that was replaced sooner than this may have been faulty. This is an estimate."""
_CHECKSUM_PATTERN = re.compile(r"annotations\[.*(?:checksum|hash|sha256|reloaded).*\]", re.IGNORECASE)
_REFERENCE_PATTERN = re.compile(r"\.(configMap|secret)(?:Ref|KeyRef)?\.(?:name|secretName)$")


class RolloutStep(NamedTuple):
    """One use of a revision. `number` is 0 if it is unknown."""

    number: int
    revision: Record
    is_rollback: bool


class Undo(NamedTuple):
    """A command and its limits, or no command and the reason. `number` is the revision that it restores."""

    command: str = ""
    note: str = ""
    number: int = 0


def plan_undo(
    workload: Key, steps: Sequence[RolloutStep], differences: Sequence[Difference], outcomes: Outcomes
) -> Undo:
    """Return the undo of the last of two or more steps, which changed `differences`."""
    target, note = _select_target(workload, steps, outcomes)
    if target is None:
        return Undo(note=f"No undo is offered: {note}.")
    configuration = _name_configuration(target.revision)
    previous, current = steps[-2:]
    fields = [difference.field for difference in differences] if target is previous else []
    if fields == [RESTARTED_AT]:
        if not configuration or current.revision.status.get("replicas") == 0:
            return Undo()
        return Undo(note=f"Check {configuration} for edits that the restart loaded.")
    if any(map(_CHECKSUM_PATTERN.fullmatch, fields)):
        configuration = configuration or "the ConfigMap or Secret behind the checksum"
        if all(map(_CHECKSUM_PATTERN.fullmatch, fields)):
            return Undo(note=f"An undo would not restore {configuration}. Revert the change there.")
    if configuration:
        note += f" The undo does not restore {configuration}."
    arguments = [f"--to-revision={target.number}"] if target.number else []
    return Undo(build_kubectl("rollout undo", workload, *arguments), note.strip(), target.number)


def _select_target(
    workload: Key, steps: Sequence[RolloutStep], outcomes: Outcomes
) -> tuple[RolloutStep | None, str]:
    """Return the step to return to and a note on it, or None and the reason."""
    previous, current = steps[-2:]
    name = f"revision {previous.number or previous.revision.name}"
    if current.is_rollback:
        # A template that was rolled back and then applied again also reuses its revision.
        is_reapplied = previous.is_rollback and not outcomes.is_serving(current.revision)
        if is_reapplied and outcomes.is_serving(previous.revision):
            return previous, ""
        return None, f"{name} was rolled back"

    record = outcomes.snapshot.find(*workload)
    completed = record.status.get("currentRevision") if record else None
    if record and record.get("spec", "updateStrategy", "type") == "OnDelete":
        completed = None  # With this strategy, the controller may never advance it.
    # The last use of a revision decides, and only its number is accepted by kubectl.
    last_uses = {step.revision: (step, following) for step, following in pairwise(steps)}
    candidates = []
    for step, following in last_uses.values():
        if following.is_rollback:
            continue
        start = get_creation(step.revision)
        end = get_creation(following.revision) or math.inf
        if not outcomes.has_failed(step.revision, start, end):
            candidates.append(step)
    proven = [
        step for step in candidates if outcomes.is_serving(step.revision) or step.revision.name == completed
    ]
    if previous in proven:
        return previous, ""
    if proven:
        target = max(proven, key=lambda step: step.number)
        if target.number:
            return target, f"Revision {target.number} is the last one known to work."
    if proven or previous not in candidates:
        return None, f"the pods of {name} failed, and are not seen to have recovered"
    lifetime_s = get_creation(current.revision) - get_creation(previous.revision)
    if len(steps) == 2 or previous.is_rollback or lifetime_s >= SHORT_LIFE_S:
        return previous, ""
    if outcomes.is_serving(current.revision):
        return None, f"the workload has Ready pods, and nothing shows that {name} worked"
    return previous, f"The evidence does not show whether {name} worked."


def _name_configuration(revision: Record) -> str:
    """Return the ConfigMaps and Secrets that a template reads. A revision stores only their names."""
    names = set()
    for field, value in flatten_template(revision).items():
        if reference := _REFERENCE_PATTERN.search(field):
            kind = "Secret" if reference[1] == "secret" else "ConfigMap"
            names.add(f"{kind} {value}")
    return join_truncated(sorted(names), 3) if names else ""
