"""The result of `Cluster.review`: known pitfalls found in a cluster design or in a planned upgrade."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from meshlab.api.result import Result, build_frame
from meshlab.model import Topology
from meshlab.model.assumptions.scope import compute_scope
from meshlab.model.messages.sanitize import format_count
from meshlab.review import Finding, review
from meshlab.review.summary import summarise_findings
from meshlab.review.upgrade import rehearse
from meshlab.views.terminal import MAX_NOTES, SCREEN_LINES, count_screen_lines

if TYPE_CHECKING:
    import pandas as pd


class Review(Result):
    """Findings about a design or an upgrade. Returned by `Cluster.review`.

    Attributes
    ----------
    upgrade_path
        The steps of the upgrade and their findings; None if the design itself was reviewed.
    """

    _rows_method = "summary"
    _max_notes = None  # They are the steps of an upgrade, and what was not reviewed.

    def __init__(self, topology: Topology, upgrade: str | None = None) -> None:
        self.upgrade_path = rehearse(topology, str(upgrade)) if upgrade else None
        self.findings: tuple[Finding, ...] = (
            self.upgrade_path.findings if self.upgrade_path else _rank(review(topology))
        )
        self.coverage = compute_scope(topology)
        self._leading_note_count = len(self.upgrade_path.steps) if self.upgrade_path else 0
        self._min_repr_notes = len(self.notes)
        self._subject = f"Upgrade to {upgrade}" if upgrade else f"Review of {topology.name}"

    def __iter__(self) -> Iterator[Finding]:
        return iter(self.findings)

    @property
    def title(self) -> str:
        if self.upgrade_path and not self.upgrade_path.steps:
            return "Nothing to upgrade: the spec already has these versions"
        counts = Counter(finding.severity for finding in self.findings)
        totals = (
            format_count(counts[severity], severity) if counts[severity] else f"no {severity}s"
            for severity in ("error", "warning")
        )
        title = f"{self._subject}: {' and '.join(totals)}"
        accepted_rules = {finding.rule for finding in self.findings if finding.accepted}
        return (
            f"{title}. The spec accepts {format_count(len(accepted_rules), 'risk')}"
            if accepted_rules
            else title
        )

    def list_main_findings(self) -> tuple[Finding, ...]:
        """Return errors, warnings, accepted risks, findings that rest on assumed values, and all of an upgrade."""
        findings = (
            finding
            for finding in self.findings
            if finding.severity != "info" or finding.accepted or finding.lacks_input or self.upgrade_path
        )
        return summarise_findings(_rank(findings))

    @property
    def notes(self) -> Sequence[str]:
        steps = self.upgrade_path.steps if self.upgrade_path else ()
        return (*(f"Step {number}: {step}" for number, step in enumerate(steps, 1)), *self.coverage.notes)

    def to_frame(self) -> pd.DataFrame:
        """Return one row per finding, indexed by rule."""
        return self._tabulate(self.findings)

    @staticmethod
    def _tabulate(findings: Sequence[Finding]) -> pd.DataFrame:
        rows = (
            (
                finding.rule,
                finding.severity,
                finding.message,
                finding.fix,
                finding.why,
                finding.evidence,
                ", ".join(finding.components),
                len(finding.components),
            )
            for finding in findings
        )
        text_columns = dict.fromkeys(
            ("rule", "severity", "message", "fix", "why", "evidence", "components"), str
        )
        return build_frame(rows, {**text_columns, "component_count": int})

    def to_dict(self) -> dict[str, Any]:
        """Return the document of ``meshlab review --json``."""
        if self.upgrade_path:
            return {**self.upgrade_path.as_json(), **self.coverage.json_entry()}
        return {"findings": [finding.as_json() for finding in self.findings], **self.coverage.json_entry()}

    def summary(self) -> pd.DataFrame:
        """Return `to_frame` with at most three findings of each rule: the most severe first, passed checks last."""
        return self._tabulate(_rank(summarise_findings(self.findings)))

    def _display_frame(self) -> pd.DataFrame:
        findings = _rank(summarise_findings(self.findings))
        rows = ([item.rule, _get_label(item), item.message, item.accepted or item.fix] for item in findings)
        return build_frame(rows, dict.fromkeys(("rule", "severity", "message", "fix or reason"), str))

    def _list_paragraphs(self, verbose: bool = False) -> list[str]:
        """The main findings. The first has its fix, and so do as many others as fit on the screen."""
        if verbose:
            return [_describe_fully(finding) for finding in self.findings]
        findings = self.list_main_findings()
        # Errors and warnings are the answer. Informational findings count as notes, unless they describe an upgrade.
        answer_count = sum(finding.severity != "info" or bool(self.upgrade_path) for finding in findings)
        findings = findings[: answer_count + max(0, MAX_NOTES - len(self.coverage.notes))]
        paragraphs = [f"{_format_heading(finding)}: {finding.message}" for finding in findings]
        other_lines = [self.title, "", *self.notes, "footer"]
        spare_lines = SCREEN_LINES - count_screen_lines("\n".join([*paragraphs, *other_lines]))
        for index, finding in enumerate(findings):
            fix = f"  reason: {finding.accepted}" if finding.accepted else f"  fix: {finding.fix}"
            spare_lines -= count_screen_lines(fix)
            if index == 0 or spare_lines >= 0:
                paragraphs[index] += f"\n{fix}"
        return paragraphs


def _get_label(finding: Finding) -> str:
    return "accepted" if finding.accepted else finding.severity


def _format_heading(finding: Finding) -> str:
    step = getattr(finding, "step", None)  # only the findings of an upgrade have one
    return f"{_get_label(finding).upper():8} {finding.rule}" + (f" (step {step})" if step else "")


def _describe_fully(finding: Finding) -> str:
    details = {
        "why": finding.why,
        "evidence": finding.evidence,
        "source": getattr(finding, "source", ""),
        "fix": finding.fix,
        "accepted": finding.accepted,
    }
    lines = [f"  {label}: {text}" for label, text in details.items() if text]
    return "\n".join([_format_heading(finding), f"  {finding.message}", *lines, ""])


def _rank(findings: Iterable[Finding]) -> tuple[Finding, ...]:
    return tuple(sorted(findings, key=lambda finding: finding.rank))
