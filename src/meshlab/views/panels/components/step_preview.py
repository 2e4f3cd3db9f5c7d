"""The preview of a plan step: its purpose, settings, cost and simulated impact."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from html import escape
from typing import TYPE_CHECKING

from meshlab.model import State, Topology
from meshlab.provision.drain_preview import preview_drains
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.membership import after, disturbed
from meshlab.provision.plan.preview import IRREVERSIBLE, cost, diff, duration, effects
from meshlab.provision.run.stops import is_irreversible
from meshlab.provision.systems.effects import effects_on
from meshlab.provision.systems.operations import OPERATIONS
from meshlab.provision.systems.permissions import told
from meshlab.simulate import standing
from meshlab.views.state_badges import MARKS

if TYPE_CHECKING:
    from meshlab.provision.plan.plan import Plan
    from meshlab.provision.plan.step import Step

Change = tuple[str, State, State]
"""A service name and its steady state before and after a step."""


def _resolved(step: Step, topology: Topology) -> Step:
    """Return the step with its effects under the component names that the spec uses."""
    return replace(step, effects=tuple(effects_on(step, topology)))


class Consequences:
    """The predicted effect of each step on the services, given the components that are down at that point.

    A bring-up begins with everything down that it will bring up; any other plan begins with everything up.
    """

    def __init__(self, plan: Plan, topology: Topology) -> None:
        self._topology = topology
        self.drains = preview_drains(plan, topology)
        self._before: dict[str, frozenset[str]] = {}
        down: set[str] = set()
        if plan.purpose == "bring-up":
            down = {effect.component for step in plan for effect in effects_on(step, topology)}
        self._verdicts = {verdict.step: verdict for verdict in Guard(topology).verdicts(plan)}
        for step in plan:
            self._before[step.id] = frozenset(down)
            down = after(_resolved(step, topology), down)

    def meanwhile(self, step: Step) -> tuple[Change, ...]:
        """Return the service state changes during any stage of the step."""
        before = self._before[step.id]
        transitions = dict[Change, None]()
        for stage in _resolved(step, self._topology).turns:
            disrupted = disturbed(stage)
            if disrupted - before:
                transitions |= dict.fromkeys(self._changes(before, before | disrupted))
        return tuple(transitions)

    def afterwards(self, step: Step) -> tuple[Change, ...]:
        """Return the changes in steady state once the step has finished."""
        before = self._before[step.id]
        down_after = after(_resolved(step, self._topology), set(before))
        return self._changes(before, frozenset(down_after)) if down_after != before else ()

    def margins(self, step: Step) -> list[str]:
        """Return each Raft group's quorum margin during the step, assuming no other failures."""
        return [str(margin) for margin in self._verdicts[step.id].margins]

    def _changes(self, before: frozenset[str], then: frozenset[str]) -> tuple[Change, ...]:
        old = standing(self._topology, before)
        new = standing(self._topology, then)
        # Planned work does not wait for evictions, so `drains` covers ordinary workloads instead.
        services = new.keys() - {workload.name for workload in self._topology.applications}
        return tuple((name, old[name], new[name]) for name in sorted(services) if old[name] != new[name])


INHERITED = ("instance_type", "talos", "volume_gib")
"""Machine settings that are determined by earlier steps."""
_NAMES = {
    "instance_type": "type",
    "talos": "Talos version",
    "volume_gib": "disk, GiB",
    "volume_type": "disk",
    "volume_iops": "disk, IOPS",
    "volume_throughput": "disk, MiB/s",
    "cidr": "network",
}
_SILENT = ("part", "machine")
MOST = 8


def preview_html(plan: Plan, step: Step, consequences: Consequences, topology: Topology) -> str:
    """Return a step's preview as an HTML definition list."""
    reason = plan.reasons.get(step.id, "")
    action = str(plan.actions.get(step.id, "not compared yet"))
    entries = [
        ("Purpose", [step.why]),
        ("Action", [action + (f" ({reason})" if reason else "")]),
        ("Changes", diff(plan, step)),
        ("Settings", settings(plan, step)),
        ("Cost", [cost(step)]),
        ("Duration", [duration(step)]),
        ("Simulated impact", _said(consequences, step, topology)),
        ("Pods", [str(drain) for drain in consequences.drains if step.id in drain.steps]),
        ("Quorum", consequences.margins(step)),
        ("Components affected", effects(_resolved(plan.effective(step), topology)) or ["none"]),
        ("Identified by", [step.natural_key] if step.natural_key else []),
        ("Depends on", [plan[need].title for need in step.needs] or ["no other step"]),
        ("Preconditions", list(step.preconditions) or ["none"]),
        ("Permissions", told(kind(step).rights()) if (kind := OPERATIONS.get(step.operation)) else []),
    ]
    if step.caution:
        entries.insert(0, ("▲ Caution", [step.caution]))
    if is_irreversible(plan, step):
        entries.insert(0, ("▲ Irreversible", [IRREVERSIBLE]))
    body = "".join(
        f"<dt>{escape(term)}</dt>" + "".join(f"<dd>{escape(text)}</dd>" for text in texts)
        for term, texts in entries
        if texts
    )
    return (
        f'<div class="meshlab-preview" aria-live="polite"><p class="meshlab-heading">{escape(step.title)}'
        f" <code>{escape(step.id)}</code></p><dl>{body}</dl></div>"
    )


def settings(plan: Plan, step: Step) -> list[str]:
    """Format a step's settings. For a machine, include the type, image and disk set by earlier steps."""
    visible = {key: value for key, value in step.settings.items() if key not in _SILENT}
    if "machine" in step.settings:
        ancestors = [plan[name].settings for name in _ancestors(plan, step)]
        inherited = {key: ancestor[key] for ancestor in ancestors for key in INHERITED if key in ancestor}
        visible = {key: inherited[key] for key in INHERITED if key in inherited} | visible
    lines = [f"{_NAMES.get(key, key.replace('_', ' '))}: {_value(value)}" for key, value in visible.items()]
    more = len(lines) - MOST
    return lines[:MOST] + ([f"and {more} more settings"] if more > 0 else [])


def _ancestors(plan: Plan, step: Step) -> list[str]:
    """Return the step's transitive dependencies within the same system."""
    visited: dict[str, None] = {}
    queue = list(step.needs)
    while queue:
        name = queue.pop(0)
        if name not in visited and plan[name].system == step.system:
            visited[name] = None
            queue += plan[name].needs
    return list(visited)


def _value(value: object) -> str:
    if isinstance(value, Mapping):
        return f"{len(value)} entries"
    if isinstance(value, (list, tuple)):
        plain = all(isinstance(item, (str, int, float)) for item in value)
        return ", ".join(map(str, value)) if plain and len(value) <= 6 else f"{len(value)} items"
    text = {True: "yes", False: "no"}.get(value, str(value)) if isinstance(value, bool) else str(value)
    return text if len(text) <= 120 else f"{text[:119]}…"


def _said(consequences: Consequences, step: Step, topology: Topology) -> list[str]:
    lines = [f"during the step, {_change(change)}" for change in consequences.meanwhile(step)]
    lines += [f"afterwards, {_change(change)}" for change in consequences.afterwards(step)]
    if lines:
        return lines
    affected = [effect.component for effect in effects_on(step, topology)]
    return [
        f"no service changes yet ({', '.join(affected)} alone is not enough)"
        if affected
        else "no service changes"
    ]


def _change(change: Change) -> str:
    name, old, new = change
    return f"{name}: {MARKS[old]} {old.value} → {MARKS[new]} {new.value}"
