"""The registry of review rules, and the function that runs them."""

from dataclasses import replace
from difflib import get_close_matches

from meshlab.base.errors import InputError
from meshlab.model.assumptions.gaps import drop_stale_gaps
from meshlab.model.topology import Topology
from meshlab.review import (
    addresses,
    chain_load,
    chains,
    coverage,
    endpoint,
    facts,
    firewall,
    internet,
    machines,
    management,
    network,
    quorum,
    speed,
    storage,
    tested_versions,
    vault,
    versions,
    workloads,
)
from meshlab.review.interface import SEVERITY_ORDER, Finding, ReviewRule
from meshlab.review.plugins import load_rule_plugins, run_rule_plugins

DATA_LOSS_RISK = "data-loss"
"""The entry of `accepted-risks` with which `check` passes the removal of Vault or a chain. It is no review rule."""
HOST_API_RISK = "host-api-open"
"""The entry with which ``--only workloads`` deploys a chain whose APIs listen on its machines' own addresses."""
NO_BRING_UP_RISK = "no-bring-up"
"""The entry with which `check` passes a spec that `plan` refuses, because another tool builds the cluster."""
NO_BACKUPS_RISK = "no-backups"
"""The entry with which a bring-up accepts a new cluster whose etcd or Vault has no backups outside it."""
SEALED_UPGRADE_RISK = "upgrade-seals-vault"
"""The entry with which Omni may upgrade a Talos that reboots although a Vault pod is still sealed."""

_TOPICS = (
    network,
    internet,
    addresses,
    endpoint,
    quorum,
    storage,
    speed,
    machines,
    chains,
    chain_load,
    vault,
    management,
    firewall,
    versions,
    facts,
    tested_versions,
    workloads,
    coverage,
)
RULES = tuple(rule for topic in _TOPICS for rule in vars(topic).values() if isinstance(rule, ReviewRule))
"""The rules that the topic modules define."""


def review(topology: Topology, *, without: tuple[str, ...] = ()) -> tuple[Finding, ...]:
    """Check a design against the review rules, `without` some, and return the findings, most severe first.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> review(reference())[0].rule
    'asg-around-etcd'
    """
    topology = drop_stale_gaps(topology)
    findings = [finding for rule in RULES if rule.id not in without for finding in rule.check(topology)]
    findings = _apply_accepted_risks([*findings, *run_rule_plugins(topology)], topology)
    return tuple(sorted(findings, key=lambda f: (SEVERITY_ORDER.index(f.severity), f.rule, f.components)))


def _apply_accepted_risks(findings: list[Finding], topology: Topology) -> list[Finding]:
    """Downgrade the warnings that the spec accepts. Raise `InputError` if it names an unknown rule."""
    reasons = {risk.rule: risk.reason for risk in topology.accepted_risks}
    known_rules = {rule.id for rule in RULES}
    known_rules |= {
        DATA_LOSS_RISK,
        HOST_API_RISK,
        NO_BACKUPS_RISK,
        NO_BRING_UP_RISK,
        SEALED_UPGRADE_RISK,
        *(finding.rule for finding in findings),
    }
    plugins = load_rule_plugins()
    known_rules |= {rule.id for plugin in plugins for rule in plugin.value or ()}
    all_rules_loaded = all(plugin.value is not None for plugin in plugins)
    for rule in reasons:
        if rule not in known_rules and all_rules_loaded:
            similar = get_close_matches(rule, known_rules, n=1)
            hint = f"did you mean {similar[0]!r}?" if similar else "use an id that `meshlab review` prints"
            raise InputError.single(
                topology.origin or topology.name, f"accepted-risks: unknown rule {rule!r}", hint
            )
    return [
        replace(finding, severity="info", accepted=reasons[finding.rule])
        if finding.severity == "warning" and finding.rule in reasons
        else finding
        for finding in findings
    ]
