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
    words = {"component": " and ".join(name.split("--"))}
    destructive = finding.corroborated and not (resolved or finding.recovery) and bool(steps.destructive)
    do = f"{steps.do}; then (destructive) {steps.destructive}" if destructive else steps.do
    changes = (*steps.commands, *(steps.destructive_commands if destructive else ()))
    return {
        "do": fill(do, words),
        "why": fill(steps.why, words),
        "never": fill(steps.never, words),
        "destructive": destructive,
        "commands": [one for one in (_check(fault, values), *_commands(changes, values)) if one],
    }


def check_command(finding: Finding, evidence: Evidence | None = None) -> str:
    """Return the read-only command that shows most about a finding, or an empty string if it has none."""
    fault = fault_of(finding)
    return _check(fault, _values(finding, evidence)) if fault else ""


def advice_for(
    fault: Fault, component: str, topology: Topology | None = None, *, confirmed: bool = False
) -> dict[str, Any]:
    """Return `advice` for a fault that was simulated or stated; `confirmed` includes the destructive steps."""
    stated = Finding(fault.kind, component, "", corroborated=confirmed, definition=fault)
    return advice(stated, None if topology is None else Evidence((), topology))


def command_for(fault: Fault, component: str, topology: Topology) -> str:
    """Return `check_command` for a fault that was simulated or stated."""
    return _check(fault, identify(component, Evidence((), topology)))


def _values(finding: Finding, evidence: Evidence | None) -> dict[str, str]:
    return {**(identify(finding.component, evidence) if evidence else {}), **finding.details}


def _check(fault: Fault, values: Mapping[str, str]) -> str:
    """Return the first check whose variables are known. Only a check may fall back to talosconfig's nodes."""
    untargeted = (one.replace(_TALOS_NODE, "talosctl ") for one in fault.check)
    return next(iter(_commands((*fault.check, *untargeted), values)), "")


def _commands(templates: Iterable[str], values: Mapping[str, str]) -> list[str]:
    known = {name: shlex.quote(value) for name, value in values.items() if _NAME.fullmatch(value)}
    return [fill(one, known) for one in templates if known.keys() >= set(VARIABLE.findall(one))]
