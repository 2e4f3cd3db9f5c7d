"""Review rules from the entry point group ``meshlab.review_rules``."""

from collections.abc import Iterator
from dataclasses import replace

from meshlab.base.environment.plugins import PLUGIN_ERRORS, Plugin, load_plugins, require_type
from meshlab.base.errors import MeshlabError
from meshlab.model.profiles.client_plugins import list_plugin_failures
from meshlab.model.topology import Topology
from meshlab.review.interface import SEVERITY_ORDER, Finding, ReviewRule

PLUGIN_FAILED = "plugin-failed"


def load_rule_plugins() -> tuple[Plugin[tuple[ReviewRule, ...]], ...]:
    """Return the installed plug-ins. Each is one rule or a list of rules."""
    return load_plugins("meshlab.review_rules", _to_rules)


def _to_rules(value: object) -> tuple[ReviewRule, ...]:
    rules = value if isinstance(value, list | tuple) else [value]
    return tuple(require_type(rule, ReviewRule) for rule in rules)


def run_rule_plugins(topology: Topology) -> Iterator[Finding]:
    """Yield the plug-ins' findings, and a warning for each rule or chain client that could not run."""
    if any(workload.is_blockchain for workload in topology.workloads):
        # Without its plug-in, a client's image would be taken for one of the default client.
        yield from map(_describe_failure, list_plugin_failures())
    for plugin in load_rule_plugins():
        if plugin.value is None:
            yield _describe_failure(plugin.failure)
        for rule in plugin.value or ():
            try:
                findings = [_validate(finding) for finding in rule.check(topology)]
            except PLUGIN_ERRORS as error:
                plugin.report(error)
                findings = [_describe_failure(plugin.failure)]
            yield from findings


def _validate(value: object) -> Finding:
    finding = require_type(value, Finding)
    if finding.severity not in SEVERITY_ORDER:
        raise MeshlabError(f"a severity must be one of {', '.join(SEVERITY_ORDER)}")
    if not isinstance(finding.components, tuple | list):
        raise MeshlabError("the components of a finding must be a tuple of names")
    finding = replace(finding, components=tuple(finding.components))
    for text in (
        finding.rule,
        finding.message,
        finding.why,
        finding.evidence,
        finding.fix,
        *finding.components,
    ):
        require_type(text, str)
    return finding


def _describe_failure(message: str) -> Finding:
    why = "The design was not checked against this plug-in."
    return Finding(PLUGIN_FAILED, "warning", (), message, why, "", "Update or uninstall its package.")
