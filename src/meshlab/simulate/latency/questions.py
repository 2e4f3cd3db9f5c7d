"""Select the hops for any kind of request: a built-in one, a workload's, or a round trip."""

from meshlab.model import Workload
from meshlab.simulate.latency.requests import REQUESTS, NoSuchRequest
from meshlab.simulate.latency.workloads import trace_round_trip, trace_workload_request
from meshlab.simulate.paths.state import ClusterState
from meshlab.simulate.paths.trace import RequestOptions, RequestTrace

Request = str | tuple[str, str]
"""One of `REQUESTS`, the name of a workload, or the two ends of a round trip."""


def trace_request(request: Request, state: ClusterState, options: RequestOptions) -> RequestTrace:
    """Follow any kind of request through a cluster. A built-in kind takes precedence over a workload of its name.

    Raises
    ------
    NoSuchRequest
        The kind is unknown, or nothing in the cluster serves it.
    """
    if not isinstance(request, str):
        return trace_round_trip(*request, state, options)
    if request in REQUESTS:
        trace = RequestTrace(request, state, options)
        REQUESTS[request](trace)
        return trace
    if request in state.topology and isinstance(state.topology[request], Workload):
        return trace_workload_request(request, state, options)
    raise NoSuchRequest(f"unknown request type {request!r}; choose from {', '.join(REQUESTS)}")
