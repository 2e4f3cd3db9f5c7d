"""Dry run of an upgrade: its ordered steps, and what each would break in a design."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import asdict, dataclass, replace
from typing import Any

from meshlab.model.topology import Topology
from meshlab.review.interface import ORDER, names, stated
from meshlab.review.upgrade.interface import Change, Concern, Foreseen, Step
from meshlab.review.upgrade.software import SOFTWARE
from meshlab.review.upgrade.table import CHANGES
from meshlab.review.upgrade.way import asked, moved, way
from meshlab.review.versions.compatibility import span, written
from meshlab.review.versions.rules import check_kubernetes_talos_mismatch

CLASH = "kubernetes-talos-mismatch"


@dataclass(frozen=True)
class Rehearsal:
    """The steps of an upgrade and their findings, in execution order."""

    steps: tuple[Step, ...]
    findings: tuple[Foreseen, ...]

    def as_json(self) -> dict[str, Any]:
        """Return the result as ``meshlab review --to … --json`` prints it."""
        return {
            "steps": [
                {
                    "software": step.software,
                    "from": written(step.before),
                    "to": written(step.after),
                    "brings": {upgrade.software: written(upgrade.after) for upgrade in step.brings},
                }
                for step in self.steps
            ],
            "findings": [finding.as_json() for finding in self.findings],
        }


def rehearse(topology: Topology, to: str) -> Rehearsal:
    """Plan the upgrade to the versions in `to`, and report what each step requires or breaks.

    Raises
    ------
    InputError
        `to` requests a downgrade, an unknown version, or software that the design does not use.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> [(step.software, step.after) for step in rehearse(reference(), "kubernetes=1.37,talos=1.14").steps]
    [('talos', (1, 14)), ('kubernetes', (1, 37))]
    """
    targets = asked(topology, to)
    steps: list[Step] = []
    findings: list[Foreseen] = []
    unchecked: list[Change] = []
    for step, design in way(topology, targets):
        changes = [
            change
            for change in CHANGES
            if any(upgrade.passes(change.since) for upgrade in _moves(step, change))
        ]
        unchecked += [change for change in changes if change.concerns is None]
        impacts = [(change, change.concerns(design)) for change in changes if change.concerns]
        prerequisites = [impact.first for _, impact in impacts if impact and impact.first]
        number = len(steps) + 1
        if prerequisites:
            steps.append(replace(step, after=max(prerequisites), brings=()))
            step = replace(step, before=max(prerequisites))
        steps.append(step)
        for change, impact in impacts:
            if impact:
                findings.append(_finding(change, impact, number if impact.first else len(steps)))
        if not any(finding.rule == CLASH for finding in findings):
            findings += _clashes(moved(design, step), len(steps))
        findings += _beyond_meshlab(design, step, len(steps))
    findings.sort(key=lambda finding: (finding.step, ORDER.index(finding.severity), finding.rule))
    return Rehearsal(tuple(steps), (*findings, *_not_judged(topology, steps, unchecked)))


def _moves(step: Step, change: Change) -> Iterator[Step]:
    """Yield the step or its bundled upgrades, whichever upgrade the product that `change` belongs to."""
    return (upgrade for upgrade in (step, *step.brings) if upgrade.software == change.software)


def _finding(change: Change, concern: Concern, step: int) -> Foreseen:
    return Foreseen(
        change.id,
        change.severity,
        concern.components,
        change.message.format(parts=names(concern.components)),
        change.why,
        concern.evidence,
        change.fix,
        change.source,
        step,
    ).on(*concern.grounds)


def _clashes(design: Topology, step: int) -> Iterator[Foreseen]:
    """Check that Talos and Kubernetes are compatible after a step."""
    for finding in check_kubernetes_talos_mismatch(design):
        yield Foreseen(**asdict(finding), source=check_kubernetes_talos_mismatch.sources[0], step=step)


def _beyond_meshlab(design: Topology, step: Step, number: int) -> Iterator[Foreseen]:
    """Report a step to a Talos version that meshlab can review but cannot configure."""
    row = span("meshlab", "talos")
    if step.software != "talos" or row is None or not row.has(step.before) or row.has(step.after):
        return
    yield Foreseen(
        "meshlab-does-not-configure-it",
        "info",
        tuple(machine.name for machine in design.machines),
        f"meshlab cannot configure Talos {written(step.after)}, so `plan` and `apply` will reject the cluster",
        "Talos configuration changes with each minor release; meshlab generates it only for known releases.",
        f"meshlab supports Talos {written(row.lowest)} to {written(row.highest)}",
        "If meshlab manages this cluster, wait for a meshlab release that supports this Talos version.",
        row.source.partition(" ")[2],
        number,
    )


def _not_judged(topology: Topology, steps: list[Step], passed: list[Change]) -> Iterator[Foreseen]:
    """Summarize everything that could not be checked in one final finding."""
    uncovered = [
        f"{SOFTWARE[upgrade.software].title} {upgrade.after[0]}.{minor}"
        for step in steps
        for upgrade in (step, *step.brings)
        for minor in range(upgrade.before[1] + 1, upgrade.after[1] + 1)
        if (upgrade.after[0], minor) not in SOFTWARE[upgrade.software].read
    ]
    assumed = [
        SOFTWARE[name].title
        for name in dict.fromkeys(step.software for step in steps)
        if any(not stated(component, key) for component in topology for key in (name, "versions"))
    ]
    notes = [
        f"meshlab has no release notes for {names(uncovered)}" if uncovered else "",
        f"the current version of {names(assumed)} is assumed" if assumed else "",
        *(change.message for change in passed),
    ]
    if any(notes):
        yield Foreseen(
            "not-judged",
            "info",
            tuple(site.name for site in topology.sites),
            f"not checked: {'; '.join(filter(None, notes))}",
            "The spec does not show whether these changes affect you. Extra flags for etcd, the kubelet and the API "
            "server are known only if the machine configuration was imported.",
            "; ".join(dict.fromkeys(change.source for change in passed)) or "versions",
            "Check the listed changes by hand before upgrading; `meshlab import` reads Talos "
            "configurations and Omni templates.",
            step=len(steps),
        )
