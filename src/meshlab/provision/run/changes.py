"""Describe what a run changed, from its saved plan and the states of its steps."""

from __future__ import annotations

from collections.abc import Mapping

from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.interface import WaitOperation
from meshlab.provision.systems.operations import OPERATIONS

_UNFINISHED_STATES = ("working", "failed", "needs-you")


def list_changes(plan: Plan, states: Mapping[str, str]) -> list[str]:
    """Return a line for each step that made or began a change. Those with known differences come first."""
    steps = [step for step in plan if states[step.id] in ("done", *_UNFINISHED_STATES) and _writes(step)]
    lines = []
    for step in sorted(steps, key=lambda step: step.id not in plan.edits):
        edits = "; ".join(edit.describe_change() for edit in plan.edits.get(step.id, ()))
        suffix = ", unfinished" if states[step.id] in _UNFINISHED_STATES else ""
        lines.append(step.title + (f" ({edits})" if edits else "") + suffix)
    return lines


def _writes(step: Step) -> bool:
    operation = OPERATIONS.get(step.operation)  # Plans in format 1 name operations that no longer exist.
    return step.intent != "check" and not (operation and issubclass(operation, WaitOperation))
