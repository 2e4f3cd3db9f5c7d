"""Describe a change as the terminal, the notebook and `check` show it: the edit, its effects, and the resources.

The edit is what the user changed in the spec. Effects are interruptions and erased data. Resources are what the steps
create, update or delete. A step is "unchecked" if planning could not compare it with the live cluster. A "bring-up"
is any apply, first or later.
"""

import sys
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import chain

from meshlab.base.messages.sanitize import cut_at_difference, format_count, join_truncated, sanitize_text
from meshlab.live.talos.setting_effects import SettingEffect
from meshlab.provision.plan.changes import (
    LABEL_RANK,
    LAST_COPY_PREFIX,
    Change,
    ChangeAction,
    is_unchecked,
    iter_interruptions,
    list_lost,
    rank_field,
    sort_edits,
    updates_cluster,
)
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.preview import format_config_effects, format_plan_cost
from meshlab.provision.plan.step import Step
from meshlab.provision.run.applied_spec import SpecEdits
from meshlab.provision.run.progress import is_check
from meshlab.provision.systems.omni.reconfiguring import ReconfigureMachine
from meshlab.provision.systems.talos.configuration import ApplyConfiguration

MAX_EDITS = 12
MAX_DIFF_LINES = 10
MAX_NAMES = 9
_MAX_LISTED_STEPS = 20
"""A first bring-up with more steps names only its `_MAX_BRIEF_NAMES` most expensive resources."""
_MAX_BRIEF_NAMES = 4
_MAX_LINES_PER_FIELD = 3
_MAX_VALUE_CHARS = 100
_MAX_COMPONENT_CHARS = 220
_POD_SPEC_PATH = "spec.template.spec."
_EFFECT_VERBS: dict[ChangeAction, str] = {
    "restart": "Restarts",
    "stop": "Stops",
    "reboot": "Reboots",
    "reconfigure": "Restarts or reconfigures components of",
    "erase": "Erases",
}
_SHOW_ALL = "`meshlab plan --all`"


def list_writes(plan: Plan) -> list[Step]:
    """Return the pending steps that change something, without checks and waits."""
    return [step for step in plan.changes if not is_check(step)]


def list_plan_changes(plan: Plan, spec_edits: SpecEdits) -> list[Change]:
    """Return the edits of the spec, then the interruptions and erased data, and then the changes to resources."""
    steps = list_writes(plan)
    resources = (change for step in steps for change in _iter_resource_changes(plan, step))
    return [*spec_edits.changes, *_list_effects(plan, steps), *resources]


def format_plan_changes(
    plan: Plan,
    spec_edits: SpecEdits,
    *,
    show_all: bool = False,
    completed_steps: Collection[str] = (),
    with_fields: bool = True,
) -> list[str]:
    """Describe what a plan's unfinished steps do. Long lists are cut unless `show_all` is set.

    Without `with_fields`, the edits of the spec and the differences of resources are left out.
    """
    steps = [step for step in list_writes(plan) if step.id not in completed_steps]
    return [
        *_format_spec_section(spec_edits, show_all, with_fields),
        *_format_effect_section(plan, steps, spec_edits, show_all),
        *_format_bill(plan),
        *_format_resources(plan, steps, show_all, with_fields),
    ]


def format_spec_edits(changes: Sequence[Change], limit: int | None, option: str) -> list[str]:
    """Return the `limit` most important edits of a spec in their order, and name the `option` that shows all.

    Examples
    --------
    >>> format_spec_edits([Change("workload tron", "edit", "args.--debug", "", "true")], None, "--all")
    ['~ workload tron: args.--debug: (unset) -> true']
    """
    ranked = sorted(changes, key=_rank_edit)[:limit]
    lines = [_format_spec_edit(change) for change in changes if change in ranked]
    omitted = len(changes) - len(lines)
    return [*lines, f"and {omitted} more: {option} shows them"] if omitted else lines


def _rank_edit(change: Change) -> int:
    """Return a sort key. A whole component that is added or removed comes before every edited field."""
    return rank_field(change.field) if change.field else -1


def _format_spec_edit(change: Change) -> str:
    if not change.field:
        [fields] = cut_at_difference([change.after], _MAX_COMPONENT_CHARS)
        line = f"+ {change.component}: {fields}" if change.action == "add" else f"- {change.component}"
    elif change.action != "edit":
        sign = "+" if change.action == "add" else "-"
        line = f"{sign} {change.component}: {change.field}: {change.after or change.before}"
    elif change.before == change.after:
        line = f"~ {change.component}: {change.field}: {change.after} (its hidden content changes)"
    else:
        values = cut_at_difference([change.before, change.after], _MAX_VALUE_CHARS)
        line = f"~ {change.component}: {change.field}: {' -> '.join(value or '(unset)' for value in values)}"
    return sanitize_text(line, single_line=True)


def format_effects(changes: Sequence[Change], *, show_all: bool = False) -> list[str]:
    """Return one sentence for each kind of interruption, and one for the erased data, which is never cut."""
    lines = []
    # A warning that the last copy of some data is lost repeats a listed volume, so it gets its own sentence.
    last_copies = [change for change in changes if change.component.startswith(LAST_COPY_PREFIX)]
    for action, verb in _EFFECT_VERBS.items():
        selected = [change for change in changes if change.action == action and change not in last_copies]
        names_all = show_all or action == "erase"
        for condition in dict.fromkeys(change.after for change in selected):
            affected = _list_affected([change for change in selected if change.after == condition], names_all)
            lines.append(f"{verb} {affected}, {condition}." if condition else f"{verb} {affected}.")
    return [*lines, *(f"This erases {change.component}." for change in last_copies)]


def format_erasures(changes: Sequence[Change]) -> list[str]:
    """Return the sentences of `format_effects` that name erased data."""
    return format_effects([change for change in changes if change.action == "erase"])


def _list_affected(changes: Sequence[Change], show_all: bool) -> str:
    """Name what some changes affect. If that is one disk on several machines, the disk is named once."""
    names = list(dict.fromkeys(map(_name_affected, changes)))
    disk, on, _ = names[0].partition(" on ")
    if disk.startswith("/dev/") and all(name.startswith(disk + on) for name in names):
        return disk + on + _join([name.removeprefix(disk + on) for name in names], show_all)
    return _join(names, show_all)


def _name_affected(change: Change) -> str:
    return f"the {change.field} on {change.component}" if change.field else change.component


def _join(names: Sequence[str], show_all: bool) -> str:
    return join_truncated(names, len(names) if show_all else MAX_NAMES)


def _list_effects(plan: Plan, steps: Sequence[Step]) -> list[Change]:
    interruptions = [change for step in steps for change in iter_interruptions(plan, step)]
    rebooted = {change.component for change in interruptions if change.action == "reboot"}
    # A reboot includes the machine's drain and the restart of its components.
    effects = [item for item in interruptions if item.action == "reboot" or item.component not in rebooted]
    effects += [Change(name, "erase") for step in steps for name in list_lost(plan, step)]
    return list(dict.fromkeys(effects))


def _iter_resource_changes(plan: Plan, step: Step) -> Iterator[Change]:
    action = _get_resource_action(plan, step)
    if action == "update":
        for edit in sort_edits(plan, step):
            yield Change(_name_resource(step), action, edit.path, *edit.format_values())
    elif action:
        yield Change(_name_resource(step), action)


def _get_resource_action(plan: Plan, step: Step) -> ChangeAction | None:
    """Return None for a step that has no resource or no differences, such as a drain, or that was not checked."""
    if is_unchecked(plan, step):
        return None
    if step.intent == "remove":
        return "delete" if step.declaration.deletes else None
    if step.declaration.replica.name and not step.declaration.creates:  # Stopping and erasing are effects.
        return None
    if plan.edits.get(step.id):
        return "update"
    is_new = plan.purpose == "bring-up" and plan.actions.get(step.id, Action.CREATE) is Action.CREATE
    return "create" if is_new and step.declaration.creates else None


def _name_resource(step: Step) -> str:
    declared = step.declaration
    if step.runs(ApplyConfiguration, ReconfigureMachine):
        return f"the machine config of {declared.machine}"
    return ", ".join(declared.deletes or declared.creates or declared.changes) or f"“{step.title}”"


def _format_spec_section(edits: SpecEdits, show_all: bool, with_fields: bool) -> list[str]:
    if edits.is_unknown:
        return ["The edits of the spec are unknown: the files of the last finished run cannot be read."]
    if edits.since is None:
        return []
    since = f"the apply of {edits.since:%Y-%m-%d %H:%M} UTC"
    shown = format_spec_edits(edits.changes, None if show_all else MAX_EDITS, _SHOW_ALL)
    lines = [f"Edits of the spec since {since}:", *(f"  {line}" for line in shown)] if with_fields else []
    if not edits.changes:
        lines = [] if edits.deferred else [f"The spec has not changed since {since}."]
    if edits.deferred:
        components = list(dict.fromkeys(change.component for change in edits.deferred))
        count = format_count(len(edits.deferred), "edit")
        lines.append(f"Not part of this operation: {count} of the spec ({_join(components, show_all)}).")
    if edits.has_unfinished_run:
        lines.append("A later run did not finish, so the cluster may have some of that run's changes.")
    return lines


def _format_effect_section(
    plan: Plan, steps: Sequence[Step], spec_edits: SpecEdits, show_all: bool
) -> list[str]:
    """Describe restarts and erased data. A plan that changes an existing cluster also says if there are none."""
    effects = _list_effects(plan, steps)
    restarts = format_effects([change for change in effects if change.action != "erase"], show_all=show_all)
    erased = format_effects([change for change in effects if change.action == "erase"], show_all=show_all)
    if plan.purpose == "destroy" or _is_first_bring_up(plan):
        return [*restarts, *erased]
    is_partial = any(is_unchecked(plan, step) for step in steps)
    ending = ", as far as could be checked." if is_partial else "."
    # Some maintenance steps restart components that they do not declare.
    if not restarts and plan.purpose == "bring-up":
        restarts = [f"Restarts nothing{ending}"]
        edits = (edit for step in steps for edit in plan.edits.get(step.id, ()))
        if any(edit.effect == SettingEffect.DISRUPTIVE for edit in edits):
            restarts.append("A setting below applies to running nodes, and can interrupt them or their pods.")
    restarts += map(str, spec_edits.restart_causes)
    return [*restarts, *(erased or [f"Erases no data{ending}"])]


def _is_first_bring_up(plan: Plan) -> bool:
    return plan.purpose == "bring-up" and not updates_cluster(plan)


def _format_bill(plan: Plan) -> list[str]:
    if plan.monthly_cost or plan.unpriced or plan.unreachable_cost:
        return [f"Bill, for AWS only: {format_plan_cost(plan)}."]
    return ["Bill: no change in AWS charges."]


def _format_resources(plan: Plan, steps: Sequence[Step], show_all: bool, with_fields: bool) -> list[str]:
    """Name what is created and deleted, show the differences of what is updated, and list the remaining steps."""
    by_action: dict[ChangeAction | None, list[Step]] = {}
    for step in steps:
        if not is_unchecked(plan, step):
            by_action.setdefault(_get_resource_action(plan, step), []).append(step)
    is_brief = _is_first_bring_up(plan) and len(steps) > _MAX_LISTED_STEPS and not show_all
    lines = []
    if created := sorted(by_action.get("create", ()), key=lambda step: -step.cost.monthly):
        names = list(map(_name_resource, created))
        lines.append(f"Creates {join_truncated(names, _MAX_BRIEF_NAMES if is_brief else len(names))}.")
    if deleted := by_action.get("delete"):
        lines.append(f"Deletes {', '.join(dict.fromkeys(map(_name_resource, deleted)))}.")
    if with_fields:
        lines += _format_updates(plan, by_action.get("update", ()), show_all)
    elif updated := by_action.get("update"):
        lines.append(f"Updates {_join(list(map(_name_resource, updated)), show_all)}.")
    others = by_action.get(None, [])
    if is_brief:
        others = [step for step in others if plan.actions.get(step.id) is Action.CHANGE]
    if titles := [step.title for step in others]:
        lines.append(f"{'Other steps' if lines else 'Steps'}: {'; '.join(titles)}.")
    return lines


def _format_updates(plan: Plan, steps: Sequence[Step], show_all: bool) -> list[str]:
    """Show each distinct difference once, under the names of the resources that have it."""
    names_by_diff: dict[tuple[str, ...], list[str]] = {}
    for step in steps:
        diff = (*_format_differences(sort_edits(plan, step), show_all), *format_config_effects(plan, step))
        names_by_diff.setdefault(diff, []).append(_name_resource(step))
    lines = []
    for diff, names in names_by_diff.items():
        lines += [f"Updates {', '.join(names)}:", *(f"  {line}" for line in diff)]
    return lines


def _format_differences(edits: Sequence[FieldDiff], show_all: bool) -> list[str]:
    """Return the lines of a diff. Unless `show_all` is set, labels come last and a long diff is cut."""
    if show_all:
        return [line for edit in edits for line in _simplify(edit).lines(sys.maxsize)]
    # These annotations are digests of the other fields.
    edits = [edit for edit in edits if ".annotations.meshlab/" not in edit.path] or edits
    groups = [_simplify(edit).lines() for edit in edits]
    total = sum(map(len, groups))
    if total <= MAX_DIFF_LINES:
        return sorted(chain(*groups), key=lambda line: _rank_line(line) == LABEL_RANK)
    # The value of a whole resource has one line for each of its settings. It must not crowd out other resources.
    groups = [sorted(group, key=_rank_line)[:_MAX_LINES_PER_FIELD] for group in groups if group]
    without_labels = ([line for line in group if _rank_line(line) < LABEL_RANK] for group in groups)
    groups = [group for group in without_labels if group] or groups
    lines: list[str] = []
    for group in sorted(groups, key=lambda group: _rank_line(group[0])):
        # A field is shown whole or not at all, because its old value alone would read as a removal.
        if len(lines) + len(group) <= MAX_DIFF_LINES:
            lines += group
    return [*lines, f"and {format_count(total - len(lines), 'more line')}: {_SHOW_ALL} shows them"]


def _rank_line(line: str) -> int:
    """Rank a line by its path and, in the value of a whole resource, by the name of its setting."""
    path, _, value = line.partition(": ")
    setting, separator, _ = value.partition(": ")
    names_setting = bool(separator) and not value.startswith(("{", "["))
    return rank_field(f"{path} {setting}" if names_setting else path)


def _simplify(edit: FieldDiff) -> FieldDiff:
    """Shorten the path, and write structured values compactly."""
    current, desired = (
        _format_compactly(value) if isinstance(value, (Mapping, list)) else value
        for value in (edit.current, edit.desired)
    )
    return replace(edit, path=edit.path.removeprefix(_POD_SPEC_PATH), current=current, desired=desired)


def _format_compactly(value: object) -> str:
    if isinstance(value, list):
        return f"[{', '.join(map(_format_compactly, value))}]"
    if not isinstance(value, Mapping):
        return str(value)
    if value.keys() == {"port", "protocol"}:
        return f"{value['port']}/{value['protocol']}"
    # The path of a Talos document already has its kind and name.
    omitted = ("apiVersion", "kind", "name") if "apiVersion" in value else ()
    fields = (f"{key}: {_format_compactly(item)}" for key, item in value.items() if key not in omitted)
    return f"{{{', '.join(fields)}}}"
