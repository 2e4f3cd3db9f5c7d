"""Parse the target versions of an upgrade and order the steps that reach them."""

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
    """Parse target versions such as ``talos=1.14,kubernetes=1.37.2``. A two-part version means its latest patch.

    Raises
    ------
    InputError
        A product or version is unknown, a target is a downgrade, or the current version is unspecified.
        The error lists all problems.
    """
    targets: dict[str, Version] = {}
    problems = []
    for part in text.split(","):
        match = _ASKED.fullmatch(part)
        name, version = (match[1].lower(), numbers(match[2])) if match else ("", ())
        if not match:
            error = f"expected SOFTWARE=VERSION, got {part.strip()[:80]!r}", f"for example {FORM}"
        elif name not in SOFTWARE:
            suggestions = near_names(name, SOFTWARE)
            known = f"known: {', '.join(sorted(SOFTWARE))}"
            error = (
                f"unknown software {name!r}",
                f"did you mean {suggestions[0]!r}?" if suggestions else known,
            )
        elif name in targets:
            error = f"{name} is listed twice", ""
        else:
            error = _refused(SOFTWARE[name], SOFTWARE[name].now(topology), version)
            targets[name] = version
        if error[0]:
            problems.append(Problem("--to", 0, 0, *error))
    if problems:
        raise InputError(problems)
    return targets


def _refused(software: Software, now: Version, version: Version) -> tuple[str, str]:
    """Return an error message and a hint, or two empty strings if the target is valid."""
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
    """Yield the steps in order, each with the design as it is before that step.

    No minor release is skipped if the vendor forbids it. The next step is the first candidate that keeps all
    versions compatible according to `data/versions.csv`. So Omni usually precedes Talos, and Talos precedes
    Kubernetes, unless the running Kubernetes is too old for the new Talos.
    """
    versions = {name: SOFTWARE[name].now(topology) for name in SOFTWARE}
    while True:
        candidates = [
            Step(name, versions[name], _next(SOFTWARE[name], versions[name], wanted[name]))
            for name in SOFTWARE
            if name in wanted and versions[name] != wanted[name] and _beyond(wanted[name], versions[name])
        ]
        if not candidates:
            return
        compatible = [step for step in candidates if _together(versions | {step.software: step.after})]
        step = (compatible or candidates)[0]
        if step.software == "talos" and not topology.versions.etcd:
            before = own_etcd(step.before)
            after = own_etcd(step.after)
            if before and after and before != after:
                step = replace(step, brings=(Step("etcd", before, after),))
        yield step, topology
        versions[step.software] = step.after
        topology = moved(topology, step)


def moved(topology: Topology, step: Step) -> Topology:
    """Return the design after a step."""
    if step.software not in ("talos", "kubernetes", "etcd", "omni"):
        return topology
    changes: dict[str, Any] = {step.software: f"v{written(step.after)}"}
    return replace(topology, versions=replace(topology.versions, **changes))


def _beyond(wanted: Version, now: Version) -> bool:
    """Return whether the target is newer. Any patch satisfies a two-part target."""
    return wanted > now[: len(wanted)]


def _next(software: Software, now: Version, wanted: Version) -> Version:
    if not software.one_by_one or wanted[:2] <= (now[0], now[1] + 1):
        return wanted
    return now[0], now[1] + 1


def _together(standing: Mapping[str, Version]) -> bool:
    """Return whether the versions violate no known compatibility range."""
    for product, dependency in (
        ("talos", "kubernetes"),
        ("talos", "omni"),
        ("omni", "talos"),
        ("talos", "etcd"),
    ):
        version = standing[product]
        dependency_version = standing[dependency]
        rows = [
            row
            for row in spans()
            if (row.what, row.needs) == (product, dependency) and row.version <= version[:2]
        ]
        if (
            version
            and dependency_version
            and rows
            and not max(rows, key=lambda row: row.version).has(dependency_version)
        ):
            return False
    return True
