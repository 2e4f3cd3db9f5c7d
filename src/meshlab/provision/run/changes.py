"""Describe what a run changed, from its saved plan and the states of its steps."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace

from meshlab.base.messages.sanitize import format_count
from meshlab.provision.compare import is_read_only
from meshlab.provision.plan.changes import sort_edits
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step

_UNFINISHED_STATES = ("working", "failed", "needs-you")
_MAX_EDIT_CHARS = 40
_PARENT_PATH_PATTERN = re.compile(r"^spec\.template\.spec\.(?:containers\[[^]]*\]\.)?")


def list_changes(plan: Plan, states: Mapping[str, str]) -> list[str]:
    """Return a line for each step that made or began a change. Those with known differences come first."""
    lines = []
    for step in _list_changing_steps(plan, states):
        edits = "; ".join(edit.describe_change() for edit in plan.edits.get(step.id, ()))
        lines.append(_describe_step(step, edits, states[step.id]))
    return lines


def summarize_changes(plan: Plan, states: Mapping[str, str]) -> str:
    """Name the first step that made a change, and count the others. `meshlab journal` lists them all."""
    steps = _list_changing_steps(plan, states)
    if not steps:
        return "nothing"
    first, *others = steps
    edits = sort_edits(plan, first)
    summary = _describe_step(first, _summarize_edits(edits) if edits else "", states[first.id])
    if others:
        summary += f" and {format_count(len(others), 'more step')}"
    return summary


def _describe_step(step: Step, edits: str, state: str) -> str:
    text = f"{step.title} ({edits})" if edits else step.title
    return f"{text}, unfinished" if state in _UNFINISHED_STATES else text


def _summarize_edits(edits: Sequence[FieldDiff]) -> str:
    """Name the first field, with its values if it is the only one and they are short."""
    edit = replace(edits[0], path=_PARENT_PATH_PATTERN.sub("", edits[0].path))
    if len(edits) > 1:
        return f"{edit.path} and {len(edits) - 1} more"
    is_plain = not any(isinstance(value, (Mapping, list, tuple)) for value in (edit.current, edit.desired))
    text = edit.describe_change()
    return text if is_plain and len(text) <= _MAX_EDIT_CHARS else edit.path


def _list_changing_steps(plan: Plan, states: Mapping[str, str]) -> list[Step]:
    steps = [
        step for step in plan if states[step.id] in ("done", *_UNFINISHED_STATES) and not is_read_only(step)
    ]
    return sorted(steps, key=lambda step: step.id not in plan.edits)
