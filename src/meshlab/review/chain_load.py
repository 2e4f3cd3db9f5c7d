"""The review rules for the requests that a chain's replicas must carry. They report the table of losses."""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import TYPE_CHECKING

from meshlab.model.chains.load import format_load
from meshlab.model.resolved_design import resolve
from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, report_warning, review_rule

if TYPE_CHECKING:
    from meshlab.simulate.verdict.row import LossRow


def _iter_overloads(topology: Topology, *, by_proxy: bool) -> Iterator[tuple[LossRow, str]]:
    """Yield the row, and its text, of each chain that lacks N+1 although enough replicas are left."""
    design = resolve(topology).upgraded
    for service in design.topology.platform.chain_services:
        load = design.get_load(service.main)
        if not (load.is_known or load.get_rate()):
            continue
        # Most reviews need no request model, which is slow to import.
        from meshlab.simulate.verdict import headlines, row, table

        worst = table.get_loss_table(design).evaluate(service.main.name).deciding_row
        if not (worst and worst.is_available and worst.status is row.Status.FAILS):
            continue
        if by_proxy == (worst.bottleneck.resource is row.Resource.PROXY):
            yield worst, headlines.describe_row(worst)


@review_rule("chain-load-margin", sources=["https://sre.google/sre-book/addressing-cascading-failures/"])
def check_chain_load_margin(topology: Topology) -> Iterator[Finding]:
    """Flag a chain that fails requests, or exceeds `max-load` or `max-latency`, after a loss that it must survive."""
    for row, message in _iter_overloads(topology, by_proxy=False):
        yield report_warning(
            (row.service,),
            message,
            why="Near a limit, requests wait much longer, and a short spike can cause a lasting overload.",
            evidence=f"workloads {row.service}: `max-load` is {format_load(row.chain.load.max_load)}",
            fix="Remove that bottleneck. `meshlab capacity` says what to order.",
        )


@review_rule("chain-proxy-limit", sources=["https://docs.haproxy.org/2.6/configuration.html#5.2-maxconn"])
def check_chain_proxy_limit(topology: Topology) -> Iterator[Finding]:
    """Flag a proxy whose `max-in-flight` rejects requests that the replicas could serve after a single loss."""
    for row, message in _iter_overloads(topology, by_proxy=True):
        server = row.chain.servers[row.survivors[0]]
        rate = server.limit if server.limit < math.inf else row.chain.rate
        # By Little's law, the requests in flight are the rate times the service time. Twice that absorbs bursts.
        advised = max(math.ceil(2 * rate * server.mean_s), 2 * int(server.max_in_flight))
        yield report_warning(
            (row.service,),
            message,
            why="The proxy rejects requests that the replicas could serve.",
            evidence=f"workloads {row.service}: `max-in-flight` is {server.max_in_flight:.0f}",
            fix=f"Raise `max-in-flight` to {advised}, and simulate a spike.",
        )
