"""Parse the target versions of an upgrade and order the steps that reach them."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from meshlab.base.errors import InputError, Problem
from meshlab.model.hints import suggest_or
from meshlab.model.topology import Topology
from meshlab.review.compatibility import Version, format_version, list_compatibility_ranges, parse_version
from meshlab.review.upgrade.bundled_etcd import find_bundled_etcd
from meshlab.review.upgrade.interface import UpgradeStep
from meshlab.review.upgrade.software import UPGRADE_POLICIES, UpgradePolicy

_TARGET_PATTERN = re.compile(r"\s*([\w-]+)\s*=\s*v?(\d{1,4}\.\d{1,4}(?:\.\d{1,4})?)\s*")
TARGETS_EXAMPLE = "talos=1.14,kubernetes=1.37"


def parse_targets(topology: Topology, text: str) -> Mapping[str, Version]:
    """Parse target versions such as ``talos=1.14,kubernetes=1.37.2``. A two-part version means its latest patch.

    Raises
    ------
    InputError
        A product or version is unknown, a target is a downgrade, or the current version is unspecified.
        The error lists all problems.
    """
    targets: dict[str, Version] = {}
    problems = []
    for entry in text.split(","):
        match = _TARGET_PATTERN.fullmatch(entry)
        name, version = (match[1].lower(), parse_version(match[2])) if match else ("", ())
        if not match:
            error = (
                f"expected SOFTWARE=MAJOR.MINOR, got {entry.strip()[:80]!r}",
                f"for example {TARGETS_EXAMPLE}",
            )
        elif name not in UPGRADE_POLICIES:
            hint = suggest_or(name, UPGRADE_POLICIES, f"known: {', '.join(sorted(UPGRADE_POLICIES))}")
            error = f"unknown software {name!r}", hint
        elif name in targets:
            error = f"{name} is listed twice", ""
        else:
            error = _validate_target(
                UPGRADE_POLICIES[name], UPGRADE_POLICIES[name].get_version(topology), version
            )
            targets[name] = version
        if error[0]:
            problems.append(Problem("--to", 0, 0, *error))
    if problems:
        raise InputError(problems)
    return targets


def _validate_target(policy: UpgradePolicy, current: Version, version: Version) -> tuple[str, str]:
    """Return an error message and a hint, or two empty strings if the target is valid."""
    title = policy.title
    if not current:
        return f"the spec does not specify the current {title} version", policy.missing_version_hint
    if version < current[: len(version)]:
        return (
            f"{title} {format_version(version)} is older than the current {format_version(current)}: "
            f"{policy.no_downgrade_reason}",
            policy.source,
        )
    if version[:2] > policy.newest:
        return (
            f"unknown {title} version {format_version(version)}; the newest known is {format_version(policy.newest)}",
            "meshlab has no release notes for that version",
        )
    return "", ""


def plan_upgrade_steps(
    topology: Topology, targets: Mapping[str, Version]
) -> Iterator[tuple[UpgradeStep, Topology]]:
    """Yield the steps in order, each with the design as it is before that step.

    No minor release is skipped if the vendor forbids it. The next step is the first candidate that keeps all
    versions compatible according to the version table. So Omni usually precedes Talos, and Talos precedes
    Kubernetes, unless the running Kubernetes is too old for the new Talos.
    """
    versions = {name: UPGRADE_POLICIES[name].get_version(topology) for name in UPGRADE_POLICIES}
    while True:
        candidates = [
            UpgradeStep(name, versions[name], _choose_next_version(policy, versions[name], targets[name]))
            for name, policy in UPGRADE_POLICIES.items()
            if name in targets and _needs_upgrade(targets[name], versions[name])
        ]
        if not candidates:
            return
        compatible_steps = [
            step for step in candidates if _are_compatible(versions | {step.software: step.after}, topology)
        ]
        step = (compatible_steps or candidates)[0]
        if step.software == "talos" and not topology.versions.etcd:
            old_etcd = find_bundled_etcd(step.before, topology)
            new_etcd = find_bundled_etcd(step.after, topology)
            if old_etcd and new_etcd and old_etcd != new_etcd:
                step = replace(step, bundled_upgrades=(UpgradeStep("etcd", old_etcd, new_etcd),))
        yield step, topology
        versions[step.software] = step.after
        topology = apply_upgrade_step(topology, step)


def apply_upgrade_step(topology: Topology, step: UpgradeStep) -> Topology:
    """Return the design after a step. Vault and OpenBao versions are image tags, which are left unchanged."""
    if step.software not in ("talos", "kubernetes", "etcd", "omni"):
        return topology
    changes: dict[str, Any] = {step.software: f"v{format_version(step.after)}"}
    return replace(topology, versions=replace(topology.versions, **changes))


def _needs_upgrade(target: Version, current: Version) -> bool:
    """Return whether the target is newer. Any patch satisfies a two-part target."""
    return target > current[: len(target)]


def _choose_next_version(policy: UpgradePolicy, current: Version, target: Version) -> Version:
    if not policy.sequential_minors or target[:2] <= (current[0], current[1] + 1):
        return target
    return current[0], current[1] + 1


def _are_compatible(versions: Mapping[str, Version], topology: Topology) -> bool:
    """Return whether the versions violate no known compatibility range."""
    for product, dependency in (
        ("talos", "kubernetes"),
        ("talos", "omni"),
        ("omni", "talos"),
        ("talos", "etcd"),
    ):
        version = versions[product]
        if not version or not versions[dependency]:
            continue
        rows = list_compatibility_ranges(product, dependency, topology)
        applicable = [row for row in rows if row.version <= version[:2]]
        if applicable and not max(applicable, key=lambda row: row.version).includes(versions[dependency]):
            return False
    return True
