"""The preview of a plan step: its purpose, settings, cost and simulated impact."""

from collections.abc import Mapping
from dataclasses import replace
from html import escape

from meshlab.base.messages.sanitize import shorten
from meshlab.model import State, Topology
from meshlab.model.health.forks import assume_upgraded
from meshlab.provision.drain_preview import preview_drains
from meshlab.provision.export.files import render_step_content
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.membership import apply_effects, get_disrupted_components
from meshlab.provision.guard.plan_evaluation import find_uncreated_components
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.preview import (
    describe_effects,
    format_diff,
    format_irreversible_warning,
    format_step_cost,
    format_step_duration,
)
from meshlab.provision.plan.step import Step
from meshlab.provision.run.stops import is_irreversible
from meshlab.provision.systems.effects import resolve_components, resolve_effects
from meshlab.provision.systems.operations import OPERATIONS
from meshlab.provision.systems.permissions import format_permissions
from meshlab.simulate.run.steady_state import compute_steady_state
from meshlab.views.state_badges import STATE_SYMBOLS

StateTransition = tuple[str, State, State]
"""A service name and its steady state before and after a step."""


def _resolve_effects(step: Step, topology: Topology) -> Step:
    """Return the step with its effects under the component names that the spec uses."""
    return replace(step, effects=tuple(resolve_effects(step, topology)))


class StepImpacts:
    """The predicted effect of each step on the services, given the components that are down at that point.

    A plan begins with everything up, except what it has yet to create.
    """

    def __init__(self, plan: Plan, topology: Topology) -> None:
        self._topology = topology
        self.drains = preview_drains(plan, topology)
        self._down_before: dict[str, frozenset[str]] = {}
        uncreated = find_uncreated_components(plan)
        down = {name for component in uncreated for name in resolve_components(component, topology)}
        self._verdicts = {verdict.step: verdict for verdict in Guard(topology).verdicts(plan)}
        for step in plan:
            self._down_before[step.id] = frozenset(down)
            down = apply_effects(_resolve_effects(step, topology), down)

    def predict_during(self, step: Step) -> tuple[StateTransition, ...]:
        """Return the service state changes during any stage of the step."""
        down_before = self._down_before[step.id]
        transitions = dict[StateTransition, None]()
        for stage in _resolve_effects(step, self._topology).substeps:
            disrupted = get_disrupted_components(stage)
            if disrupted - down_before:
                transitions |= dict.fromkeys(self._compare_states(down_before, down_before | disrupted))
        return tuple(transitions)

    def predict_after(self, step: Step) -> tuple[StateTransition, ...]:
        """Return the changes in steady state once the step has finished."""
        down_before = self._down_before[step.id]
        down_after = apply_effects(_resolve_effects(step, self._topology), set(down_before))
        return self._compare_states(down_before, frozenset(down_after)) if down_after != down_before else ()

    def describe_quorum_margins(self, step: Step) -> list[str]:
        """Return each Raft group's quorum margin during the step, assuming no other failures."""
        return [str(margin) for margin in self._verdicts[step.id].margins]

    def _compare_states(
        self, down_before: frozenset[str], down_after: frozenset[str]
    ) -> tuple[StateTransition, ...]:
        topology = assume_upgraded(self._topology)
        old = compute_steady_state(topology, down_before)
        new = compute_steady_state(topology, down_after)
        # Planned work does not wait for evictions, so `drains` covers ordinary workloads instead.
        services = new.keys() - {workload.name for workload in self._topology.applications}
        return tuple((name, old[name], new[name]) for name in sorted(services) if old[name] != new[name])


INHERITED_SETTINGS = ("instance_type", "talos", "volume_gib")
"""Machine settings that are determined by earlier steps."""
_SETTING_LABELS = {
    "instance_type": "type",
    "talos": "Talos version",
    "volume_gib": "disk, GiB",
    "volume_type": "disk",
    "volume_iops": "disk, IOPS",
    "volume_throughput": "disk, MiB/s",
    "cidr": "network",
}
_HIDDEN_SETTINGS = ("part", "machine", "cluster_uid")
MAX_SETTINGS_SHOWN = 8


def render_step_preview(plan: Plan, step: Step, impacts: StepImpacts, topology: Topology) -> str:
    """Return a step's preview as an HTML definition list."""
    reason = plan.reasons.get(step.id, "")
    action = str(plan.actions.get(step.id, "not compared yet"))
    entries = [
        ("Purpose", [step.why]),
        ("Action", [action + (f" ({reason})" if reason else "")]),
        ("Changes", format_diff(plan, step)),
        ("Settings", describe_settings(plan, step)),
        ("Cost", [format_step_cost(step, plan)]),
        ("Duration", [format_step_duration(step)]),
        ("Simulated impact", _describe_impact(impacts, step, topology)),
        ("Pods", [str(drain) for drain in impacts.drains if step.id in drain.steps]),
        ("Quorum", impacts.describe_quorum_margins(step)),
        ("Components affected", _describe_affected(plan, step, topology)),
        ("Identified by", [step.natural_key] if step.natural_key else []),
        ("Depends on", [plan[dependency].title for dependency in step.needs] or ["no other step"]),
        ("Preconditions", list(step.preconditions) or ["none"]),
        (
            "Permissions",
            format_permissions(operation_class.from_step(step).permissions())
            if (operation_class := OPERATIONS.get(step.operation))
            else [],
        ),
    ]
    if step.caution:
        entries.insert(0, ("▲ Warning", [step.caution]))
    if is_irreversible(plan, step):
        entries.insert(0, ("▲ Irreversible", [format_irreversible_warning(plan, step)]))
    body = "".join(
        f"<dt>{escape(term)}</dt>" + "".join(f"<dd>{escape(text)}</dd>" for text in texts)
        for term, texts in entries
        if texts
    )
    if content := render_step_content(step, topology):
        body += f'<dt>Content</dt><dd><pre style="white-space: pre-wrap; line-height: 1.3">{escape(content)}</pre></dd>'
    return (
        f'<div class="meshlab-preview" aria-live="polite"><p class="meshlab-heading">{escape(step.title)}'
        f" <code>{escape(step.id)}</code></p><dl>{body}</dl></div>"
    )


def _describe_affected(plan: Plan, step: Step, topology: Topology) -> list[str]:
    """Describe the components whose state a step changes, or else name the machines that it acts on."""
    effects = describe_effects(_resolve_effects(plan.resolve_effects(step), topology))
    declared = step.declaration
    at_address = [
        machine.name
        for machine in topology.machines
        if declared.address and machine.address == declared.address
    ]
    return effects or [", ".join(declared.machines or at_address) or declared.address or "none"]


def describe_settings(plan: Plan, step: Step) -> list[str]:
    """Format a step's simple settings. For a machine, include the type, image and disk set by earlier steps."""
    visible_settings = {
        key: value for key, value in step.settings.items() if key not in _HIDDEN_SETTINGS and _is_flat(value)
    }
    if step.declaration.machine:
        ancestors = [plan[name].settings for name in _find_ancestors(plan, step)]
        inherited_settings = {
            key: ancestor[key] for ancestor in ancestors for key in INHERITED_SETTINGS if key in ancestor
        }
        visible_settings = {
            key: inherited_settings[key] for key in INHERITED_SETTINGS if key in inherited_settings
        } | visible_settings
    lines = [
        f"{_SETTING_LABELS.get(key, key.replace('_', ' '))}: {_format_value(value)}"
        for key, value in visible_settings.items()
    ]
    omitted_count = len(lines) - MAX_SETTINGS_SHOWN
    return lines[:MAX_SETTINGS_SHOWN] + ([f"and {omitted_count} more settings"] if omitted_count > 0 else [])


def _find_ancestors(plan: Plan, step: Step) -> list[str]:
    """Return the step's transitive dependencies within the same system."""
    visited: dict[str, None] = {}
    queue = list(step.needs)
    while queue:
        name = queue.pop(0)
        if name not in visited and plan[name].system == step.system:
            visited[name] = None
            queue += plan[name].needs
    return list(visited)


def _is_flat(value: object) -> bool:
    items = value if isinstance(value, (list, tuple)) else [value]
    return not any(isinstance(item, (Mapping, list, tuple)) for item in items)


def _format_value(value: object) -> str:
    if isinstance(value, (list, tuple)):
        value = ", ".join(map(str, value))
    text = {True: "yes", False: "no"}.get(value, str(value)) if isinstance(value, bool) else str(value)
    return shorten(text, 120)


def _describe_impact(impacts: StepImpacts, step: Step, topology: Topology) -> list[str]:
    lines = [f"during the step, {_format_transition(change)}" for change in impacts.predict_during(step)]
    lines += [f"afterwards, {_format_transition(change)}" for change in impacts.predict_after(step)]
    if lines:
        return lines
    affected = [effect.component for effect in resolve_effects(step, topology)]
    return [
        f"no service changes yet ({', '.join(affected)} alone is not enough)"
        if affected
        else "no service changes"
    ]


def _format_transition(change: StateTransition) -> str:
    name, old, new = change
    return f"{name}: {STATE_SYMBOLS[old]} {old.value} → {STATE_SYMBOLS[new]} {new.value}"
