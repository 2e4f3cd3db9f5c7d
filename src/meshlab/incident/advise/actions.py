"""Advice for a fault, with commands that can be pasted into a shell."""

import re
import shlex
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any

from meshlab.importers.snapshot import Snapshot
from meshlab.incident.advise.adaptation import adapt_to_error, adapt_to_system, adapt_to_version
from meshlab.incident.advise.confirmation import STATE_TESTS, is_confirmed
from meshlab.incident.advise.roles import adapt_to_role
from meshlab.incident.catalogue.interface import VARIABLE_PATTERN, FaultDefinition, fill_template
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.detect.capture import Capture
from meshlab.incident.detect.chains.nodes import identify_chain
from meshlab.incident.detect.interface import Evidence, IncidentFinding, get_fault_definition
from meshlab.incident.detect.subjects import identify
from meshlab.model import Topology

_SAFE_VALUE_PATTERN = re.compile(r"[\w/][\w.:@/+=-]{0,252}", re.ASCII)
"""Values come from logs. One that could be an option or escape a template's quotes counts as unknown."""
_TALOSCTL_NODE_PREFIX = "talosctl -n {address} "


def build_advice(
    finding: IncidentFinding,
    evidence: Evidence | None = None,
    *,
    resolved: bool = False,
    capture: Capture | None = None,
) -> dict[str, Any]:
    """Return ``do``, ``why``, ``never``, ``destructive``, ``confirm`` and ``commands`` for a finding of a fault.

    A step that can lose data is included only if the finding is not resolved and the state in `capture` confirms it.
    Otherwise ``confirm`` is the read-only command that shows this state.
    """
    fault = _get_adapted_fault(finding, capture)
    if fault is None:
        raise ValueError(f"a finding of kind {finding.kind!r} is not a fault")
    if evidence is not None:
        fault = _adapt_to_cluster(
            fault, finding.component, evidence, capture.snapshot if capture else Snapshot()
        )
    confirmed = False
    if fault.advice.destructive and not resolved and evidence is not None and capture is not None:
        confirmed = is_confirmed(fault, finding, evidence, capture)
    return _render_advice(fault, finding.component, _collect_variables(finding, evidence, capture), confirmed)


def build_check_command(
    finding: IncidentFinding, evidence: Evidence | None = None, capture: Capture | None = None
) -> str:
    """Return the read-only command that shows most about a finding, or an empty string if it has none."""
    fault = _get_adapted_fault(finding, capture)
    return _select_check(fault, _collect_variables(finding, evidence, capture)) if fault else ""


def build_fault_advice(
    fault: FaultDefinition, component: str, topology: Topology | None = None, *, confirmed: bool = False
) -> dict[str, Any]:
    """Return `build_advice` for a fault without a finding. `confirmed` includes the destructive steps."""
    if topology is None:
        return _render_advice(fault, component, {}, confirmed)
    evidence = Evidence((), topology)
    fault = _adapt_to_cluster(fault, component, evidence, Snapshot())
    return _render_advice(fault, component, identify(component, evidence), confirmed)


def _adapt_to_cluster(
    fault: FaultDefinition, component: str, evidence: Evidence, snapshot: Snapshot
) -> FaultDefinition:
    fault = adapt_to_role(fault, component, evidence, snapshot)
    return adapt_to_version(fault, component, evidence, snapshot)


def _get_adapted_fault(finding: IncidentFinding, capture: Capture | None) -> FaultDefinition | None:
    fault = get_fault_definition(finding)
    if fault is None:
        return None
    if fault.id in ("crash", "ended") and "replica" in finding.details:
        fault = replace(fault, check=FAULTS["chain-stands"].check)
    if capture is not None:
        fault = adapt_to_system(fault, finding.details.get("node", finding.component), capture.snapshot)
    return adapt_to_error(fault, finding.text)


def _render_advice(
    fault: FaultDefinition, component: str, values: Mapping[str, str], confirmed: bool
) -> dict[str, Any]:
    steps = fault.advice
    name = values.get("pod", component) if fault.subject == "vault" else component
    variables = {"component": " and ".join(name.split("--"))}
    check = _select_check(fault, values)
    action = steps.do
    commands = [check, *_render_commands(steps.commands, values)]
    confirm = ""
    destructive = confirmed and bool(steps.destructive)
    if destructive:
        action += f"; then (destructive) {steps.destructive}"
        commands += _render_commands(steps.destructive_commands, values)
    elif steps.destructive:
        confirm = next(iter(_render_commands(STATE_TESTS[steps.confirmed_by].commands, values)), check)
    return {
        "do": fill_template(action, variables),
        "why": fill_template(steps.why, variables),
        "never": fill_template(steps.never, variables),
        "destructive": destructive,
        "confirm": confirm,
        "commands": list(dict.fromkeys(filter(None, (*commands, confirm)))),
    }


def _collect_variables(
    finding: IncidentFinding, evidence: Evidence | None, capture: Capture | None
) -> dict[str, str]:
    values = {**(identify(finding.component, evidence) if evidence else {}), **finding.details}
    if evidence and identify_chain(name := values.get("pod") or values.get("replica", finding.component)):
        checks = capture.checks if capture else ()
        nodes = (check.node for check in checks if (check.kind, check.name) == ("pod", name))
        if node := next(nodes, "") or values.get("node"):
            values |= {"node": node, "address": identify(node, evidence).get("address", node)}
    # A pod whose node is unknown is listed among the machines under its own name.
    unknown = [name for name in ("node", "address") if values.get(name) == values.get("pod")]
    return {name: value for name, value in values.items() if name not in unknown}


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
