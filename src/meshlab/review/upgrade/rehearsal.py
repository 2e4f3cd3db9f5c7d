"""An upgrade on paper: its steps in their order, and what each of them would break in a design."""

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
    """The steps of an upgrade, and what is foreseen, in the order in which one meets it."""

    steps: tuple[Step, ...]
    findings: tuple[Foreseen, ...]

    def as_json(self) -> dict[str, Any]:
        """Gives it as ``meshlab review --to … --json`` prints it."""
        return {
            "steps": [
                {
                    "software": step.software,
                    "from": written(step.before),
                    "to": written(step.after),
                    "brings": {one.software: written(one.after) for one in step.brings},
                }
                for step in self.steps
            ],
            "findings": [finding.as_json() for finding in self.findings],
        }


def rehearse(topology: Topology, to: str) -> Rehearsal:
    """Gives the way of a design to other versions and what is to be done, or breaks, on it.

    Raises
    ------
    InputError
        `to` asks for what cannot be: an older version, one that is not known, a software that the design has not.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> [(step.software, step.after) for step in rehearse(reference(), "kubernetes=1.37,talos=1.14").steps]
    [('talos', (1, 14)), ('kubernetes', (1, 37))]
    """
    wanted = asked(topology, to)
    steps: list[Step] = []
    found: list[Foreseen] = []
    passed: list[Change] = []
    for step, design in way(topology, wanted):
        met = [change for change in CHANGES if any(one.passes(change.since) for one in _moves(step, change))]
        passed += [change for change in met if change.concerns is None]
        concerned = [(change, change.concerns(design)) for change in met if change.concerns]
        firsts = [concern.first for _, concern in concerned if concern and concern.first]
        number = len(steps) + 1
        if firsts:
            steps.append(replace(step, after=max(firsts), brings=()))
            step = replace(step, before=max(firsts))
        steps.append(step)
        for change, concern in concerned:
            if concern:
                found.append(_finding(change, concern, number if concern.first else len(steps)))
        if not any(finding.rule == CLASH for finding in found):
            found += _clashes(moved(design, step), len(steps))
        found += _beyond_meshlab(design, step, len(steps))
    found.sort(key=lambda finding: (finding.step, ORDER.index(finding.severity), finding.rule))
    return Rehearsal(tuple(steps), (*found, *_not_judged(topology, steps, passed)))


def _moves(step: Step, change: Change) -> Iterator[Step]:
    """What a step moves of the software that a change is of."""
    return (one for one in (step, *step.brings) if one.software == change.software)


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
    """What does not go together after a step, by the review's own rule."""
    for finding in check_kubernetes_talos_mismatch(design):
        yield Foreseen(**asdict(finding), source=check_kubernetes_talos_mismatch.sources[0], step=step)


def _beyond_meshlab(design: Topology, step: Step, number: int) -> Iterator[Foreseen]:
    """Where meshlab itself does not follow: it can review the cluster then, and no longer change it."""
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
    """What the rehearsal could not tell, said once at its end."""
    unread = [
        f"{SOFTWARE[one.software].title} {one.after[0]}.{minor}"
        for step in steps
        for one in (step, *step.brings)
        for minor in range(one.before[1] + 1, one.after[1] + 1)
        if (one.after[0], minor) not in SOFTWARE[one.software].read
    ]
    assumed = [
        SOFTWARE[name].title
        for name in dict.fromkeys(step.software for step in steps)
        if any(not stated(part, key) for part in topology for key in (name, "versions"))
    ]
    said = [
        f"meshlab has no release notes for {names(unread)}" if unread else "",
        f"the current version of {names(assumed)} is assumed" if assumed else "",
        *(change.message for change in passed),
    ]
    if any(said):
        yield Foreseen(
            "not-judged",
            "info",
            tuple(site.name for site in topology.sites),
            f"not checked: {'; '.join(filter(None, said))}",
            "The spec does not show whether these changes affect you. Extra flags for etcd, the kubelet and the API "
            "server are known only if the machine configuration was imported.",
            "; ".join(dict.fromkeys(change.source for change in passed)) or "versions",
            "Check the listed changes by hand before upgrading; `meshlab import` reads Talos "
            "configurations and Omni templates.",
            step=len(steps),
        )
