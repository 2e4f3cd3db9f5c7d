"""Select the hops for any kind of request: a built-in one, a workload's, or a round trip."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from meshlab.model import Topology, Workload
from meshlab.planning.latency.requests import REQUESTS, trace_builtin_request
from meshlab.planning.latency.state import ClusterState, SettledState
from meshlab.planning.latency.trace import RequestOptions, RequestTrace
from meshlab.planning.latency.workloads import trace_round_trip, trace_workload_request

if TYPE_CHECKING:
    from meshlab.planning.latency.hops import Latency

Request = str | tuple[str, str]
"""One of `REQUESTS`, the name of a workload, or the two ends of a round trip."""


def trace_request(request: Request, state: ClusterState, options: RequestOptions) -> RequestTrace:
    """Follow any kind of request through a cluster. A built-in kind takes precedence over a workload of its name."""
    if not isinstance(request, str):
        return trace_round_trip(*request, state, options)
    if (
        request not in REQUESTS
        and request in state.topology
        and isinstance(state.topology[request], Workload)
    ):
        return trace_workload_request(request, state, options)
    return trace_builtin_request(request, state, options)


def round_trip(
    topology: Topology, a: str, b: str, *, without: Iterable[str] = (), samples: int, seed: int
) -> Latency:
    """Return the round-trip time between two machines or services while some components are down."""
    options = RequestOptions(samples=samples, seed=seed)
    return trace_round_trip(a, b, SettledState(topology, without), options).summarize()
