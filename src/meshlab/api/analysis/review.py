"""The result of `Cluster.review`: known pitfalls found in a cluster design or in a planned upgrade.

A finding is an error, a warning or information. It is "accepted" if the spec lists its rule under `accepted-risks`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from textwrap import indent
from typing import TYPE_CHECKING, Any

from meshlab.api.result import (
    SHOWN,
    Columns,
    DisplayRows,
    Result,
    build_frame,
    build_text_frame,
    fits_repr,
    render_fold,
    render_table,
    tabulate_items,
)
from meshlab.base.messages.sanitize import format_count
from meshlab.model import Topology
from meshlab.model.resolved_design import resolve
from meshlab.review import Finding, review
from meshlab.review.fixes import AppliedFixes, apply_fixes
from meshlab.review.summary import summarise_findings
from meshlab.review.upgrade import rehearse

if TYPE_CHECKING:
    import pandas as pd

_FIX_HEADING = "fix or reason"
_FIRST_RULE = "sites-cannot-meet"
"""It leads the findings of its severity, because sites that form no cluster make the others moot."""
_MAX_SHOWN_FIXES = 3
"""With more errors and warnings than this, HTML folds their fixes."""
_FOOTER_PLACEHOLDER = "." * 110
"""Reserves space on the screen for the last line, which counts the folded findings."""


class Review(Result):
    """Findings about a design or an upgrade. Returned by `Cluster.review`.

    Attributes
    ----------
    upgrade_path
        The steps of the upgrade and their findings; None if the design itself was reviewed.
    """

    _displayed_frame_method = "summary"
    _max_unfolded_notes = None  # Show every note: the steps of an upgrade, and what was not reviewed.

    def __init__(
        self,
        topology: Topology,
        upgrade: str | None = None,
        stated: Topology | None = None,
        to_cluster: Callable[[Topology], Any] = lambda topology: topology,
    ) -> None:
        """`stated` is the design as the user wrote it, to which the fixes apply. `to_cluster` wraps the fixed one."""
        self._stated = topology if stated is None else stated
        self._to_cluster = to_cluster
        self.upgrade_path = rehearse(topology, str(upgrade)) if upgrade else None
        self.findings: tuple[Finding, ...]
        if self.upgrade_path:
            self.findings = self.upgrade_path.findings
            self._leading_note_count = len(self.upgrade_path.steps)  # The steps appear above the table.
        else:
            self.findings = _rank(review(topology))
        self.coverage = resolve(topology).coverage
        self._min_notes_in_repr = len(self.notes)
        self._subject = f"Upgrade to {upgrade}" if upgrade else f"Review of {topology.name}"

    def __iter__(self) -> Iterator[Finding]:
        return iter(self.findings)

    @cached_property
    def _applied_fixes(self) -> AppliedFixes:
        return apply_fixes(self._stated)

    @property
    def fixed(self) -> Any:
        """The `Cluster` with every mechanical fix applied; `fixes` lists them.

        Such a fix needs no hardware, no fact that only you know, and no decision that erases data.
        """
        return self._to_cluster(self._applied_fixes.topology)

    def fixes(self) -> pd.DataFrame:
        """Return the findings that `fixed` removes, and then the errors and warnings that it still has.

        The column ``is_fixed`` tells them apart.
        """
        applied = self._applied_fixes
        remaining = _rank(finding for finding in applied.remaining if finding.severity != "info")
        frame = self._tabulate((*applied.fixed, *remaining))[["severity", "message", "fix", "components"]]
        frame.insert(0, "is_fixed", [True] * len(applied.fixed) + [False] * len(remaining))
        return frame

    @property
    def title(self) -> str:
        if self.upgrade_path and not self.upgrade_path.steps:
            return "Nothing to upgrade: the spec already has these versions"
        counts = Counter(finding.severity for finding in self.findings)
        errors = format_count(counts["error"], "error") if counts["error"] else "no errors"
        warnings = format_count(counts["warning"], "warning") if counts["warning"] else "no warnings"
        title = f"{self._subject}: {errors} and {warnings}"
        accepted_rules = {finding.rule for finding in self.findings if finding.accepted}
        if accepted_rules:
            title += f". The spec accepts {format_count(len(accepted_rules), 'risk')}"
        return title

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
        columns: Columns = {
            "rule": (str, lambda finding: finding.rule),
            "severity": (str, lambda finding: finding.severity),
            "message": (str, lambda finding: finding.message),
            "fix": (str, lambda finding: finding.fix),
            "why": (str, lambda finding: finding.why),
            "evidence": (str, lambda finding: finding.evidence),
            "components": (str, lambda finding: ", ".join(finding.components)),
            "component_count": (int, lambda finding: len(finding.components)),
        }
        return tabulate_items(findings, columns)

    def to_dict(self) -> dict[str, Any]:
        """Return the document of ``meshlab review --json``."""
        if self.upgrade_path:
            return {**self.upgrade_path.as_json(), **self.coverage.json_entry()}
        return {"findings": [finding.as_json() for finding in self.findings], **self.coverage.json_entry()}

    def summary(self) -> pd.DataFrame:
        """Return `to_frame` with at most three findings of each rule: the most severe first, passed checks last."""
        return self._tabulate(self._summary_findings)

    @cached_property
    def _summary_findings(self) -> tuple[Finding, ...]:
        """The findings of `summary`, one for each row of the displayed table."""
        return _rank(summarise_findings(self.findings))

    @property
    def _shown_findings(self) -> list[Finding]:
        return [finding for finding in self._summary_findings if self._get_fold_noun(finding) == SHOWN]

    def _get_fold_noun(self, finding: Finding) -> str:
        """Return what a folded finding counts as. Errors, warnings and the findings of an upgrade are shown."""
        if finding.is_passed:
            return "passed check"
        if finding.severity != "info" or self.upgrade_path:
            return SHOWN
        if finding.accepted:
            return "accepted risk"
        return "unconfirmed finding" if finding.lacks_input else "hint"

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        return [self._get_fold_noun(finding) for finding in self._summary_findings]

    def _display_frame(self) -> pd.DataFrame:
        findings = self._summary_findings
        rows = ([item.rule, _get_label(item), item.message, item.accepted or item.fix] for item in findings)
        return build_frame(rows, dict.fromkeys(("rule", "severity", "message", _FIX_HEADING), str))

    def _split_rows(self) -> DisplayRows:
        """Return the shown and the folded rows. A long table loses its column of fixes to `_render_notes`."""
        rows = super()._split_rows()
        if len(rows.shown) <= _MAX_SHOWN_FIXES:
            return rows
        return replace(rows, shown=rows.shown.drop(columns=_FIX_HEADING))

    def _render_notes(self, rows: DisplayRows | None = None) -> str:
        """Return the HTML below the table, starting with the fixes that the table has no room for."""
        findings = self._shown_findings
        html = ""
        if len(findings) > _MAX_SHOWN_FIXES:
            fixes = build_text_frame(["rule", "fix"], [[finding.rule, finding.fix] for finding in findings])
            html = render_fold("How to fix each", render_table(fixes))
        if not self.upgrade_path and any(finding.edit for finding in findings):
            html += "<p><code>.fixed</code> applies the mechanical fixes, and <code>.fixes()</code> lists them.</p>"
        return html + super()._render_notes(rows)

    def _list_paragraphs(self, verbose: bool = False) -> list[str]:
        """Return the text that replaces the table in a terminal: each finding, and as many fixes as fit one screen."""
        if verbose:
            return [_describe_fully(finding) for finding in self.findings]
        findings = self._shown_findings
        notes = [f"Note: {note}" for note in self.notes]
        # The first finding always has its fix.
        paragraphs = [_describe(finding, with_fix=index == 0) for index, finding in enumerate(findings)]
        for index, finding in enumerate(findings):
            longer = paragraphs.copy()
            longer[index] = _describe(finding, with_fix=True)
            if not fits_repr("\n".join([self.title, "", *longer, *notes, _FOOTER_PLACEHOLDER])):
                break
            paragraphs = longer
        return paragraphs


def _get_label(finding: Finding) -> str:
    return "accepted" if finding.accepted else finding.severity


def _format_heading(finding: Finding) -> str:
    step = getattr(finding, "step", None)  # only the findings of an upgrade have one
    return f"{_get_label(finding).upper():8} {finding.rule}" + (f" (step {step})" if step else "")


def _describe(finding: Finding, *, with_fix: bool) -> str:
    text = f"{_format_heading(finding)}: {finding.message}"
    fix = f"reason: {finding.accepted}" if finding.accepted else f"fix: {finding.fix}"
    return f"{text}\n{indent(fix, '  ')}" if with_fix else text


def _describe_fully(finding: Finding) -> str:
    details = {
        "why": finding.why,
        "evidence": finding.evidence,
        "source": getattr(finding, "source", ""),
        "fix": finding.fix,
        "accepted": finding.accepted,
    }
    lines = [indent(f"{label}: {text}", "  ") for label, text in details.items() if text]
    return "\n".join([_format_heading(finding), f"  {finding.message}", *lines, ""])


def _rank(findings: Iterable[Finding]) -> tuple[Finding, ...]:
    return tuple(sorted(findings, key=lambda finding: (finding.rank, finding.rule != _FIRST_RULE)))
