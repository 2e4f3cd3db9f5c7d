"""The words for rows and findings. Each function gives a clause or a sentence without a final full stop."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from meshlab.base.messages.sanitize import join_names
from meshlab.base.units import humanize_duration
from meshlab.model.chains.load import format_load
from meshlab.model.resolved_design import resolve
from meshlab.simulate.paths.hops import format_failed_share
from meshlab.simulate.verdict.losses import NO_LOSS, Level, Loss
from meshlab.simulate.verdict.row import Bottleneck, LossRow, Problem, Resource, Status

if TYPE_CHECKING:
    from meshlab.simulate.verdict.finding import Finding
    from meshlab.simulate.verdict.table import LossTable

_BOTTLENECKS = {
    Resource.REPLICAS: "its replicas",
    Resource.PORT: "the network port of {}",
    Resource.UPLINK: "the uplink of {}",
    Resource.PROXY: "its proxy's `max-in-flight`",
    Resource.TIMEOUT: "its `request-timeout`",
    Resource.DISK: "the disk of {}",
    Resource.ROUTE: "the route to its replicas",
}


def name_bottleneck(bottleneck: Bottleneck) -> str:
    """Return a noun phrase such as ``the uplink of dc-1``."""
    return _BOTTLENECKS[bottleneck.resource].format(bottleneck.place)


def describe_condition(loss: Loss) -> str:
    """Return ``even without a failure``, or a clause such as ``if site dc-1 is lost``."""
    return "even without a failure" if loss == NO_LOSS else f"if {loss} is lost"


def describe_effect(row: LossRow) -> str:
    """Return what the users of a chain see, and why, such as ``tron is down``."""
    name, objectives = row.service, row.chain.load
    match row.problem:
        case Problem.DOWN if not row.is_available and row.bottleneck.resource is Resource.REPLICAS:
            return f"{name} is down"
        case Problem.DOWN if not row.is_available:
            return f"{name} is down, because {describe_reason(row)}"
        case Problem.DOWN:
            return f"{name} is in effect down, because {describe_reason(row)}"
        case Problem.FAILED_REQUESTS:
            share = format_failed_share(row.failed_fraction)
            return f"{share} of the requests to {name} fail, because {describe_reason(row)}"
        case Problem.MAX_LOAD:
            load, limit = f"{row.load:.0%}", format_load(objectives.max_load)
            capacity = f"of the capacity of {name_bottleneck(row.bottleneck)}"
            if load == limit:
                return f"{name} uses more than {limit} {capacity}, which is its `max-load`"
            return f"{name} uses {load} {capacity}, which is above its `max-load` of {limit}"
        case Problem.MAX_LATENCY:
            p99, limit = map(humanize_duration, (row.measure_p99_s(), objectives.max_latency_s or 0.0))
            return f"{name} has a p99 of {p99}, which is above its `max-latency` of {limit}"
        case Problem.UNKNOWN_LOAD:
            return f"{name} serves, but its load is unknown"
        case Problem.INCOMPLETE_IMPORT:
            return f"the state of {name} is unknown, because the import is incomplete"
    return f"{name} keeps serving"


def describe_reason(row: LossRow) -> str:
    """Return why requests fail, such as ``the peak load overloads its replicas``."""
    bottleneck = name_bottleneck(row.bottleneck)
    if row.bottleneck.resource is Resource.ROUTE:
        return row.cause
    if row.bottleneck.resource is Resource.TIMEOUT:
        return f"answers take longer than {bottleneck}"
    if row.bottleneck.resource is Resource.DISK or not row.is_available:
        return f"{bottleneck} is too slow for a replica to follow the chain"
    return f"the peak load overloads {bottleneck}"


def describe_row(row: LossRow) -> str:
    """Return a clause such as ``if machine worker-1 is lost, solana is down``."""
    return f"{describe_condition(row.loss)}, {describe_effect(row)}"


def describe_finding(finding: Finding) -> str:
    """Return a clause on one chain."""
    row = finding.deciding_row
    if row and finding.status is Status.FAILS:
        return describe_row(row)
    claim = f"{finding.service} {_describe_level(finding.level)}"
    if finding.holds:
        return claim
    return f"whether {claim} is unknown, because {_explain_unknown(finding)}"


def _explain_unknown(finding: Finding) -> str:
    if finding.deciding_row and finding.deciding_row.problem is Problem.INCOMPLETE_IMPORT:
        return "the import is incomplete"
    return finding.unknown_input or "the spec lacks the peak request rate or a replica's limit"


def _describe_level(level: Level) -> str:
    return f"survives the loss of any {level}" if level else "carries its peak while nothing fails"


def describe_survival(table: LossTable) -> str:
    """Return one sentence on all chains: the worst N+1 finding, or else the first larger loss that is not survived."""
    clause = _describe_chains(table)
    design = table.design
    if design.is_upgraded and resolve(design.spec, design.day).missed_forks:
        return f"Once the clients are upgraded: {clause}"
    return capitalize(clause)


def _describe_chains(table: LossTable) -> str:
    findings = table.evaluate_all()
    for status in (Status.FAILS, Status.UNKNOWN):
        if worst := [finding for finding in findings if finding.status is status]:
            return _describe_worst(worst)
    level = min(table.find_level(finding.service) or Level.NONE for finding in findings)
    subject = "every chain" if len(findings) > 1 else findings[0].service
    claim = f"{subject} {_describe_level(level)}"
    limits = filter(None, (table.find_limit(finding.service) for finding in findings))
    failing = [limit for limit in limits if limit.status is Status.FAILS and limit.level == level + 1]
    return f"{claim}, but {_describe_worst(failing)}" if failing else claim


def describe_first_failure(table: LossTable) -> str:
    """Return a sentence on the smallest loss that a chain is known not to survive; empty if there is none."""
    for level in Level:
        findings = (table.evaluate(service, level) for service in table.services)
        if failing := [finding for finding in findings if finding.status is Status.FAILS]:
            return capitalize(_describe_worst(failing))
    return ""


def _describe_worst(findings: Sequence[Finding]) -> str:
    """Describe the worst of some findings that have one status, and name the other chains."""
    rows = [row for finding in findings if (row := finding.deciding_row)]
    if findings[0].status is Status.UNKNOWN:
        reason = _explain_unknown(findings[0])
        unknown = [finding.service for finding in findings if _explain_unknown(finding) == reason]
        if len(unknown) == 1:
            return describe_finding(findings[0])
        return f"whether {join_names(unknown)} survive a loss is unknown, because {reason}"
    worst = min(rows, key=lambda row: (row.loss.level or 0, -row.failed_fraction))
    stopped = [row for row in rows if not row.is_available and row.bottleneck.resource is Resource.REPLICAS]
    together = [row for row in stopped if row.loss == worst.loss]
    alike = [row for row in stopped if row.loss.kind == worst.loss.kind]
    if worst not in stopped or len(alike) == 1:
        named, clause = [worst], describe_row(worst)
    elif len(together) == len(alike):
        names = join_names(row.service for row in together)
        named, clause = together, f"{describe_condition(worst.loss)}, {names} are down"
    else:
        names = join_names(row.service for row in alike)
        named, clause = alike, f"the loss of one {worst.loss.kind} can stop each of {names}"
    others = [row.service for row in rows if row not in named]
    verb = "is" if len(others) == 1 else "are"
    return f"{clause}; {join_names(others)} {verb} at risk too" if others else clause


def capitalize(clause: str) -> str:
    """Start a sentence with a clause. The name of a chain keeps its case."""
    first_word = clause.partition(" ")[0]
    return (
        clause[0].upper() + clause[1:] if first_word in ("if", "even", "whether", "every", "the") else clause
    )
