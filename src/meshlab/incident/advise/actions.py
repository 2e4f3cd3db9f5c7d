"""Advice for a fault, with commands that can be pasted into a shell."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Mapping
from typing import Any

from meshlab.incident.catalogue.interface import VARIABLE, Fault, fill
from meshlab.incident.detect.interface import Evidence, Finding, fault_of
from meshlab.incident.detect.subjects import identify
from meshlab.model import Topology

_NAME = re.compile(r"[\w/][\w.:@/+=-]{0,252}", re.ASCII)
"""Values come from logs. One that could be an option or escape a template's quotes counts as unknown."""
_TALOS_NODE = "talosctl -n {address} "


def advice(finding: Finding, evidence: Evidence | None = None, *, resolved: bool = False) -> dict[str, Any]:
    """Return ``do``, ``why``, ``never``, ``destructive`` and ``commands`` for a finding of a fault.

    Destructive steps are included only if independent evidence corroborates the finding and it is not resolved.
    """
    fault = fault_of(finding)
    if fault is None:
        raise ValueError(f"a finding of kind {finding.kind!r} is not a fault")
    values = _values(finding, evidence)
    name = values.get("pod", finding.component) if fault.subject == "vault" else finding.component
    steps = fault.advice
    variables = {"component": " and ".join(name.split("--"))}
    destructive = finding.corroborated and not (resolved or finding.recovery) and bool(steps.destructive)
    action = f"{steps.do}; then (destructive) {steps.destructive}" if destructive else steps.do
    changes = (*steps.commands, *(steps.destructive_commands if destructive else ()))
    return {
        "do": fill(action, variables),
        "why": fill(steps.why, variables),
        "never": fill(steps.never, variables),
        "destructive": destructive,
        "commands": [command for command in (_check(fault, values), *_commands(changes, values)) if command],
    }


def check_command(finding: Finding, evidence: Evidence | None = None) -> str:
    """Return the read-only command that shows most about a finding, or an empty string if it has none."""
    fault = fault_of(finding)
    return _check(fault, _values(finding, evidence)) if fault else ""


def advice_for(
    fault: Fault, component: str, topology: Topology | None = None, *, confirmed: bool = False
) -> dict[str, Any]:
    """Return `build_advice` for a simulated or user-stated fault. `confirmed` includes the destructive steps."""
    stated = Finding(fault.kind, component, "", corroborated=confirmed, definition=fault)
    return advice(stated, None if topology is None else Evidence((), topology))


def command_for(fault: Fault, component: str, topology: Topology) -> str:
    """Return `build_check_command` for a simulated or user-stated fault."""
    return _check(fault, identify(component, Evidence((), topology)))


def _values(finding: Finding, evidence: Evidence | None) -> dict[str, str]:
    return {**(identify(finding.component, evidence) if evidence else {}), **finding.details}


def _check(fault: Fault, values: Mapping[str, str]) -> str:
    """Return the first check whose variables are known. Only a check may fall back to talosconfig's nodes."""
    untargeted = (template.replace(_TALOS_NODE, "talosctl ") for template in fault.check)
    return next(iter(_commands((*fault.check, *untargeted), values)), "")


def _commands(templates: Iterable[str], values: Mapping[str, str]) -> list[str]:
    quoted = {name: shlex.quote(value) for name, value in values.items() if _NAME.fullmatch(value)}
    return [
        fill(template, quoted) for template in templates if quoted.keys() >= set(VARIABLE.findall(template))
    ]
