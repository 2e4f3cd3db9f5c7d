"""Advice for a fault, with commands that can be pasted into a shell."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Mapping
from typing import Any

from meshlab.incident.catalogue.interface import VARIABLE_PATTERN, FaultDefinition, fill_template
from meshlab.incident.detect.interface import Evidence, IncidentFinding, get_fault_definition
from meshlab.incident.detect.subjects import identify
from meshlab.model import Topology

_SAFE_VALUE_PATTERN = re.compile(r"[\w/][\w.:@/+=-]{0,252}", re.ASCII)
"""Values come from logs. One that could be an option or escape a template's quotes counts as unknown."""
_TALOSCTL_NODE_PREFIX = "talosctl -n {address} "


def build_advice(
    finding: IncidentFinding, evidence: Evidence | None = None, *, resolved: bool = False
) -> dict[str, Any]:
    """Return ``do``, ``why``, ``never``, ``destructive`` and ``commands`` for a finding of a fault.

    Destructive steps are included only if independent evidence corroborates the finding and it is not resolved.
    """
    fault = get_fault_definition(finding)
    if fault is None:
        raise ValueError(f"a finding of kind {finding.kind!r} is not a fault")
    values = _collect_variables(finding, evidence)
    name = values.get("pod", finding.component) if fault.subject == "vault" else finding.component
    steps = fault.advice
    variables = {"component": " and ".join(name.split("--"))}
    destructive = finding.corroborated and not (resolved or finding.recovery) and bool(steps.destructive)
    action = f"{steps.do}; then (destructive) {steps.destructive}" if destructive else steps.do
    changes = (*steps.commands, *(steps.destructive_commands if destructive else ()))
    return {
        "do": fill_template(action, variables),
        "why": fill_template(steps.why, variables),
        "never": fill_template(steps.never, variables),
        "destructive": destructive,
        "commands": [
            command
            for command in (_select_check(fault, values), *_render_commands(changes, values))
            if command
        ],
    }


def build_check_command(finding: IncidentFinding, evidence: Evidence | None = None) -> str:
    """Return the read-only command that shows most about a finding, or an empty string if it has none."""
    fault = get_fault_definition(finding)
    return _select_check(fault, _collect_variables(finding, evidence)) if fault else ""


def build_fault_advice(
    fault: FaultDefinition, component: str, topology: Topology | None = None, *, confirmed: bool = False
) -> dict[str, Any]:
    """Return `build_advice` for a simulated or user-stated fault. `confirmed` includes the destructive steps."""
    finding = IncidentFinding(fault.kind, component, "", corroborated=confirmed, definition=fault)
    return build_advice(finding, None if topology is None else Evidence((), topology))


def build_fault_check_command(fault: FaultDefinition, component: str, topology: Topology) -> str:
    """Return `build_check_command` for a simulated or user-stated fault."""
    return _select_check(fault, identify(component, Evidence((), topology)))


def _collect_variables(finding: IncidentFinding, evidence: Evidence | None) -> dict[str, str]:
    return {**(identify(finding.component, evidence) if evidence else {}), **finding.details}


def _select_check(fault: FaultDefinition, values: Mapping[str, str]) -> str:
    """Return the first check whose variables are known. Only a check may fall back to talosconfig's nodes."""
    untargeted = (template.replace(_TALOSCTL_NODE_PREFIX, "talosctl ") for template in fault.check)
    return next(iter(_render_commands((*fault.check, *untargeted), values)), "")


def _render_commands(templates: Iterable[str], values: Mapping[str, str]) -> list[str]:
    quoted = {
        name: shlex.quote(value) for name, value in values.items() if _SAFE_VALUE_PATTERN.fullmatch(value)
    }
    return [
        fill_template(template, quoted)
        for template in templates
        if quoted.keys() >= set(VARIABLE_PATTERN.findall(template))
    ]
