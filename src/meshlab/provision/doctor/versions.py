"""Checks that the version table and the spec's blockchain clients are current."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import date

from meshlab.live.checks import CheckResult
from meshlab.model import Topology
from meshlab.provision.manifests.chains import CHAINS
from meshlab.review.compatibility import find_compatibility_range, format_version, parse_image

MAX_TABLE_AGE_DAYS = 90


def check_table_age(today: date) -> CheckResult:
    """Warn if `data/versions.csv` is old enough to miss a Talos release or a mandatory blockchain upgrade."""
    row = find_compatibility_range("updated", "table")
    assert row is not None
    age_days = (today - date.fromisoformat(row.since)).days
    if age_days <= MAX_TABLE_AGE_DAYS:
        return CheckResult("version.table", "pass", f"the version table was updated on {row.since}")
    return CheckResult(
        "version.table",
        "unknown",
        f"the version table was updated {age_days} days ago, so its supported and minimum versions may be outdated",
        "update meshlab, or compare the spec's versions with the vendors' release notes",
    )


def check_chain_clients(topology: Topology) -> Iterator[CheckResult]:
    """Warn about each blockchain client that is older than the mainnet minimum or the latest minor release.

    The minimum alone is not enough, because a network raises it with little notice.
    """
    for workload in topology.workloads:
        for container in CHAINS[workload.role].containers if workload.role in CHAINS else ():
            name, version = parse_image(container.select_image(workload.image, workload.consensus_image))
            latest = find_compatibility_range("latest", name)
            if latest is None:
                continue
            check = f"version.{name}/{workload.name}"
            minimum = find_compatibility_range(workload.role, name)
            running = f"{name} {format_version(version)}"
            fix = f"use {name} {format_version(latest.lowest)} or later"
            if not version:
                yield CheckResult(check, "unknown", f"the tag of the {name} image has no version", fix)
            elif minimum and not minimum.includes(version):
                required = f"{format_version(minimum.lowest)} from {minimum.since}"
                detail = f"{running} is below the mainnet minimum, {required}"
                yield CheckResult(check, "unknown", detail, fix)
            elif version[:2] < latest.lowest[: len(version[:2])]:
                detail = f"{running} is superseded, and may no longer follow mainnet"
                yield CheckResult(check, "unknown", detail, fix)
            else:
                yield CheckResult(
                    check, "pass", f"{running} is in the latest release series that meshlab knows"
                )
