"""The round-trip time between two components, without the public API."""

from __future__ import annotations

from collections.abc import Iterable

from meshlab.model import Topology
from meshlab.simulate.latency.workloads import trace_round_trip
from meshlab.simulate.paths.hops import Latency
from meshlab.simulate.paths.state import SettledState
from meshlab.simulate.paths.trace import RequestOptions


def round_trip(
    topology: Topology, a: str, b: str, *, without: Iterable[str] = (), samples: int, seed: int
) -> Latency:
    """Return the round-trip time between two machines or services while some components are down."""
    options = RequestOptions(samples=samples, seed=seed)
    return trace_round_trip(a, b, SettledState(topology, without), options).summarize()
