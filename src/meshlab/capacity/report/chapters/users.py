"""What the chains' users see: the risks that fail the most requests, and what each group can be promised."""

import math
from collections.abc import Iterator, Sequence

from meshlab.base.reporting.blocks import Basis, Table
from meshlab.capacity.explore.chain_layouts import find_other_clients
from meshlab.capacity.report import formatting
from meshlab.capacity.report.answers import Answers
from meshlab.capacity.report.chapters import availability
from meshlab.capacity.report.chapters.sources import Sources
from meshlab.capacity.report.chapters.tables import build_row
from meshlab.capacity.report.document import Consequence, Risk, numbered
from meshlab.capacity.report.failure_causes import Cause, Impact
from meshlab.capacity.report.promises import GroupPromise
from meshlab.model import Workload
from meshlab.model.tables.chain_clients import list_clients
from meshlab.simulate.availability.exact.services import MINUTES_PER_YEAR
from meshlab.simulate.availability.trees.common_causes import (
    BAD_CHANGE,
    DNS_OUTAGE,
    PROVIDER_OUTAGE,
    PROXY_OUTAGE,
    find_common_cause,
)
from meshlab.simulate.paths.hops import format_failed_share
from meshlab.simulate.verdict.row import Status
from meshlab.simulate.verdict.table import LossTable

_MAX_IMPACTS = 6
_MIN_SHARE = 1 / MINUTES_PER_YEAR
"""A cause that fails less than a minute's requests in a year is not worth a line."""
_COMMON_CAUSE_ACTIONS = {
    BAD_CHANGE: "Change one replica at a time, and rehearse the rollback",
    DNS_OUTAGE: "Add a second DNS provider, or give users a second endpoint",
    PROVIDER_OUTAGE: "Run a replica with another provider",
    PROXY_OUTAGE: "Run a second proxy, and fail over between them",
}


def list_risks(results: Answers, sources: Sources) -> Iterator[Risk]:
    """Yield the causes that fail the most requests, the worst first."""
    notable = [impact for impact in results.impacts if max(impact.shares.values()) >= _MIN_SHARE]
    for impact in notable[:_MAX_IMPACTS]:
        cause, action = _describe_cause(results.table, impact.cause)
        basis = _get_basis(results, sources, list(impact.shares))
        problem, remedy = numbered(f"{_describe_size(impact)}, {cause}", basis), numbered(action, basis)
        is_urgent = impact.cause.kind == "fork"
        yield Risk(Consequence.FAILED_REQUESTS, problem, remedy, impact.requests, is_urgent)


def _get_basis(results: Answers, sources: Sources, chains: list[str]) -> Basis:
    services = (results.services[name].upgraded or results.services[name] for name in chains)
    cited = (key for service in services for key in availability.get_service_basis(service, sources).sources)
    return sources.basis("failed-requests", *cited)


def _describe_cause(table: LossTable, cause: Cause) -> tuple[str, str]:
    """Return the words for a cause, and the action against it."""
    topology, subject = table.design.topology, cause.subject
    if cause.kind == "common" and (common := find_common_cause(subject)):
        return f"from {common.describe(subject)}", _COMMON_CAUSE_ACTIONS[common]
    match cause.kind:
        case "fork":
            return f"unless a client is upgraded: {subject}", "Upgrade the client"
        case "halt":
            return (
                f"from halts of the {topology.workload(subject).role} network",
                "No design prevents them; exclude them from your promise",
            )
        case "client":
            members = topology.platform.get_service(subject).workloads
            clients = dict.fromkeys(client for member in members for client in list_clients(member))
            action = _advise_on_clients(table, members)
            return f"from a software fault of {' or '.join(clients)}", action
        case "restart":
            return "from planned restarts", f"Add a replica of {subject}"
        case "overlap":
            return "from two failures at once", f"Add a replica of {subject}, or shorten the repairs"
        case "load":
            return "from the usual load, without any failure", f"Add capacity to {subject}"
    kind = topology[subject].kind
    spare = "an uplink" if kind == "uplink" else "a replica"
    action = f"Add {spare} that does not depend on {subject}, or shorten its repair time"
    return f"from the loss of {kind} {subject}", action


def _advise_on_clients(table: LossTable, members: Sequence[Workload]) -> str:
    """Return what helps against a fault of one client, given the replicas that run without it."""
    is_uniform = len(set(map(list_clients, members))) == 1
    if is_uniform and find_other_clients(table.design.topology, members) is None:
        return "meshlab can add no other client; try each release on one replica first"
    rows = (row for row in table.list_rows(members[0].name) if row.loss.kind == "client")
    own = {client for member in members for client in list_clients(member)}
    if clients := [row.loss.name for row in rows if row.loss.name in own and row.status is Status.FAILS]:
        return f"Run {'a replica' if is_uniform else 'more replicas'} without {' or '.join(clients)}"
    return "Some replicas already run other clients; shorten the failover"


def _describe_size(impact: Impact) -> str:
    low, high = (format_failed_share(select(impact.shares.values())) for select in (min, max))
    share = high if low == high else f"up to {high}"
    chains = formatting.join_names(list(impact.shares))
    if impact.requests is None:
        return f"{share} for {chains}"
    return f"about {_format_count(impact.requests)} a year ({share} for {chains})"


def _format_count(count: float) -> str:
    """Format a number with two digits, such as ``32 million``."""
    rounded = float(f"{count:.2g}")
    for size, word in ((1e9, "billion"), (1e6, "million")):
        if rounded >= size:
            return f"{rounded / size:,g} {word}"
    return f"{rounded:,.0f}"


def build_promise_table(results: Answers, sources: Sources) -> Table | None:
    """Return one row for each group of users and chain, or None if the spec has no `users`."""
    if not results.promises:
        return None
    rows = tuple(
        build_row(_format_promise(results, promise), _get_basis(results, sources, [promise.chain]))
        for promise in results.promises
    )
    caption = "What each region can be promised in 19 of 20 months, without halts of a chain's network"
    if any(impact.cause.kind == "fork" for impact in results.impacts):
        caption += ", and with upgraded clients"
    headings = ("region", "chain", "monthly uptime", "expected", "p99", "p99 after a loss")
    return Table(numbered(caption, _get_basis(results, sources, [results.promises[0].chain])), headings, rows)


def _format_promise(results: Answers, promise: GroupPromise) -> tuple[str, ...]:
    uptime = expected = "unknown"
    if promise.failed_fraction is not None:
        bound = "at most " if results.services[promise.chain].unrated else ""
        uptime = f"{bound}{100 * promise.objective:g} %" if promise.objective else "none"
        expected = bound + formatting.availability(promise.failed_fraction)
    usual, worst = map(_format_latency, (promise.p99_s, promise.worst_p99_s))
    if worst != usual:
        worst += f" ({promise.worst_loss})"
    return promise.group, promise.chain, uptime, expected, usual, worst


def _format_latency(seconds: float) -> str:
    return formatting.milliseconds(seconds) if math.isfinite(seconds) else "requests fail"
