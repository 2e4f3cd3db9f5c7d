"""Design review findings and recovery advice as results."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from meshlab.api.result import Table, frame_of
from meshlab.model import InputError, Topology
from meshlab.model.scope import scope_of
from meshlab.review import Finding, review
from meshlab.review.interface import ORDER
from meshlab.review.upgrade import rehearse

if TYPE_CHECKING:
    import pandas as pd


class Review(Table):
    """Findings about a design or an upgrade. Returned by `Cluster.review`."""

    def __init__(self, topology: Topology, upgrade: str | None = None) -> None:
        try:
            path = rehearse(topology, str(upgrade)) if upgrade else None
        except InputError as error:
            raise InputError(replace(problem, file="upgrade") for problem in error.problems) from None
        self.findings: tuple[Finding, ...] = path.findings if path else review(topology)
        counts = Counter(finding.severity for finding in self.findings)
        subject = f"Upgrade to {upgrade}" if upgrade else f"Review of {topology.name}"
        rows = (
            (f.rule, f.severity, f.message, f.fix, f.why, f.evidence, ", ".join(names), len(names))
            for f in self.findings
            for names in (f.components,)
        )
        text = dict.fromkeys(("rule", "severity", "message", "fix", "why", "evidence", "components"), str)
        self.coverage = scope_of(topology)
        steps = (f"Step {number}: {step}" for number, step in enumerate(path.steps if path else (), 1))
        super().__init__(
            f"{subject}: "
            + ", ".join(f"{counts[s]} {s}{'s' * (counts[s] != 1 and s != 'info')}" for s in ORDER),
            frame_of(rows, {**text, "component_count": int}),
            (*steps, *self.coverage.notes),
        )

    def _display_frame(self) -> pd.DataFrame:
        return self.to_frame()[["severity", "message", "fix"]]


def advice(
    topology: Topology, down: Sequence[str], stopped: Mapping[str, Sequence[str]], notes: Sequence[str]
) -> Table:
    """List the recovery options of each Raft group."""
    from meshlab.planning.advise import advise
    from meshlab.planning.advise.workloads import advise_workloads

    groups = [
        one
        for group in topology.raft_groups
        for one in advise(topology, {*down, *stopped.get(group.name, ())})
        if one.group == group.name
    ]
    rows = (
        (
            *(group.group, action.what, action.keeps_data),
            action.exposure.seconds.mid if action.exposure else None,
            action.exposure.risk.mid if action.exposure and group.now.serving else None,
        )
        for group in groups
        for action in group.actions
    )
    columns = {
        "group": str,
        "action": str,
        "keeps_data": bool,
        "duration_p50_s": float,
        "quorum_loss_probability": float,
    }
    warnings = (
        f"{group.group}: do not {rule.what}: {rule.why}." for group in groups for rule in group.prohibitions
    )
    title = ". ".join(group.verdict for group in groups) or "The spec has no Raft group"
    return Table(
        title, frame_of(rows, columns), (*notes, *warnings, *map(str, advise_workloads(topology, down)))
    )
