"""Checks that the version table and the spec's versions are current."""

from collections.abc import Iterator

from meshlab.base.environment.clock import today
from meshlab.live.checks import CheckResult
from meshlab.model import Topology
from meshlab.model.tables.fork_readiness import assess_workloads
from meshlab.review.compatibility import parse_image
from meshlab.review.facts import check_facts_expired
from meshlab.review.versions import check_firewall_blocks_omni_tunnel, report_readiness

FACTS_CHECK = "version.table"


def check_facts(topology: Topology) -> CheckResult:
    """Warn if a version, fork or price that the cluster relies on has expired."""
    for finding in check_facts_expired(topology):
        return CheckResult(FACTS_CHECK, "unknown", finding.message, finding.fix)
    return CheckResult(FACTS_CHECK, "pass", "no version, fork or price has expired")


def check_omni_tunnel(topology: Topology) -> Iterator[CheckResult]:
    """Fail if the machines' first config would cut them off from an Omni that uses its gRPC tunnel."""
    accepted = {risk.rule for risk in topology.accepted_risks}
    for finding in check_firewall_blocks_omni_tunnel(topology):
        if finding.rule not in accepted:
            fix = f"{finding.fix} If no machine uses the tunnel, list `{finding.rule}` under `accepted-risks`"
            yield CheckResult("version.omni-tunnel", "fail", finding.message, fix)


def check_chain_clients(topology: Topology) -> Iterator[CheckResult]:
    """Warn about each blockchain client that lacks a fork, or is older than the latest minor release.

    A missed past fork fails the check, so a first bring-up needs consent to skip it.
    The forks alone are not enough, because a network raises its minimum with little notice.
    """
    for workload, readiness in assess_workloads(topology):
        name, version = parse_image(readiness.image)
        check = f"version.{name}/{workload.name}"
        if readiness.verdict != "ready":
            finding = report_readiness((workload.name,), readiness, today())
            if finding.severity == "error":
                fix = f"{finding.fix} To deploy it anyway, use --skip-check {check}"
                yield CheckResult(check, "fail", finding.message, fix)
            else:
                yield CheckResult(check, "unknown", finding.message, finding.fix)
        elif readiness.latest and version[:2] < readiness.latest.numbers[: len(version[:2])]:
            detail = (
                f"{readiness.client} {readiness.release} is superseded, and may no longer follow its network"
            )
            yield CheckResult(check, "unknown", detail, f"use {readiness.client} {readiness.latest} or later")
        else:
            yield CheckResult(check, "pass", f"{readiness.client} {readiness.release} has all known forks")
