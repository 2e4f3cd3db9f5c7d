"""Follow any kind of request (a built-in one, a workload's, or a round trip), and find what WireGuard adds to it."""

from dataclasses import dataclass, replace

import numpy as np

from meshlab.model import Firewall, Link, Overlay, Topology, Workload
from meshlab.model.network.reachability import WIREGUARD_OVERHEAD
from meshlab.simulate.latency.requests import REQUESTS, NoSuchRequest
from meshlab.simulate.latency.workloads import trace_round_trip, trace_workload_request
from meshlab.simulate.paths.network import ETHERNET_MTU
from meshlab.simulate.paths.state import ClusterState, SettledState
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


@dataclass(frozen=True)
class TunnelCost:
    """The mean seconds that the tunnel adds to a request, and their share of its mean. `overhead` is in bytes."""

    request: str
    seconds: float
    share: float
    mtu: int
    overhead: int


def tunnel_cost(topology: Topology, request: Request, options: RequestOptions) -> TunnelCost:
    """Compare a request without load, with and without the tunnel, on the samples that succeed in both."""
    options = RequestOptions(payload_bytes=options.payload_bytes, samples=options.samples, seed=options.seed)
    trace = trace_request(request, SettledState(topology), options)
    overlay = topology.overlay
    if overlay is None:
        return TunnelCost(trace.request, 0.0, 0.0, ETHERNET_MTU, 0)
    # Without the tunnel, the sites have to be joined by routed links, and the firewalls have to admit the traffic.
    components = tuple(
        replace(component, routed=True) if isinstance(component, Link) else component
        for component in topology
        if not isinstance(component, Overlay | Firewall)
    )
    tunnelled = trace.sum_hops()
    direct = trace_request(
        request, SettledState(replace(topology, components=components)), options
    ).sum_hops()
    succeeded = np.isfinite(tunnelled) & np.isfinite(direct)
    if not succeeded.any():
        return TunnelCost(trace.request, 0.0, 0.0, overlay.mtu, WIREGUARD_OVERHEAD)
    mean_s = float(tunnelled[succeeded].mean())
    added_s = mean_s - float(direct[succeeded].mean())
    return TunnelCost(trace.request, added_s, added_s / mean_s, overlay.mtu, WIREGUARD_OVERHEAD)
