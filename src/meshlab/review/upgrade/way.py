"""The way from the versions of a design to others: which steps, and in which order."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from meshlab.model.errors import InputError, Problem
from meshlab.model.suggestions import near_names
from meshlab.model.topology import Topology
from meshlab.review.upgrade.bundled import own_etcd
from meshlab.review.upgrade.interface import Step
from meshlab.review.upgrade.software import SOFTWARE, Software
from meshlab.review.versions.compatibility import Version, numbers, spans, written

_ASKED = re.compile(r"\s*([\w-]+)\s*=\s*v?(\d{1,4}\.\d{1,4}(?:\.\d{1,4})?)\s*")
FORM = "talos=1.14,kubernetes=1.37"


def asked(topology: Topology, text: str) -> Mapping[str, Version]:
    """Reads what somebody wants to go to: ``talos=1.14,kubernetes=1.37.2``; two numbers are the newest patch.

    Raises
    ------
    InputError
        A software or version that is not known, an older one than runs, or one that the design does not state. All
        that is wrong is in the error.
    """
    wanted: dict[str, Version] = {}
    problems = []
    for part in text.split(","):
        match = _ASKED.fullmatch(part)
        name, version = (match[1].lower(), numbers(match[2])) if match else ("", ())
        if not match:
            said = f"expected SOFTWARE=VERSION, got {part.strip()[:80]!r}", f"for example {FORM}"
        elif name not in SOFTWARE:
            near = near_names(name, SOFTWARE)
            known = f"known: {', '.join(sorted(SOFTWARE))}"
            said = f"unknown software {name!r}", f"did you mean {near[0]!r}?" if near else known
        elif name in wanted:
            said = f"{name} is listed twice", ""
        else:
            said = _refused(SOFTWARE[name], SOFTWARE[name].now(topology), version)
            wanted[name] = version
        if said[0]:
            problems.append(Problem("--to", 0, 0, *said))
    if problems:
        raise InputError(problems)
    return wanted


def _refused(software: Software, now: Version, version: Version) -> tuple[str, str]:
    """Why one cannot go to a version, and what to do; nothing where one can."""
    title = software.title
    if not now:
        return f"the spec does not specify the current {title} version", software.unsaid
    if version < now[: len(version)]:
        return (
            f"{title} {written(version)} is older than the current {written(now)}: {software.no_way_back}",
            software.source,
        )
    if version[:2] > software.newest:
        return (
            f"unknown {title} version {written(version)}; the newest known is {written(software.newest)}",
            "meshlab has no release notes for that version",
        )
    return "", ""


def way(topology: Topology, wanted: Mapping[str, Version]) -> Iterator[tuple[Step, Topology]]:
    """Gives the steps in their order, each with the design as it is before it.

    One goes minor by minor where the vendor wants that. Of the steps that are next, the first is taken after which
    all versions go together, as `data/versions.csv` has it: Omni before the Talos that it must know, Talos before the
    Kubernetes that it must run, and the other way round where the old Kubernetes would be too old.
    """
    standing = {name: SOFTWARE[name].now(topology) for name in SOFTWARE}
    while True:
        ahead = [
            Step(name, standing[name], _next(SOFTWARE[name], standing[name], wanted[name]))
            for name in SOFTWARE
            if name in wanted and standing[name] != wanted[name] and _beyond(wanted[name], standing[name])
        ]
        if not ahead:
            return
        fitting = [step for step in ahead if _together(standing | {step.software: step.after})]
        step = (fitting or ahead)[0]
        if step.software == "talos" and not topology.versions.etcd:
            before = own_etcd(step.before)
            after = own_etcd(step.after)
            if before and after and before != after:
                step = replace(step, brings=(Step("etcd", before, after),))
        yield step, topology
        standing[step.software] = step.after
        topology = moved(topology, step)


def moved(topology: Topology, step: Step) -> Topology:
    """Gives the design after a step."""
    if step.software not in ("talos", "kubernetes", "etcd", "omni"):
        return topology
    other: dict[str, Any] = {step.software: f"v{written(step.after)}"}
    return replace(topology, versions=replace(topology.versions, **other))


def _beyond(wanted: Version, now: Version) -> bool:
    """Whether there is a way to go; a version of two numbers is reached with any of its patches."""
    return wanted > now[: len(wanted)]


def _next(software: Software, now: Version, wanted: Version) -> Version:
    if not software.one_by_one or wanted[:2] <= (now[0], now[1] + 1):
        return wanted
    return now[0], now[1] + 1


def _together(standing: Mapping[str, Version]) -> bool:
    """Whether the versions of all go together, as far as the table knows."""
    for what, needs in (("talos", "kubernetes"), ("talos", "omni"), ("omni", "talos"), ("talos", "etcd")):
        has = standing[what]
        needed = standing[needs]
        rows = [row for row in spans() if (row.what, row.needs) == (what, needs) and row.version <= has[:2]]
        if has and needed and rows and not max(rows, key=lambda row: row.version).has(needed):
            return False
    return True
