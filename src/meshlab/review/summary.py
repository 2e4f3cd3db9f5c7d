"""Shorten a list of findings for display, when one rule reports many components."""

from collections.abc import Iterable
from dataclasses import replace

from meshlab.review.interface import Finding


def summarise_findings(findings: Iterable[Finding], limit: int = 3) -> tuple[Finding, ...]:
    """Keep the first `limit` findings of each rule and severity. The last one that is kept counts the rest."""
    groups: dict[tuple[str, str], list[Finding]] = {}
    for finding in findings:
        groups.setdefault((finding.rule, finding.severity), []).append(finding)
    kept_findings = []
    for group in groups.values():
        *first_findings, last_finding = group[:limit]
        if len(group) > limit:
            message = f"{last_finding.message} (and {len(group) - limit:,} more like this)"
            last_finding = replace(last_finding, message=message)
        kept_findings += [*first_findings, last_finding]
    return tuple(kept_findings)
