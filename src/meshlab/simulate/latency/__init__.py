"""Request latency, hop by hop, under load, packet loss and failures.

Start with `questions`. `requests` and `workloads` list the hops, and the package `simulate.paths` samples them.
`timers` recommends Raft timeouts.
"""

from collections.abc import Iterable

from meshlab.model import Topology
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT
from meshlab.simulate.latency.questions import TunnelCost, trace_request, tunnel_cost
from meshlab.simulate.latency.requests import REQUESTS, NoSuchRequest
from meshlab.simulate.latency.stretch import with_round_trips
from meshlab.simulate.latency.timers import Choice, choices, recommend_timers, timers
from meshlab.simulate.paths.commit import CommitLatency, commit_latency
from meshlab.simulate.paths.hops import Latency, Quantile
from meshlab.simulate.paths.state import SettledState
from meshlab.simulate.paths.trace import RequestOptions

__all__ = [
    "REQUESTS",
    "Choice",
    "CommitLatency",
    "Latency",
    "NoSuchRequest",
    "Quantile",
    "TunnelCost",
    "choices",
    "commit_latency",
    "latency",
    "recommend_timers",
    "timers",
    "tunnel_cost",
    "with_round_trips",
]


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
        One of :data:`REQUESTS`, a chain, or a workload that has `needs`.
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
