"""Variants of a cluster with a longer distance within the control plane, or between it and the workers."""

from dataclasses import replace
from itertools import combinations

from meshlab.model import Distribution, Link, Machine, Topology
from meshlab.model.tables.loading import load_latency_table

LONG_HAUL_SIGMA = 0.1
"""The sigma of a long link's latency, which is mostly propagation delay [E]."""


def with_round_trips(topology: Topology, *, masters: float = 0.0, workers: float = 0.0) -> Topology:
    """Return the topology with other round-trip times between machines.

    Parameters
    ----------
    masters
        The round trip between any two control-plane nodes, in seconds; 0 keeps their links.
    workers
        The round trip between a control-plane node and a worker, in seconds; 0 keeps their links.

    Notes
    -----
    A changed link keeps its bandwidth, MTU and reliability. Its loss is at least ``long-haul-loss`` in
    ``data/latency.csv``.
    """
    changed = topology
    if masters:
        for a, b in combinations(topology.control_plane, 2):
            changed = changed.with_component(_build_long_link(topology, a, b, masters))
    if workers:
        for a in topology.control_plane:
            for b in topology.workers:
                changed = changed.with_component(_build_long_link(topology, a, b, workers))
    return changed


def _build_long_link(topology: Topology, a: Machine, b: Machine, round_trip: float) -> Link:
    source = f"requested round-trip time of {round_trip:g} s"
    latency = Distribution.lognormal(round_trip / 2, LONG_HAUL_SIGMA, source=source)
    existing = topology.link_between(a.name, b.name)
    loss = load_latency_table()["long-haul-loss"]
    if existing is None:
        return Link(name=f"{a.name}--{b.name}", a=a.name, b=b.name, latency=latency, loss=loss.mid)
    return replace(
        existing,
        name=f"{a.name}--{b.name}",
        a=a.name,
        b=b.name,
        latency=latency,
        loss=max(existing.loss, loss.mid),
        source=f"{source}; loss {loss.source}",
    )
