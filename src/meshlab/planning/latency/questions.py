"""The entry points that estimate the latency of a request in the steady state."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from meshlab.model import Topology, Workload
from meshlab.planning.latency.requests import REQUESTS, NoSuchRequest, trace_builtin_request
from meshlab.planning.latency.state import ClusterState, SettledState
from meshlab.planning.latency.trace import RequestOptions, RequestTrace
from meshlab.planning.latency.workloads import trace_round_trip, trace_workload_request
from meshlab.planning.sampling import DEFAULT_SAMPLE_COUNT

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


def latency(
    topology: Topology,
    request: str,
    *,
    load: float = 0.0,
    without: Iterable[str] = (),
    relayed: bool = False,
    samples: int = DEFAULT_SAMPLE_COUNT,
    seed: int = 0,
) -> Latency:
    """Return the latency of one kind of request.

    Parameters
    ----------
    request
        One of :data:`REQUESTS`, or a workload that has `needs`.
    load
        Requests of this kind per second, with Poisson arrivals; 0 for an idle cluster.
    without
        Components that have failed. Failed voters still count towards the quorum size.
    relayed
        Let peers forward traffic that has no direct path, as a routed mesh would. KubeSpan does not.
    samples, seed
        Number of Monte Carlo samples, and the random seed.

    Raises
    ------
    NoSuchRequest
        The kind is unknown, or nothing in the topology serves it.
    UnknownComponent
        A name in `without` is not in the topology.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> answer = latency(reference(), "etcd-put")
    >>> 0.001 < answer.p50.value < 0.004
    True
    """
    state = SettledState(topology, without, relayed=relayed)
    return trace_request(request, state, RequestOptions(load, samples=samples, seed=seed)).summarize()


def request_latencies(topology: Topology, request: str | None = None, **options: Any) -> tuple[Latency, ...]:
    """Return the `latency` of one kind of request, or of every built-in kind that the topology serves."""
    if request:
        return (latency(topology, request, **options),)
    latencies = []
    for kind in REQUESTS:
        with suppress(NoSuchRequest):
            latencies.append(latency(topology, kind, **options))
    return tuple(latencies)


def round_trip(
    topology: Topology, a: str, b: str, *, without: Iterable[str] = (), samples: int, seed: int
) -> Latency:
    """Return the round-trip time between two machines or services while some components are down."""
    options = RequestOptions(samples=samples, seed=seed)
    return trace_round_trip(a, b, SettledState(topology, without), options).summarize()
