"""Dry run of an upgrade: its ordered steps, and what each would break in a design."""

from collections.abc import Iterator
from dataclasses import asdict, dataclass, replace
from typing import Any

from meshlab.model.topology import Topology
from meshlab.review.compatibility import find_compatibility_range, format_version
from meshlab.review.interface import SEVERITY_ORDER, is_specified, join_names
from meshlab.review.tested_versions import UNTESTED_RISK
from meshlab.review.upgrade import etcd, kubernetes, omni, talos, vaults
from meshlab.review.upgrade.interface import ChangeImpact, UpgradeFinding, UpgradeStep, VendorChange
from meshlab.review.upgrade.software import UPGRADE_POLICIES
from meshlab.review.upgrade.upgrade_order import apply_upgrade_step, parse_targets, plan_upgrade_steps
from meshlab.review.versions import check_kubernetes_talos_mismatch

VERSION_MISMATCH_RULE = "kubernetes-talos-mismatch"

CHANGES = (*omni.CHANGES, *talos.CHANGES, *kubernetes.CHANGES, *etcd.CHANGES, *vaults.CHANGES)


@dataclass(frozen=True)
class Rehearsal:
    """The steps of an upgrade and their findings, in execution order."""

    steps: tuple[UpgradeStep, ...]
    findings: tuple[UpgradeFinding, ...]

    def as_json(self) -> dict[str, Any]:
        """Return the result as ``meshlab review --to … --json`` prints it."""
        return {
            "steps": [
                {
                    "software": step.software,
                    "from": format_version(step.before),
                    "to": format_version(step.after),
                    "brings": {
                        upgrade.software: format_version(upgrade.after) for upgrade in step.bundled_upgrades
                    },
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
    targets = parse_targets(topology, to)
    steps: list[UpgradeStep] = []
    findings: list[UpgradeFinding] = []
    unchecked_changes: list[VendorChange] = []
    for step, design in plan_upgrade_steps(topology, targets):
        changes = [
            change
            for change in CHANGES
            if any(upgrade.crosses(change.since) for upgrade in _select_upgrades(step, change))
        ]
        unchecked_changes += [change for change in changes if change.concerns is None]
        impacts = [(change, change.concerns(design)) for change in changes if change.concerns]
        prerequisites = [impact.prerequisite for _, impact in impacts if impact and impact.prerequisite]
        step_number = len(steps) + 1
        if prerequisites:
            # Split the step: first the required patch release, then the target.
            steps.append(replace(step, after=max(prerequisites), bundled_upgrades=()))
            step = replace(step, before=max(prerequisites))
        steps.append(step)
        for change, impact in impacts:
            if impact:
                findings.append(
                    _build_finding(change, impact, step_number if impact.prerequisite else len(steps))
                )
        if not any(finding.rule == VERSION_MISMATCH_RULE for finding in findings):
            findings += _check_version_mismatch(apply_upgrade_step(design, step), len(steps))
        findings += _check_meshlab_support(design, step, len(steps))
    findings.sort(key=lambda finding: (finding.step, SEVERITY_ORDER.index(finding.severity), finding.rule))
    return Rehearsal(tuple(steps), (*findings, *_report_unchecked(topology, steps, unchecked_changes)))


def _select_upgrades(step: UpgradeStep, change: VendorChange) -> Iterator[UpgradeStep]:
    """Yield the step or its bundled upgrades, whichever upgrade the product that `change` belongs to."""
    return (upgrade for upgrade in (step, *step.bundled_upgrades) if upgrade.software == change.software)


def _build_finding(change: VendorChange, impact: ChangeImpact, step: int) -> UpgradeFinding:
    return UpgradeFinding(
        change.id,
        change.severity,
        impact.components,
        change.message.format(parts=join_names(impact.components)),
        change.why,
        impact.evidence,
        change.fix,
        change.source,
        step,
    ).downgrade_if_assumed(*impact.based_on)


def _check_version_mismatch(design: Topology, step: int) -> Iterator[UpgradeFinding]:
    """Check that Talos and Kubernetes are compatible after a step."""
    for finding in check_kubernetes_talos_mismatch(design):
        yield UpgradeFinding(**asdict(finding), source=check_kubernetes_talos_mismatch.sources[0], step=step)


def _check_meshlab_support(design: Topology, step: UpgradeStep, step_number: int) -> Iterator[UpgradeFinding]:
    """Report a step to a Talos version that meshlab can review but has not been tested with."""
    row = find_compatibility_range("meshlab", "talos")
    if step.software != "talos" or row is None or not row.includes(step.before) or row.includes(step.after):
        return
    yield UpgradeFinding(
        "meshlab-does-not-configure-it",
        "info",
        tuple(machine.name for machine in design.machines),
        f"Talos {format_version(step.after)} is untested, so `plan` refuses it until you accept that risk",
        "Talos configuration changes with each minor release; meshlab generates that of the newest known one.",
        f"meshlab supports Talos {format_version(row.lowest)} to {format_version(row.highest)}",
        f"If meshlab manages this cluster, update meshlab, or list `{UNTESTED_RISK}` in `accepted-risks`.",
        row.source.partition(" ")[2],
        step_number,
    )


def _report_unchecked(
    topology: Topology, steps: list[UpgradeStep], unchecked_changes: list[VendorChange]
) -> Iterator[UpgradeFinding]:
    """Summarize everything that could not be checked in one final finding."""
    uncovered_releases = [
        f"{UPGRADE_POLICIES[upgrade.software].title} {upgrade.after[0]}.{minor}"
        for step in steps
        for upgrade in (step, *step.bundled_upgrades)
        for minor in range(upgrade.before[1] + 1, upgrade.after[1] + 1)
        if (upgrade.after[0], minor) not in UPGRADE_POLICIES[upgrade.software].covered_minors
    ]
    assumed_products = [
        UPGRADE_POLICIES[name].title
        for name in dict.fromkeys(step.software for step in steps)
        if any(not is_specified(component, key) for component in topology for key in (name, "versions"))
    ]
    notes = [
        f"meshlab has no release notes for {join_names(uncovered_releases)}" if uncovered_releases else "",
        f"the current version of {join_names(assumed_products)} is assumed" if assumed_products else "",
        *(change.message for change in unchecked_changes),
    ]
    if any(notes):
        yield UpgradeFinding(
            "not-judged",
            "info",
            tuple(site.name for site in topology.sites),
            f"not checked: {'; '.join(filter(None, notes))}",
            "The spec does not show whether these changes affect you. Extra flags for etcd, the kubelet and the API "
            "server are known only if the machine configuration was imported.",
            "; ".join(dict.fromkeys(change.source for change in unchecked_changes)) or "versions",
            "Check the listed changes by hand before upgrading; `meshlab import` reads Talos "
            "configurations and Omni templates.",
            step=len(steps),
        )
