"""The section on request and Raft commit latency."""

import math
from collections.abc import Iterator

from meshlab.base.reporting.blocks import Basis, Block, Figure, ItemList, Line, Number, Section, Table
from meshlab.capacity.report import formatting
from meshlab.capacity.report.answers import Answers
from meshlab.capacity.report.chapters.sources import Sources
from meshlab.capacity.report.chapters.tables import Row, to_row
from meshlab.capacity.report.document import Consequence, Risk, numbered
from meshlab.simulate.latency import Latency
from meshlab.simulate.paths.hops import format_failed_share

MAX_TOLERATED_FAILURES = 0.01
"""From this share of failed requests, the p99 is infinite."""
_UNLIMITED_RATE = 1e9
"""A saturation rate above this many requests per second is no practical limit."""


def build_section(results: Answers, sources: Sources) -> Section | None:
    """Return the latency of each request type and Raft group; None if the cluster has neither."""
    if not results.requests and not results.commits:
        return None
    load: Line = ("without load",)
    if results.load:
        basis = sources.get_input_basis(sources.cite_setting("load", f"{results.load:g} /s"))
        load = ("at ", Number(f"{results.load:g} requests/s", basis))
    requests = Table(
        ("End-to-end request latency, ", *load, "; a failed request counts as infinitely slow"),
        ("request", "failed", "p50", "p95", "p99", "slowest hop", "share of mean latency", "saturates at"),
        tuple(_format_request(request, results, sources) for request in results.requests),
    )
    notes = [
        f"{request.request} fails: {request.causes[0]}" for request in results.requests if request.causes
    ]
    notes += dict.fromkeys(note for request in results.requests for note in request.notes)
    blocks: list[Block] = [Figure("latency", ("Request latency by hop",)), requests]
    if notes:
        basis = sources.get_count_basis()
        blocks.append(ItemList(tuple(numbered(formatting.to_sentence(note), basis) for note in notes)))
    blocks += [_build_commit_table(group, results, sources) for group in results.commits]
    return Section("Latency", tuple(blocks))


def iter_failures(results: Answers, sources: Sources) -> Iterator[Risk]:
    """Yield the first request type that the load saturates, and then the one that fails most for another reason."""
    if saturated := next((request for request in results.requests if request.saturated), None):
        bottleneck = saturated.saturated
        problem = f"{bottleneck} saturates at {saturated.most:,.0f} {saturated.request} requests per second"
        action = f"Add capacity to {bottleneck}, or lower the load"
        yield Risk.cite(Consequence.BROKEN, problem, action, get_request_basis(saturated, results, sources))
    if failing := [request for request in results.requests if request.failing and not request.saturated]:
        worst = max(failing, key=lambda request: request.failing)
        problem = f"{format_failed_share(worst.failing)} of {worst.request} requests fail"
        problem += f": {worst.causes[0]}" if worst.causes else ""
        problem += formatting.count_others(len(failing) - 1)
        action = "Repair the nodes and links on the request's path; `meshlab latency` shows it"
        consequence = Consequence.BROKEN if worst.failing >= MAX_TOLERATED_FAILURES else Consequence.OTHER
        yield Risk.cite(consequence, problem, action, get_request_basis(worst, results, sources))


def _format_request(request: Latency, results: Answers, sources: Sources) -> Row:
    basis = get_request_basis(request, results, sources)
    failed = "none"
    if request.saturated:
        failed = f"✖ saturated: {request.saturated}"
    elif request.failing:
        symbol = "▲" if request.failing < MAX_TOLERATED_FAILURES else "✖"
        failed = f"{symbol} {format_failed_share(request.failing)}"
    percentiles = [
        Number(formatting.milliseconds(quantile.value), basis) if math.isfinite(quantile.value) else "fails"
        for quantile in (request.p50, request.p95, request.p99)
    ]
    slowest_hop = next((hop for hop in request.shares if hop.name == request.dominant), None)
    return to_row(
        request.request,
        numbered(failed, basis),
        *percentiles,
        request.dominant,
        Number(f"{100 * slowest_hop.of_mean:.0f} %", basis) if slowest_hop else "",
        _format_saturation_rate(request.most, basis),
    )


def _format_saturation_rate(requests_per_s: float, basis: Basis) -> str | Number:
    if 0 < requests_per_s < _UNLIMITED_RATE:
        return Number(f"{requests_per_s:,.0f} requests/s", basis)
    return "no known limit" if requests_per_s else ""


def _build_commit_table(group: str, results: Answers, sources: Sources) -> Table:
    basis = get_commit_basis(group, sources)
    rows = []
    for commit in results.commits[group]:
        percentiles = [
            Number(formatting.milliseconds(s), basis) for s in (commit.p50, commit.p95, commit.p99)
        ]
        rows.append(to_row(commit.leader, *percentiles, commit.dominant))
    heartbeat = Number(formatting.milliseconds(sources.topology.raft_group(group).heartbeat), basis)
    caption = (f"Commit latency of {group}, by leader; its heartbeat is ", heartbeat)
    return Table(caption, ("leader", "p50", "p95", "p99", "dominated by"), tuple(rows))


def get_request_basis(request: Latency, results: Answers, sources: Sources) -> Basis:
    """Cite the table rows of a request's hops, the links, and the disks of the quorum that it waits for."""
    provenance = "; ".join(hop.source for hop in request.shares)
    uses_network = any(hop.kind == "network" for hop in request.shares)
    groups = [
        group
        for group in sources.topology.raft_groups
        if any(hop.name.startswith(group.name) for hop in request.shares)
    ]
    citations = list(sources.cite_matching_rows("latency.csv", provenance, request.request))
    if uses_network:
        citations += sources.cite_links()
    for group in groups:
        citations += sources.cite_disks(group.voters)
    if results.load or not provenance:
        citations.append(sources.cite_setting("load", f"{results.load:g} /s"))
    return sources.basis("latency", *citations)


def get_commit_basis(group: str, sources: Sources) -> Basis:
    """Cite the links, the voters' disks and the timers of a Raft group."""
    raft = sources.topology.raft_group(group)
    timers = f"{1000 * raft.heartbeat:g} ms and {1000 * raft.election:g} ms"
    key = sources.cite_spec(f"raft-groups, {group}, heartbeat and election", timers, raft.source or "[T]")
    return sources.basis("commit", *sources.cite_links(), *sources.cite_disks(raft.voters), key)
