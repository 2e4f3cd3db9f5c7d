"""Apply the mechanical fixes of a review.

A fix is mechanical if it needs no hardware, no fact that only the owner knows, and no decision that erases data. Its
rule attaches it to the finding as `Finding.edit`, next to the advice that describes it.
"""

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from meshlab.model.spec.validation.topology_checks import find_spec_violations
from meshlab.model.topology import Topology
from meshlab.review.interface import SEVERITY_ORDER, Finding, Severity
from meshlab.review.table import review


@dataclass(frozen=True)
class AppliedFixes:
    """The changed design, the findings that were `fixed`, and all findings of its own review."""

    topology: Topology
    fixed: tuple[Finding, ...]
    remaining: tuple[Finding, ...]


def apply_fixes(topology: Topology, severities: Collection[Severity] = SEVERITY_ORDER) -> AppliedFixes:
    """Apply the fixes of findings of these severities, one rule at a time, until none is left that helps.

    A rule's fixes are kept only if they remove a finding, and add no error, no warning and no invalid value. Accepted
    risks stay as they are.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> [finding.rule for finding in apply_fixes(reference(), ["error"]).fixed]
    ['asg-around-etcd']
    """
    state = AppliedFixes(topology, (), review(topology))
    while improved := _fix_next_rule(state, severities):
        state = improved
    return state


def _fix_next_rule(state: AppliedFixes, severities: Collection[Severity]) -> AppliedFixes | None:
    """A rule that was refused is tried again in each round, because another fix may have removed the cause."""
    fixable = [f for f in state.remaining if f.edit and f.severity in severities and not f.accepted]
    for rule in dict.fromkeys(finding.rule for finding in fixable):
        findings = [finding for finding in fixable if finding.rule == rule]
        changed = state.topology
        for finding in findings:
            assert finding.edit is not None
            changed = finding.edit(changed)
        if len(find_spec_violations(changed)) > len(find_spec_violations(state.topology)):
            continue
        remaining = review(changed)
        if _count_problems(remaining) < _count_problems(state.remaining):
            unfixed = {_identify(finding) for finding in remaining}
            fixed = [finding for finding in findings if _identify(finding) not in unfixed]
            return AppliedFixes(changed, (*state.fixed, *fixed), remaining)
    return None


def _identify(finding: Finding) -> tuple[str, str, tuple[str, ...]]:
    return finding.rule, finding.severity, finding.components


def _count_problems(findings: Sequence[Finding]) -> Counter[tuple[str, str]]:
    return Counter((finding.rule, finding.severity) for finding in findings if finding.severity != "info")
